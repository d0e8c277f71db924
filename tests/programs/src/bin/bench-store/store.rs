//! Three managers of one system on fresh hosts.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testhosts::http::Api;
use testhosts::{Host, Hosts, Output, Setup, eventually};

use crate::client::Connection;
use crate::etcd;

pub(crate) const MANAGERS: usize = 3;
/// Timeout for the managers to become stable.
const REST: Duration = Duration::from_secs(120);
/// Timeout for one status request.
const ANSWER: Duration = Duration::from_secs(5);

/// The system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Swarmr,
    Swarm,
    Etcd,
}

impl Side {
    pub(crate) const ALL: [Self; 3] = [Self::Swarmr, Self::Swarm, Self::Etcd];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Swarmr => "swarmr",
            Self::Swarm => "docker swarm",
            Self::Etcd => "etcd",
        }
    }
}

/// A formed cluster of managers.
pub(crate) struct Store {
    side: Side,
    pub(crate) hosts: Hosts,
}

impl Store {
    pub(crate) fn new(side: Side, swarmr: &Path) -> Result<Self> {
        let hosts = u8::try_from(MANAGERS)?;
        let setup = match side {
            Side::Swarmr => Setup::swarmr(hosts, swarmr),
            // Docker's swarm mode refuses live-restore.
            Side::Swarm | Side::Etcd => Setup {
                live_restore: false,
                ..Setup::engines(hosts)
            },
        };
        let store = Self {
            side,
            hosts: Hosts::new(&setup)?,
        };
        let formed = match side {
            Side::Swarmr | Side::Swarm => store.form_swarm(),
            Side::Etcd => etcd::start(&store.members()),
        };
        store
            .hosts
            .explain(formed.and_then(|()| store.rest()))
            .with_context(|| format!("three managers of {}", side.name()))?;
        Ok(store)
    }

    /// Waits until all managers are reachable and there is a leader.
    pub(crate) fn rest(&self) -> Result<()> {
        eventually("the managers are stable", REST, || match self.side {
            Side::Swarmr | Side::Swarm => self.api(0)?.within(ANSWER).at_rest(MANAGERS, MANAGERS),
            Side::Etcd => self.leader(0).map(drop),
        })
    }

    /// Returns the index of the leader's host, as host `by` sees it.
    pub(crate) fn leader(&self, by: usize) -> Result<usize> {
        let leader = match self.side {
            Side::Swarmr | Side::Swarm => self.api(by)?.within(ANSWER).leader()?,
            Side::Etcd => etcd::leader(&self.members())?,
        };
        let found = self.hosts.iter().position(|host| host.address() == leader);
        found.with_context(|| format!("the leader's address {leader} is no host's"))
    }

    /// Returns the Docker API of the host with this index.
    pub(crate) fn api(&self, number: usize) -> Result<Api> {
        match self.side {
            Side::Swarmr => self.hosts[number].swarmr_api(),
            Side::Swarm | Side::Etcd => self.hosts[number].engine(),
        }
    }

    /// Returns the write endpoint of the host with this index.
    pub(crate) fn door(&self, number: usize) -> Result<Connection> {
        Ok(match self.side {
            Side::Swarmr | Side::Swarm => Connection::Docker(self.api(number)?.socket().to_owned()),
            Side::Etcd => Connection::Etcd(etcd::address(&self.hosts[number])),
        })
    }

    /// Initializes a cluster on the first host, and joins the others as managers.
    fn form_swarm(&self) -> Result<()> {
        self.hosts.each(|host| {
            host.start_engine()?;
            match self.side {
                Side::Swarmr => host.start_daemon(&[]),
                Side::Swarm | Side::Etcd => Ok(()),
            }
        })?;
        let first = &self.hosts[0];
        let address = first.address().to_string();
        self.command(first, &["swarm", "init", "--advertise-addr", &address])?;
        let token = self.command(first, &["swarm", "join-token", "-q", "manager"])?;
        let manager = format!("{address}:2377");
        for host in self.hosts.iter().skip(1) {
            let own = host.address().to_string();
            let words = [
                "swarm",
                "join",
                "--token",
                &token,
                "--advertise-addr",
                &own,
                &manager,
            ];
            self.command(host, &words)?;
        }
        Ok(())
    }

    /// Runs Docker's client.
    fn command(&self, host: &Host, words: &[&str]) -> Result<String> {
        let output = match self.side {
            Side::Swarmr => host.docker_on_swarmr(words),
            Side::Swarm | Side::Etcd => host.docker(words),
        };
        output.and_then(Output::ok)
    }

    fn members(&self) -> Vec<&Host> {
        self.hosts.iter().collect()
    }
}
