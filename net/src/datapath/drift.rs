//! Differences between a host's actual and desired network state.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::SystemTime;

use super::Carried;

/// Number of automatic repairs that are remembered.
const HISTORY_LENGTH: usize = 64;

/// The component that has drifted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Bridges, tunnels, forwarding entries and addresses.
    Overlay,
    /// The WireGuard device.
    Tunnel,
    /// swarmr's nftables table.
    Rules,
    /// swarmr's rules in the container engine's firewall, and the engine's own rules.
    Firewall,
    /// Another firewall drops containers' traffic. Only the operator can allow it.
    HostFirewall,
    /// A published port that another program on the host uses.
    Port,
    /// The process that serves DNS, held ports and the encrypted tunnel.
    DataPlane,
    /// Networks of the container engine.
    EngineNetwork,
    /// The network attachments of containers.
    Container,
    /// The host's conntrack table, its upstream DNS servers, and engine rules that are lost for good.
    Host,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Overlay => "overlay",
            Self::Tunnel => "tunnel",
            Self::Rules => "rules",
            Self::Firewall => "firewall",
            Self::HostFirewall => "host-firewall",
            Self::Port => "port",
            Self::DataPlane => "data-plane",
            Self::EngineNetwork => "engine-network",
            Self::Container => "container",
            Self::Host => "host",
        })
    }
}

/// One difference, described by the repair that it needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drift {
    pub part: Part,
    /// The repair in the imperative, such as `forward MAC on DEVICE to ADDRESS`.
    pub what: String,
}

impl Drift {
    pub fn new(part: Part, what: impl Into<String>) -> Self {
        let what = what.into();
        Self { part, what }
    }
}

/// A difference that was repaired automatically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repair {
    pub at: SystemTime,
    pub drift: Drift,
}

/// The result of comparing a host with its desired state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Comparison {
    /// The current differences.
    pub found: Vec<Drift>,
    /// Recent automatic repairs, oldest first.
    pub mended: Vec<Repair>,
    /// The checks that failed, with their reasons.
    pub problems: Vec<String>,
    /// The WireGuard implementation (kernel or user space) in use, if any network is encrypted.
    pub carried: Option<Carried>,
}

/// The history of automatic repairs.
#[derive(Debug, Default)]
pub(super) struct RepairHistory {
    latest: VecDeque<Repair>,
    counts: BTreeMap<Part, u64>,
}

impl RepairHistory {
    pub(super) fn add(&mut self, drift: Vec<Drift>) {
        for drift in drift {
            tracing::warn!(part = %drift.part, "drift detected, repairing: {}", drift.what);
            *self.counts.entry(drift.part).or_default() += 1;
            if self.latest.len() == HISTORY_LENGTH {
                self.latest.pop_front();
            }
            let at = SystemTime::now();
            self.latest.push_back(Repair { at, drift });
        }
    }

    /// Returns the most recent repairs.
    pub(super) fn latest(&self) -> Vec<Repair> {
        self.latest.iter().cloned().collect()
    }

    /// Returns the total number of repairs per component.
    pub(super) fn counts(&self) -> BTreeMap<Part, u64> {
        self.counts.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_keeps_the_newest_repairs() {
        let mut history = RepairHistory::default();
        let numbered = |number: usize| Drift::new(Part::Rules, number.to_string());
        history.add((0..HISTORY_LENGTH + 2).map(numbered).collect());
        let latest = history.latest();
        assert_eq!(latest.len(), HISTORY_LENGTH);
        assert_eq!(latest[0].drift.what, "2");
        assert_eq!(
            latest[HISTORY_LENGTH - 1].drift,
            numbered(HISTORY_LENGTH + 1)
        );
        let all = HISTORY_LENGTH as u64 + 2;
        assert_eq!(history.counts(), BTreeMap::from([(Part::Rules, all)]));
    }
}
