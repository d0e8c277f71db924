//! Lets managers with new addresses find each other while they have no quorum to record those.
//!
//! A manager that is not where the Raft group has it tells the other managers. One that receives
//! that and has no leader checks that nobody answers at the old address and that the sender does at
//! the new one. It then dials the sender there, and names the other managers that have moved, so one
//! manager that keeps its address is enough. The leader that they elect records the addresses.

use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use swarmr_manager::peers::{ask, ask_host};
use swarmr_protocol::control::{ControlRequest, ControlResponse, Found};
use swarmr_spec::NodeId;
use swarmr_state::assignment::ManagerAddr;
use tokio::sync::watch;

use super::Node;
use super::identity_check::PROBE_TIMEOUT;

const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// Long enough for the recipient's two probes.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(4);
/// Longer than the silence of an idle leader.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(2);

/// Announces this manager's address whenever the Raft group has another one.
pub(super) async fn announce<T>(node: Weak<Node>, mut advertised: watch::Receiver<T>) {
    while let Some(node) = node.upgrade() {
        let addr = node.settings().advertise.to_string();
        let has_moved = node.has_moved(&addr);
        if has_moved {
            node.announce_move(addr).await;
        }
        drop(node);
        tokio::select! {
            changed = advertised.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(ANNOUNCE_INTERVAL), if has_moved => {}
        }
    }
}

impl Node {
    fn has_moved(&self, addr: &str) -> bool {
        let Some(manager) = self.manager() else {
            return false;
        };
        let status = manager.store().status();
        let in_group = status.member(status.id).map(|own| own.addr.clone());
        let listed = self
            .known_managers()
            .into_iter()
            .find(|it| it.node == self.id);
        let recorded = in_group.or(listed.map(|it| it.addr));
        recorded.is_some_and(|recorded| recorded != addr)
    }

    async fn announce_move(&self, addr: String) {
        // If this manager is elected, its own session brings the new address into the state.
        let own = self.id.to_string();
        self.endpoint.moves().record(&own, addr.as_str());
        let start = self.agent.describe().start;
        let request = ControlRequest::Moved { start, addr };
        let mut others = self.known_managers();
        others.retain(|manager| manager.node != self.id);
        let calls = others.iter().map(|it| async {
            let response = ask(&self.pool, it.node, &it.addr, &request, RESPONSE_DEADLINE);
            if let Ok(ControlResponse::Moves(moves)) = response.await {
                for moved in moves.into_iter().filter(|moved| moved.node != self.id) {
                    let id = moved.node.to_string();
                    self.endpoint.moves().record(&id, moved.addr);
                }
            }
        });
        join_all(Vec::from_iter(calls)).await;
    }

    /// Handles the announcement that the daemon `start` of manager `node` is now at `addr`.
    pub(super) async fn accept_move(
        &self,
        node: NodeId,
        start: u64,
        addr: &str,
    ) -> ControlResponse {
        let contact = self
            .manager()
            .and_then(|it| it.store().raft().last_contact());
        if contact.is_some_and(|at| at.elapsed() < LEADER_SILENCE_MAX) {
            return ControlResponse::Refused("the leader records new addresses".to_owned());
        }
        if let Found::Another { addr } = self.find(node, start).await {
            return ControlResponse::Refused(format!("node {node} still answers at {addr}"));
        }
        let probe = ask_host(
            &self.endpoint,
            node,
            addr,
            &ControlRequest::Start,
            PROBE_TIMEOUT,
        );
        if !matches!(probe.await, Some(ControlResponse::Start(found)) if found == start) {
            return ControlResponse::Refused(format!("node {node} does not answer at {addr}"));
        }
        let moves = self.endpoint.moves();
        moves.record(&node.to_string(), addr);
        let moved = self.known_managers().into_iter().filter_map(|it| {
            let addr = moves.address_of(&it.node.to_string())?.to_string();
            Some(ManagerAddr { addr, ..it })
        });
        ControlResponse::Moves(moved.collect())
    }
}
