//! Checks a task of a drill. Its command runs as a snapshot command does.

use std::pin::pin;
use std::time::Duration;

use swarmr_protocol::volume::{ArchiveError, ArchiveMessage};
use swarmr_runtime::{Health, Phase};
use swarmr_spec::TaskId;
use swarmr_spec::drill::is_drill_object;
use swarmr_spec::protection::SnapshotCommand;
use tokio::time::timeout;

use super::SnapshotError;
use crate::volumes::Volumes;
use crate::volumes::archive::ManagerStream;

/// A command may run for longer than the manager waits for a silent node.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

impl Volumes {
    pub(in crate::volumes) async fn check_drill_task(
        &self,
        id: TaskId,
        command: &SnapshotCommand,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let missing = || ArchiveError::NotFound("the drill's task is not running".to_owned());
        let assignment = self.snapshots.assignment().ok_or_else(missing)?;
        let task = assignment
            .tasks
            .iter()
            .find(|it| it.id == id)
            .ok_or_else(missing)?;
        let spec = assignment
            .specs
            .iter()
            .find(|it| it.service == task.service && it.spec_version == task.spec_version);
        let spec = spec
            .filter(|it| is_drill_object(&it.spec.name))
            .ok_or_else(missing)?;
        let record = self.statuses.record_of(id).ok_or_else(missing)?;
        let container = record
            .container
            .as_ref()
            .ok_or_else(missing)?
            .id
            .to_string();
        let container = self
            .runtime
            .inspect(&container)
            .await?
            .ok_or_else(missing)?;

        let mut error = None;
        if !command.command.is_empty() {
            let mut running = pin!(self.run_snapshot_command(command, &spec.spec, &record));
            error = loop {
                match timeout(KEEPALIVE_INTERVAL, &mut running).await {
                    Ok(Err(SnapshotError::Command { reason, .. })) => break Some(reason),
                    Ok(result) => break result.err().map(|it| it.to_string()),
                    Err(_) => {
                        manager
                            .send(&ArchiveMessage::Progress { done: 0, total: 0 })
                            .await?
                    }
                }
            };
        }
        // The task is ready, so a check that the engine has yet to run has passed for the agent.
        let is_healthy = matches!(
            container.phase,
            Phase::Running(Health::Healthy | Health::Starting)
        );
        Ok(manager
            .send(&ArchiveMessage::Checked { is_healthy, error })
            .await?)
    }
}
