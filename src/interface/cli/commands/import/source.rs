//! The source of an import: a Docker Swarm manager's socket, or a saved file.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use serde::de::DeserializeOwned;
use swarmr_client::{Client, ClientError, api};
use swarmr_compose::import::Swarm;

use crate::connect::context::Context;
use crate::connect::options::socket_path;
use crate::output::failure::{Exit, Failure};

#[derive(Debug, Args)]
#[group(
    multiple = false,
    conflicts_with_all = ["compose_file", "env_file", "profile", "build_arg", "with_registry_auth", "node", "project_directory"]
)]
pub(super) struct SwarmFlags {
    /// Import from a running Docker Swarm manager; without a value, uses
    /// unix:///var/run/docker.sock
    #[arg(
        long,
        value_name = "unix://PATH",
        num_args = 0..=1,
        default_missing_value = "unix:///var/run/docker.sock",
        value_parser = socket_path
    )]
    from_docker_swarm: Option<PathBuf>,
    /// Import from a file written by --save
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
}

/// A swarm to import from. Only a live one can be modified.
#[derive(Debug)]
pub(super) enum Source {
    Live(Context),
    File(PathBuf),
}

impl SwarmFlags {
    pub(super) const fn is_set(&self) -> bool {
        self.from_docker_swarm.is_some() || self.from_file.is_some()
    }

    pub(super) fn open(&self, context: &Context) -> Result<Source, Failure> {
        match (&self.from_docker_swarm, &self.from_file) {
            (Some(socket), _) => Ok(Source::Live(Context::new(Client::new(
                socket,
                context.client.request_id(),
            )))),
            (None, Some(file)) => Ok(Source::File(file.clone())),
            (None, None) => Err(Failure::usage(
                "no source: specify --from-docker-swarm or --from-file",
            )),
        }
    }
}

impl Source {
    pub(super) async fn read(&self) -> Result<Swarm, Failure> {
        match self {
            Self::Live(docker_swarm) => docker(docker_swarm).await,
            Self::File(file) => {
                let invalid =
                    |error: String| Failure::error(format!("{}: {error}", file.display()));
                let bytes = fs::read(file).map_err(|error| invalid(error.to_string()))?;
                serde_json::from_slice(&bytes).map_err(|error| {
                    invalid(format!(
                        "not a file written by \"swarmr import --save\": {error}"
                    ))
                })
            }
        }
    }

    /// Returns the live swarm, or a usage error that names `flag` if the source is a file.
    pub(super) fn live(&self, flag: &str) -> Result<&Context, Failure> {
        match self {
            Self::Live(docker_swarm) => Ok(docker_swarm),
            Self::File(_) => Err(Failure::usage(format!(
                "{flag} modifies Docker Swarm and cannot be used with --from-file: specify its socket with \
                 --from-docker-swarm"
            ))),
        }
    }
}

async fn docker(docker_swarm: &Context) -> Result<Swarm, Failure> {
    let info = docker_swarm.client.call(api::system::info()).await.map_err(|error| match error {
        ClientError::NotRunning { socket } => Failure::new(
            Exit::Unreachable,
            format!("nothing is listening on {}", socket.display()),
        )
        .next(
            "Specify the socket of the Docker engine: --from-docker-swarm unix:///var/run/docker.sock",
        ),
        error => error.into(),
    })?;
    if !info["Swarm"]["ControlAvailable"]
        .as_bool()
        .unwrap_or_default()
    {
        let socket = docker_swarm.client.socket().display();
        return Err(Failure::new(
            Exit::Conflict,
            format!("the engine on {socket} is not a Docker Swarm manager"),
        )
        .next("Run this on a manager: \"docker node ls\" lists the managers."));
    }
    let mut swarm = read(docker_swarm).await?;
    let request = api::swarm::inspect().decode_as();
    swarm.pools = docker_swarm.client.call(request).await?;
    Ok(swarm)
}

/// Reads the objects of the destination cluster.
pub(super) async fn cluster(context: &Context) -> Result<Swarm, ClientError> {
    read(context).await
}

async fn read(context: &Context) -> Result<Swarm, ClientError> {
    Ok(Swarm {
        nodes: list(context, "nodes").await?,
        networks: list(context, "networks").await?,
        secrets: list(context, "secrets").await?,
        configs: list(context, "configs").await?,
        services: list(context, "services").await?,
        tasks: list(context, "tasks").await?,
        ..Swarm::default()
    })
}

async fn list<T: DeserializeOwned>(context: &Context, kind: &str) -> Result<Vec<T>, ClientError> {
    let request = api::collections::list(kind).decode_as();
    context.client.call(request).await
}

/// Saves the swarm with mode 0600, because environment variables may contain passwords.
pub(super) fn save(swarm: &Swarm, file: &Path) -> Result<(), Failure> {
    let text =
        serde_json::to_string_pretty(swarm).map_err(|error| Failure::error(error.to_string()))?;
    let mut options = OpenOptions::new();
    let opened = options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(file);
    opened
        .and_then(|mut opened| opened.write_all(format!("{text}\n").as_bytes()))
        .map_err(|error| Failure::error(format!("{}: {error}", file.display())))
}
