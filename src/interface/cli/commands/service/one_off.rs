//! `swarmr exec`: runs a command in a new task of a service.

use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use swarmr_api_types::Task;
use swarmr_api_types::one_off::OneOffCommand;
use swarmr_api_types::task::{DesiredState, TaskState};
use swarmr_client::api;
use tokio::time::Instant;

use super::create::env_entry;
use super::exec::{Process, relay};
use crate::commands::project::ProjectArgs;
use crate::commands::short_names;
use crate::commands::task_table::container_id;
use crate::commands::volume::interrupted;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::{terminal, word};
use crate::progress::{PollTimer, task_error};

/// A shorter wait for the task is not explained.
const QUIET_PERIOD: Duration = Duration::from_secs(3);
const PLACEMENT_DEADLINE: Duration = Duration::from_secs(30);
/// Includes pulling the image and running init containers.
const TASK_DEADLINE: Duration = Duration::from_secs(10 * 60);
/// How long the engine may show a container as running after its output has ended.
const EXIT_DEADLINE: Duration = Duration::from_secs(3);
const REMOVAL_DEADLINE: Duration = Duration::from_secs(5);
/// The exit code of a process that SIGPIPE has ended.
const BROKEN_PIPE: u8 = 141;

#[derive(Debug, Args)]
#[command(
    after_help = "The task has the service's image, variables, secrets, volumes and networks, but \
    gets no requests. It is removed when the command exits or the connection ends. \
    \"swarmr service exec\" enters a running task instead."
)]
pub(crate) struct OneOffArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Program that gets the command as its arguments, or "" for none [default: the service's]
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// Set an environment variable; without =VALUE, the value comes from your environment
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Do not allocate a pseudo-TTY, even if standard input and output are terminals
    #[arg(short = 'T', long)]
    no_tty: bool,
    /// User to run as: NAME or UID, optionally with :GROUP or :GID
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Keep standard input open, which is the default
    #[arg(short = 'i', long = "interactive", hide = true)]
    _interactive: bool,
    /// Allocate a pseudo-TTY in a terminal, which is the default
    #[arg(short = 't', long = "tty", hide = true)]
    _tty: bool,
    /// Service name in this directory's Compose file, or a full name
    service: String,
    /// Command and its arguments [default: sh, without the entry point]
    #[arg(
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    command: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    state: ContainerState,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ContainerState {
    running: bool,
    exit_code: i64,
    /// Why the container could not be started.
    error: String,
    #[serde(rename = "OOMKilled")]
    oom_killed: bool,
}

impl OneOffArgs {
    fn into_command(self) -> Result<OneOffCommand, Failure> {
        let environment = |name: &str| std::env::var(name).ok();
        let env = self.env.iter().map(|entry| env_entry(entry, &environment));
        let (command, args) = match self.entrypoint {
            Some(program) if !program.is_empty() => (vec![program], self.command),
            // The service's own command could start a second database on the same files.
            _ if self.command.is_empty() => (vec!["sh".to_owned()], Vec::new()),
            Some(_) => (self.command, Vec::new()),
            None => (Vec::new(), self.command),
        };
        Ok(OneOffCommand {
            command,
            args,
            env: env.collect::<Result<_, _>>()?,
            user: self.user,
            dir: self.workdir,
            tty: !self.no_tty && terminal::stdin_is_terminal() && terminal::stdout_is_terminal(),
        })
    }
}

pub(crate) async fn run(context: &Context, args: OneOffArgs) -> Result<(), Failure> {
    let service = short_names::service(context, &args.project, &args.service).await?;
    let command = args.into_command()?;
    let created = context.client.create_one_off(&service, &command).await;
    let mut job = created.map_err(|error| match Failure::from(error) {
        failure if failure.exit == Exit::NotFound => failure.next(
            "The managers may need \"swarmr upgrade\". \
             \"swarmr service exec\" enters a running task.",
        ),
        failure => failure,
    })?;
    let id = job.id.clone();
    let result = tokio::select! {
        result = Box::pin(attach(context, &id, command.tty)) => result,
        () = job.disconnected() => Err(disconnected()),
        () = interrupted() => Err(Failure::new(Exit::Interrupted, "the command is being stopped")),
    };
    // The manager would remove it too, but possibly after the user's next command.
    let client = context.client.with_deadline(REMOVAL_DEADLINE);
    drop(client.execute(api::services::remove(&id)).await);
    result
}

/// Attaches to the job's container before starting it, so that no output is lost.
async fn attach(context: &Context, job: &str, tty: bool) -> Result<(), Failure> {
    let task = prepared_task(context, job).await?;
    let container = container_id(&task);
    let query = ["stream", "stdin", "stdout", "stderr"].map(|key| (key, "1"));
    let path = api::containers::attach(container).query(&query).target();
    let stream = context.client.attach(&path).await?;
    context.client.execute(api::services::start(job)).await?;
    let process = Process {
        resize: api::containers::resize,
        id: container,
        interactive: true,
        tty,
    };
    tokio::select! {
        relayed = relay(context, &process, stream) => match relayed {
            Err(failure) if failure.exit == Exit::Done => {
                return Err(Failure::new(Exit::OfCommand(BROKEN_PIPE), ""));
            }
            relayed => relayed?,
        },
        () = failed_start(context, &task) => {}
    }
    outcome(context, &task).await
}

/// Waits until the job's container has been created, and shows what delays that.
async fn prepared_task(context: &Context, job: &str) -> Result<Task, Failure> {
    let began_at = Instant::now();
    let filters = [("service".to_owned(), job.to_owned())];
    let mut shown = String::new();
    let timer = PollTimer::start();
    loop {
        let task = context
            .call(api::tasks::list().filters(&filters))
            .await?
            .pop();
        let reason = task.as_ref().map_or_else(|| "new".to_owned(), describe);
        let failure = |exit: Exit| {
            Failure::new(
                exit,
                format!("the command did not run: its task is {reason}"),
            )
        };
        let waited = began_at.elapsed();
        match task {
            Some(task)
                if task.status.state == TaskState::Ready && !container_id(&task).is_empty() =>
            {
                return Ok(task);
            }
            Some(task) if task.status.state > TaskState::Running => {
                return Err(failure(Exit::JobFailed));
            }
            Some(task) if task.node_id.is_none() && waited > PLACEMENT_DEADLINE => {
                return Err(failure(Exit::Unschedulable));
            }
            _ if waited > TASK_DEADLINE => return Err(failure(Exit::TimedOut)),
            _ => {}
        }
        if waited > QUIET_PERIOD && reason != shown {
            context.say(&format!("waiting for the task, which is {reason}"));
            shown = reason;
        }
        timer.tick().await;
    }
}

/// Returns only if the container could not be started, in which case its output need not end.
async fn failed_start(context: &Context, task: &Task) {
    let task = await_state(context, task, TaskState::Running).await;
    if let Ok(task) = task
        && task.status.state > TaskState::Complete
        && inspect(context, &task)
            .await
            .is_ok_and(|state| !state.error.is_empty())
    {
        return;
    }
    std::future::pending().await
}

/// Returns the command's result once its output has ended.
async fn outcome(context: &Context, task: &Task) -> Result<(), Failure> {
    let deadline = Instant::now() + EXIT_DEADLINE;
    let timer = PollTimer::start();
    let container = loop {
        let is_overdue = Instant::now() > deadline;
        match inspect(context, task).await {
            Ok(container) if !container.running => break container,
            Ok(_) if !is_overdue => timer.tick().await,
            Err(failure) if failure.exit == Exit::NotFound => return Err(stopped("removed")),
            _ => return Err(disconnected()),
        }
    };
    // A command that the cluster has stopped may exit with 0, so the task decides.
    let task = await_state(context, task, TaskState::Complete).await?;
    let exit = Exit::OfCommand(u8::try_from(container.exit_code).unwrap_or(u8::MAX));
    match task.status.state {
        TaskState::Complete => Ok(()),
        TaskState::Failed | TaskState::Rejected if container.exit_code != 0 => {
            Err(if container.oom_killed {
                Failure::new(exit, "the command ran out of memory")
            } else {
                Failure::new(exit, container.error)
            })
        }
        _ if task.desired_state == DesiredState::Remove => Err(stopped("removed")),
        _ => Err(stopped(&describe(&task))),
    }
}

/// Waits until a task has reached or passed a state.
async fn await_state(context: &Context, task: &Task, state: TaskState) -> Result<Task, Failure> {
    let deadline = Instant::now() + TASK_DEADLINE;
    let id = task.id.to_string();
    let timer = PollTimer::start();
    loop {
        match context.call(api::tasks::inspect(&id)).await {
            Ok(task) if task.status.state >= state => return Ok(task),
            Err(failure) if failure.exit == Exit::NotFound => return Err(stopped("removed")),
            Ok(_) if Instant::now() < deadline => timer.tick().await,
            _ => return Err(disconnected()),
        }
    }
}

async fn inspect(context: &Context, task: &Task) -> Result<ContainerState, Failure> {
    let request = api::containers::inspect(container_id(task)).decode_as::<Container>();
    Ok(context.call(request).await?.state)
}

fn describe(task: &Task) -> String {
    let state = word(&task.status.state);
    match task_error(task) {
        "" => state,
        error => format!("{state}: {error}"),
    }
}

fn stopped(state: &str) -> Failure {
    let message = format!("the cluster stopped the command: its task is {state}");
    Failure::new(Exit::JobFailed, message).next("It is not run again.")
}

fn disconnected() -> Failure {
    Failure::new(Exit::OutcomeUnknown, "lost the connection to the command")
        .next("The cluster stops it. Check what it has done before you run it again.")
}
