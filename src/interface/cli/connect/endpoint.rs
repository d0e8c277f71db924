//! Selects the daemon that a command connects to: the local one, a remote manager over TLS, or any
//! node over SSH.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{env, fs};

use anyhow::{Context as _, bail};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use swarmr_client::{Client, Identity, SshAddress};

use super::credentials::Credentials;
use super::docker_context::is_login;
use super::known_managers::KnownManagers;
use super::options::Global;
use crate::output::escape_controls;
use crate::output::failure::{Exit, Failure};

/// The value of `-H`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Host {
    Socket(PathBuf),
    /// A remote manager, always reached over TLS.
    Manager {
        host: String,
        port: u16,
    },
    Ssh(SshAddress),
}

impl FromStr for Host {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let expected = "expected unix://PATH, tcp://HOST:PORT or ssh://[USER@]HOST[:PORT][/SOCKET]";
        if text.starts_with("ssh://") {
            return Ok(Self::Ssh(text.parse()?));
        }
        if let Some(path) = text.strip_prefix("unix://").filter(|path| !path.is_empty()) {
            return Ok(Self::Socket(PathBuf::from(path)));
        }
        let address = text.strip_prefix("tcp://").context(expected)?;
        let (host, port) = address.rsplit_once(':').context(expected)?;
        let host = host.trim_matches(['[', ']']);
        let port = port.parse().ok().context(expected)?;
        if host.is_empty() {
            bail!(expected);
        }
        Ok(Self::Manager {
            host: host.to_owned(),
            port,
        })
    }
}

/// Creates a client for the endpoint that the global options select.
pub(crate) fn client(global: &Global, request_id: &str) -> Result<Client, Failure> {
    let (host, files) = match (&global.context, &global.host) {
        (Some(name), _) => read_docker_context(name)?,
        (None, Some(host)) => (host.clone(), certificate_dir()),
        (None, None) => return Ok(Client::new(&global.socket(), request_id)),
    };
    let known_managers = |client: &Client| {
        if global.tries_other_managers {
            KnownManagers::of(client)
        } else {
            KnownManagers::default()
        }
    };
    let (host, port) = match host {
        Host::Socket(path) => return Ok(Client::new(&path, request_id)),
        Host::Ssh(address) => {
            let client = Client::over_ssh(address.clone(), show_ssh_message, request_id);
            let others = known_managers(&client).over_ssh(&address);
            return Ok(client.with_ssh_fallbacks(others));
        }
        Host::Manager { host, port } => (host, port),
    };
    let read = |name: &str| {
        let path = files.join(name);
        super::input::file_text(&path).map(String::into_bytes).map_err(|error| {
            Failure::new(Exit::Denied, format!("{}: {error}", path.display())).next(
                "Remote managers require a client certificate. Create one with \"swarmr client create\" on a manager, \
                 and set DOCKER_CERT_PATH to its directory.",
            )
        })
    };
    let identity = match &global.credentials {
        Some(credentials) => credentials.identity(),
        None => Identity {
            ca: read("ca.pem")?,
            certificate: read("cert.pem")?,
            key: read("key.pem")?,
        },
    };
    let client = Client::remote(&host, port, &identity, request_id).map_err(Failure::error)?;
    let fallbacks = global.credentials.iter().flat_map(Credentials::fallbacks);
    let known = known_managers(&client).with_port(port);
    Ok(client.with_fallbacks(fallbacks.chain(known)))
}

pub(crate) fn show_ssh_message(line: &str) {
    drop(writeln!(io::stderr(), "{}", escape_controls(line)));
}

/// Returns the certificate directory, which is the same as for Docker's client.
fn certificate_dir() -> PathBuf {
    env::var_os("DOCKER_CERT_PATH").map_or_else(docker_config_dir, PathBuf::from)
}

/// Returns the current user's Docker configuration directory.
pub(crate) fn docker_config_dir() -> PathBuf {
    let dir = env::var_os("DOCKER_CONFIG").map(PathBuf::from);
    let home = || env::var_os("HOME").map(|home| Path::new(&home).join(".docker"));
    dir.or_else(home).unwrap_or_default()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Meta {
    endpoints: Endpoints,
}

#[derive(Deserialize)]
struct Endpoints {
    docker: Endpoint,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Endpoint {
    host: String,
}

/// The name of the directories in which Docker's client stores a context.
pub(crate) fn context_id(name: &str) -> String {
    hex::encode(Sha256::digest(name.as_bytes()))
}

/// Returns the certificate directory of the selected context, if `swarmr login` has created that.
pub(crate) fn login_directory(global: &Global) -> Result<Option<PathBuf>, Failure> {
    let Some(name) = global.context.as_deref().filter(|it| is_login(it)) else {
        return Ok(None);
    };
    let (_, directory) = read_docker_context(name)?;
    let absolute = std::path::absolute(directory);
    absolute
        .map(Some)
        .map_err(|error| Failure::error(format!("context {name}: {error}")))
}

/// Reads a Docker context. Returns its endpoint and its certificate directory.
fn read_docker_context(name: &str) -> Result<(Host, PathBuf), Failure> {
    let id = context_id(name);
    let contexts = docker_config_dir().join("contexts");
    let path = contexts.join("meta").join(&id).join("meta.json");
    let text = fs::read(&path).map_err(|error| {
        Failure::new(
            Exit::NotFound,
            format!("context {name}: {}: {error}", path.display()),
        )
        .next("\"docker context ls\" lists the available contexts.")
    })?;
    let unusable = |reason: String| Failure::error(format!("context {name}: {reason}"));
    let meta: Meta = serde_json::from_slice(&text).map_err(|error| unusable(error.to_string()))?;
    let host = meta
        .endpoints
        .docker
        .host
        .parse::<Host>()
        .map_err(|error| unusable(format!("{error:#}")))?;
    Ok((host, contexts.join("tls").join(id).join("docker")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_sockets_managers_or_logins() {
        let parse = |text: &str| text.parse::<Host>().unwrap();
        let manager = |host: &str, port| {
            let host = host.to_owned();
            Host::Manager { host, port }
        };
        assert_eq!(parse("unix:///run/s"), Host::Socket("/run/s".into()));
        assert_eq!(parse("ssh://a"), Host::Ssh("ssh://a".parse().unwrap()));
        assert_eq!(parse("tcp://10.0.0.1:2376"), manager("10.0.0.1", 2376));
        assert_eq!(parse("tcp://[fd00::1]:2376"), manager("fd00::1", 2376));
        for invalid in [
            "/run/s",
            "unix://",
            "tcp://a",
            "tcp://:1",
            "http://a:1",
            "tcp://a:b",
        ] {
            let error = invalid.parse::<Host>().unwrap_err().to_string();
            assert!(
                error.contains("expected unix://PATH, tcp://"),
                "{invalid}: {error}"
            );
        }
    }
}
