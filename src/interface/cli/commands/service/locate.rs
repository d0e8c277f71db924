//! Resolves `SERVICE[.SLOT]` to a task and its container.

use swarmr_api_types::task::TaskContainerState;
use swarmr_api_types::task_detail::current_init_container;
use swarmr_api_types::{Node, Service, Task};
use swarmr_client::api;
use swarmr_spec::{ServiceSpec, TaskId};

use crate::connect::context::{Context, filters};
use crate::output::failure::{Exit, Failure};
use crate::output::word;

/// The name of the argument in usage texts.
pub(super) const NAME: &str = "SERVICE[.SLOT]";
pub(super) const HELP: &str = "SERVICE selects one of its running, healthy tasks. To select a specific task, \
    healthy or not, use SERVICE.SLOT, SERVICE.NODE for a global service, or a task ID.";

/// A task that has a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TaskContainer {
    /// The task's name, such as `web.1`.
    pub(super) name: String,
    pub(super) container: String,
}

/// Selects among a service's tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Selector {
    Healthy,
    /// The task in this slot, or on this node.
    SlotOrNode(String),
    Task(TaskId),
}

/// Fails unless the spec has a container of this name.
pub(crate) fn check_container(spec: &ServiceSpec, name: &str) -> Result<(), Failure> {
    let names: Vec<&str> = spec
        .all_containers()
        .map(|container| container.name)
        .collect();
    if names.contains(&name) {
        return Ok(());
    }
    let message = format!("service {} has no container {name}", spec.name);
    let next = format!("Its containers are: {}.", names.join(", "));
    Err(Failure::new(Exit::NotFound, message).next(next))
}

/// Finds the task that `reference` names, and its container: the named one, or else the main one.
pub(super) async fn find(
    context: &Context,
    reference: &str,
    container: Option<&str>,
) -> Result<TaskContainer, Failure> {
    let (service, selector) = resolve_reference(context, reference).await?;
    let filter_pairs = [("service".to_owned(), service.id.to_string())];
    let filters = filters(&filter_pairs).unwrap_or_default();
    let request = api::tasks::list().query(&[("filters", &filters)]);
    let tasks = context.call(request).await?;
    let nodes: Vec<Node> = match &selector {
        Selector::SlotOrNode(_) => context.call(api::nodes::list()).await?,
        Selector::Healthy | Selector::Task(_) => Vec::new(),
    };
    let name = &service.spec.name;
    let Some(container) = container else {
        return choose(name, &selector, tasks, &nodes);
    };
    // During an update, old tasks may have a container that the spec no longer has.
    let mut reported = tasks.iter().flat_map(Task::containers);
    if !reported.any(|it| it.name == container) {
        check_container(&service.spec, container)?;
        if service.spec.main_container().name == container {
            return choose(name, &selector, tasks, &nodes);
        }
        let inits = service.spec.inheriting_init_containers();
        if inits.iter().any(|init| init.name == container) {
            return choose_init_container(name, &selector, tasks, &nodes, container);
        }
    }
    choose_container(name, &selector, tasks, &nodes, container)
}

async fn resolve_reference(
    context: &Context,
    reference: &str,
) -> Result<(Service, Selector), Failure> {
    if let Some(service) = service_in_scope(context, reference).await? {
        return Ok((service, Selector::Healthy));
    }
    // A container's name ends with its task's ID.
    let last = reference.rsplit('.').next().unwrap_or(reference);
    if let Ok(id) = last.parse::<TaskId>() {
        let task = context.call(api::tasks::inspect(last)).await?;
        if let Some(service) = service_in_scope(context, &task.service_id.to_string()).await? {
            return Ok((service, Selector::Task(id)));
        }
    }
    if let Some((name, slot)) = reference.split_once('.')
        && let Some(service) = service_in_scope(context, name).await?
    {
        return Ok((service, Selector::SlotOrNode(slot.to_owned())));
    }
    Err(Failure::new(
        Exit::NotFound,
        format!("no such service or task: {reference}"),
    ))
}

