//! The task table of `service ps` and `node ps`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clap::Args;
use swarmr_api_types::format::task::{container_state, readiness};
use swarmr_api_types::format::{age, natural, ports};
use swarmr_api_types::task::TaskContainerStatus;
use swarmr_api_types::{Node, Service, Task};
use swarmr_client::api;
use swarmr_spec::Timestamp;
use swarmr_spec::service::PublishMode;

use crate::connect::context::{Context, ListArgs, filters};
use crate::output::data::Data;
use crate::output::failure::Failure;
use crate::output::format::{self, Columns};
use crate::output::{capitalised, familiar_image, short_id, truncate_words, word};
use crate::progress::task_error;

/// Width of the ERROR column, in characters.
const ERROR_WIDTH: usize = 30;

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Name}}\t{{.Image}}\t{{.Node}}\t{{.DesiredState}}\t\
        {{.CurrentState}}\t{{.Error}}\t{{.Ports}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Image", "IMAGE"),
        ("Node", "NODE"),
        ("DesiredState", "DESIRED STATE"),
        ("CurrentState", "CURRENT STATE"),
        ("Error", "ERROR"),
        ("Ports", "PORTS"),
        ("Ready", "READY"),
        ("Restarts", "RESTARTS"),
        ("Containers", "CONTAINERS"),
    ],
};

/// The default columns if a task has probes or several containers, or restarts in place.
const POD_COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Name}}\t{{.Image}}\t{{.Node}}\t{{.DesiredState}}\t{{.CurrentState}}\t\
        {{.Ready}}\t{{.Restarts}}\t{{.Containers}}\t{{.Error}}\t{{.Ports}}",
    ..COLUMNS
};

#[derive(Debug, Clone, Args)]
pub(crate) struct TaskListArgs {
    #[command(flatten)]
    pub(crate) list: ListArgs,
    /// Show the IDs of services and nodes instead of their names
    #[arg(long)]
    pub(crate) no_resolve: bool,
    /// Do not truncate IDs, images and errors
    #[arg(long)]
    pub(crate) no_trunc: bool,
}

/// Prints the tasks that match `list_options` and the user's own filters.
pub(crate) async fn show(
    context: &Context,
    mut filter_pairs: Vec<(String, String)>,
    args: &TaskListArgs,
) -> Result<(), Failure> {
    for (key, value) in &context.scoped_filters(&args.list.filters).await? {
        let value = match key.as_str() {
            "node" => context.node_name(value).await?,
            _ => value.clone(),
        };
        filter_pairs.push((key.clone(), value));
    }
    let filters = filters(&filter_pairs).unwrap_or_default();
    let tasks = tasks(context, &[("filters", &filters)]).await?;
    let columns = if tasks.iter().any(|task| !task.containers().is_empty()) {
        POD_COLUMNS
    } else {
        COLUMNS
    };
    let names = if args.no_resolve {
        Names::default()
    } else {
        Names::fetch(context).await?
    };
    let row_options = RowOptions {
        // Docker's -q prints full IDs.
        no_trunc: args.no_trunc || args.list.quiet,
        indented: args
            .list
            .format
            .as_deref()
            .is_none_or(|format| format.trim_start().starts_with("table")),
    };
    let rows = rows(tasks, &names, row_options, context.now());
    context.print(&format::list(columns, &rows, args.list.list_options())?)
}

/// Lists the services that are in scope, with the names to display.
pub(crate) async fn services(
    context: &Context,
    query: &[(&str, &str)],
) -> Result<Vec<Service>, Failure> {
    let mut services = context.call(api::services::list().query(query)).await?;
    let scope = &context.scope;
    scope.retain_and_shorten(&mut services, |it| &mut Arc::make_mut(&mut it.spec).name);
    Ok(services)
}

/// Lists the tasks that are in scope.
pub(crate) async fn tasks(context: &Context, query: &[(&str, &str)]) -> Result<Vec<Task>, Failure> {
    let mut tasks = context.call(api::tasks::list().query(query)).await?;
    keep_in_scope(context, &mut tasks).await?;
    Ok(tasks)
}

pub(crate) async fn keep_in_scope(context: &Context, tasks: &mut Vec<Task>) -> Result<(), Failure> {
    if context.scope.name().is_some() {
        let services = services(context, &[]).await?;
        let services: BTreeSet<_> = services.iter().map(|it| it.id).collect();
        tasks.retain(|task| services.contains(&task.service_id));
    }
    Ok(())
}

/// Maps service and node IDs to names.
#[derive(Debug, Default)]
pub(crate) struct Names {
    services: BTreeMap<String, String>,
    nodes: BTreeMap<String, String>,
}

impl Names {
    pub(crate) async fn fetch(context: &Context) -> Result<Self, Failure> {
        let services = services(context, &[]).await?;
        let nodes = context.call(api::nodes::list()).await?;
        Ok(Self::new(&services, &nodes))
    }

