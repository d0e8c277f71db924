//! Inspects a task's container and records its state in the task status table.

use swarmr_runtime::{ContainerView, LABEL_CLUSTER, LABEL_TASK, Phase};
use swarmr_state::objects::container::ContainerId;
use swarmr_state::objects::task::{ContainerStatus, TaskState};

use super::Worker;
use crate::task::config::DesiredTask;
use crate::task::step::ObservedState;

impl Worker {
    pub(super) async fn observe(&mut self, wanted: &DesiredTask) {
        let known = match (&self.container, wanted) {
            (Some(container), _) => container.clone(),
            (None, DesiredTask::Assigned(config)) => config.container_name(self.record.stage),
            (None, DesiredTask::Gone) => {
                self.observed = ObservedState::Absent;
                return;
            }
        };
        match self.shared.runtime.inspect(&known).await {
            Ok(view) => {
                self.see(view.filter(|view| self.is_ours(view)));
                if wanted.is_strict() {
                    self.fence().await;
                }
                // The other containers of an orphan go last, because one may be its sandbox.
                if let DesiredTask::Assigned(config) = wanted {
                    self.sweep_completed_inits().await;
                    self.check_exit(config).await;
                }
            }
            Err(error) => self.retry_later(&error).await,
        }
    }

    /// Registers a running container for fencing, even if a previous agent process started it.
    async fn fence(&mut self) {
        let runs = matches!(self.observed, ObservedState::Present(Phase::Running(_)));
        match &self.container {
            Some(container) if runs => {
                if let Err(error) = self.shared.fence.guard(self.task, container).await {
                    tracing::warn!(task = %self.task, %error, "cannot register the container for fencing in the data plane: only the daemon enforces it");
                }
            }
            _ => self.shared.fence.release(self.task),
        }
    }

    /// Returns whether a container belongs to this task. Only the labels prove that, not the name.
    pub(super) fn is_ours(&self, view: &ContainerView) -> bool {
        let label = |name, value: String| view.labels.get(name) == Some(&value);
        label(LABEL_TASK, self.task.to_string())
            && label(LABEL_CLUSTER, self.shared.cluster.to_string())
    }

    pub(super) fn see(&mut self, view: Option<ContainerView>) {
        self.observed = match view {
            None => ObservedState::Absent,
            Some(view) => {
                let id = ContainerId::from(view.id.as_str());
                let known = self.record.container.as_ref().filter(|it| it.id == id);
                self.record.container = Some(ContainerStatus {
                    takes_ipv6: known.is_some_and(|it| it.takes_ipv6),
                    open_ports: known.map(|it| it.open_ports.clone()).unwrap_or_default(),
                    id,
                    pid: view.pid,
                    exit_code: match view.phase {
                        Phase::Exited { code, .. } => code,
                        Phase::Created | Phase::Running(_) => 0,
                    },
                    detail: None,
                });
                self.container = Some(view.id);
                ObservedState::Present(view.phase)
            }
        };
        let runs = matches!(self.observed, ObservedState::Present(Phase::Running(_)));
        if runs {
            self.running_in = self.engine_epoch();
        }
        if runs && self.record.state == TaskState::Running {
            // The container may have been restarted externally, which changes its PID.
            self.shared.statuses.put(self.task, &self.record);
        }
        let doomed = self.record.has_ended() || self.record.stop_reason.is_some();
        if runs || self.record.was_started() {
            self.shared.statuses.set_dead(self.task, !runs || doomed);
        }
    }
}
