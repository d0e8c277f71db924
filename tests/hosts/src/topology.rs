//! The layout of the network between test hosts.

use std::env::{self, VarError};
use std::net::Ipv4Addr;

use anyhow::{Result, bail};

/// Selects the topology of every set of hosts that does not specify one.
const ENV_VAR: &str = "SWARMR_TEST_TOPOLOGY";

/// How test hosts are connected. No topology has a route out of its own namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topology {
    /// One /24 of 198.18.0.0/15. That range is reserved for network tests, so
    /// no orchestrator allocates from it.
    Flat,
    /// A typical cloud network: 10.0.0.0/24 and 10.0.1.0/24 with a router
    /// between them. Hosts alternate between the two subnets, and the client is
    /// in the first.
    Routed,
}

impl Topology {
    /// The topology that `SWARMR_TEST_TOPOLOGY` names: `flat` (the default) or `routed`.
    pub(crate) fn from_environment() -> Result<Self> {
        match env::var(ENV_VAR).as_deref() {
            Ok("flat" | "") | Err(VarError::NotPresent) => Ok(Self::Flat),
            Ok("routed") => Ok(Self::Routed),
            other => bail!("{ENV_VAR} must be flat or routed, not {other:?}"),
        }
    }

    /// The network address of each /24. `random` picks the flat topology's.
    pub(crate) fn subnets(self, random: u8) -> Vec<Ipv4Addr> {
        match self {
            Self::Flat => vec![Ipv4Addr::new(198, 18, random, 0)],
            Self::Routed => vec![Ipv4Addr::new(10, 0, 0, 0), Ipv4Addr::new(10, 0, 1, 0)],
        }
    }
}
