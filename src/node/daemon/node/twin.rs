//! Finds a host with a copy of this node's disk where no leader can: before this node starts, and
//! beside a cluster's only manager, because each copy of that leads a cluster of its own.

use std::net::SocketAddr;
use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use swarmr_manager::peers::ask_host;
use swarmr_net::quic::Endpoint;
use swarmr_net::tick;
use swarmr_protocol::control::{ControlRequest, ControlResponse, Found};
use swarmr_spec::NodeId;
use tokio::time::Instant;

use super::Node;
use super::identity_check::PROBE_TIMEOUT;

const ACTIVITY: &str = "leading its cluster alone";
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a twin is reported after its last sign of life.
const TWIN_TTL: Duration = Duration::from_secs(15);

/// Returns whether another host has the identity `own` at `addr`. `endpoint` must not be serving yet.
pub(crate) async fn answers_at(endpoint: &Endpoint, own: NodeId, addr: SocketAddr) -> bool {
    let addr = addr.to_string();
    let response = ask_host(endpoint, own, &addr, &ControlRequest::Start, PROBE_TIMEOUT);
    response.await.is_some()
}

/// Reports a twin that was off when this node took its new address. Either may have accepted changes
/// since, so neither gives way by itself.
pub(super) async fn follow(node: Weak<Node>) {
    loop {
        tick::sleep(CHECK_INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        node.look_for_twin().await;
        let twin = node.twin.lock().filter(|(_, at)| at.elapsed() < TWIN_TTL);
        let error = twin.map(|(addr, _)| {
            format!(
                "the host {} runs a second cluster from a copy of this node's disk: run swarmr leave \
                 --force on the one that is not wanted",
                addr.ip()
            )
        });
        node.agent.record_attempt(ACTIVITY, error.as_deref());
    }
}

impl Node {
    async fn look_for_twin(&self) {
        if self.manager().is_none() {
            return;
        }
        let settings = self.settings();
        let probes = settings.former_addresses.iter().map(|ip| async {
            let addr = SocketAddr::new(*ip, settings.advertise.port());
            let text = addr.to_string();
            let request = ControlRequest::FindMe {
                start: self.agent.describe().start,
            };
            let response = ask_host(&self.endpoint, self.id, &text, &request, PROBE_TIMEOUT);
            if let Some(ControlResponse::Found(Found::Another { .. })) = response.await {
                self.record_twin(addr);
            }
        });
        join_all(Vec::from_iter(probes)).await;
    }

    pub(super) fn record_twin(&self, addr: SocketAddr) {
        *self.twin.lock() = Some((addr, Instant::now()));
    }
}