async fn service_in_scope(context: &Context, name: &str) -> Result<Option<Service>, Failure> {
    let name = context.resolve("services", name).await?;
    match context.call(api::services::inspect(&name)).await {
        Ok(service) => Ok(Some(service)),
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Returns the main container of the best matching task.
fn choose(
    service: &str,
    selector: &Selector,
    tasks: Vec<Task>,
    nodes: &[Node],
) -> Result<TaskContainer, Failure> {
    let (name, task) = select_task(service, selector, tasks, nodes, is_running)?;
    let container = task.status.container_status.as_ref();
    let container = container.filter(|container| {
        (*selector != Selector::Healthy || is_running(&task)) && !container.container_id.is_empty()
    });
    match container {
        Some(container) => Ok(TaskContainer {
            name,
            container: container.container_id.clone(),
        }),
        None => Err(unreachable_task(service, &name, &task)),
    }
}

/// Returns a container by its name. Its task need not be running yet, as is usual for an init container.
fn choose_container(
    service: &str,
    selector: &Selector,
    tasks: Vec<Task>,
    nodes: &[Node],
    container: &str,
) -> Result<TaskContainer, Failure> {
    let runs_it = |task: &Task| {
        let mut containers = task.containers().iter();
        containers.any(|it| it.name == container && it.state == TaskContainerState::Running)
    };
    let (name, task) = select_task(service, selector, tasks, nodes, runs_it)?;
    let status = task.containers().iter().find(|it| it.name == container);
    match status {
        Some(status) if !status.container_id.is_empty() => Ok(TaskContainer {
            name,
            container: status.container_id.clone(),
        }),
        _ => {
            let reason = status.map(|it| &it.reason).filter(|it| !it.is_empty());
            let reason = reason
                .map(|reason| format!(" ({reason})"))
                .unwrap_or_default();
            let message = format!("container {container} of {name} has not been created{reason}");
            let next = format!("See \"swarmr service ps --no-trunc {service}\".");
            Err(Failure::new(Exit::Conflict, message).next(next))
        }
    }
}

/// Returns an init container of a task that reports only its current container.
fn choose_init_container(
    service: &str,
    selector: &Selector,
    tasks: Vec<Task>,
    nodes: &[Node],
    container: &str,
) -> Result<TaskContainer, Failure> {
    let is_current = |task: &Task| current_init_container(&task.status.err) == Some(container);
    let (name, task) = select_task(service, selector, tasks, nodes, is_current)?;
    match &task.status.container_status {
        Some(status) if is_current(&task) && !status.container_id.is_empty() => Ok(TaskContainer {
            name,
            container: status.container_id.clone(),
        }),
        _ => {
            let message = format!("init container {container} of {name} is not running");
            let next = format!("See \"swarmr service logs --container {container} {service}\".");
            Err(Failure::new(Exit::Conflict, message).next(next))
        }
    }
}

/// Picks a matching task and returns it with its name: usable tasks first, then ready ones, then the
/// newest.
fn select_task(
    service: &str,
    selector: &Selector,
    mut tasks: Vec<Task>,
    nodes: &[Node],
    is_usable: impl Fn(&Task) -> bool,
) -> Result<(String, Task), Failure> {
    tasks.retain(|task| match selector {
        Selector::Healthy => true,
        Selector::Task(id) => task.id == *id,
        Selector::SlotOrNode(selected) => {
            let on = |node: &Node| Some(node.id) == task.node_id && node.name() == selected;
            match task.slot {
                Some(slot) => slot.to_string() == *selected,
                None => {
                    let node = task.node_id.map(|node| node.to_string());
                    node.as_ref() == Some(selected) || nodes.iter().any(on)
                }
            }
        }
    });
    tasks.sort_by_key(|task| {
        (
            !is_usable(task),
            !task.is_ready(),
            std::cmp::Reverse(task.meta.created_at),
        )
    });
    let Some(task) = tasks.into_iter().next() else {
        return Err(match selector {
            Selector::SlotOrNode(selected) => Failure::new(
                Exit::NotFound,
                format!("service {service} has no task in slot {selected}"),
            ),
            _ => Failure::new(Exit::Conflict, format!("service {service} has no tasks")),
        }
        .next(format!(
            "List its tasks with \"swarmr service ps {service}\"."
        )));
    };
    let name = match (task.slot, task.node_id) {
        (Some(slot), _) => format!("{service}.{slot}"),
        (None, Some(node)) => format!("{service}.{node}"),
        (None, None) => format!("{service}.{}", task.id),
    };
    Ok((name, task))
}

/// Returns whether the task is running. With a health check, that implies that it is healthy.
fn is_running(task: &Task) -> bool {
    word(&task.status.state) == "running"
}

/// Returns an error that explains from the task's status why it cannot be reached.
fn unreachable_task(service: &str, name: &str, task: &Task) -> Failure {
    let state = word(&task.status.state);
    let reason = match task.status.err.as_str() {
        "" => &task.status.message,
        error => error,
    };
    let reason = match reason {
        "" => String::new(),
        reason => format!(" ({reason})"),
    };
    Failure::new(
        Exit::Conflict,
        format!("no task of {service} can be reached: {name} is {state}{reason}"),
    )
    .next(format!(
        "See \"swarmr service ps {service}\" and \"swarmr service explain {service}\"."
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SERVICE: &str = "c9p59oes2f3wjhdmms15ynh99";
    const NODE: &str = "d84zq49y3q1bkq6fne00uydd8";

    fn task(id: char, slot: Option<u64>, second: u8, state: &str, container: &str) -> Task {
        let at = format!("2026-11-23T02:30:{second:02}Z");
        serde_json::from_value(json!({
            "ID": id.to_string().repeat(25), "Version": {"Index": 1}, "CreatedAt": at, "UpdatedAt": at,
            "ServiceID": SERVICE, "Slot": slot, "NodeID": NODE, "DesiredState": "running",
            "Status": {"Timestamp": at, "State": state, "Message": "so it is",
                "ContainerStatus": {"ContainerID": container}}
        }))
        .unwrap()
    }

    fn container(selector: &Selector, tasks: &[Task]) -> Result<String, String> {
        choose("web", selector, tasks.to_vec(), &[])
            .map(|found| found.container)
            .map_err(|failure| failure.message.to_string())
    }

    #[test]
    fn a_service_selects_a_healthy_task() {
        let tasks = [
            task('1', Some(1), 1, "running", "old"),
            task('2', Some(2), 2, "running", "new"),
            task('3', Some(3), 3, "starting", "sick"),
        ];
        assert_eq!(container(&Selector::Healthy, &tasks), Ok("new".to_owned()));
        let refused = container(&Selector::Healthy, &tasks[2..]).unwrap_err();
        assert!(
            refused.ends_with("web.3 is starting (so it is)"),
            "{refused}"
        );
        assert_eq!(
            container(&Selector::Healthy, &[]).unwrap_err(),
            "service web has no tasks"
        );
    }

    #[test]
    fn a_named_task_need_not_be_healthy() {
        let tasks = [
            task('1', Some(1), 1, "failed", "former"),
            task('2', Some(1), 2, "starting", "sick"),
            task('3', None, 3, "running", "everywhere"),
            task('4', Some(2), 3, "preparing", ""),
        ];
        let slot = |slot: &str| container(&Selector::SlotOrNode(slot.to_owned()), &tasks);
        assert_eq!(slot("1"), Ok("sick".to_owned()));
        assert_eq!(slot(NODE), Ok("everywhere".to_owned()));
        assert!(slot("2").unwrap_err().contains("web.2 is preparing"));
        assert!(slot("7").unwrap_err().contains("no task in slot 7"));
        let previous = Selector::Task("1".repeat(25).parse().unwrap());
        assert_eq!(container(&previous, &tasks), Ok("former".to_owned()));
    }
}
