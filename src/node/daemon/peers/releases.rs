//! Lets a leader ask its own node about a release.

use std::sync::Arc;

use async_trait::async_trait;
use swarmr_agent::Agent;
use swarmr_manager::ReleaseInspector;
use swarmr_protocol::release::{ReleaseFacts, ReleaseQuery};

#[derive(Debug)]
pub(crate) struct AgentInspector(pub(crate) Arc<Agent>);

#[async_trait]
impl ReleaseInspector for AgentInspector {
    async fn inspect(&self, query: ReleaseQuery) -> ReleaseFacts {
        self.0.release_facts(query).await
    }
}
