//! Runs the commands that services name for the time before a snapshot.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_runtime::probe::{Exec, ExecOutcome};
use swarmr_spec::protection::SnapshotCommand;
use swarmr_spec::{ServiceSpec, TaskId};
use swarmr_state::objects::protection::SnapshotGroup;
use swarmr_state::objects::task::TaskState;
use tokio::time::Instant;

use super::SnapshotError;
use crate::task::pod::has_secrets;
use crate::task::record::TaskRecord;
use crate::volumes::Volumes;

/// A command that fails later than this has certainly started.
const REFUSED_WITHIN: Duration = Duration::from_secs(5);

impl Volumes {
    /// Runs the command of each running task that mounts a volume of the group, one after another.
    pub(super) async fn run_snapshot_commands(
        &self,
        group: &SnapshotGroup,
    ) -> Result<(), SnapshotError> {
        if group.commands.is_empty() {
            return Ok(());
        }
        let users = self.group_users(group).await?;
        let _awake = self.keep_awake(&users).await?;
        let tasks: BTreeSet<TaskId> = users.iter().filter_map(|user| user.task).collect();
        let Some(assignment) = self.snapshots.assignment() else {
            return Ok(());
        };
        for task in assignment.tasks.iter().filter(|it| tasks.contains(&it.id)) {
            let spec = assignment
                .specs
                .iter()
                .find(|it| it.service == task.service && it.spec_version == task.spec_version);
            if let Some(command) = group.commands.get(&task.service)
                && let Some(spec) = spec
                && let Some(record) = self.statuses.record_of(task.id)
                && record.state == TaskState::Running
            {
                self.run_snapshot_command(command, &spec.spec, &record)
                    .await?;
            }
        }
        Ok(())
    }

    pub(super) async fn run_snapshot_command(
        &self,
        command: &SnapshotCommand,
        spec: &ServiceSpec,
        record: &TaskRecord,
    ) -> Result<(), SnapshotError> {
        let main = spec.main_container().name;
        let name = command.container.as_deref().unwrap_or(main);
        let failed = |reason: String| SnapshotError::Command {
            container: format!("{name} of service {}", spec.name),
            reason,
        };
        let id = match &record.pod {
            Some(pod) => {
                let member = pod.members.iter().find(|it| it.name == name);
                let current = member.and_then(|it| it.current.as_ref());
                current.filter(|it| it.runs()).map(|it| it.id.clone())
            }
            None if name == main => record.container.as_ref().map(|it| it.id.to_string()),
            None => None,
        };
        let id = id.ok_or_else(|| failed("the container is not running".to_owned()))?;
        let exec = Exec {
            command: command.command.clone(),
            timeout: command.timeout.to_std(),
            ..Exec::default()
        };
        let began = Instant::now();
        let mut outcome = self.runtime.exec(&id, &exec).await;
        // No command starts while the snapshot for the other use pauses the container.
        let has_succeeded = matches!(outcome, Ok(ExecOutcome::Exited { code: 0, .. }));
        if !has_succeeded
            && began.elapsed() < REFUSED_WITHIN
            && self.resumed_at(&id).await.is_some_and(|at| at >= began)
        {
            outcome = self.runtime.exec(&id, &exec).await;
        }
        Err(failed(match outcome {
            Ok(ExecOutcome::Exited { code: 0, .. }) => return Ok(()),
            // The reason is shown to viewers, and the output could contain a secret.
            Ok(ExecOutcome::Exited { code, output })
                if output.trim().is_empty() || has_secrets(spec) =>
            {
                format!("exit code {code}")
            }
            Ok(ExecOutcome::Exited { code, output }) => {
                let words: Vec<&str> = output.split_whitespace().collect();
                format!("exit code {code}: {}", words.join(" "))
            }
            Ok(ExecOutcome::TimedOut) => format!("it timed out after {:?}", exec.timeout),
            Err(error) => error.to_string(),
        }))
    }
}
