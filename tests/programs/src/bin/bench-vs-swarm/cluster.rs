//! A cluster of either system on fresh hosts.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;
use testhosts::http::Api;
use testhosts::{Host, Hosts, IMAGE_WEB_1, Output, Setup, eventually};

/// Number of managers. One more host is a worker.
pub(crate) const MANAGERS: usize = 3;
/// Index of the worker.
pub(crate) const WORKER: usize = MANAGERS;
/// Timeout for a cluster to become stable.
const REST: Duration = Duration::from_secs(180);

/// The system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Swarmr,
    Swarm,
}

impl Side {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Swarmr => "swarmr",
            Self::Swarm => "docker swarm",
        }
    }
}

/// Three managers and a worker of one system.
pub(crate) struct Cluster {
    side: Side,
    pub(crate) hosts: Hosts,
}

impl Cluster {
    /// Creates fresh hosts with running engines and the test images.
    pub(crate) fn hosts(side: Side, swarmr: Option<&Path>) -> Result<Self> {
        let hosts = u8::try_from(MANAGERS + 1)?;
        let setup = match (side, swarmr) {
            (Side::Swarmr, Some(swarmr)) => Setup::swarmr(hosts, swarmr),
            // Docker's swarm mode refuses live-restore.
            _ => Setup {
                live_restore: false,
                ..Setup::engines(hosts)
            },
        };
        let hosts = Hosts::with_engines(&Setup {
            own_files: true,
            ..setup
        })?;
        Ok(Self { side, hosts })
    }

    /// Initializes a cluster on the first host, and returns how long the command took.
    pub(crate) fn init(&self) -> Result<Duration> {
        let host = &self.hosts[0];
        let address = host.address().to_string();
        timed(|| self.command(host, &["swarm", "init", "--advertise-addr", &address]))
    }

    /// Joins all other hosts in sequence, and returns how long each manager's command took.
    pub(crate) fn join(&self) -> Result<Vec<Duration>> {
        let first = &self.hosts[0];
        let to = format!("{}:2377", first.address());
        let mut took = Vec::new();
        for (number, host) in self.hosts.iter().enumerate().skip(1) {
            let role = if number == WORKER {
                "worker"
            } else {
                "manager"
            };
            let token = self.command(first, &["swarm", "join-token", "-q", role])?;
            let address = host.address().to_string();
            let words = [
                "swarm",
                "join",
                "--token",
                &token,
                "--advertise-addr",
                &address,
                &to,
            ];
            let time = timed(|| self.command(host, &words))?;
            if number != WORKER {
                took.push(time);
            }
        }
        self.rest(MANAGERS + 1)?;
        Ok(took)
    }

    /// Creates the overlay network for the benchmark's services.
    pub(crate) fn network(&self) -> Result<()> {
        let mut network = json!({"Name": "app", "Driver": "overlay", "CheckDuplicate": true});
        if self.side == Side::Swarmr {
            // Use the same kind of network in both systems. Docker encrypts an overlay if the
            // option is present at all, whatever its value.
            network["Options"] = json!({"encrypted": "false"});
        }
        self.api(0)?.post("/networks/create", &network).map(drop)
    }

    /// Creates the service `name` of web servers on the network.
    pub(crate) fn create_service(&self, name: &str, replicas: usize) -> Result<()> {
        let service = json!({
            "Name": name,
            "TaskTemplate": {
                "ContainerSpec": {"Image": IMAGE_WEB_1},
                "Networks": [{"Target": "app"}],
            },
            "Mode": {"Replicated": {"Replicas": replicas}},
        });
        self.api(0)?.post("/services/create", &service).map(drop)
    }

    pub(crate) fn remove_service(&self, name: &str) -> Result<()> {
        self.api(0)?.delete(&format!("/services/{name}")).map(drop)
    }

    /// Returns the API of the host with this index.
    pub(crate) fn api(&self, number: usize) -> Result<Api> {
        match self.side {
            Side::Swarmr => self.hosts[number].swarmr_api(),
            Side::Swarm => self.hosts[number].engine(),
        }
    }

    /// Returns the index of the leader's host, as host `by` sees it.
    pub(crate) fn leader(&self, by: usize) -> Result<usize> {
        let address = self.api(by)?.within(Duration::from_secs(5)).leader()?;
        let mut hosts = self.hosts.iter();
        let found = hosts.position(|host| host.address() == address);
        found.with_context(|| format!("the leader's address {address} is no host's"))
    }

    /// Waits until `nodes` nodes are ready, every manager is reachable, and there is a leader.
    pub(crate) fn rest(&self, nodes: usize) -> Result<()> {
        eventually("the cluster is stable", REST, || {
            let api = self.api(0)?.within(Duration::from_secs(5));
            api.at_rest(nodes, MANAGERS)
        })
    }

    /// Powers a host on and starts its engine and swarmr, as a boot would.
    pub(crate) fn power_on(&self, host: &Host) -> Result<()> {
        host.power_on()?;
        host.start_engine()?;
        match self.side {
            Side::Swarmr => host.start_daemon(&[]),
            Side::Swarm => Ok(()),
        }
    }

    /// Runs a command with Docker's syntax and returns its output.
    fn command(&self, host: &Host, words: &[&str]) -> Result<String> {
        let output = match self.side {
            Side::Swarmr => host.swarmr(words),
            Side::Swarm => host.docker(words),
        };
        output.and_then(Output::ok)
    }
}

fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<Duration> {
    let begin = Instant::now();
    work()?;
    Ok(begin.elapsed())
}
