//! `swarmr node drain`, `pause`, `activate`.

use clap::Args;
use swarmr_api_types::format::planning::format_drain_plan;
use swarmr_api_types::node::{Drain, DrainingTask};
use swarmr_client::api;
use swarmr_spec::shell::quote;
use swarmr_spec::{Availability, Nanos, parse};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use super::{Handover, change};
use crate::commands::volume;
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};
use crate::progress::{Line, PollTimer, ProgressRenderer, RETRY_TIMEOUT};

#[derive(Debug, Args)]
#[command(
    after_help = "Tasks are replaced as in a rolling update, with their service's update order and parallelism. \
    A task that cannot be rescheduled keeps running and reports why, until capacity becomes available, the timeout \
    expires or you use --force. Only --force overrides a disruption budget. A task that is bound to a volume stays, unless you use \
    --move-volumes."
)]
pub(crate) struct DrainArgs {
    /// Node IDs, names, or "self"
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    /// Stop the remaining tasks after this time, such as 10m, even if they cannot run on another
    /// node, unless a disruption budget protects them [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, conflicts_with = "force")]
    timeout: Option<Nanos>,
    /// Stop all tasks at once, without waiting for replacements
    #[arg(short, long)]
    force: bool,
    /// Wait and show progress until the nodes are empty
    #[arg(short, long)]
    wait: bool,
    /// First move the volumes that keep tasks on this node, and those tasks, to other nodes
    #[arg(long)]
    move_volumes: bool,
    /// Show which tasks would move, stay and stop, without draining the node
    #[arg(long, conflicts_with_all = ["wait", "move_volumes"])]
    dry_run: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

impl DrainArgs {
    fn drain_timeout(&self) -> Option<Nanos> {
        if self.force {
            Some(Nanos::ZERO)
        } else {
            self.timeout
        }
    }
}

pub(super) async fn drain(context: &Context, args: &DrainArgs) -> Result<(), Failure> {
    if args.dry_run {
        return dry_run(context, args).await;
    }
    let mut failures = Vec::new();
    let has_operation = args.move_volumes && context.client.has_operations().await?;
    let mut drained = Vec::new();
    if has_operation && move_and_drain(context, args).await? {
        drained.extend(&args.nodes);
    } else {
        for node in &args.nodes {
            match start(context, node, args, args.move_volumes && !has_operation).await {
                Ok(()) => drained.push(node),
                Err(failure) => failures.push(failure),
            }
        }
    }
    for node in drained {
        Handover::run(context, node, args.wait).await.warn(context);
        let done = if args.wait {
            wait(context, node, args.quiet).await
        } else {
            Ok(())
        };
        match done {
            Ok(()) => context.print(&format!("{node}\n"))?,
            Err(failure) => failures.push(failure),
        }
    }
    Failure::join(failures)
}

async fn dry_run(context: &Context, args: &DrainArgs) -> Result<(), Failure> {
    let [node] = args.nodes.as_slice() else {
        return Err(Failure::new(Exit::Usage, "--dry-run takes only one node"));
    };
    let mut request = api::nodes::plan_drain(&context.node_name(node).await?);
    if let Some(limit) = args.drain_timeout() {
        request = request.query(&[("drainTimeout", &format!("{}ns", limit.0))]);
    }
    let plan = context.client.call(request).await?;
    context.print(&SafeText::lines_of(format_drain_plan(&plan).lines()))
}

async fn move_and_drain(context: &Context, args: &DrainArgs) -> Result<bool, Failure> {
    let mut nodes = Vec::new();
    for node in &args.nodes {
        nodes.push(context.node_name(node).await?);
    }
    volume::move_and_drain(context, &nodes, args.drain_timeout(), args.quiet).await
}

async fn start(
    context: &Context,
    node: &str,
    args: &DrainArgs,
    moves: bool,
) -> Result<(), Failure> {
    let name = context.node_name(node).await?;
    // Move volumes before the drain starts, so that tasks can restart on this node if a move fails.
    if moves {
        volume::move_all_from(context, &name, args.quiet).await?;
    }
    // List the bound tasks first, because a forced drain stops them at once.
    let volumes = volume::bound_to(context, &name).await?;
    change::set_availability(context, node, Availability::Drain, args.drain_timeout()).await?;
    let action = match args.drain_timeout() {
        None if args.wait => return Ok(()),
        None => "keeps running".to_owned(),
        Some(Nanos::ZERO) => "is stopped, and waits for this node".to_owned(),
        Some(drain_timeout) => {
            format!("is stopped in {drain_timeout}, and then waits for this node")
        }
    };
    for (volume, tasks) in volumes {
        for task in tasks {
            context.say(&format!(
                "warning: task {task} {action}: it is bound to volume {volume} on node {node}. \
                 \"swarmr volume move {volume} NODE\" moves both"
            ));
        }
    }
    Ok(())
}

/// Like [`blocked_by_volumes_error`], if a task is bound to a directory, which swarmr cannot move.
fn blocked_by_directories_error(node: &str, drain: &Drain) -> Option<Failure> {
    let bound = drain.tasks.iter().filter(|task| !task.directory.is_empty());
    let bound: Vec<String> = bound
        .map(|it| format!("{} (with its directory {})", it.name, it.directory))
        .collect();
    if bound.is_empty() || !drain.is_kept_by_data() {
        return None;
    }
    let text = format!(
        "node {node} keeps the tasks that have data on its disk: {}",
        bound.join(", ")
    );
    Some(Failure::new(Exit::Unschedulable, text).next(format!(
        "To move one, copy its files to another node, and deploy it with a constraint on node.hostname. \
         If all nodes share the directory, set x-swarmr: {{pin: false}} on the mount. \
         \"swarmr node drain --force {}\" stops the tasks.",
        quote(node)
    )))
}

/// Returns an error if the drain cannot finish by itself, because the remaining tasks are bound to
/// volumes.
fn blocked_by_volumes_error(node: &str, drain: &Drain) -> Option<Failure> {
    let bound = drain.tasks.iter().filter(|task| !task.volume.is_empty());
    let bound: Vec<String> = bound
        .map(|it| format!("{} (volume {})", it.name, it.volume))
        .collect();
    if bound.is_empty() || !drain.is_kept_by_data() {
        return None;
    }
    let text = format!(
        "node {node} keeps the tasks that are bound to its volumes: {}",
        bound.join(", ")
    );
    let node = quote(node);
    Some(Failure::new(Exit::Unschedulable, text).next(format!(
        "Move them with \"swarmr node drain --move-volumes {node}\" or \"swarmr volume move VOLUME NODE\", \
         or stop them with \"swarmr node drain --force {node}\"."
    )))
}

pub(super) async fn set_availability_of_each(
    context: &Context,
    nodes: &[String],
    availability: Availability,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for node in nodes {
        match change::set_availability(context, node, availability, None).await {
            Ok(()) => context.print(&format!("{node}\n"))?,
            Err(failure) => failures.push(failure),
        }
    }
    Failure::join(failures)
}

/// Shows the progress of a drain until the node is empty. Keeps waiting for tasks that cannot be
/// rescheduled, because capacity may become available or the drain's deadline may stop them.
async fn wait(context: &Context, name: &str, quiet: bool) -> Result<(), Failure> {
    let name = context.node_name(name).await?;
    let mut renderer = ProgressRenderer::new(quiet);
    // From here on, SIGINT produces a message instead of killing the process.
    let mut interrupt = signal(SignalKind::interrupt())
        .map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))?;
    let mut last_response = Instant::now();
    let timer = PollTimer::start();
    loop {
        match context.call(api::nodes::inspect(&name)).await {
            Ok(node) => {
                last_response = Instant::now();
                let Some(drain) = node.swarmr.as_ref().and_then(|it| it.drain.as_ref()) else {
                    return Err(Failure::new(
                        Exit::Conflict,
                        format!(
                            "node {name} is no longer being drained: its availability was changed to {}",
                            node.spec.availability
                        ),
                    ));
                };
                renderer.paint(&lines(&name, drain));
                if drain.tasks.is_empty() {
                    return Ok(());
                }
                let blocked = blocked_by_directories_error(node.name(), drain)
                    .or_else(|| blocked_by_volumes_error(node.name(), drain));
                if let Some(failure) = blocked {
                    return Err(failure);
                }
            }
            // A leader election may be in progress. The poll is read-only, so retrying is safe.
            Err(failure)
                if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut)
                    && last_response.elapsed() < RETRY_TIMEOUT => {}
            Err(failure) => return Err(failure),
        }
        tokio::select! {
            () = timer.tick() => {}
            _ = interrupt.recv() => {
                let name = quote(&name);
                return Err(Failure::new(
                    Exit::Interrupted,
                    "interrupted: the drain continues in the background",
                )
                .next(format!(
                    "\"swarmr node inspect --pretty {name}\" shows its progress; \
                     \"swarmr node activate {name}\" cancels it."
                )));
            }
        }
    }
}

