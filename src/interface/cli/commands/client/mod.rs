//! `swarmr client …`: manages remote clients and their certificates.

mod bundle;
pub(crate) mod kubeconfig;
mod stacks;

use std::path::PathBuf;

use anyhow::anyhow;
use clap::{Args, Subcommand, ValueEnum};
use swarmr_api_types::client::{Client, ClientCreate};
use swarmr_api_types::format::{age, natural};
use swarmr_api_types::host_of;
use swarmr_client::api;
use swarmr_compose::stack_name;
use swarmr_spec::remote::{ClientRole, RemoteApi, validate_client_name};
use swarmr_spec::{Nanos, Timestamp, parse};

use self::bundle::Bundle;
use self::kubeconfig::Kubeconfig;
use super::grants::{GrantFlags, role_text};
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns};
use crate::output::safe_format;

const COLUMNS: Columns = Columns {
    default: "{{.Name}}\t{{.Role}}\t{{.CreatedAt}}\t{{.ExpiresAt}}",
    quiet: "{{.Name}}",
    headings: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Role", "ROLE"),
        ("CreatedAt", "CREATED"),
        ("ExpiresAt", "EXPIRES"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Create a client, and write its certificate, a Docker context and a kubeconfig
    Create(CreateArgs),
    /// List clients
    #[command(alias = "list")]
    Ls(ListArgs),
    /// Revoke one or more clients immediately on all managers
    #[command(alias = "remove")]
    Rm(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Name of the client, as it appears in the audit log
    name: String,
    /// Let the client build and deploy only this stack, and print its credentials for CI instead of
    /// writing files; gives the stack a namespace and builders, and turns on the remote API; may be
    /// repeated
    #[arg(long, value_parser = stack_name, conflicts_with_all = ["role", "grant", "output"])]
    stack: Vec<String>,
    /// Role: viewer (read only), operator (run services, no host access) or admin (full access)
    #[arg(long, required_unless_present_any = ["grant", "stack"])]
    role: Option<RoleArg>,
    #[command(flatten)]
    grants: GrantFlags,
    /// Validity period of the certificate, such as 720h or 90d
    #[arg(long, value_name = "DURATION", value_parser = lifetime, default_value = "365d")]
    expires: Nanos,
    /// Manager address to write into the client's files [default: the cluster's first
    /// --api-name, or this manager's address]
    #[arg(long, value_name = "HOST[:PORT]")]
    address: Option<String>,
    /// Directory to write the files to [default: the client's name]
    #[arg(short, long, value_name = "DIR")]
    output: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum RoleArg {
    Viewer,
    Operator,
    Admin,
}

impl From<RoleArg> for ClientRole {
    fn from(word: RoleArg) -> Self {
        match word {
            RoleArg::Viewer => Self::Viewer,
            RoleArg::Operator => Self::Operator,
            RoleArg::Admin => Self::Admin,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Client names
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

pub(crate) async fn run(context: &Context, command: ClientCommand) -> Result<(), Failure> {
    match command {
        ClientCommand::Create(args) => create(context, args).await,
        ClientCommand::Ls(args) => list(context, args).await,
        ClientCommand::Rm(args) => remove(context, args).await,
    }
}

async fn create(context: &Context, args: CreateArgs) -> Result<(), Failure> {
    if let Some(problem) = validate_client_name(&args.name) {
        return Err(Failure::usage(problem.to_string()));
    }
    if !args.stack.is_empty() {
        return stacks::create(context, args).await;
    }
    let (role, namespaces) = args.grants.required_roles(args.role)?;
    let swarm = context.call(api::swarm::inspect()).await?;
    let remote = swarm.spec.remote_api();
    let has_kubernetes = swarm.spec.kubernetes_api().is_some();
    if remote.is_none() && !has_kubernetes {
        return Err(Failure::new(
            Exit::Conflict,
            "the remote API is not enabled on the managers",
        )
        .next(format!(
            "Enable it with \"swarmr update --api-port {}\", then try again.",
            RemoteApi::USUAL_PORT
        )));
    }
    // A port in --address is that of the Docker API, if that is on.
    let host = args.address.as_deref().map(|address| match remote {
        Some(_) => host_of(&with_port(address, 0)).to_owned(),
        None => address.to_owned(),
    });
    let host = host.or_else(|| remote?.names.first().cloned().filter(|_| !has_kubernetes));
    let server = kubeconfig::server(context, &swarm, host.as_deref()).await?;
    // Prepare the directory first, because the daemon returns the private key only once.
    let dir = args.output.unwrap_or_else(|| PathBuf::from(&args.name));
    let bundle = Bundle::prepare(dir)?;
    let request = ClientCreate {
        name: args.name,
        role,
        namespaces,
        lifetime: args.expires,
    };
    let create = api::clients::create().json(&request);
    let created = context.client.call(create).await?;
    let address = remote.map(|remote| {
        let chosen = args.address.map(|address| with_port(&address, remote.port));
        chosen
            .or_else(|| created.address.clone())
            .ok_or_else(no_address)
    });
    let address = address.transpose()?;
    let mut config = Kubeconfig::default();
    config.merge(kubeconfig::CONTEXT, &server, Some(&created));
    bundle.write(&created, address.as_deref(), &config)?;
    let Client {
        name,
        role,
        namespaces,
        ..
    } = &created.client;
    let role = if namespaces.is_cluster_wide() {
        format!("the {role} role")
    } else {
        format!("access to {}", role_text(*role, namespaces))
    };
    let lifetime = age::in_words(request.lifetime).to_lowercase();
    if let Some(address) = &address {
        context.print(&bundle.docker_instructions(name, address))?;
    }
    if has_kubernetes {
        context.print(&bundle.kubectl_instructions())?;
    }
    context.print(&safe_format!(
        "\n{} has {} for {}. Anyone with these files can authenticate as {}.\n",
        name,
        role,
        lifetime,
        name
    ))
}

fn no_address() -> Failure {
    Failure::error("the daemon did not return a manager address")
        .next("Specify one with --address.")
}

async fn list(context: &Context, args: ListArgs) -> Result<(), Failure> {
    let request = api::clients::list().filters(&args.filters);
    let mut clients = context.call(request).await?;
    clients.sort_by(|left, right| natural::compare(&left.name, &right.name));
    let now = context.now();
    let rows: Vec<Data> = clients.iter().map(|client| row(client, now)).collect();
    context.print(&format::list(COLUMNS, &rows, args.list_options())?)
}

fn row(client: &Client, now: Timestamp) -> Data {
    let created = format!("{} ago", age::in_words(now - client.created_at));
    let expires = match client.expires_at - now {
        left if left <= Nanos::ZERO => "Expired".to_owned(),
        left => format!("In {}", age::in_words(left).to_lowercase()),
    };
    format::row([
        ("ID", client.id.to_string().into()),
        ("Name", client.name.clone().into()),
        ("Role", role_text(client.role, &client.namespaces).into()),
        ("CreatedAt", created.into()),
        ("ExpiresAt", expires.into()),
    ])
}

async fn remove(context: &Context, args: RemoveArgs) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in &args.names {
        match context.client.execute(api::clients::remove(name)).await {
            Ok(()) => context.print(&format!("{name}\n"))?,
            Err(error) => failures.push(error.into()),
        }
    }
    Failure::join(failures)
}

/// Parses a positive duration, or a number of days such as `90d`.
pub(crate) fn lifetime(text: &str) -> anyhow::Result<Nanos> {
    let days = text
        .strip_suffix('d')
        .and_then(|days| days.parse::<i64>().ok());
    let length = match days {
        Some(days) => Nanos::from_secs(days.saturating_mul(24 * 3600)),
        None => parse::duration(text)?,
    };
    if length > Nanos::ZERO {
        Ok(length)
    } else {
        Err(anyhow!("expected a positive duration, such as 90d"))
    }
}

fn with_port(address: &str, port: u16) -> String {
    let colons = address.matches(':').count();
    match (address.starts_with('['), colons) {
        (true, _) if address.contains("]:") => address.to_owned(),
        (false, 1) => address.to_owned(),
        (false, 2..) => format!("[{address}]:{port}"),
        _ => format!("{address}:{port}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetimes_may_be_days() {
        assert_eq!(lifetime("2d").unwrap(), Nanos::from_secs(48 * 3600));
        assert_eq!(lifetime("1h30m").unwrap(), Nanos::from_secs(5400));
        for (invalid, reason) in [
            ("", "invalid duration"),
            ("0", "a positive duration"),
            ("0d", "a positive duration"),
            ("-1d", "a positive duration"),
            ("d", "invalid duration"),
            ("soon", "invalid duration"),
        ] {
            let error = lifetime(invalid).unwrap_err().to_string();
            assert!(error.contains(reason), "{invalid}: {error}");
        }
    }

    #[test]
    fn default_port_is_added_to_addresses() {
        for (address, expected) in [
            ("a.example", "a.example:2376"),
            ("a.example:1", "a.example:1"),
            ("fd00::1", "[fd00::1]:2376"),
            ("[fd00::1]", "[fd00::1]:2376"),
            ("[fd00::1]:1", "[fd00::1]:1"),
        ] {
            assert_eq!(with_port(address, 2376), expected);
        }
    }
}
