//! Decides when to probe which peers, and draws the conclusions that load balancing and the
//! networks' MTUs follow.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_spec::NodeId;

use super::probes::{MIN_MTU, PathFault, PeerTarget, Prober};
use super::{FAULTS_MAX, INTERVAL, SLOW_ROUNDS};
use crate::network::desired::Paths;
use crate::network::path_mtu::overhead;

/// The pause between rounds after a sign of trouble.
const FAST_INTERVAL: Duration = Duration::from_millis(500);
/// Number of peers probed per round on encrypted overlays, and again on unencrypted ones. The limit
/// keeps the cost independent of the cluster's size. Successive rounds cover all peers.
const SAMPLE: usize = 8;
/// Number of failing targets that are probed again per round.
const RETRIES: usize = 48;
/// Number of failed rounds after which a target that has never answered counts. Its node may still
/// be installing the network.
const ROUNDS_FOR_NEW_TARGET: u32 = 3;

/// The conclusions from the probes of other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Reachability {
    /// The nodes that an overlay fails to reach.
    pub(crate) unreachable: BTreeSet<NodeId>,
    /// The gateways of those nodes that this host routes to another interface.
    pub(crate) misrouted: BTreeSet<Ipv4Addr>,
    /// The path MTUs to the nodes to which large packets were lost.
    pub(crate) path_limits: Paths,
    pub(crate) faults: Vec<String>,
}

/// Probes the peers, and keeps `prober.reachability` current.
pub(super) async fn monitor(prober: &Prober) {
    let mut history = History::default();
    let mut gossip = prober.gossip.clone();
    let mut absent = BTreeMap::new();
    let mut is_troubled = false;
    for round in 0_usize.. {
        if is_troubled {
            tick::sleep(FAST_INTERVAL).await;
        } else {
            tokio::select! {
                () = tick::sleep(INTERVAL) => {}
                true = async { gossip.wait_for(|it| it.nodes != absent).await.is_ok() } => {}
            }
        }
        let absent_now = gossip.borrow().nodes.clone();
        let has_gossip_changed = std::mem::replace(&mut absent, absent_now) != absent;
        let all = prober.peer_targets();
        history.retain(&all);
        let targets = history.sample(&all, round);
        let with_tcp = is_troubled || has_gossip_changed || round.is_multiple_of(SLOW_ROUNDS);
        let faults = prober.find_faults(&targets, with_tcp).await;
        for (target, fault) in targets.into_iter().zip(faults) {
            history.record(target, fault);
        }
        history.follow_measurements(&prober.paths.borrow());
        is_troubled = has_gossip_changed || !history.failures.is_empty();
        let next = history.conclude();
        prober.reachability.send_if_modified(|known| {
            for (node, mtu) in &next.path_limits {
                if known.path_limits.get(node) != Some(mtu) {
                    tracing::warn!(%node, mtu, "large packets to a node are lost; lowering the MTU");
                }
            }
            std::mem::replace(known, next) != *known
        });
    }
}

/// The results of earlier rounds.
#[derive(Debug, Default)]
struct History {
    answered: BTreeSet<PeerTarget>,
    failures: BTreeMap<PeerTarget, Failure>,
    path_limits: Paths,
    /// The daemon's last measurements of the paths in `path_limits`.
    measured: Paths,
}

#[derive(Debug)]
struct Failure {
    fault: PathFault,
    rounds: u32,
}

impl History {
    /// Forgets the targets that are not among `all`.
    fn retain(&mut self, all: &[PeerTarget]) {
        let all = BTreeSet::from_iter(all);
        self.answered.retain(|target| all.contains(target));
        self.failures.retain(|target, _| all.contains(target));
    }

    /// Selects the targets of a round: the failing ones, and the next `SAMPLE` encrypted and
    /// unencrypted ones in rotation.
    fn sample(&self, all: &[PeerTarget], round: usize) -> Vec<PeerTarget> {
        let failing = Vec::from_iter(self.failures.keys());
        let mut chosen = BTreeSet::from_iter(rotate(&failing, RETRIES, round));
        for encrypted in [false, true] {
            let kind = Vec::from_iter(all.iter().filter(|it| it.encrypted == encrypted));
            chosen.extend(rotate(&kind, SAMPLE, round));
        }
        chosen.into_iter().cloned().collect()
    }

    fn record(&mut self, target: PeerTarget, fault: Option<PathFault>) {
        let before = self.failures.remove(&target);
        let Some(fault) = fault else {
            self.answered.insert(target);
            return;
        };
        // Congestion drops packets of any size, so only the same limit twice in a row counts.
        if let PathFault::LargePacketsLost {
            largest: Some(largest @ MIN_MTU..),
        } = fault
            && before.as_ref().is_some_and(|it| it.fault == fault)
        {
            let path = u32::from(largest) + overhead(target.encrypted);
            let path = u16::try_from(path).unwrap_or(u16::MAX);
            let limit = self.path_limits.entry(target.peer).or_insert(path);
            *limit = path.min(*limit);
        }
        let rounds = before.map_or(1, |it| it.rounds.saturating_add(1));
        self.failures.insert(target, Failure { fault, rounds });
    }

