//! Inspects a task's container and records its state in the task status table.

use swarmr_runtime::{ContainerView, LABEL_CLUSTER, LABEL_TASK, Phase};
use swarmr_state::objects::container::ContainerId;
use swarmr_state::objects::task::{ContainerStatus, TaskState};

use super::Worker;
use crate::task::config::Wanted;
use crate::task::step::Sight;

impl Worker {
    pub(super) async fn observe(&mut self, wanted: &Wanted) {
        let known = match (&self.container, wanted) {
            (Some(container), _) => container.clone(),
            (None, Wanted::Assigned(order)) => order.container_name(self.facts.stage),
            (None, Wanted::Gone) => {
                self.sight = Sight::Absent;
                return;
            }
        };
        match self.shared.runtime.inspect(&known).await {
            Ok(view) => {
                self.see(view.filter(|view| self.is_ours(view)));
                if wanted.is_strict() {
                    self.fence().await;
                }
                self.sweep_what_is_over().await;
                if let Wanted::Assigned(order) = wanted {
                    self.check_exit(order).await;
                }
            }
            Err(error) => self.retry_later(&error).await,
        }
    }

    /// Registers a running container for fencing, even if a previous agent process started it.
    async fn fence(&mut self) {
        let runs = matches!(self.sight, Sight::Present(Phase::Running(_)));
        match &self.container {
            Some(container) if runs => {
                if let Err(error) = self.shared.fence.guard(self.task, container).await {
                    tracing::warn!(task = %self.task, %error, "guarded by this process alone");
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
        self.sight = match view {
            None => Sight::Absent,
            Some(view) => {
                let id = ContainerId::from(view.id.as_str());
                let known = self.facts.container.as_ref().filter(|it| it.id == id);
                self.facts.container = Some(ContainerStatus {
                    takes_ipv6: known.is_some_and(|it| it.takes_ipv6),
                    open_ports: known.map(|it| it.open_ports.clone()).unwrap_or_default(),
                    id,
                    pid: view.pid,
                    exit_code: match view.phase {
                        Phase::Exited { code, .. } => code,
                        Phase::Created | Phase::Running(_) => 0,
                    },
                });
                self.container = Some(view.id);
                Sight::Present(view.phase)
            }
        };
        let runs = matches!(self.sight, Sight::Present(Phase::Running(_)));
        if runs {
            self.running_in = self.engine_epoch();
        }
        if runs && self.facts.state == TaskState::Running {
            // The container may have been restarted externally, which changes its PID.
            self.shared.board.put(self.task, &self.facts);
        }
        let doomed = self.facts.has_ended() || self.facts.fate.is_some();
        if runs || self.facts.was_started() {
            self.shared.board.set_dead(self.task, !runs || doomed);
        }
    }
}
