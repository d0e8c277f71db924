//! `swarmr operation`, and the wait with which every command follows an operation on volumes.

use clap::{Args, Subcommand};
use swarmr_api_types::format::age;
use swarmr_api_types::operation::{Operation, OperationCreate, OperationKind, WorkErrorKind};
use swarmr_client::api;
use swarmr_compose::stack_name;
use swarmr_spec::{Nanos, parse};

use super::stack::log_tail::log_tail;
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::data::Data;
use crate::output::failure::{Exit, Failure};
use crate::output::format::{self, Columns, ListOptions};
use crate::progress::{Line, Step, Wait, WaitFlags};

const COLUMNS: Columns = Columns {
    default: "{{.ID}}\t{{.Created}}\t{{.Author}}\t{{.Kind}}\t{{.Volumes}}\t{{.Status}}\t{{.Message}}",
    quiet: "{{.ID}}",
    headings: &[
        ("ID", "OPERATION"),
        ("Created", "CREATED"),
        ("Author", "AUTHOR"),
        ("Kind", "KIND"),
        ("Volumes", "VOLUMES"),
        ("Status", "STATUS"),
        ("Message", "MESSAGE"),
        ("Stacks", "STACKS"),
    ],
};

#[derive(Debug, Subcommand)]
pub(crate) enum OperationCommand {
    /// List the operations that are in progress or have ended recently, newest first
    #[command(alias = "list")]
    Ls(LsArgs),
    /// Follow an operation, and exit with 0 if it succeeds and its services are back
    Wait(WaitArgs),
    /// Cancel an operation; the services that it has stopped start again
    Cancel(CancelArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LsArgs {
    /// Only list the operations of this stack
    #[arg(long, value_parser = stack_name)]
    stack: Option<String>,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
    /// Only print IDs
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Debug, Args)]
pub(crate) struct WaitArgs {
    /// Operation ID
    id: u64,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    /// Maximum time to wait, such as 5m; the operation continues afterwards [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    wait_timeout: Option<Nanos>,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Volumes whose content was being replaced get it back. Once all have been replaced, the \
    data stays as it is, and the operation only stops waiting for them. A failover is never undone."
)]
pub(crate) struct CancelArgs {
    /// Operation ID
    id: u64,
}

pub(crate) async fn run(context: &Context, command: OperationCommand) -> Result<(), Failure> {
    match command {
        OperationCommand::Ls(args) => list(context, &args).await,
        OperationCommand::Wait(args) => {
            // An unknown ID is no wait that was abandoned.
            context.client.operation(args.id).await?;
            let flags = WaitFlags::new(false, args.quiet, args.wait_timeout);
            follow(context, args.id, &flags).await
        }
        OperationCommand::Cancel(args) => {
            let id = args.id.to_string();
            context.client.execute(api::operations::cancel(&id)).await?;
            context.print(&format!("{id}\n"))
        }
    }
}

async fn list(context: &Context, args: &LsArgs) -> Result<(), Failure> {
    let stack = match &args.stack {
        Some(stack) => context.scope.qualify_stack_checked(stack)?,
        None => String::new(),
    };
    let request = api::operations::list().query(&[("stack", stack.as_str())]);
    let mut operations = context.call(request).await?;
    operations.retain(|it| it.volumes.iter().all(|it| context.scope.contains(&it.name)));
    let options = ListOptions {
        format: args.format.as_deref(),
        quiet: args.quiet,
    };
    context.print(&table(context, &operations, options)?)
}

pub(crate) fn table(
    context: &Context,
    operations: &[Operation],
    options: ListOptions<'_>,
) -> Result<SafeText, Failure> {
    let now = context.now();
    let row = |operation: &Operation| {
        let volumes = operation.volumes.iter();
        let volumes = Vec::from_iter(volumes.map(|it| context.scope.short(&it.name)));
        let stacks = operation.stacks.iter();
        let stacks = Vec::from_iter(stacks.map(|it| context.scope.short_stack(it)));
        let message = if operation.error.is_empty() {
            &operation.message
        } else {
            &operation.error
        };
        format::row([
            ("ID", operation.id.to_string().into()),
            ("Created", age::ago(operation.requested_at, now).into()),
            ("Author", operation.author.clone().into()),
            ("Kind", operation.kind.word().to_owned().into()),
            ("Volumes", volumes.join(", ").into()),
            ("Status", operation.status().into()),
            ("Message", message.clone().into()),
            ("Stacks", stacks.join(", ").into()),
        ])
    };
    let rows: Vec<Data> = operations.iter().map(row).collect();
    Ok(format::list(COLUMNS, &rows, options)?)
}

/// Requests an operation that always has something to do.
pub(crate) async fn begin(
    context: &Context,
    create: &OperationCreate,
) -> Result<Operation, Failure> {
    let begun = context.client.create_operation(create).await?;
    begun.ok_or_else(|| Failure::error("the daemon did not report the operation that it began"))
}

