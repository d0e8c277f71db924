//! Formats the readiness and the containers of a task.

use swarmr_spec::extension::ContainerRole;

use crate::Task;
use crate::task::{PreviousContainer, TaskContainerState, TaskContainerStatus};

/// Formats the ready and the total number of long-running containers: `1/2`.
pub fn readiness(task: &Task) -> String {
    let containers = task.containers().iter();
    let non_init = containers.filter(|it| it.role != ContainerRole::Init);
    match non_init.clone().count() {
        0 => format!("{}/1", u8::from(task.is_ready())),
        total => format!("{}/{total}", non_init.filter(|it| it.ready).count()),
    }
}

/// Formats a container's state: `running`, `running, not ready`, `exited (1)`, `waiting`.
pub fn container_state(container: &TaskContainerStatus) -> String {
    match (container.state, container.exit_code) {
        (TaskContainerState::Waiting, _) => "waiting".to_owned(),
        (TaskContainerState::Running, _)
            if container.ready || container.role == ContainerRole::Init =>
        {
            "running".to_owned()
        }
        (TaskContainerState::Running, _) => "running, not ready".to_owned(),
        (TaskContainerState::Exited, Some(code)) => format!("exited ({code})"),
        (TaskContainerState::Exited, None) => "exited".to_owned(),
    }
}

/// Formats how the previous container ended: `exit code 137: liveness probe failed`.
pub fn last_exit(previous: &PreviousContainer) -> String {
    match previous.reason.as_str() {
        "" => format!("exit code {}", previous.exit_code),
        reason => format!("exit code {}: {reason}", previous.exit_code),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(state: &str, swarmr: serde_json::Value) -> Task {
        let task = json!({
            "ID": "a".repeat(25), "ServiceID": "b".repeat(25), "DesiredState": "running",
            "Status": {"Timestamp": "2026-01-01T00:00:00Z", "State": state}, "Swarmr": swarmr,
        });
        serde_json::from_value(task).unwrap()
    }

    #[test]
    fn a_task_without_details_is_ready_while_it_runs() {
        assert_eq!(readiness(&task("running", json!(null))), "1/1");
        assert_eq!(readiness(&task("starting", json!(null))), "0/1");
    }

    #[test]
    fn init_containers_do_not_count_towards_readiness() {
        let container = |role, state, ready, restarts| TaskContainerStatus {
            role,
            state,
            ready,
            restarts,
            exit_code: (state == TaskContainerState::Exited).then_some(0),
            ..TaskContainerStatus::default()
        };
        let containers = [
            container(ContainerRole::Init, TaskContainerState::Exited, false, 1),
            container(ContainerRole::Sidecar, TaskContainerState::Running, true, 0),
            container(ContainerRole::Main, TaskContainerState::Running, false, 2),
        ];
        let task = task("running", json!({"Ready": false, "Containers": containers}));
        assert_eq!(readiness(&task), "1/2");
        assert_eq!((task.is_ready(), task.restarts()), (false, 3));
        assert_eq!(
            containers.each_ref().map(container_state),
            ["exited (0)", "running", "running, not ready"]
        );
    }
}
