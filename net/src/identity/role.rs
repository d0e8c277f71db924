//! Node roles.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The role that a node's certificate grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Takes part in consensus, signs certificates and assigns tasks.
    Manager,
    /// Runs the tasks assigned to it.
    Worker,
}

impl Role {
    /// Returns the organizational unit that encodes this role in a certificate.
    pub(crate) fn unit(self) -> &'static str {
        match self {
            Self::Manager => "swarm-manager",
            Self::Worker => "swarm-worker",
        }
    }

    pub(crate) fn from_unit(unit: &str) -> Option<Self> {
        match unit {
            "swarm-manager" => Some(Self::Manager),
            "swarm-worker" => Some(Self::Worker),
            _ => None,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Manager => "manager",
            Self::Worker => "worker",
        })
    }
}
