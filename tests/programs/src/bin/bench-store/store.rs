//! Three managers of one system on fresh hosts.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use testhosts::cluster::form_with_client;
use testhosts::http::Api;
use testhosts::{Host, Hosts, Output, Setup, eventually};

use crate::client::Connection;
use crate::etcd;

pub(crate) const MANAGERS: usize = 3;
/// Timeout for the managers to become stable.
const STABLE_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for one status request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum System {
    Swarmr,
    Swarm,
    Etcd,
}

impl System {
    pub(crate) const ALL: [Self; 3] = [Self::Swarmr, Self::Swarm, Self::Etcd];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Swarmr => "swarmr",
            Self::Swarm => "docker swarm",
            Self::Etcd => "etcd",
        }
    }
}

/// Where the managers keep their logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disk {
    /// This machine's file system.
    Host,
    /// ext4 with a journal, on a loop device for each manager.
    Ext4,
}

/// A formed cluster of managers.
pub(crate) struct Store {
    pub(crate) system: System,
    pub(crate) hosts: Hosts,
}

impl Store {
    pub(crate) fn new(system: System, swarmr: &Path) -> Result<Self> {
        Self::on_disk(system, swarmr, Disk::Host)
    }

    pub(crate) fn on_disk(system: System, swarmr: &Path, disk: Disk) -> Result<Self> {
        let hosts = u8::try_from(MANAGERS)?;
        let setup = match system {
            System::Swarmr => Setup::swarmr(hosts, swarmr),
            // Docker's swarm mode refuses live-restore.
            System::Swarm | System::Etcd => Setup {
                live_restore: false,
                ..Setup::engines(hosts)
            },
        };
        let setup = Setup {
            side_by_side: true,
            ..setup
        };
        let store = Self {
            system,
            hosts: Hosts::new(&setup)?,
        };
        if disk == Disk::Ext4 {
            store.hosts.each(|host| store.mount_ext4(host))?;
        }
        let formed = match system {
            System::Swarmr | System::Swarm => store.form_swarm(),
            System::Etcd => etcd::start(&store.members()),
        };
        store
            .hosts
            .explain(formed.and_then(|()| store.wait_stable()))
            .with_context(|| format!("three managers of {}", system.name()))?;
        Ok(store)
    }

    /// Returns the directory of a manager's log, as its host sees it.
    pub(crate) fn state_directory(&self, host: &Host) -> PathBuf {
        match self.system {
            System::Swarmr => PathBuf::from("/var/lib/swarmr"),
            System::Swarm => host.folder().join("engine/swarm"),
            System::Etcd => host.folder().join("etcd"),
        }
    }

    /// The mount exists only in the host's namespace, so the loop device is freed with the host.
    fn mount_ext4(&self, host: &Host) -> Result<()> {
        let script = format!(
            "truncate --size 2G {image} && mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 {image} \
             && mkdir -p {state} && mount -o loop {image} {state} && rmdir {state}/lost+found && chmod 700 {state}",
            image = host.folder().join("state.img").display(),
            state = self.state_directory(host).display(),
        );
        host.sh(&script)?.ok().map(drop)
    }

    /// Waits until all managers are reachable and there is a leader.
    pub(crate) fn wait_stable(&self) -> Result<()> {
        eventually("the managers are stable", STABLE_TIMEOUT, || {
            match self.system {
                System::Swarmr | System::Swarm => self
                    .api(0)?
                    .within(RESPONSE_TIMEOUT)
                    .ensure_stable(MANAGERS, MANAGERS),
                System::Etcd => self.leader(0).map(drop),
            }
        })
    }

    /// Returns the index of the leader's host, as host `by` sees it.
    pub(crate) fn leader(&self, by: usize) -> Result<usize> {
        let leader = match self.system {
            System::Swarmr | System::Swarm => self.api(by)?.within(RESPONSE_TIMEOUT).leader()?,
            System::Etcd => etcd::leader(&self.members())?,
        };
        let found = self.hosts.iter().position(|host| host.address() == leader);
        found.with_context(|| format!("the leader's address {leader} is no host's"))
    }

    /// Returns the Docker API of the host with this index.
    pub(crate) fn api(&self, number: usize) -> Result<Api> {
        match self.system {
            System::Swarmr => self.hosts[number].swarmr_api(),
            System::Swarm | System::Etcd => self.hosts[number].engine(),
        }
    }

    /// Returns the write endpoint of the host with this index.
    pub(crate) fn write_endpoint(&self, number: usize) -> Result<Connection> {
        Ok(match self.system {
            System::Swarmr | System::Swarm => {
                Connection::Docker(self.api(number)?.socket().to_owned())
            }
            System::Etcd => Connection::Etcd(etcd::address(&self.hosts[number])),
        })
    }

    /// Initializes a cluster on the first host, and joins the others as managers.
    fn form_swarm(&self) -> Result<()> {
        self.hosts.each(|host| {
            host.start_engine()?;
            match self.system {
                System::Swarmr => host.start_daemon(&[]),
                System::Swarm | System::Etcd => Ok(()),
            }
        })?;
        form_with_client(&self.hosts, "manager", |host, args| {
            self.command(host, args)
        })
    }

    /// Runs Docker's client.
    fn command(&self, host: &Host, args: &[&str]) -> Result<String> {
        let output = match self.system {
            System::Swarmr => host.docker_on_swarmr(args),
            System::Swarm | System::Etcd => host.docker(args),
        };
        output.and_then(Output::ok)
    }

    fn members(&self) -> Vec<&Host> {
        self.hosts.iter().collect()
    }
}