/// Watches an operation, and succeeds only if it does and its services are back. With `--detach`, it
/// returns once the work on the data has succeeded. Whatever ends the wait, the operation continues.
pub(crate) async fn follow(context: &Context, id: u64, flags: &WaitFlags) -> Result<(), Failure> {
    follow_with(context, id, flags, |_| Ok(())).await.map(drop)
}

/// Like [`follow`], and calls `report_work` once the work on the data has succeeded. Returns the operation.
pub(crate) async fn follow_with(
    context: &Context,
    id: u64,
    flags: &WaitFlags,
    report_work: impl FnOnce(&Operation) -> Result<(), Failure>,
) -> Result<Operation, Failure> {
    let wait = new_wait(id, flags);
    let mut operation = watch(context, id, &wait, Operation::has_worked).await?;
    for warning in &operation.warnings {
        context.say(&format!("warning: {warning}"));
    }
    // A move whose service does not start is undone.
    let has_done_work = operation.error.is_empty()
        || (operation.failure.is_some() && operation.kind != OperationKind::Move);
    if has_done_work {
        // A closed pipe must not decide the exit code.
        drop(report_work(&operation));
    }
    if !flags.detach && !operation.has_result() {
        operation = watch(context, id, &wait, Operation::has_result).await?;
    }
    outcome(context, operation).await
}

/// Like [`follow`], for an operation whose work and warnings have been reported already.
pub(crate) async fn follow_services(
    context: &Context,
    id: u64,
    quiet: bool,
) -> Result<(), Failure> {
    let wait = new_wait(id, &WaitFlags::new(false, quiet, None));
    let operation = watch(context, id, &wait, Operation::has_result).await?;
    outcome(context, operation).await.map(drop)
}

fn new_wait(id: u64, flags: &WaitFlags) -> Wait {
    let hint = format!(
        "\"swarmr operation wait {id}\" follows it, and \"swarmr operation cancel {id}\" cancels it."
    );
    Wait::new("the operation", hint, &flags.progress())
}

async fn outcome(context: &Context, operation: Operation) -> Result<Operation, Failure> {
    if operation.error.is_empty() {
        Ok(operation)
    } else {
        Err(failure(context, &operation).await)
    }
}

async fn watch(
    context: &Context,
    id: u64,
    wait: &Wait,
    is_done: fn(&Operation) -> bool,
) -> Result<Operation, Failure> {
    wait.until(async || {
        let operation = context.client.operation(id).await?;
        Ok(if is_done(&operation) {
            Step::Done(operation)
        } else {
            Step::Waiting(lines(&operation))
        })
    })
    .await
}

pub(crate) fn lines(operation: &Operation) -> Vec<Line> {
    let name = format!("{} {}", operation.kind.word(), operation.id);
    let text = if operation.message.is_empty() {
        operation.status()
    } else {
        operation.message.clone()
    };
    let mut lines = vec![Line::plain(&name, text)];
    if operation.total > 0 {
        let copied = "copied".to_owned();
        lines.push(Line::transfer(copied, operation.done, operation.total));
    }
    lines
}

async fn failure(context: &Context, operation: &Operation) -> Failure {
    let mut failure = Failure::error(format!(
        "{} {} of {} failed: {}",
        operation.kind.word(),
        operation.id,
        operation.volume_names(),
        operation.error
    ));
    failure.exit = match operation.error_kind {
        Some(WorkErrorKind::NotFound) => Exit::NotFound,
        Some(WorkErrorKind::Conflict) => Exit::Conflict,
        Some(WorkErrorKind::Unreachable) => Exit::Unreachable,
        Some(WorkErrorKind::Invalid) | None => Exit::Error,
    };
    let is_restore = matches!(
        operation.kind,
        OperationKind::Restore | OperationKind::Undelete
    );
    let Some(cause) = &operation.failure else {
        let is_unchanged = operation.volumes.iter().all(|it| !it.replaced);
        return if is_restore && is_unchanged {
            failure.next("The volumes have their previous content.")
        } else {
            failure.next("\"swarmr volume ls\" and \"swarmr status\" show the volumes' state.")
        };
    };
    if let Some(task) = cause.task
        && let Some(log) = log_tail(context, task).await
    {
        failure.message.push(&log);
    }
    if operation.kind != OperationKind::Move && operation.error_kind.is_none() {
        failure.exit = Exit::from(cause.kind);
    }
    let service = &cause.service;
    let mut advice =
        format!("See \"swarmr service ps {service}\" and \"swarmr service logs {service}\".");
    if is_restore {
        advice.push_str(&format!(
            " A restored database has the passwords of its backup: set any newer ones in it with \"swarmr \
             service exec\". \"swarmr service update --force {service}\" runs it again."
        ));
    }
    failure.next(advice)
}
