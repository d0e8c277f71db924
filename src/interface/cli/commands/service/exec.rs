//! `swarmr service exec`: runs a command in a task's container on any node.

use std::time::Duration;

use bytes::BytesMut;
use clap::Args;
use serde::Deserialize;
use serde_json::json;
use swarmr_client::{Request, Upgraded, api};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::signal::unix::{SignalKind, signal};

use super::create::env_entry;
use super::locate;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::output::frames::{next_frame, write};
use crate::output::terminal;

/// Attempts to resize the terminal, which fails until the command is running.
const RESIZE_ATTEMPTS: u32 = 500;
const RESIZE_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug, Args)]
#[command(after_help = locate::HELP)]
pub(crate) struct ExecArgs {
    /// Container of the task to run the command in [default: the main container]
    #[arg(short, long, value_name = "NAME")]
    container: Option<String>,
    /// Keep standard input open
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Run the command in the background
    #[arg(short, long, conflicts_with_all = ["interactive", "tty"])]
    detach: bool,
    /// User to run as: NAME or UID, optionally with :GROUP or :GID
    #[arg(
        short,
        long,
        value_name = "USER",
        default_value = "",
        hide_default_value = true
    )]
    user: String,
    /// Working directory inside the container
    #[arg(
        short,
        long,
        value_name = "DIR",
        default_value = "",
        hide_default_value = true
    )]
    workdir: String,
    /// Set an environment variable; without =VALUE, the value comes from your environment
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Give extended privileges to the command
    #[arg(long)]
    privileged: bool,
    /// Key sequence for detaching from the command [default: ctrl-p,ctrl-q]
    #[arg(
        long,
        value_name = "KEYS",
        default_value = "",
        hide_default_value = true
    )]
    detach_keys: String,
    /// Service or task to run the command in
    #[arg(value_name = locate::NAME)]
    task: String,
    /// Command and its arguments
    #[arg(
        value_name = "COMMAND",
        required = true,
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    command: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ExecCreated {
    id: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ExecStatus {
    #[serde(default)]
    running: bool,
    #[serde(default)]
    exit_code: Option<i64>,
}

pub(super) async fn run(context: &Context, args: ExecArgs) -> Result<(), Failure> {
    if args.tty && args.interactive && !terminal::stdin_is_terminal() {
        return Err(Failure::usage("--tty: standard input is not a terminal")
            .next("Omit -t when the input comes from a file or a pipe."));
    }
    let remote = locate::find(context, &args.task, args.container.as_deref()).await?;
    let create = api::exec::create(&remote.container)
        .json(&request_body(&args)?)
        .decode_as();
    let created: ExecCreated = context.client.call(create).await?;
    let start = api::exec::start(&created.id);
    if args.detach {
        let body = json!({"Detach": true, "Tty": false});
        context.client.execute(start.json(&body)).await?;
        return Ok(());
    }
    let body = json!({"Detach": false, "Tty": args.tty});
    let stream = context.client.upgrade(&start.target(), &body).await?;
    let process = Process {
        resize: api::exec::resize,
        id: &created.id,
        interactive: args.interactive,
        tty: args.tty,
    };
    relay(context, &process, stream).await?;
    let request = api::exec::inspect(&created.id).decode_as();
    let status: ExecStatus = context.call(request).await?;
    match status.exit_code {
        Some(0) => Ok(()),
        // The user detached with the detach keys.
        _ if status.running => Ok(()),
        code => {
            let code = code.and_then(|code| u8::try_from(code).ok());
            Err(Failure::new(Exit::OfCommand(code.unwrap_or(u8::MAX)), ""))
        }
    }
}

/// Builds the body of the engine's exec request.
fn request_body(args: &ExecArgs) -> Result<serde_json::Value, Failure> {
    let environment = |name: &str| std::env::var(name).ok();
    let env = args.env.iter().map(|entry| env_entry(entry, &environment));
    let env: Vec<String> = env.collect::<Result<_, _>>()?;
    Ok(json!({
        "AttachStdin": args.interactive,
        "AttachStdout": !args.detach,
        "AttachStderr": !args.detach,
        "Tty": args.tty,
        "DetachKeys": args.detach_keys,
        "User": args.user,
        "WorkingDir": args.workdir,
        "Env": env,
        "Privileged": args.privileged,
        "Cmd": args.command,
    }))
}

/// A process that the client is attached to.
pub(super) struct Process<'a> {
    /// Returns the request that resizes its terminal.
    pub(super) resize: fn(&str) -> Request<()>,
    pub(super) id: &'a str,
    pub(super) interactive: bool,
    pub(super) tty: bool,
}

