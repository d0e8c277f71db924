//! Finds the node of a container that a client refers to. Performs no I/O, because the replicated
//! state lists the containers of all tasks.

use swarmr_spec::{NodeId, TaskId};
use swarmr_state::{State, Task};

/// Separator that follows the task's name in the name of an init container.
const INIT: &str = ".init-";
/// Number of hexadecimal digits in a full container ID.
const ID_LENGTH: usize = 64;

/// The result of looking up a container name or ID on the other nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ContainerLocation {
    Nowhere,
    Node(Found),
    /// The reference is a prefix of this many IDs.
    Ambiguous(usize),
}

/// A container of a task on another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) node: NodeId,
    /// The container's full ID or name.
    pub(crate) container: String,
    /// The reference is an ID prefix, so it may also match a local container.
    pub(crate) is_short: bool,
}

/// Looks up a container by name, ID or ID prefix on all nodes but this one.
pub(crate) fn find(state: &State, here: NodeId, reference: &str) -> ContainerLocation {
    let reference = reference.trim_start_matches('/');
    let elsewhere = |task: &Task| task.node.filter(|node| *node != here);
    if let Some(task) = task_named(reference).and_then(|task| state.task(task)) {
        return elsewhere(task).map_or(ContainerLocation::Nowhere, |node| {
            ContainerLocation::Node(Found {
                node,
                container: reference.to_owned(),
                is_short: false,
            })
        });
    }
    if reference.is_empty() || !reference.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return ContainerLocation::Nowhere;
    }
    let mut found: Vec<Found> = state
        .tasks()
        .filter_map(|task| {
            let container = &task.status.container.as_ref()?.id;
            container.starts_with(reference).then_some(())?;
            Some(Found {
                node: elsewhere(task)?,
                container: container.to_string(),
                is_short: reference.len() < ID_LENGTH,
            })
        })
        .collect();
    match (found.pop(), found.len()) {
        (None, _) => ContainerLocation::Nowhere,
        (Some(only), 0) => ContainerLocation::Node(only),
        (Some(_), others) => ContainerLocation::Ambiguous(others + 1),
    }
}

/// Returns the task ID at the end of a container's name.
fn task_named(name: &str) -> Option<TaskId> {
    let name = name.rsplit_once(INIT).map_or(name, |(task, _)| task);
    name.rsplit_once('.')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_name_identifies_its_task() {
        let task = TaskId::from_bits(5);
        assert_eq!(task_named(&format!("web.1.{task}")), Some(task));
        assert_eq!(task_named(&format!("a.b.1.{task}.init-2")), Some(task));
        assert_eq!(task_named("web.1"), None);
        assert_eq!(task_named(&task.to_string()), None);
        assert_eq!(task_named(""), None);
    }
}
