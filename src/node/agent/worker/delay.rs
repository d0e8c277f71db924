//! Waits for a task's restart delay, before its image is pulled or its container is created.

use std::future::pending;

use swarmr_state::objects::task::{PreparationDelay, TaskState};
use tokio::sync::watch;

use super::Worker;
use crate::images::Images;
use crate::task::config::{DesiredTask, TaskConfig};
use crate::task::step::StatusUpdate;

impl Worker {
    /// Waits until the leader ends the delay, or until an image that the task lacked becomes
    /// available.
    pub(super) async fn delay(&mut self, config: &TaskConfig) {
        // Report no reason, so that users see the leader's, which includes the time at which the
        // delay ends.
        self.report_reason(String::new());
        let images = self.shared.images.clone();
        tokio::select! {
            () = elapsed(&mut self.desired) => {}
            () = wait_for_image(images.as_deref(), config) => self.report(StatusUpdate {
                state: TaskState::Preparing,
                message: "preparing".into(),
                err: String::new(),
            }),
        }
    }
}

async fn elapsed(desired: &mut watch::Receiver<DesiredTask>) {
    let is_closed = desired.wait_for(|it| !it.is_delayed()).await.is_err();
    if is_closed {
        // The agent is stopping, and will cancel this worker.
        pending::<()>().await;
    }
}

async fn wait_for_image(images: Option<&Images>, config: &TaskConfig) {
    let watches = config.delay == Some(PreparationDelay::UntilImageArrives);
    let Some(images) = images.filter(|_| watches) else {
        return pending().await;
    };
    let references: Vec<&str> = config.spec.images().collect();
    images.arrival(&references).await;
}
