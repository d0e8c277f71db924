//! Tracks which absent nodes (suspected or dead according to gossip) still have a running host, by
//! probing their kernels.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Absence;
use crate::gossip::NodeId;

/// Interval between kernel probes of an absent node. An answer that arrives after the next probe
/// has begun still counts.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(400);
/// Unanswered probes in a row after which a host counts as lost.
const MAX_MISSED_PROBES: u32 = 3;
/// Answers after which a lost host counts as returned. A running daemon is back sooner.
const ANSWERS_TO_RETURN: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Hosts {
    absent: BTreeMap<NodeId, Host>,
    /// Selects the silent host that is probed next.
    turn: usize,
}

#[derive(Debug, Default)]
struct Host {
    /// Answers since the host was last silent.
    answers: u32,
    unanswered: u32,
    /// Whether the host counts as down. This stays set for as long as the node is absent, because a
    /// kernel that answers again may have rebooted without its containers.
    is_lost: bool,
}

impl Hosts {
    /// Updates the tracked hosts to match `absent`, the nodes that gossip suspects or has declared
    /// dead. Returns the newly absent nodes, which the caller probes immediately.
    pub(super) fn sync_absent(&mut self, absent: &BTreeMap<NodeId, Absence>) -> Vec<NodeId> {
        self.absent.retain(|node, _| absent.contains_key(node));
        let mut new = Vec::new();
        for (node, absence) in absent {
            let host = self.absent.entry(*node).or_insert_with(|| {
                new.push(*node);
                Host::default()
            });
            if *absence == Absence::Silent && !host.is_lost {
                host.is_lost = true;
                host.answers = 0;
            }
        }
        new
    }

    /// Returns the absent nodes whose kernels are due for another probe, and counts each probe as
    /// unanswered until `answered` is called. A host that has missed `MAX_MISSED_PROBES` probes is marked as
    /// lost. Silent hosts take turns, so that a large outage costs one probe in each round.
    pub(super) fn next_round(&mut self) -> Vec<NodeId> {
        let mut probed = Vec::new();
        let mut silent = Vec::new();
        for (node, host) in &mut self.absent {
            if host.unanswered >= MAX_MISSED_PROBES {
                host.is_lost = true;
                host.answers = 0;
            }
            if host.is_lost && host.answers == 0 {
                silent.push(*node);
            } else {
                host.unanswered += 1;
                probed.push(*node);
            }
        }
        self.turn = (self.turn + 1) % silent.len().max(1);
        probed.extend(silent.get(self.turn).copied());
        probed
    }

    pub(super) fn answered(&mut self, node: NodeId) {
        if let Some(host) = self.absent.get_mut(&node) {
            host.answers = host.answers.saturating_add(1);
            host.unanswered = 0;
        }
    }

    pub(super) fn is_probing(&self) -> bool {
        !self.absent.is_empty()
    }

    pub(super) fn returned(&self) -> BTreeSet<NodeId> {
        let returned = self
            .absent
            .iter()
            .filter(|(_, host)| host.is_lost && host.answers >= ANSWERS_TO_RETURN);
        returned.map(|(node, _)| *node).collect()
    }

    pub(super) fn live(&self) -> BTreeSet<NodeId> {
        let live = self
            .absent
            .iter()
            .filter(|(_, host)| host.answers > 0 && !host.is_lost);
        live.map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(7);

    fn suspected() -> Hosts {
        let mut hosts = Hosts::default();
        assert_eq!(
            hosts.sync_absent(&[(NODE, Absence::Suspected)].into()),
            [NODE]
        );
        hosts
    }

    #[test]
    fn a_host_is_live_while_it_answers() {
        let mut hosts = suspected();
        assert!(hosts.live().is_empty());
        for _ in 0..200 {
            hosts.answered(NODE);
            assert_eq!(hosts.next_round(), [NODE]);
            assert_eq!(hosts.live(), [NODE].into());
        }
    }

    #[test]
    fn a_lost_host_counts_as_returned_while_it_answers() {
        let mut hosts = Hosts::default();
        hosts.sync_absent(&[(NODE, Absence::Silent)].into());
        for _ in 0..ANSWERS_TO_RETURN {
            assert_eq!(hosts.next_round(), [NODE]);
            hosts.answered(NODE);
        }
        assert_eq!(hosts.returned(), [NODE].into());
        assert!(hosts.live().is_empty());
        for _ in 0..=MAX_MISSED_PROBES {
            hosts.next_round();
        }
        assert!(hosts.returned().is_empty());
    }

    #[test]
    fn a_host_that_stopped_answering_stays_lost_until_its_daemon_returns() {
        let mut hosts = suspected();
        hosts.answered(NODE);
        for _ in 0..=MAX_MISSED_PROBES {
            hosts.next_round();
        }
        hosts.answered(NODE);
        assert!(hosts.live().is_empty() && hosts.returned().is_empty());
        hosts.sync_absent(&BTreeMap::new());
        assert_eq!(
            hosts.sync_absent(&[(NODE, Absence::Suspected)].into()),
            [NODE]
        );
    }
}
