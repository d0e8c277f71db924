//! The [`ProxyDriver`] trait, the agent's interface to the node's HTTP proxy.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use swarmr_proxy::process::{Client, Status};
use swarmr_proxy::{Config, Stats};
use tokio::sync::watch;

/// The HTTP proxy of this node. The methods are those of [`Client`].
#[async_trait]
pub trait ProxyDriver: Send + Sync + fmt::Debug {
    /// Sets the configuration without waiting, and returns its version.
    fn configure(&self, config: Option<Arc<Config>>) -> u64;

    fn status(&self) -> watch::Receiver<Status>;

    /// Returns the counters of each process, or `None` if they are not known.
    async fn stats(&self) -> Option<BTreeMap<String, Stats>>;
}

#[async_trait]
impl ProxyDriver for Client {
    fn configure(&self, config: Option<Arc<Config>>) -> u64 {
        Self::configure(self, config)
    }

    fn status(&self) -> watch::Receiver<Status> {
        Self::status(self)
    }

    async fn stats(&self) -> Option<BTreeMap<String, Stats>> {
        Self::stats(self).await
    }
}
