//! The state of a task that survives a restart of the agent, so that its next worker continues where
//! the previous one stopped.

use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_state::objects::task::{ContainerStatus, EVICTED, TaskState};

use super::pod::record::PodRecord;

/// A task's reported status, and the state that must survive an agent restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskRecord {
    pub(crate) state: TaskState,
    pub(crate) at: Timestamp,
    pub(crate) message: String,
    pub(crate) err: String,
    pub(crate) container: Option<ContainerStatus>,
    /// Why the container was stopped although it should have been running.
    #[serde(default, rename = "fate")]
    pub(crate) stop_reason: Option<String>,
    /// Number of completed init containers of a plain task. After an agent restart, the engine's container list
    /// overrides this value; a completed init container is kept for that purpose until the next
    /// container is created.
    #[serde(default)]
    pub(crate) stage: u32,
    /// When the engine last sent the container a signal, or the host began to shut down. Only the
    /// copy in `TaskStatusTable` is kept up to date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) signalled_at: Option<Timestamp>,
    /// Not saved for a plain task, which the other fields describe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pod: Option<Box<PodRecord>>,
    /// A pod with a `stop_reason` ends as rejected instead of failed, because it could not be prepared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rejected: bool,
}

impl TaskRecord {
    pub(crate) fn new(at: Timestamp) -> Self {
        Self {
            state: TaskState::Assigned,
            at,
            message: "assigned".to_owned(),
            err: String::new(),
            container: None,
            stop_reason: None,
            stage: 0,
            signalled_at: None,
            pod: None,
            is_rejected: false,
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state > TaskState::Running
    }

    pub(crate) fn is_evicted(&self) -> bool {
        self.stop_reason
            .as_ref()
            .is_some_and(|it| it.starts_with(EVICTED))
    }

    /// Returns whether a container was started for the task. If so, the task must not be started
    /// again.
    pub(crate) fn was_started(&self) -> bool {
        self.state >= TaskState::Starting
    }
}

/// The error of a task that failed although its container exited with 0.
pub(crate) const INTERRUPTED: &str = "stopped by a shutdown or restart of the container engine";
/// The error of a container that is stopped because of the engine's health check.
const UNHEALTHY: &str = "unhealthy container";
const CHECK_OUTPUT_BYTES_MAX: usize = 300;

/// Describes a failed health check by its exit code and the end of its output, which has the cause.
pub(crate) fn unhealthy_text(check: Option<(i64, String)>, has_secrets: bool) -> String {
    let Some((code, output)) = check else {
        return UNHEALTHY.to_owned();
    };
    let summary = if code < 0 {
        format!("{UNHEALTHY}: its check timed out or could not run")
    } else {
        format!("{UNHEALTHY}: its check exited with {code}")
    };
    let line = Vec::from_iter(output.split_whitespace()).join(" ");
    if line.is_empty() {
        return summary;
    }
    // The error is stored in the cluster's state and shown to viewers.
    if has_secrets {
        return format!("{summary} (output withheld, because the task has secrets)");
    }
    let start = line.floor_char_boundary(line.len().saturating_sub(CHECK_OUTPUT_BYTES_MAX));
    format!("{summary}: {}", &line[start..])
}

pub(crate) fn exit_text(
    stop_reason: Option<&str>,
    code: i64,
    out_of_memory: bool,
    error: &str,
) -> String {
    if stop_reason == Some(INTERRUPTED) {
        return format!("task: {INTERRUPTED}");
    }
    let mut err = format!("task: non-zero exit ({code})");
    let memory = out_of_memory.then_some(if code == 137 {
        "killed because it used more memory than its limit"
    } else {
        "at some point, one of its processes was killed for lack of memory"
    });
    let error = Some(error).filter(|error| !error.is_empty());
    for detail in [stop_reason, memory, error].into_iter().flatten() {
        err.push_str(": ");
        err.push_str(detail);
    }
    err
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_check_is_shortened_and_reveals_no_secret() {
        let check = || Some((1, format!("{} password\n", "é".repeat(2000))));
        let text = unhealthy_text(check(), false);
        assert!(text.len() < 400 && text.ends_with("é password"), "{text}");
        assert!(!unhealthy_text(check(), true).contains("password"));
    }
}
