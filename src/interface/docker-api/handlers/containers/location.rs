//! Finds the node of a container that a client refers to. Performs no I/O, because the replicated
//! state lists the containers of all tasks.

use swarmr_spec::{NodeId, TaskId};
use swarmr_state::objects::container::ContainerId;
use swarmr_state::{State, Task};

/// Number of hexadecimal digits in a full container ID.
const ID_LENGTH: usize = 64;
/// Number of digits of an ID that Docker's client prints.
const SHORT_ID_LENGTH: usize = 12;

/// The result of looking up a container name or ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ContainerLocation {
    Missing,
    Node(Found),
    /// The reference is a prefix of this many IDs.
    Ambiguous(usize),
}

/// A container of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) node: NodeId,
    /// The container's full ID or name.
    pub(crate) container: String,
    /// The reference is an ID prefix, so it may also match a local container.
    pub(crate) is_short: bool,
}

/// Looks up a container by name, ID or ID prefix on all nodes but `skipped`.
pub(crate) fn find(state: &State, skipped: Option<NodeId>, reference: &str) -> ContainerLocation {
    let reference = reference.trim_start_matches('/');
    let remote_node = |task: &Task| task.node.filter(|node| Some(*node) != skipped);
    if let Some(task) = tasks_named(reference).find_map(|task| state.task(task)) {
        return remote_node(task).map_or(ContainerLocation::Missing, |node| {
            ContainerLocation::Node(Found {
                node,
                container: reference.to_owned(),
                is_short: false,
            })
        });
    }
    if reference.is_empty() || !reference.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return ContainerLocation::Missing;
    }
    let mut found: Vec<Found> = Vec::new();
    for task in state.tasks() {
        let Some(node) = remote_node(task) else {
            continue;
        };
        for id in containers(task).filter(|id| id.starts_with(reference)) {
            found.push(Found {
                node,
                container: id.to_string(),
                is_short: reference.len() < ID_LENGTH,
            });
        }
    }
    match (found.pop(), found.len()) {
        (None, _) => ContainerLocation::Missing,
        (Some(only), 0) => ContainerLocation::Node(only),
        (Some(_), others) => ContainerLocation::Ambiguous(others + 1),
    }
}

/// Returns whether the task's node has reported the container with this full ID.
pub(super) fn has_container(task: &Task, id: &str) -> bool {
    let container_id = ContainerId::from(id);
    !id.is_empty() && containers(task).any(|it| *it == container_id)
}

/// Returns the task on a node that has the container with this full or short ID.
pub(super) fn task_with_id<'a>(state: &'a State, node: NodeId, id: &str) -> Option<&'a Task> {
    // A name such as `db` is hexadecimal too.
    if id.len() < SHORT_ID_LENGTH {
        return None;
    }
    let mut tasks = state.tasks_on(node).map(|task| &**task);
    tasks.find(|task| containers(task).any(|it| it.starts_with(id)))
}

/// Returns the IDs of a task's containers, including those that were replaced by a restart in place.
fn containers(task: &Task) -> impl Iterator<Item = &ContainerId> {
    task.status.container.iter().flat_map(|status| {
        let reports = status.detail.iter().flat_map(|it| it.all_containers());
        let current = reports.clone().map(|it| &it.id);
        let previous = reports.filter_map(|it| Some(&it.previous.as_ref()?.id));
        let others = current.chain(previous).filter(|id| **id != status.id);
        std::iter::once(&status.id).chain(others)
    })
}

/// Returns the task IDs in a container's name: `SERVICE.SLOT.TASK`, followed by further parts for
/// all but the main container. A node's ID in place of the slot has the same form.
fn tasks_named(name: &str) -> impl Iterator<Item = TaskId> {
    name.split('.').skip(1).filter_map(|part| part.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_name_identifies_its_task() {
        let task = TaskId::from_bits(5);
        let task_named = |name: &str| tasks_named(name).last();
        assert_eq!(task_named(&format!("web.1.{task}")), Some(task));
        assert_eq!(task_named(&format!("a.b.1.{task}.init-2")), Some(task));
        assert_eq!(task_named(&format!("web.1.{task}.proxy.0")), Some(task));
        assert_eq!(task_named("web.1"), None);
        assert_eq!(task_named(&task.to_string()), None);
        assert_eq!(task_named(""), None);
    }
}
