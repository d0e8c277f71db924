//! Problems that keep the data path from reaching its desired state.

use thiserror::Error;

use crate::balance::{FirewallError, HoldProblem, NftError, Obstruction, PolicyError, PortBinding};
use crate::dataplane::RemoteError;
use crate::dns::ListenProblem;
use crate::error_chain;
use crate::overlay::OverlayProblem;

/// One part of the desired state that could not be applied. The rest was applied.
#[derive(Debug, Error)]
pub enum Problem {
    #[error(transparent)]
    Overlay(#[from] OverlayProblem),
    #[error(transparent)]
    Rules(#[from] NftError),
    /// The previous policies stay in force. No container may start that needs the new ones.
    #[error(transparent)]
    Policies(#[from] PolicyError),
    #[error(transparent)]
    Firewall(#[from] FirewallError),
    /// Containers cannot reach each other or the resolver.
    #[error(transparent)]
    Obstruction(#[from] Obstruction),
    /// The port is not published on this host.
    #[error(transparent)]
    Hold(#[from] HoldProblem),
    /// The port is not published on this host.
    #[error("port {binding} is reserved for overlay network traffic")]
    Reserved { binding: PortBinding },
    #[error(transparent)]
    Names(#[from] ListenProblem),
    /// DNS and published ports keep their previous state.
    #[error(transparent)]
    Plane(#[from] RemoteError),
}

impl Problem {
    /// Formats the problem and its causes on one line.
    pub fn explain(&self) -> String {
        error_chain(self)
    }
}
