//! Gives each Kubernetes container a file for its termination message, and reads that after its exit.

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use futures::TryStreamExt as _;
use swarmr_runtime::RuntimeError;
use swarmr_runtime::container::DesiredContainer;
use tokio::time::timeout;

use super::PodWorker;
use super::launch::LaunchError;
use crate::task::workload::termination::{
    FILE_BYTES_MAX, LOG_LINES_MAX, LogTail, MESSAGE_VOLUME, MessageSource,
};
use crate::worker::memory::bind_mount;
use crate::worker::storage::Scratch;

/// Deadline for reading the end of a log, which delays the report of the exit.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);

impl PodWorker {
    fn message_source(&self, position: usize) -> Option<MessageSource> {
        let workload = self.config.spec.workload()?;
        let member = &self.members[position];
        Some(match &member.ephemeral {
            Some(ephemeral) => MessageSource::in_definition(&ephemeral.definition),
            None => MessageSource::in_template(workload, &member.name),
        })
    }

    pub(super) async fn mount_message_file(
        &mut self,
        position: usize,
        desired: &mut DesiredContainer,
    ) -> Result<(), LaunchError> {
        let mounts = &mut desired.spec.mounts;
        let volumes = &self.members[position].options.volume_mounts;
        let source = self.message_source(position);
        let target = source.and_then(|it| it.target(mounts, volumes));
        let Some((target, storage)) = target.zip(self.base.shared.storage.clone()) else {
            return Ok(());
        };
        let volume = Scratch {
            name: MESSAGE_VOLUME,
            memory: false,
            size_bytes: None,
            group: None,
            confinement: self.shared_confinement().await?,
        };
        let restarts = self.pod.members[position].restarts;
        let created = storage.create_file(self.base.task, volume, &file_name(position, restarts));
        let path = created.map_err(|error| {
            LaunchError::Fatal(format!("cannot create the file for {target}: {error}"))
        })?;
        if let Some(earlier) = restarts.checked_sub(1) {
            // It is missing if an older agent created that container, and goes with the task anyway.
            let _ = fs::remove_file(path.with_file_name(file_name(position, earlier)));
        }
        mounts.push(bind_mount(&path, &target, false));
        Ok(())
    }

    /// Returns the message of a container that has exited with `code`. It is empty if there is none.
    pub(super) async fn termination_message(
        &self,
        position: usize,
        container: &str,
        code: i64,
    ) -> String {
        let Some(source) = self.message_source(position) else {
            return String::new();
        };
        let mut message = self.read_message_file(position);
        if message.is_empty() && code != 0 && source.falls_back_to_log() {
            let mut tail = LogTail::default();
            let read = timeout(LOG_TIMEOUT, self.read_log_tail(container, &mut tail)).await;
            if !matches!(read, Ok(Ok(()))) {
                tracing::warn!(task = %self.base.task, container, ?read, "cannot read the log for a termination message");
            }
            message = tail.into_bytes();
        }
        String::from_utf8_lossy(&message).into_owned()
    }

    fn read_message_file(&self, position: usize) -> Vec<u8> {
        let Some(storage) = &self.base.shared.storage else {
            return Vec::new();
        };
        let task = self.base.task;
        let name = file_name(position, self.pod.members[position].restarts);
        let read = storage.read_tail(task, MESSAGE_VOLUME, &name, FILE_BYTES_MAX);
        read.unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                tracing::warn!(%task, %error, "cannot read a termination message");
            }
            Vec::new()
        })
    }

    async fn read_log_tail(&self, container: &str, tail: &mut LogTail) -> Result<(), RuntimeError> {
        let runtime = &self.base.shared.runtime;
        let mut entries = runtime.read_log_tail(container, LOG_LINES_MAX).await?;
        while let Some(entry) = entries.try_next().await? {
            tail.push(&entry.bytes);
        }
        Ok(())
    }
}

fn file_name(position: usize, restarts: u32) -> String {
    format!("{position}-{restarts}")
}
