//! The context that every command receives, and the options shared by list commands.

use std::io::{self, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::de::DeserializeOwned;

use super::scope::Scope;
use crate::output::Printable;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::ListOptions;
use swarmr_api_types::SwarmInfo;
use swarmr_client::deploy::Reporter;
pub(crate) use swarmr_client::filters;
use swarmr_client::{Client, Request, api};
use swarmr_spec::Timestamp;

/// Gives a command access to the API client, the clock and the output streams.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) scope: Scope,
    /// Whether this program lacks the daemon, and so cannot be installed on hosts.
    pub(crate) is_client_only: bool,
}

impl Context {
    pub(crate) fn new(client: Client) -> Self {
        let scope = Scope::default();
        Self {
            client,
            scope,
            is_client_only: false,
        }
    }

    /// Returns a copy whose requests carry the given registry credentials.
    pub(crate) fn with_login(&self, login: &str) -> Self {
        Self {
            client: self.client.with_login(login),
            ..self.clone()
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        let since_epoch = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Timestamp(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX))
    }

    /// Writes data to standard output. A plain string is escaped, except for its final line break.
    pub(crate) fn print(&self, text: &(impl Printable + ?Sized)) -> Result<(), Failure> {
        write(text).map_err(|error| Failure::from_stdout_error(&error))
    }

    /// Writes a message and a line break to standard error, ignoring write errors. A plain string is
    /// escaped.
    pub(crate) fn say(&self, text: &(impl Printable + ?Sized)) {
        drop(writeln!(io::stderr(), "{}", text.to_safe_text()));
    }

    /// Sends a request and decodes the response.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        request: Request<T>,
    ) -> Result<T, Failure> {
        Ok(self.client.call(request).await?)
    }

    /// Returns this node's cluster membership from `GET /info`.
    pub(crate) async fn swarm_info(&self) -> Result<SwarmInfo, Failure> {
        #[derive(serde::Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Info {
            swarm: SwarmInfo,
        }
        let info: Info = self.call(api::system::info().decode_as()).await?;
        Ok(info.swarm)
    }

    /// Resolves `self` to this node's ID, and returns any other name unchanged.
    pub(crate) async fn node_name(&self, name: &str) -> Result<String, Failure> {
        if name != "self" {
            return Ok(name.to_owned());
        }
        let info = self.swarm_info().await?;
        if self.client.uses_fallback() {
            return Err(Failure::new(
                Exit::Conflict,
                "another manager has answered, so \"self\" would mean another node",
            )
            .next("Name the node. \"swarmr node ls\" lists them."));
        }
        if info.node_id.is_empty() {
            return Err(
                Failure::new(Exit::Conflict, "this node is not part of a swarm")
                    .next("Use \"swarmr init\" or \"swarmr join\" first."),
            );
        }
        Ok(info.node_id)
    }

    /// Fetches each named object. Returns the objects found and the errors for the rest.
    pub(crate) async fn get_each<T: DeserializeOwned>(
        &self,
        kind: &str,
        names: &[String],
        query: &[(&str, &str)],
    ) -> (Vec<T>, Vec<Failure>) {
        let mut found = Vec::new();
        let mut failures = Vec::new();
        for name in names {
            let request = api::collections::inspect(kind, name)
                .query(query)
                .decode_as();
            match self.call(request).await {
                Ok(object) => found.push(object),
                Err(failure) => failures.push(failure),
            }
        }
        (found, failures)
    }

    /// Prints the inspected objects, then returns the failures, if any.
    pub(crate) fn print_inspected(
        &self,
        objects: &[Data],
        go_type: &str,
        failures: Vec<Failure>,
        format: Option<&str>,
    ) -> Result<(), Failure> {
        self.print(&crate::output::inspect::objects(objects, go_type, format)?)?;
        Failure::join(failures)
    }
}

fn write(text: &(impl Printable + ?Sized)) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.to_output().as_bytes())?;
    out.flush()
}

impl Reporter for Context {
    fn report_change(&self, line: &str) -> io::Result<()> {
        write(line)
    }

    fn say(&self, text: &str) {
        Self::say(self, text);
    }
}

/// Options of every list command.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ListArgs {
    /// Only list entries that match, such as name=web; an unknown KEY shows the valid ones; may be
    /// repeated
    #[arg(short, long = "filter", value_name = "KEY=VALUE", value_parser = filter)]
    pub(crate) filters: Vec<(String, String)>,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    pub(crate) format: Option<String>,
    /// Only print IDs, or names for objects that have no ID
    #[arg(short, long)]
    pub(crate) quiet: bool,
}

impl ListArgs {
    pub(crate) fn list_options(&self) -> ListOptions<'_> {
        ListOptions {
            format: self.format.as_deref(),
            quiet: self.quiet,
        }
    }
}

/// Parses the `key=value` argument of `--filter`.
pub(crate) fn filter(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_lowercase(), value.trim().to_owned()))
        }
        _ => Err("expected KEY=VALUE, such as name=web"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_has_a_key() {
        let read = filter("Label=a=b").unwrap();
        assert_eq!(read, ("label".to_owned(), "a=b".to_owned()));
        let error = filter("web").unwrap_err();
        assert!(error.contains("expected KEY=VALUE"), "{error}");
        let error = filter("=web").unwrap_err();
        assert!(error.contains("expected KEY=VALUE"), "{error}");
    }
}
