//! The simulated clients of the fake engine's containers.

use async_trait::async_trait;
use tokio::sync::watch;

use super::{FakeRuntime, lock};
use crate::RuntimeError;
use crate::traffic::TrafficWatch;

#[derive(Debug)]
pub(super) struct FakeTraffic(pub(super) watch::Receiver<()>);

impl FakeRuntime {
    /// Simulates a short connection to every container.
    pub fn connect_client(&self) {
        self.inner.arrivals.send_replace(());
    }

    /// Returns the number of running containers that are paused.
    pub fn paused(&self) -> usize {
        let state = lock(&self.inner.state);
        let containers = state.containers.values();
        containers.filter(|it| it.is_running() && it.paused).count()
    }
}

#[async_trait]
impl TrafficWatch for FakeTraffic {
    async fn has_clients(&mut self) -> Result<bool, RuntimeError> {
        Ok(self.take_arrivals())
    }

    fn take_arrivals(&mut self) -> bool {
        self.0.borrow_and_update().has_changed()
    }

    async fn next_arrival(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