    /// Lifts the limit of a path once the daemon measures it as wider than before, or no longer
    /// measures it. Probes cannot show that, because they are no larger than the network's MTU.
    fn follow_measurements(&mut self, measured: &Paths) {
        self.path_limits.retain(|node, _| {
            let before = self.measured.get(node);
            before.is_none_or(|before| measured.get(node).is_some_and(|now| now <= before))
        });
        let limited = self.path_limits.keys();
        self.measured = limited
            .filter_map(|node| Some((*node, *measured.get(node)?)))
            .collect();
    }

    fn conclude(&self) -> Reachability {
        let confirmed = self.failures.iter().filter(|(target, failure)| {
            self.answered.contains(target) || failure.rounds >= ROUNDS_FOR_NEW_TARGET
        });
        let misrouted = confirmed
            .clone()
            .filter(|(_, it)| it.fault == PathFault::Misrouted);
        let failures = self.failures.iter().take(FAULTS_MAX);
        Reachability {
            unreachable: confirmed.map(|(target, _)| target.peer).collect(),
            misrouted: misrouted.map(|(target, _)| target.address).collect(),
            path_limits: self.path_limits.clone(),
            faults: failures
                .map(|(target, failure)| target.describe(failure.fault))
                .collect(),
        }
    }
}

/// Returns up to `count` items, continuing in each round where the previous one ended.
fn rotate<T: Copy>(items: &[T], count: usize, round: usize) -> impl Iterator<Item = T> {
    let start = round.wrapping_mul(count) % items.len().max(1);
    let rotated = items.iter().cycle().skip(start);
    rotated.take(count.min(items.len())).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(number: u8, encrypted: bool) -> PeerTarget {
        PeerTarget {
            network: "app".to_owned(),
            encrypted,
            port: 4789,
            peer: NodeId::from_bits(number.into()),
            address: Ipv4Addr::new(10, 57, 0, number),
            packet_size: 1390,
        }
    }

    fn lost_above(largest: u16) -> Option<PathFault> {
        let largest = Some(largest);
        Some(PathFault::LargePacketsLost { largest })
    }

    #[test]
    fn rounds_are_small_cover_every_peer_and_repeat_failures() {
        let mut all: Vec<_> = (0..30).map(|number| target(number, true)).collect();
        all.push(target(1, false));
        let mut history = History::default();
        history.record(target(29, true), Some(PathFault::NoReply));
        let mut covered = BTreeSet::new();
        for round in 0..4 {
            let chosen = history.sample(&all, round);
            assert!(chosen.len() <= SAMPLE + 2);
            assert!(chosen.contains(&target(29, true)) && chosen.contains(&target(1, false)));
            covered.extend(chosen);
        }
        assert_eq!(covered.len(), all.len());
    }

    #[test]
    fn a_node_is_unreachable_from_its_first_failure_to_its_next_answer() {
        let peer = target(1, true);
        let mut history = History::default();
        history.record(peer.clone(), None);
        history.record(peer.clone(), Some(PathFault::NoTcp));
        assert_eq!(history.conclude().unreachable, [peer.peer].into());
        history.record(peer, None);
        assert_eq!(history.conclude(), Reachability::default());
    }

    #[test]
    fn only_a_wrong_route_is_this_hosts_own_fault() {
        let peer = target(1, true);
        let mut history = History::default();
        history.record(peer.clone(), None);
        history.record(peer.clone(), Some(PathFault::NoReply));
        assert!(history.conclude().misrouted.is_empty());
        history.record(peer.clone(), Some(PathFault::Misrouted));
        assert_eq!(history.conclude().misrouted, [peer.address].into());
    }

    #[test]
    fn a_node_gets_time_to_install_a_new_network() {
        let peer = target(1, true);
        let mut history = History::default();
        for _ in 0..ROUNDS_FOR_NEW_TARGET {
            assert!(history.conclude().unreachable.is_empty());
            history.record(peer.clone(), Some(PathFault::NoReply));
        }
        assert_eq!(history.conclude().unreachable, [peer.peer].into());
        history.retain(&[]);
        assert_eq!(history.conclude(), Reachability::default());
    }

    #[test]
    fn only_a_repeated_limit_lowers_the_mtu() {
        let peer = target(1, true);
        let mut history = History::default();
        for fault in [lost_above(1200), None, lost_above(1200), lost_above(1100)] {
            history.record(peer.clone(), fault);
            assert_eq!(history.conclude().path_limits, Paths::new());
        }
        history.record(peer.clone(), lost_above(1100));
        let reachability = history.conclude();
        assert_eq!(reachability.path_limits, [(peer.peer, 1210)].into());
        let fault = &reachability.faults[0];
        assert!(fault.contains("1390") && fault.contains("1100"), "{fault}");
    }

    #[test]
    fn a_limit_ends_when_the_path_is_measured_as_wider() {
        let peer = target(1, false);
        let mut history = History::default();
        history.record(peer.clone(), lost_above(1200));
        history.record(peer.clone(), lost_above(1200));
        for (measured, is_limited) in [(1500, true), (1500, true), (1228, true), (1500, false)] {
            history.follow_measurements(&[(peer.peer, measured)].into());
            assert_eq!(history.path_limits.contains_key(&peer.peer), is_limited);
        }
    }
}