/// Relays input and output until the command exits.
pub(super) async fn relay(
    context: &Context,
    process: &Process<'_>,
    stream: Upgraded,
) -> Result<(), Failure> {
    let (from, to) = tokio::io::split(stream);
    let is_raw_mode = process.tty && process.interactive;
    let raw = is_raw_mode.then(terminal::TermiosGuard::raw).transpose();
    let _raw = raw
        .map_err(|error| Failure::error(format!("cannot set the terminal to raw mode: {error}")))?;
    let input_and_resize = async {
        tokio::join!(send(process.interactive, to), follow_size(context, process));
        // Only the end of the command's output ends the session.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        result = copy_output(process.tty, from) => result,
        () = input_and_resize => Ok(()),
    }
}

/// Forwards standard input if `interactive` is set, then sends EOF. Write errors are ignored,
/// because a command that stops reading reports that by exiting.
async fn send(interactive: bool, mut to: WriteHalf<Upgraded>) {
    let mut input = interactive.then(terminal::input);
    while let Some(input) = &mut input
        && let Some(chunk) = input.recv().await
    {
        if to.write_all(&chunk).await.is_err() || to.flush().await.is_err() {
            return;
        }
    }
    drop(to.shutdown().await);
}

/// Copies the command's output until EOF.
async fn copy_output(tty: bool, mut from: ReadHalf<Upgraded>) -> Result<(), Failure> {
    let mut buffer = BytesMut::new();
    loop {
        match from.read_buf(&mut buffer).await {
            Ok(0) => return Ok(()),
            Ok(_) if tty => write(1, &buffer.split())?,
            Ok(_) => {
                while let Some((output, bytes)) = next_frame(&mut buffer)? {
                    write(output, &bytes)?;
                }
            }
            Err(error) => {
                let message = format!("lost the connection to the command: {error}");
                return Err(Failure::new(Exit::Unreachable, message));
            }
        }
    }
}

/// Keeps the command's terminal the same size as the local one.
async fn follow_size(context: &Context, process: &Process<'_>) {
    if !process.tty {
        return;
    }
    let Ok(mut changes) = signal(SignalKind::window_change()) else {
        return;
    };
    loop {
        for _ in 0..RESIZE_ATTEMPTS {
            let Some((lines, columns)) = terminal::size() else {
                break;
            };
            let lines = lines.to_string();
            let columns = columns.to_string();
            let query = [("h", lines.as_str()), ("w", columns.as_str())];
            let request = (process.resize)(process.id).query(&query);
            if context.client.execute(request).await.is_ok() {
                break;
            }
            tokio::time::sleep(RESIZE_PAUSE).await;
        }
        if changes.recv().await.is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: ExecArgs,
    }

    fn args(words: &str) -> Result<ExecArgs, clap::Error> {
        let words = ["exec"].into_iter().chain(words.split_whitespace());
        TestCli::try_parse_from(words).map(|only| only.args)
    }

    #[test]
    fn arguments_after_the_task_belong_to_the_command() {
        let args = args("-it -u app -w /srv -e A=b web.2 ls -l --user x").unwrap();
        let body = request_body(&args).unwrap();
        assert_eq!(args.task, "web.2");
        assert_eq!(body["Cmd"], json!(["ls", "-l", "--user", "x"]));
        assert_eq!(body["User"], "app");
        assert_eq!(body["WorkingDir"], "/srv");
        assert_eq!(body["Env"], json!(["A=b"]));
        assert_eq!(
            (&body["Tty"], &body["AttachStdin"]),
            (&json!(true), &json!(true))
        );
    }

    #[test]
    fn a_command_is_required_and_is_detached_or_interactive() {
        let error = args("web").unwrap_err();
        assert_eq!(
            error.kind(),
            clap::error::ErrorKind::MissingRequiredArgument
        );
        let error = args("-d -i web ls").unwrap_err();
        assert_eq!(error.kind(), clap::error::ErrorKind::ArgumentConflict);
        let error = request_body(&args("-e =x web ls").unwrap())
            .unwrap_err()
            .message;
        assert!(error.contains("invalid environment variable"), "{error}");
    }
}
