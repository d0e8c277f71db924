//! `swarmr ps`: the tasks of the whole cluster, in the manner of `docker ps`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use swarmr_api_types::format::{age, natural, ports};
use swarmr_api_types::task::DesiredState;
use swarmr_api_types::task_reason::TaskReason;
use swarmr_api_types::{Service, Task};
use swarmr_client::api;
use swarmr_spec::service::PublishMode;
use swarmr_spec::{ServiceId, Timestamp};

use super::project::ProjectArgs;
use super::short_names;
use super::task_table::{self, Names, cause_first, container_id};
use crate::connect::context::{Context, ListArgs};
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns};
use crate::output::template::LABEL;
use crate::output::{capitalised, familiar_image, short_id, truncate_words, word};
use crate::progress::task_error;

/// Width of the STATUS column, in characters.
const STATUS_WIDTH: usize = 50;
const FILTERS: [&str; 7] = [
    "desired-state",
    "id",
    "label",
    "name",
    "node",
    "service",
    "status",
];
const ACTIVE_STATES: [&str; 8] = [
    "new",
    "pending",
    "assigned",
    "accepted",
    "preparing",
    "ready",
    "starting",
    "running",
];
const TERMINAL_STATES: [&str; 5] = ["complete", "shutdown", "failed", "rejected", "orphaned"];

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Name}}\t{{.Image}}\t{{.Node}}\t{{.Status}}\t{{.Ports}}\t{{.URLs}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Names", "NAMES"),
        ("Service", "SERVICE"),
        ("Image", "IMAGE"),
        ("Command", "COMMAND"),
        ("ContainerID", "CONTAINER ID"),
        ("Node", "NODE"),
        ("CreatedAt", "CREATED AT"),
        ("RunningFor", "CREATED"),
        ("State", "STATE"),
        ("Status", "STATUS"),
        ("Ports", "PORTS"),
        ("URLs", "URLS"),
        (LABEL, ""),
        ("Labels", "LABELS"),
    ],
};

#[derive(Debug, Args)]
pub(crate) struct PsArgs {
    /// Service name in this directory's Compose file, or a full name [default: all services of the
    /// cluster, or of the environment]
    service: Option<String>,
    #[command(flatten)]
    project: ProjectArgs,
    /// Also show tasks that have ended
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    list: ListArgs,
    /// Do not truncate IDs, images and reasons
    #[arg(long)]
    no_trunc: bool,
}

pub(crate) async fn run(context: &Context, args: &PsArgs) -> Result<(), Failure> {
    let mut tasks = tasks(context, args).await?;
    let services = task_table::services(context, &[]).await?;
    if let Some(selected) = selected_services(context, args).await? {
        tasks.retain(|task| selected.contains(&task.service_id));
    }
    let nodes = context.call(api::nodes::list()).await?;
    let mut urls = BTreeMap::<_, Vec<String>>::new();
    if services.iter().any(|service| service.spec.has_routes()) {
        for route in context.call(api::routes::list()).await? {
            for target in &route.targets {
                let urls = urls.entry(target.service_id).or_default();
                urls.push(route.url.clone());
            }
        }
    }
    let table = Table {
        names: Names::new(&services, &nodes),
        services: services.iter().map(|it| (it.id, it)).collect(),
        urls,
        no_trunc: args.no_trunc,
        now: context.now(),
    };
    tasks.sort_by_key(|task| Reverse(task.meta.created_at));
    let mut tasks: Vec<_> = tasks.iter().map(|it| (table.names.task(it), it)).collect();
    tasks.sort_by(|(left, _), (right, _)| natural::compare(left, right));
    let rows: Vec<Data> = tasks.iter().map(|(name, it)| table.row(name, it)).collect();
    context.print(&format::list(COLUMNS, &rows, args.list.list_options())?)
}

/// Returns the named service or those of the environment, with their one-off jobs.
async fn selected_services(
    context: &Context,
    args: &PsArgs,
) -> Result<Option<BTreeSet<ServiceId>>, Failure> {
    let name = match &args.service {
        Some(name) => short_names::service(context, &args.project, name).await?,
        None if short_names::has_environment(&args.project) => {
            short_names::stack(context, &args.project).await?
        }
        None => return Ok(None),
    };
    let mut services = context.call(api::services::list()).await?;
    services.retain(|service| match args.service {
        Some(_) => service.spec.name == name || service.spec.original_name() == name,
        None => service.spec.original_stack() == Some(name.as_str()),
    });
    if services.is_empty() {
        let failure = Failure::new(Exit::NotFound, format!("{name} is not deployed"));
        return Err(failure.next("\"swarmr stack ls\" lists the stacks."));
    }
    Ok(Some(services.iter().map(|service| service.id).collect()))
}

/// Fetches the tasks to list. The daemon applies all filters except `status`.
async fn tasks(context: &Context, args: &PsArgs) -> Result<Vec<Task>, Failure> {
    let mut statuses = Vec::new();
    let mut filters = Vec::new();
    for (key, value) in &context.scoped_filters(&args.list.filters).await? {
        match key.as_str() {
            "status" => statuses.push(known_status(value)?.to_owned()),
            "node" => filters.push((key.clone(), context.node_name(value).await?)),
            known if FILTERS.contains(&known) => filters.push((key.clone(), value.clone())),
            _ => {
                let expected = FILTERS.join(", ");
                let message = format!("invalid filter {key:?}: expected one of {expected}");
                return Err(Failure::usage(message));
            }
        }
    }
    let all = args.all || filters.iter().any(|(key, _)| key == "desired-state");
    let mut tasks = context.call(api::tasks::list().filters(&filters)).await?;
    task_table::keep_in_scope(context, &mut tasks).await?;
    tasks.retain(|task| {
        if statuses.is_empty() {
            all || is_current(task)
        } else {
            statuses.iter().any(|status| has_status(task, status))
        }
    });
    Ok(tasks)
}

