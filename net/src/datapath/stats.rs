//! Metrics of the data path.

use std::collections::BTreeMap;

use super::{DesiredState, Part};
use crate::balance::PolicyDrops;
use crate::dns::Answered;
use crate::tunnel::Traffic;

/// Data path metrics. Counters start with this process unless noted otherwise.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// Current number of backend slots. A container that serves several ports counts once for each.
    pub backends: u64,
    /// Number of times that a desired state was applied.
    pub changes: u64,
    /// Automatic repairs per component.
    pub mended: BTreeMap<Part, u64>,
    /// DNS counters since the data plane process started. `None` if DNS is not served.
    pub answered: Option<Answered>,
    /// Tunnel traffic. `None` if no network is encrypted.
    pub tunnel: Option<Traffic>,
    /// Packets that network policies have dropped. `None` if no policy selects a local container.
    pub policy_drops: Option<PolicyDrops>,
}

pub(super) fn backends(desired: &DesiredState) -> u64 {
    let balance = &desired.balance;
    let vips = balance.vips.iter().map(|vip| vip.backends.len());
    let published = balance.published.iter().map(|port| port.backends.len());
    let mapped = balance.vip_ports.iter().map(|port| port.backends.len());
    vips.chain(published).chain(mapped).sum::<usize>() as u64
}
