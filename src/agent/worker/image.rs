//! Obtains a task's image from this node's engine, from other nodes or from a registry.

use std::sync::Arc;

use swarmr_runtime::{PullPolicy, RuntimeError};
use swarmr_state::assignment::{AssignedLogin, DesiredPhase};
use swarmr_state::objects::task::TaskState;
use tokio::sync::watch;

use super::Worker;
use crate::images::registry::{self, Login};
use crate::images::{ImageWant, ObtainedImage};
use crate::task::config::{Order, Wanted};

/// The state of the current container's image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Image {
    Unknown,
    Missing,
    /// The image is present. Carries its name in the engine, if that differs from the service's
    /// reference.
    Obtained(Option<String>),
}

impl Worker {
    /// Returns whether the image must be obtained before the container is created. A local image of
    /// the same name is not enough, because it may be out of date or for another platform.
    pub(super) fn needs_image(&self) -> bool {
        match self.image {
            Image::Unknown => self.shared.images.is_some(),
            Image::Missing => true,
            Image::Obtained(_) => false,
        }
    }

    /// Returns the error text of the task's status: `err`, or for a running task the warning about
    /// its image.
    pub(super) fn or_image_warning(&self, err: String) -> String {
        match &self.image_warning {
            Some(warning) if err.is_empty() && self.facts.state == TaskState::Running => {
                format!("warning: {warning}")
            }
            _ => err,
        }
    }

    pub(super) async fn pull(&mut self, order: &Arc<Order>) {
        let reference = order.container_at(self.facts.stage).image;
        // This needs no credentials, so it does not wait for a manager.
        if let Some(images) = self.shared.images.clone()
            && let Some(result) = images.final_local_image(&reference).await.transpose()
        {
            return self.finish_pull(result).await;
        }
        let login = match order.login_for(&reference) {
            None => None,
            Some(AssignedLogin {
                helper: Some(name), ..
            }) => Some(Login::Helper {
                name: name.clone(),
                keyring: self.shared.keyring.clone(),
            }),
            Some(AssignedLogin {
                auth: Some(auth), ..
            }) => Some(Login::Known(auth.clone())),
            Some(AssignedLogin { registry, .. }) => {
                self.explain(format!(
                    "waiting for the login at registry {registry}: a manager has to send it, for nodes \
                     keep none on disk"
                ));
                return self.changed(None).await;
            }
        };
        let wanted = ImageWant {
            service: order.service,
            reference,
            login,
        };
        let (runtime, images) = (self.shared.runtime.clone(), self.shared.images.clone());
        let (say, mut said) = watch::channel(String::new());
        let obtaining = async {
            match images {
                Some(images) => images.obtain(&*runtime, &wanted, &say).await,
                None => {
                    let (reference, login) = (&wanted.reference, wanted.login.as_ref());
                    let pulling = registry::pull(&*runtime, reference, PullPolicy::Missing, login);
                    pulling.await.map(|()| ObtainedImage::default())
                }
            }
        };
        tokio::pin!(obtaining);
        let result = loop {
            tokio::select! {
                result = &mut obtaining => break result,
                Ok(()) = said.changed() => {
                    let reason = said.borrow_and_update().clone();
                    self.explain(reason);
                }
                // A pull can be slow, so abandon it if the task should no longer run.
                () = unwanted(&mut self.wanted) => return,
            }
        };
        self.finish_pull(result).await;
    }

    async fn finish_pull(&mut self, result: Result<ObtainedImage, RuntimeError>) {
        match result {
            Ok(ObtainedImage { name, warning }) => {
                if let Some(warning) = warning {
                    tracing::warn!(task = %self.task, "{warning}");
                    self.image_warning = Some(warning);
                }
                self.image = Image::Obtained(name);
            }
            Err(error @ RuntimeError::Unavailable(_)) => self.retry_later(&error).await,
            Err(error @ RuntimeError::Deadline { .. }) if self.may_retry() => {
                self.retry_later(&error).await;
            }
            Err(error) => self.fail(error.to_string()),
        }
    }
}

/// Returns once the task should no longer run.
async fn unwanted(wanted: &mut watch::Receiver<Wanted>) {
    let runs = |want: Option<DesiredPhase>| {
        matches!(want, Some(DesiredPhase::Ready | DesiredPhase::Running))
    };
    // An error means that the agent is stopping, which also ends this worker.
    let _ = wanted.wait_for(|wanted| !runs(wanted.want())).await;
}
