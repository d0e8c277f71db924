//! Stops the services of a volume for a transfer, and starts them again.

use std::time::Duration;

use swarmr_spec::{ServiceId, TaskId};
use swarmr_state::command::ServiceAction;
use swarmr_state::{Op, Rejected, Service, State};
use tokio::time::{sleep, timeout};

use super::{ArchiveTransfer, node_unreachable};
use crate::request::{RequestError, WriteError};
use crate::volumes::users::{pods_to_delete, services_to_stop};

/// Deadline for the tasks that use the volume to stop, including their grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(300);
/// Number of attempts to start a stopped service again. Together they take longer than a leader
/// election.
const START_ATTEMPTS: u32 = 10;
const START_RETRY: Duration = Duration::from_secs(1);

impl ArchiveTransfer {
    /// Stops the services that use this copy of the volume, and waits until their tasks on its node have ended.
    /// Only its document can stop a Kubernetes workload, so its pods are deleted instead. The node holds
    /// their successors back until the backup or restore ends.
    pub(super) async fn stop_services(
        &mut self,
        stays_finished: fn(&State, &Service) -> bool,
    ) -> Result<(), RequestError> {
        let state = self.api.control.local_state();
        let (finished, services): (Vec<_>, Vec<_>) =
            services_to_stop(&state, &self.name, self.node)?
                .into_iter()
                .partition(|service| stays_finished(&state, service));
        let pods = pods_to_delete(&state, &self.name, self.node)?;
        for pod in &pods {
            self.api.authorize(&delete_pod(*pod))?;
        }
        for service in &services {
            self.api
                .authorize(&steer(service.id, ServiceAction::Start))?;
        }
        let stop = match self.suspending_manager {
            Some(manager) => ServiceAction::Suspend { manager },
            None => ServiceAction::Stop,
        };
        for service in services {
            // Record the service before stopping it, because a proposal that returns an error may
            // still take effect.
            self.stopped.push((service.id, service.name().to_owned()));
            self.propose(steer(service.id, stop)).await?;
        }
        for pod in &pods {
            match self.propose(delete_pod(*pod)).await {
                Err(error) if is_gone(&error) => {}
                deleted => deleted?,
            }
        }
        let mut states = self.api.control.watch_state();
        let name = &self.name;
        let node = self.node;
        // A failed node reports no stop, and the services must be free to start after a failover.
        let has_failed = |state: &State| state.node(node).is_none_or(|it| !it.responds());
        let stopped = states.wait_for(|state| {
            has_failed(state)
                || state.volume_tasks(name).all(|(task, _)| {
                    let is_pod = state.spec_of(task).is_some_and(|it| it.is_workload());
                    // The node also holds back the task of a finished service that is updated meanwhile.
                    let is_successor = (is_pod && !pods.contains(&task.id))
                        || finished.iter().any(|service| service.id == task.service);
                    task.node != Some(node) || task.has_ended() || is_successor
                })
        });
        match timeout(STOP_TIMEOUT, stopped).await {
            Ok(Ok(state)) if has_failed(&state) => {
                Err(node_unreachable(&self.hostname, "it stopped responding"))
            }
            Ok(Ok(_)) => Ok(()),
            _ => Err(RequestError::Conflict(format!(
                "the tasks that use volume {name} did not stop within {} s",
                STOP_TIMEOUT.as_secs()
            ))),
        }
    }

    /// Starts the services that this job stopped, whether or not the job succeeded.
    pub async fn finish<T: Send>(
        &mut self,
        mut result: Result<T, RequestError>,
    ) -> Result<T, RequestError> {
        for (id, name) in std::mem::take(&mut self.stopped) {
            if let Err(error) = self.start_service(id).await {
                let outcome = result
                    .err()
                    .map_or("the data was copied".to_owned(), |it| it.to_string());
                result = Err(RequestError::Failed(format!(
                    "{outcome}, but service {name} is still stopped: {error}. Run `swarmr service start {name}`"
                )));
            }
        }
        result
    }

    async fn start_service(&mut self, id: ServiceId) -> Result<(), RequestError> {
        let start = match self.suspending_manager {
            Some(_) => ServiceAction::EndSuspension,
            None => ServiceAction::Start,
        };
        let mut attempts = 1;
        loop {
            match self.propose(steer(id, start)).await {
                Err(error) if is_gone(&error) => return Ok(()),
                Err(_) if attempts < START_ATTEMPTS => attempts += 1,
                started => return started,
            }
            sleep(START_RETRY).await;
        }
    }
}

const fn delete_pod(task: TaskId) -> Op {
    Op::DeleteTask {
        task,
        respect_budget: false,
        force: false,
    }
}

const fn steer(id: ServiceId, steer: ServiceAction) -> Op {
    Op::SteerService { id, steer }
}

const fn is_gone(error: &RequestError) -> bool {
    matches!(
        error,
        RequestError::Write(WriteError::Rejected(Rejected::NotFound { .. }))
    )
}