fn known_status(status: &str) -> Result<&str, Failure> {
    let known = [
        &ACTIVE_STATES[..],
        &TERMINAL_STATES,
        &["exited", "restarting"],
    ]
    .concat();
    if known.contains(&status) {
        Ok(status)
    } else {
        Err(Failure::usage(format!(
            "invalid status {status:?}: expected one of {}",
            known.join(", ")
        )))
    }
}

fn has_status(task: &Task, status: &str) -> bool {
    let state = word(&task.status.state);
    match status {
        "exited" => TERMINAL_STATES.contains(&state.as_str()),
        "restarting" => {
            is_current(task)
                && matches!(
                    task.reason(),
                    Some(TaskReason::CrashLoop | TaskReason::RestartDelay)
                )
        }
        _ => state == status,
    }
}

/// A task on a lost node keeps its last state, so the desired state counts too.
fn is_current(task: &Task) -> bool {
    let is_replaced = matches!(
        task.desired_state,
        DesiredState::Shutdown | DesiredState::Remove
    );
    !is_replaced && !has_status(task, "exited")
}

/// Describes a task's state in Docker's words, followed by its error or the reason why it waits.
fn status(task: &Task, now: Timestamp) -> String {
    let state = word(&task.status.state);
    let since = task.status.timestamp;
    let container = task.status.container_status.as_ref();
    let summary = match (has_status(task, "exited"), container) {
        (true, Some(container)) => {
            return format!("Exited ({}) {}", container.exit_code, age::ago(since, now));
        }
        (true, None) => format!("{} {}", capitalised(&state), age::ago(since, now)),
        _ if !is_current(task) => "Stopping".to_owned(),
        _ if task.is_paused() => format!("Up {} (Paused)", age::in_words(now - since)),
        _ if state == "running" && !task.is_ready() => {
            format!("Up {} (not ready)", age::in_words(now - since))
        }
        _ if state == "running" => format!("Up {}", age::in_words(now - since)),
        _ if has_status(task, "restarting") => "Restarting".to_owned(),
        _ => capitalised(&state),
    };
    match task_error(task) {
        "" => summary,
        error => format!("{summary}: {}", cause_first(error)),
    }
}

struct Table<'a> {
    names: Names,
    services: BTreeMap<ServiceId, &'a Service>,
    urls: BTreeMap<ServiceId, Vec<String>>,
    /// Whether IDs, images and reasons are printed in full.
    no_trunc: bool,
    now: Timestamp,
}

impl Table<'_> {
    fn row(&self, name: &str, task: &Task) -> Data {
        let container = &task.spec.container_spec;
        let service = self.services.get(&task.service_id).copied();
        let id = |id: &str| Data::from(if self.no_trunc { id } else { short_id(id) });
        let mut image = container.image.as_str();
        let mut status = status(task, self.now);
        if !self.no_trunc {
            image = familiar_image(image);
            status = truncate_words(&status, STATUS_WIDTH).into_owned();
        }
        let command = [&container.command[..], &container.args].concat().join(" ");
        let node = task.node_id.map(|it| self.names.node(&it.to_string()));
        let labels = service.map(|it| it.spec.labels.clone()).unwrap_or_default();
        let pairs = labels.iter().map(|(key, value)| format!("{key}={value}"));
        // Only a current task can be reached through its service's ports and URLs.
        let reachable = service.filter(|_| is_current(task));
        let urls = reachable.and_then(|service| self.urls.get(&service.id));
        let ports = reachable.map(|service| published(service, task));
        let service = self.names.service(&task.service_id.to_string());
        format::row([
            ("ID", id(&task.id.to_string())),
            ("Name", name.into()),
            ("Names", name.into()),
            ("Service", service.into()),
            ("Image", image.into()),
            ("Command", command.into()),
            ("ContainerID", id(container_id(task))),
            ("Node", node.unwrap_or_default().into()),
            ("CreatedAt", age::go_instant(task.meta.created_at).into()),
            (
                "RunningFor",
                age::ago(task.meta.created_at, self.now).into(),
            ),
            ("State", word(&task.status.state).into()),
            ("Status", status.into()),
            ("Ports", ports.unwrap_or_default().into()),
            (
                "URLs",
                urls.map(|it| it.join(", ")).unwrap_or_default().into(),
            ),
            (LABEL, (&labels).into()),
            ("Labels", pairs.collect::<Vec<_>>().join(",").into()),
        ])
    }
}

fn published(service: &Service, task: &Task) -> String {
    let lists = [
        (&service.endpoint.ports, PublishMode::Ingress),
        (&task.status.port_status.ports, PublishMode::Host),
    ];
    let lists = lists
        .into_iter()
        .map(|(list, mode)| ports::published(list, mode, |port| service.spec.host_ips(port)));
    let lists: Vec<String> = lists.filter(|list| !list.is_empty()).collect();
    lists.join(", ")
}
