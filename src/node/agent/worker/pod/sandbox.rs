//! Replaces the sandbox of a bare pod, which dies with the engine and with the host.

use std::time::Duration;

use swarmr_runtime::RuntimeError;
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::kubernetes::WorkloadKind;
use tokio::time::Instant;

use super::PodWorker;
use crate::task::pod::record::MemberRecord;

/// Minimum interval between replacements, in case each new sandbox dies at once.
const REPLACE_INTERVAL: Duration = Duration::from_secs(5);

impl PodWorker {
    /// As under the kubelet, even a pod that never restarts gets a new sandbox if nothing has run yet.
    pub(super) fn replaces_sandbox(&self) -> bool {
        let spec = &self.config.spec;
        let has_run = || self.pod.members.iter().any(MemberRecord::has_run);
        spec.survives_reboot() || (spec.is_workload_of(WorkloadKind::Pod) && !has_run())
    }

    /// Removes the dead sandbox, and the containers that would join it when they start.
    pub(super) async fn replace_sandbox(&mut self) {
        let due = self.sandbox_replaced_at.map(|at| at + REPLACE_INTERVAL);
        if due.is_some_and(|due| due > Instant::now()) {
            return self.base.changed(due).await;
        }
        let unstarted = self.pod.members.iter_mut().filter(|it| it.exit.is_none());
        for instance in unstarted
            .map(|it| &mut it.current)
            .chain([&mut self.pod.sandbox])
        {
            let Some(container) = instance else { continue };
            match self.base.shared.logs.remove_container(&container.id).await {
                Ok(()) | Err(RuntimeError::NoSuchContainer(_)) => *instance = None,
                Err(error) => return self.base.retry_later(&error).await,
            }
        }
        self.sandbox_replaced_at = Some(Instant::now());
        self.base.timeouts = 0;
        self.start_over();
    }

    /// Has the init containers and sidecars run again, before the others continue with their restarts.
    pub(super) fn start_over(&mut self) {
        self.address = None;
        let all = self.members.iter().zip(&mut self.pod.members);
        for ((member, record), live) in all.zip(&mut self.live) {
            record.predates_sandbox = record.has_run();
            if matches!(member.role, ContainerRole::Init | ContainerRole::Sidecar)
                && let Some(exit) = &mut record.exit
            {
                exit.restart_at = Some(exit.at);
                live.restart_at = None;
            }
        }
    }

    /// Handles the engine's refusal of a sandbox. An engine that has accepted an earlier one may
    /// only be busy starting up.
    pub(super) async fn sandbox_refused(&mut self, error: String) {
        if self.pod.members.iter().any(|it| it.predates_sandbox) {
            self.base.retry_later(&RuntimeError::Refused(error)).await;
        } else {
            self.base.fail(error);
        }
    }
}
