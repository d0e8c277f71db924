//! A cluster of swarmr or Docker Swarm, driven through Docker's API and command syntax.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::json;
use testhosts::http::Api;
use testhosts::{Host, Hosts, IMAGE_WEB_1, Output, eventually};

use crate::cluster::{Cluster, MANAGERS, STABLE_TIMEOUT, System, WORKER, index_of};

/// Timeout of a query about the nodes.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The hosts of swarmr if `system` is [`Side::Swarmr`], and otherwise of Docker Swarm.
pub(crate) struct Swarm<'a> {
    pub(crate) system: System,
    pub(crate) hosts: &'a Hosts,
}

impl Swarm<'_> {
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
            let args = [
                "swarm",
                "join",
                "--token",
                &token,
                "--advertise-addr",
                &address,
                &to,
            ];
            let time = timed(|| self.command(host, &args))?;
            if number != WORKER {
                took.push(time);
            }
        }
        self.wait_stable()?;
        Ok(took)
    }

    /// Returns the API of the host with this index.
    pub(crate) fn api(&self, number: usize) -> Result<Api> {
        if self.system == System::Swarmr {
            self.hosts[number].swarmr_api()
        } else {
            self.hosts[number].engine()
        }
    }

    /// Boots the managers that are powered off, and waits until the cluster is stable.
    pub(crate) fn restore_managers(&self) -> Result<()> {
        for host in self.hosts.iter().take(MANAGERS).filter(|it| !it.is_on()) {
            host.power_on()?;
            host.start_engine()?;
            if self.system == System::Swarmr {
                host.start_daemon(&[])?;
            }
        }
        self.wait_stable()
    }

    /// Waits until every running host is ready, every manager is reachable, and there is a leader.
    fn wait_stable(&self) -> Result<()> {
        let nodes = self.hosts.iter().filter(|host| host.is_on()).count();
        eventually("the cluster is stable", STABLE_TIMEOUT, || {
            self.api(0)?
                .within(QUERY_TIMEOUT)
                .ensure_stable(nodes, MANAGERS)
        })
    }

    /// Runs a command with Docker's syntax and returns its output.
    fn command(&self, host: &Host, args: &[&str]) -> Result<String> {
        let output = if self.system == System::Swarmr {
            host.swarmr(args)
        } else {
            host.docker(args)
        };
        output.and_then(Output::ok)
    }
}

impl Cluster for Swarm<'_> {
    fn hosts(&self) -> &Hosts {
        self.hosts
    }

    fn leader(&self) -> Result<usize> {
        index_of(self.hosts, self.api(0)?.within(QUERY_TIMEOUT).leader()?)
    }

    fn create_network(&self) -> Result<()> {
        let mut network = json!({"Name": "app", "Driver": "overlay", "CheckDuplicate": true});
        if self.system == System::Swarmr {
            // Use the same kind of network in both systems. Docker encrypts an overlay if the
            // option is present at all, whatever its value.
            network["Options"] = json!({"encrypted": "false"});
        }
        self.api(0)?.post("/networks/create", &network).map(drop)
    }

    fn create_service(&self, name: &str, replicas: usize) -> Result<()> {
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

    fn remove_service(&self, name: &str) -> Result<()> {
        self.api(0)?.delete(&format!("/services/{name}")).map(drop)
    }

    fn write(&self, manager: usize, name: &str, timeout: Duration) -> Result<()> {
        self.api(manager)?.within(timeout).create_config(name)
    }
}

fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<Duration> {
    let begin = Instant::now();
    work()?;
    Ok(begin.elapsed())
}
