//! Provides resource usage to managers: this node's from its agent, and other nodes' over QUIC.

use std::sync::Arc;

use async_trait::async_trait;
use swarmr_agent::Agent;
use swarmr_docker_api::{UsageSource, load_of};
use swarmr_manager::loads::LoadSource;
use swarmr_net::quic::Pool;
use swarmr_protocol::load::{HistoryQuery, LoadHistory, NodeLoad};
use swarmr_spec::NodeId;

use super::engines;

/// Answers other nodes' queries for this node's resource usage.
#[derive(Debug)]
pub(crate) struct AgentUsage(pub(crate) Arc<Agent>);

impl UsageSource for AgentUsage {
    fn load(&self) -> NodeLoad {
        self.0.load()
    }

    fn load_history(&self, query: HistoryQuery) -> LoadHistory {
        self.0.load_history(query)
    }
}

/// Fetches the resource usage of any node.
#[derive(Debug)]
pub(crate) struct UsageClient {
    pub(crate) agent: Arc<Agent>,
    pub(crate) pool: Pool,
}

#[async_trait]
impl LoadSource for UsageClient {
    async fn load(&self, node: NodeId, addr: &str) -> Result<NodeLoad, String> {
        if node == self.agent.node() {
            return Ok(self.agent.load());
        }
        let load = load_of(engines::open(&self.pool, node, addr).await?).await;
        load.map(NodeLoad::bounded)
    }
}
