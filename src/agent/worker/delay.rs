//! The wait for the restart delay, before anything of a task is prepared.

use std::future::pending;

use swarmr_state::objects::task::{PreparationDelay, TaskState};
use tokio::sync::watch;

use super::Worker;
use crate::images::Images;
use crate::task::config::{DesiredTask, TaskConfig};
use crate::task::step::StatusUpdate;

impl Worker {
    /// Returns when the leader ends the delay, or an image that the task lacked has arrived.
    pub(super) async fn delay(&mut self, config: &TaskConfig) {
        // The reason that users see is the leader's, which names the time.
        self.explain(String::new());
        let images = self.shared.images.clone();
        tokio::select! {
            () = elapsed(&mut self.wanted) => {}
            () = image_arrives(images.as_deref(), config) => self.report(StatusUpdate {
                state: TaskState::Preparing,
                message: "preparing".into(),
                err: String::new(),
            }),
        }
    }
}

async fn elapsed(wanted: &mut watch::Receiver<DesiredTask>) {
    let is_closed = wanted.wait_for(|it| !it.is_delayed()).await.is_err();
    if is_closed {
        // The agent is stopping, and this worker with it.
        pending::<()>().await;
    }
}

async fn image_arrives(images: Option<&Images>, config: &TaskConfig) {
    let watches = config.delay == Some(PreparationDelay::UntilImageArrives);
    let Some(images) = images.filter(|_| watches) else {
        return pending().await;
    };
    let inits = config.inits().iter().map(|init| init.image.as_str());
    let own = config.spec.task_template.container_spec.image.as_str();
    let references: Vec<&str> = inits.chain([own]).collect();
    images.arrival(&references).await;
}
