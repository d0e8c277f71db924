//! Provides resource usage to managers: this node's from its agent, and other nodes' over QUIC.

use std::sync::Arc;

use async_trait::async_trait;
use swarmr_net::quic::Pool;

use super::reach;
use crate::agent::Agent;
use crate::api::{Measured, load_of};
use crate::manager::loads::LoadSource;
use crate::message::load::{HistoryWant, LoadHistory, NodeLoad};
use crate::spec::NodeId;

impl Measured for Agent {
    fn load(&self) -> NodeLoad {
        Self::load(self)
    }

    fn load_history(&self, want: HistoryWant) -> LoadHistory {
        Self::load_history(self, want)
    }
}

/// Fetches the resource usage of any node.
#[derive(Debug)]
pub(super) struct Meters {
    pub(super) agent: Arc<Agent>,
    pub(super) pool: Pool,
}

#[async_trait]
impl LoadSource for Meters {
    async fn load(&self, node: NodeId, addr: &str) -> Result<NodeLoad, String> {
        if node == self.agent.node() {
            return Ok(self.agent.load());
        }
        load_of(reach::open(&self.pool, node, addr).await?).await
    }
}