    pub(crate) fn new(services: &[Service], nodes: &[Node]) -> Self {
        Self {
            services: services
                .iter()
                .map(|service| (service.id.to_string(), service.spec.name.clone()))
                .collect(),
            nodes: nodes
                .iter()
                .map(|node| (node.id.to_string(), node.name().to_owned()))
                .collect(),
        }
    }

    /// Returns the service's name, or its ID if the service is unknown.
    pub(crate) fn service(&self, id: &str) -> String {
        self.services
            .get(id)
            .cloned()
            .unwrap_or_else(|| id.to_owned())
    }

    pub(crate) fn node(&self, id: &str) -> String {
        self.nodes.get(id).cloned().unwrap_or_else(|| id.to_owned())
    }

    /// Returns a task's name: `web.1`, or `web.<node>` for a global service.
    pub(crate) fn task(&self, task: &Task) -> String {
        let service = self.service(&task.service_id.to_string());
        match (task.slot, task.node_id) {
            (Some(slot), _) => format!("{service}.{slot}"),
            (None, Some(node)) => format!("{service}.{node}"),
            (None, None) => format!("{service}.{}", task.id),
        }
    }
}

/// Returns the ID of a task's container, which is empty if it has none.
pub(crate) fn container_id(task: &Task) -> &str {
    let container = task.status.container_status.as_ref();
    container.map_or("", |container| &container.container_id)
}

/// Formatting options for rows.
#[derive(Debug, Clone, Copy)]
struct RowOptions {
    /// Whether IDs, images and errors are printed in full.
    no_trunc: bool,
    /// Whether earlier tasks are indented below their replacement.
    indented: bool,
}

fn rows(tasks: Vec<Task>, names: &Names, row_options: RowOptions, now: Timestamp) -> Vec<Data> {
    let mut tasks: Vec<(String, Task)> = tasks
        .into_iter()
        .map(|task| (names.task(&task), task))
        .collect();
    tasks.sort_by(|(left_name, left), (right_name, right)| {
        natural::compare(left_name, right_name)
            .then_with(|| right.meta.created_at.cmp(&left.meta.created_at))
            .then_with(|| left.id.cmp(&right.id))
    });
    let mut previous = String::new();
    tasks
        .iter()
        .map(|(name, task)| {
            let is_history = *name == previous;
            previous.clone_from(name);
            let display_name = if is_history && row_options.indented {
                format!(" \\_ {name}")
            } else {
                name.clone()
            };
            row(task, display_name, names, row_options.no_trunc, now)
        })
        .collect()
}

fn row(task: &Task, name: String, names: &Names, no_trunc: bool, now: Timestamp) -> Data {
    let id = task.id.to_string();
    let image = &task.spec.container_spec.image;
    let node = task.node_id.map(|node| names.node(&node.to_string()));
    let current_state = if task.is_paused() {
        "Paused while idle".to_owned()
    } else {
        let state = capitalised(&word(&task.status.state));
        format!("{state} {}", age::ago(task.status.timestamp, now))
    };
    let containers = task.containers().iter().map(|it| container(it, no_trunc));
    format::row([
        (
            "ID",
            if no_trunc { id.as_str() } else { short_id(&id) }.into(),
        ),
        ("Name", name.into()),
        (
            "Image",
            if no_trunc {
                image
            } else {
                familiar_image(image)
            }
            .into(),
        ),
        ("Node", node.unwrap_or_default().into()),
        (
            "DesiredState",
            capitalised(&word(&task.desired_state)).into(),
        ),
        ("CurrentState", current_state.into()),
        ("Error", quoted(task_error(task), no_trunc).into()),
        ("Ready", readiness(task).into()),
        ("Restarts", task.restarts().to_string().into()),
        (
            "Containers",
            containers.collect::<Vec<_>>().join(", ").into(),
        ),
        (
            "Ports",
            ports::published(&task.status.port_status.ports, PublishMode::Host, |_| &[]).into(),
        ),
    ])
}

/// Names a container, and adds its state unless it is ready. With `no_trunc`, also adds the reason.
fn container(status: &TaskContainerStatus, no_trunc: bool) -> String {
    let name = &status.name;
    let state = container_state(status);
    match status.reason.as_str() {
        _ if status.ready => name.clone(),
        reason if no_trunc && !reason.is_empty() => format!("{name} [{state}: {reason}]"),
        _ => format!("{name} [{state}]"),
    }
}

/// Moves the cause of a crash loop before the time of the next restart, which would fill the column.
pub(crate) fn cause_first(error: &str) -> String {
    match error.split_once(", last exit: ") {
        Some((restart, cause)) if restart.starts_with("restarting at ") => {
            format!("{cause}; {restart}")
        }
        _ => error.to_owned(),
    }
}