/// Returns the progress lines of a drain: the number of remaining tasks, and why each remains.
fn lines(node: &str, drain: &Drain) -> Vec<Line> {
    let blocked = drain.tasks.iter().filter(|task| task.blocked).count();
    let left = drain.tasks.len();
    let text = match (left, blocked) {
        (0, _) => "drained".to_owned(),
        (1, 0) => "1 task left".to_owned(),
        (left, 0) => format!("{left} tasks left"),
        (left, blocked) => format!("{left} left, {blocked} blocked"),
    };
    std::iter::once(Line::plain(node, text))
        .chain(drain.tasks.iter().map(line))
        .collect()
}

fn line(task: &DrainingTask) -> Line {
    Line::plain(&task.name, task.reason.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draining_task(name: &str, reason: &str, blocked: bool) -> DrainingTask {
        DrainingTask {
            id: String::new(),
            name: name.to_owned(),
            reason: reason.to_owned(),
            blocked,
            ..DrainingTask::default()
        }
    }

    #[test]
    fn progress_counts_remaining_and_blocked_tasks() {
        let drain = |tasks| Drain {
            deadline: None,
            tasks,
        };
        let texts = |drain: &Drain| -> Vec<String> {
            lines("h1", drain)
                .into_iter()
                .map(|line| format!("{}: {}", line.id, line.text))
                .collect()
        };
        assert_eq!(texts(&drain(Vec::new())), ["h1: drained"]);
        let some = drain(vec![
            draining_task("db.1", "cannot leave its node", true),
            draining_task("web.1", "waits for its turn", false),
        ]);
        assert_eq!(
            texts(&some),
            [
                "h1: 2 left, 1 blocked",
                "db.1: cannot leave its node",
                "web.1: waits for its turn"
            ]
        );
    }
}
