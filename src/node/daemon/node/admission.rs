//! Authorizes peers by their current role. Removed nodes and demoted managers are refused even
//! though their certificates are still valid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_access::nodes::{self, Certified, Known, KnownRole, Rank};
use swarmr_agent::Agent;
use swarmr_manager::Manager;
use swarmr_manager::authority::role_of;
use swarmr_net::identity::PeerIdentity;
use swarmr_net::quic::{Access, Endpoint, Refusal};
use swarmr_spec::NodeId;
use swarmr_state::State;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::unknown_managers::UnknownManagers;

/// Interval between checks of whether a demoted manager has left the Raft group.
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);

/// This node's knowledge of its peers' roles: from its assignment and, on a manager, from the
/// current state.
#[derive(Clone)]
pub(crate) struct Admission {
    agent: Arc<Agent>,
    manager: watch::Receiver<Option<Arc<Manager>>>,
    states: watch::Receiver<Arc<State>>,
    unknown_managers: UnknownManagers,
}

impl Admission {
    pub(crate) const fn new(
        agent: Arc<Agent>,
        manager: watch::Receiver<Option<Arc<Manager>>>,
        states: watch::Receiver<Arc<State>>,
        unknown_managers: UnknownManagers,
    ) -> Self {
        Self {
            agent,
            manager,
            states,
            unknown_managers,
        }
    }

    /// Returns the current authorization rank of the peer with this certificate, as far as the
    /// local node knows.
    pub(crate) fn rank(&self, peer: &PeerIdentity) -> Rank {
        let Ok(node) = peer.node_id.parse::<NodeId>() else {
            return Rank::Stranger;
        };
        let certified = Certified {
            role: role_of(peer.role),
            as_of: peer.as_of,
        };
        // It may be the leader of this manager's real group, and the only one that can correct it.
        let is_unknown_manager = certified.is_from_lost_changes(&self.states.borrow(), node);
        if is_unknown_manager {
            self.unknown_managers.record(node, certified);
        }
        let known = Known {
            told: self.told(node),
            is_removed: self.is_removed(node),
            votes: is_unknown_manager || self.group().contains(&node),
        };
        Rank::of(certified, known)
    }

    /// Installs the check that the QUIC endpoint runs on every incoming and outgoing connection.
    pub(crate) fn guard(&self, endpoint: &Endpoint) {
        let this = self.clone();
        endpoint.set_admission(move |peer, access, protocol| {
            let needs = match access {
                Access::Anonymous | Access::Node => Rank::Member,
                Access::Manager => nodes::least(protocol).max(Rank::Voter),
            };
            let node = &peer.node_id;
            let rank = this.rank(peer);
            match rank {
                _ if rank >= needs => Ok(()),
                Rank::Stranger => Err(Refusal::not_admitted(format!(
                    "node {node} was removed from the cluster"
                ))),
                _ => Err(Refusal::not_admitted(format!(
                    "node {node} is not a manager"
                ))),
            }
        });
    }

    /// Closes the connections of peers that are removed or demoted. Also closes connections opened
    /// under a revoked root CA, in case this node got its new certificate before it learned of the
    /// revocation.
    pub(crate) async fn follow(mut self, endpoint: Endpoint, stopping: CancellationToken) {
        let mut assignments = self.agent.assignments();
        let mut last_seen = (None, None);
        let mut named = (BTreeSet::new(), Vec::new());
        let mut voters = BTreeMap::new();
        let mut previous_is_lost = false;
        loop {
            assignments.mark_unchanged();
            let cluster = self.states.borrow_and_update().cluster().cloned();
            let sources = (self.agent.assignment(), cluster);
            let mut differs = false;
            let mut ended = 0;
            // Most state changes affect neither the assignment nor the cluster object.
            if !same(&sources.0, &last_seen.0) || !same(&sources.1, &last_seen.1) {
                let trust = sources.0.as_ref().map(|it| it.trust.clone());
                let trust = trust.unwrap_or_default();
                if trust.former_is_lost && !previous_is_lost {
                    ended += endpoint.end_untrusted();
                }
                previous_is_lost = trust.former_is_lost;
                let now = (self.revoked(), trust.managers);
                differs = now != named;
                named = now;
                last_seen = sources;
            }
            let now = self.voters();
            differs |= now != voters;
            voters = now;
            if differs {
                ended += endpoint.recheck();
            }
            if ended > 0 {
                tracing::info!(
                    connections = ended,
                    "closed the connections of nodes that were removed or demoted, or whose root CA was revoked"
                );
            }
            let is_voter_leaving = voters.values().any(|remains_manager| !remains_manager);
            tokio::select! {
                () = stopping.cancelled() => return,
                changed = assignments.changed() => if changed.is_err() { return },
                changed = self.states.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RECHECK_INTERVAL), if is_voter_leaving => {}
            }
        }
    }

    /// Returns the most recent information on a node's role.
    fn told(&self, node: NodeId) -> Option<KnownRole> {
        let from_state = KnownRole::by_state(&self.states.borrow(), node);
        let assignment = self.agent.assignment();
        let assigned = assignment.and_then(|it| KnownRole::by_trust(&it.trust, node));
        from_state
            .into_iter()
            .chain(assigned)
            .max_by_key(|assigned| assigned.as_of)
    }

    fn is_removed(&self, node: NodeId) -> bool {
        let assigned = self.agent.assignment();
        let state = self.states.borrow();
        let mut known = state
            .cluster()
            .into_iter()
            .flat_map(|it| it.rejected_nodes());
        assigned.is_some_and(|it| it.trust.revoked.contains(&node)) || known.any(|it| it == node)
    }

    fn revoked(&self) -> BTreeSet<NodeId> {
        let assigned = self.agent.assignment();
        let assigned = assigned
            .iter()
            .flat_map(|it| it.trust.revoked.iter().copied());
        let state = self.states.borrow();
        let cluster = state.cluster();
        let known = cluster.iter().flat_map(|it| it.rejected_nodes());
        assigned.chain(known).collect()
    }

    /// Returns the members of the Raft group, or an empty set if this node runs no manager.
    fn group(&self) -> BTreeSet<NodeId> {
        let manager = self.manager.borrow().clone();
        manager.map_or_else(BTreeSet::new, |manager| manager.group())
    }

    /// Returns the members of the Raft group, each with whether it remains a manager, that is, has
    /// not been demoted.
    fn voters(&self) -> BTreeMap<NodeId, bool> {
        let remains_manager = |node| self.told(node).is_none_or(|told| told.is_manager);
        let group = self.group().into_iter();
        group.map(|node| (node, remains_manager(node))).collect()
    }
}

fn same<T>(one: &Option<Arc<T>>, other: &Option<Arc<T>>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => Arc::ptr_eq(one, other),
        (one, other) => one.is_none() && other.is_none(),
    }
}