/// Quotes an error, and truncates it to the column unless `no_trunc` is set.
fn quoted(error: &str, no_trunc: bool) -> String {
    if error.is_empty() {
        return String::new();
    }
    let error = cause_first(error);
    if no_trunc {
        return format!("\"{error}\"");
    }
    format!("\"{}\"", truncate_words(&error, ERROR_WIDTH))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::format::ListOptions;

    const SERVICE: &str = "c9p59oes2f3wjhdmms15ynh99";
    const NODE: &str = "d84zq49y3q1bkq6fne00uydd8";

    fn task(id: char, slot: Option<u64>, at: &str, state: &str, desired: &str, err: &str) -> Task {
        serde_json::from_value(json!({
            "ID": id.to_string().repeat(25),
            "Version": {"Index": 1},
            "CreatedAt": at,
            "UpdatedAt": at,
            "Labels": {},
            "Spec": {"ContainerSpec": {"Image": "nginx:1@sha256:abc"}},
            "ServiceID": SERVICE,
            "Slot": slot,
            "NodeID": NODE,
            "Status": {
                "Timestamp": at, "State": state, "Err": err, "PortStatus":
                    {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080,
                        "PublishMode": "host"}]}
            },
            "DesiredState": desired
        }))
        .unwrap()
    }

    fn names() -> Names {
        Names {
            services: [(SERVICE.to_owned(), "web".to_owned())].into(),
            nodes: [(NODE.to_owned(), "h1".to_owned())].into(),
        }
    }

    fn render(tasks: Vec<Task>, names: &Names, no_trunc: bool) -> String {
        let now = "2026-11-23T02:30:00Z".parse().unwrap();
        let row_options = RowOptions {
            no_trunc,
            indented: true,
        };
        let rows = rows(tasks, names, row_options, now);
        format::list(COLUMNS, &rows, ListOptions::default())
            .unwrap()
            .to_string()
    }

    #[test]
    fn history_is_listed_below_the_task_that_replaced_it() {
        let tasks = vec![
            task(
                'b',
                Some(10),
                "2026-11-23T02:29:58Z",
                "running",
                "running",
                "",
            ),
            task(
                'c',
                Some(2),
                "2026-11-23T02:20:00Z",
                "failed",
                "shutdown",
                "task: non-zero exit (1): and much more to read here",
            ),
            task(
                'a',
                Some(2),
                "2026-11-23T02:29:55Z",
                "running",
                "running",
                "",
            ),
        ];
        let expected = [
            "ID             NAME        IMAGE     NODE      DESIRED STATE   CURRENT STATE           ERROR                             PORTS",
            "aaaaaaaaaaaa   web.2       nginx:1   h1        Running         Running 5 seconds ago                                     *:8080->80/tcp",
            "cccccccccccc    \\_ web.2   nginx:1   h1        Shutdown        Failed 10 minutes ago   \"task: non-zero exit (1): and…\"   *:8080->80/tcp",
            "bbbbbbbbbbbb   web.10      nginx:1   h1        Running         Running 2 seconds ago                                     *:8080->80/tcp",
        ];
        assert_eq!(render(tasks, &names(), false), expected.join("\n") + "\n");
    }

    #[test]
    fn errors_are_truncated_between_words() {
        for (error, expected) in [
            (
                "exactly thirty characters long",
                "exactly thirty characters long",
            ),
            (
                "twenty-nine characters, right here",
                "twenty-nine characters, right…",
            ),
            (
                "no suitable node (insufficient memory on 3 nodes)",
                "no suitable node…",
            ),
            (
                "No such image: registry.example.com/app:1",
                "No such image…",
            ),
            (
                "größe überschritten für größere Dateien",
                "größe überschritten für…",
            ),
            (
                "registry.example.com/team/application:1 not found",
                "registry.example.com/team/application:1…",
            ),
            (
                "registry.example.com/team/application:1",
                "registry.example.com/team/application:1",
            ),
        ] {
            assert_eq!(quoted(error, false), format!("\"{expected}\""));
        }
    }

    #[test]
    fn the_cause_of_a_crash_loop_precedes_the_time() {
        let error = "restarting at 2026-11-23T02:30:00Z, 3rd time in a row, last exit: task: non-zero exit (1)";
        assert_eq!(quoted(error, false), "\"task: non-zero exit (1)…\"");
        assert_eq!(
            quoted(error, true),
            "\"task: non-zero exit (1); restarting at 2026-11-23T02:30:00Z, 3rd time in a row\""
        );
    }

    #[test]
    fn no_trunc_shows_full_ids_and_errors() {
        let tasks = vec![task(
            'c',
            None,
            "2026-11-23T02:20:00Z",
            "failed",
            "shutdown",
            "task: non-zero exit (1): and much more to read here",
        )];
        let text = render(tasks, &Names::default(), true);
        assert!(text.contains(&"c".repeat(25)), "{text}");
        assert!(text.contains(&format!("{SERVICE}.{NODE}")), "{text}");
        assert!(text.contains("nginx:1@sha256:abc"), "{text}");
        assert!(text.contains("and much more to read here\""), "{text}");
    }
}
