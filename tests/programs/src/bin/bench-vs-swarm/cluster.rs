//! The systems under test, their hosts, and the operations that all of them support.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use testhosts::{Hosts, Setup};

/// Number of managers. They run tasks too. One more host is a worker.
pub(crate) const MANAGERS: usize = 3;
/// Index of the worker.
pub(crate) const WORKER: usize = MANAGERS;
/// Timeout for a cluster to become stable.
pub(crate) const STABLE_TIMEOUT: Duration = Duration::from_secs(180);

/// The system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum System {
    Swarmr,
    Swarm,
    Nomad,
}

impl System {
    /// Parses a comma-separated list of systems.
    pub(crate) fn select(names: &str) -> Result<Vec<Self>> {
        let named = |name: &str| match name {
            "swarmr" => Ok(Self::Swarmr),
            "swarm" => Ok(Self::Swarm),
            "nomad" => Ok(Self::Nomad),
            other => bail!("--only takes swarmr, swarm or nomad, not {other:?}"),
        };
        let mut systems = names.split(',').map(named).collect::<Result<Vec<_>>>()?;
        systems.sort();
        systems.dedup();
        Ok(systems)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Swarmr => "swarmr",
            Self::Swarm => "docker swarm",
            Self::Nomad => "nomad",
        }
    }

    pub(crate) fn setup(self, swarmr: Option<&Path>) -> Result<Setup> {
        let hosts = u8::try_from(MANAGERS + 1)?;
        Ok(match self {
            Self::Swarmr => Setup::swarmr(hosts, swarmr.context("no swarmr to measure")?),
            // Docker's swarm mode refuses live-restore.
            Self::Swarm => Setup {
                live_restore: false,
                ..Setup::engines(hosts)
            },
            Self::Nomad => Setup::engines(hosts),
        })
    }
}

/// Three managers and a worker of any system.
pub(crate) trait Cluster: Sync {
    fn hosts(&self) -> &Hosts;

    /// Returns the index of the leader's host.
    fn leader(&self) -> Result<usize>;

    /// Creates the network for the benchmark's services.
    fn create_network(&self) -> Result<()>;

    /// Creates the service `name` of web servers.
    fn create_service(&self, name: &str, replicas: usize) -> Result<()>;

    fn remove_service(&self, name: &str) -> Result<()>;

    /// Stores 256 bytes durably under `name`, through the manager with this index.
    fn write(&self, manager: usize, name: &str, timeout: Duration) -> Result<()>;
}

/// Returns the index of the host with this address.
pub(crate) fn index_of(hosts: &Hosts, address: IpAddr) -> Result<usize> {
    let found = hosts.iter().position(|host| host.address() == address);
    found.with_context(|| format!("no host has the address {address}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selection_takes_one_system_or_several() {
        assert_eq!(System::select("swarm").unwrap(), [System::Swarm]);
        assert_eq!(
            System::select("nomad,swarmr").unwrap(),
            [System::Swarmr, System::Nomad]
        );
        assert!(System::select("swarm,kubernetes").is_err());
    }
}
