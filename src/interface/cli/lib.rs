//! The command-line interface: parses arguments, calls the daemon through `swarmr_client` and prints results.
//!
//! `main` calls [`parse`], then either starts the daemon or calls [`run`]. `commands` has one module
//! for each group of commands.
//!
//! `args` is the command tree, from which `help`, `man` and `reference` generate documentation.
//! `connect` finds the daemon, `progress` waits for convergence, `output` formats results and
//! errors, and `host` checks hosts and starts their daemons.

mod args;
mod commands;
mod connect;
pub mod fuzzing;
mod help;
mod host;
mod man;
mod output;
mod progress;
#[cfg(test)]
mod reference;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory as _, FromArgMatches as _};

use swarmr_client::api;

use self::commands::{
    audit, backup, build, client, cluster, events, file, image, import, load, login, namespace,
    network, node, oidc, op, operation, ps, registry, route, selector, service, stack, status,
    system, ui, uninstall, upgrade, user, volume, webhook,
};
use self::connect::{endpoint, known_managers, options};
use self::host::check;
use args::{Cli, Command};
use connect::context::Context;
use connect::options::Global;
use connect::scope::Scope;
use output::failure::{Exit, Failure};
use output::{SafeText, escape_controls};

pub use connect::options::{DaemonArgs, DataplaneArgs};

/// The result of parsing the arguments.
#[derive(Debug)]
pub enum Parsed {
    /// Run the daemon.
    Daemon(Box<DaemonArgs>),
    /// Run the data plane, which keeps running across daemon restarts.
    Dataplane(DataplaneArgs),
    /// Run one command.
    Client(Box<ClientCommand>),
    /// Help or a usage error has been printed.
    Done(ExitCode),
}

/// One command with its options.
#[derive(Debug)]
pub struct ClientCommand {
    global: Global,
    command: Command,
}

/// Parses this process's arguments.
pub fn parse() -> Parsed {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    match parse_from(&arguments) {
        Ok(Cli {
            global,
            command: Command::Daemon(daemon),
        }) => Parsed::Daemon(Box::new(options::daemon_args(&global, daemon))),
        Ok(Cli {
            global,
            command: Command::Dataplane(flags),
        }) => Parsed::Dataplane(options::dataplane_args(&global, flags)),
        Ok(Cli { global, command }) => Parsed::Client(Box::new(ClientCommand { global, command })),
        Err(error) => {
            let error = with_escaped_arguments(error, &arguments);
            // There is nowhere left to report a write error.
            drop(error.print());
            Parsed::Done(ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2)))
        }
    }
}

/// Makes a usage error safe to print. clap quotes arguments as they are, and a script may have taken
/// them from another user's object, so this reproduces the error with escaped arguments.
fn with_escaped_arguments(error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let escape = |it: &OsString| OsString::from(&*escape_controls(&it.to_string_lossy()));
    let escaped: Vec<OsString> = arguments.iter().map(escape).collect();
    if !error.use_stderr() || escaped == arguments {
        return error;
    }
    match parse_from(&escaped) {
        Err(escaped_error) if escaped_error.kind() == error.kind() => escaped_error,
        _ => {
            let text = error.to_string();
            let text = escape_controls(text.trim_start_matches("error: ").trim_end());
            clap::Error::raw(error.kind(), format!("{text}\n"))
        }
    }
}

fn parse_from(arguments: &[OsString]) -> Result<Cli, clap::Error> {
    let mut command = help::command();
    let mut matches = command
        .try_get_matches_from_mut(arguments)
        .map_err(|error| help::suggest_add_flag(error, arguments))?;
    // SWARMR_NAMESPACE applies only where it has a meaning, so that it can stay set.
    let names_namespace =
        matches.value_source(options::NAMESPACE) == Some(ValueSource::CommandLine);
    let names_socket = matches.value_source("socket") == Some(ValueSource::CommandLine);
    let mut cli =
        Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))?;
    let is_client = !matches!(
        cli.command,
        Command::Daemon(_) | Command::Dataplane(_) | Command::SshRelay
    );
    if is_client && !names_socket {
        let selected = cli.global.select_daemon_from_environment();
        selected
            .map_err(|error| clap::Error::raw(ErrorKind::InvalidValue, format!("{error:#}\n")))?;
        // These act on one node, which the user must choose.
        let is_for_one_node = matches!(
            cli.command,
            Command::Init(_) | Command::Leave(_) | Command::Recover(_) | Command::Swarm { .. }
        );
        if !is_for_one_node && !cli.command.acts_on_local_host() {
            cli.global.select_only_cluster();
            let stays =
                cli.global.stale || matches!(cli.command, Command::Unlock | Command::Upgrade(_));
            cli.global.tries_other_managers = cli.global.context.is_some() && !stays;
        }
    }
    let problem = match cli.global.namespace.as_deref().filter(|_| names_namespace) {
        Some("") => "--namespace is empty",
        Some(_) if !cli.command.takes_namespace() => {
            "--namespace cannot be used with this command, because it does not work within a namespace"
        }
        _ => return Ok(cli),
    };
    Err(clap::Error::raw(
        ErrorKind::ArgumentConflict,
        format!("{problem}\n"),
    ))
}

/// Runs one command to completion.
/// `openapi` builds the description of the API, which is defined with the server.
pub fn run(command: ClientCommand, openapi: fn() -> serde_json::Value) -> ExitCode {
    execute(command, Some(openapi))
}

/// Parses this process's arguments and runs its command, in a program that lacks the daemon.
pub fn run_client_only() -> ExitCode {
    let is_sudo = nix::unistd::geteuid().is_root() && std::env::var_os("SUDO_UID").is_some();
    match parse() {
        // Root would write to the user's Docker contexts and kubeconfig.
        Parsed::Client(_) if is_sudo && !cfg!(target_os = "linux") => finish(
            &Failure::usage("the client needs no privileges: run it without sudo"),
            "",
            false,
        ),
        Parsed::Client(client) if !client.command.acts_on_local_host() => execute(*client, None),
        Parsed::Done(code) => code,
        _ => {
            let failure = Failure::usage("this command acts on the local host, but this program is only a client").next(
                "Set up Linux hosts with \"swarmr init ssh://USER@HOST\" or \"swarmr node add ssh://USER@HOST\", \
                 or run it there with \"ssh USER@HOST sudo swarmr …\".",
            );
            finish(&failure, "", false)
        }
    }
}

/// Only a program with the daemon has `openapi`.
fn execute(command: ClientCommand, openapi: Option<fn() -> serde_json::Value>) -> ExitCode {
    let request_id = request_id();
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => {
            return finish(
                &Failure::error(format!("cannot start the async runtime: {error}")),
                "",
                false,
            );
        }
    };
    let ClientCommand { global, command } = command;
    let debug = global.log_level.contains("debug") || global.log_level.contains("trace");
    let context = match endpoint::client(&global, &request_id) {
        Ok(client) if global.stale => Context::new(client.that_waits_for_nobody()),
        Ok(client) => Context::new(client),
        Err(failure) => return finish(&failure, &request_id, debug),
    };
    let is_about_nodes = matches!(command, Command::Node { .. });
    let done = runtime.block_on(dispatch(&context, &global, command, openapi));
    if global.tries_other_managers {
        runtime.block_on(known_managers::refresh(&context, is_about_nodes));
    }
    if let Some(age) = context.client.age() {
        let when = match age.as_str() {
            "unknown" => "none since this manager started".to_owned(),
            age => format!("{age} s ago"),
        };
        context.say(&format!(
            "This is one manager's local state and may be stale. Last contact with the other managers: {when}."
        ));
    }
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => finish(&failure, &request_id, debug),
    }
}

fn finish(failure: &Failure, request_id: &str, debug: bool) -> ExitCode {
    eprint!("{}", failure.report());
    if debug && failure.exit != Exit::Done {
        eprintln!("request {request_id}");
    }
    failure.exit.into()
}

/// Returns 64 random bits, which is enough to distinguish commands in a log.
fn request_id() -> String {
    format!("{:016x}", rand::random::<u64>())
}

async fn dispatch(
    context: &Context,
    global: &Global,
    command: Command,
    openapi: Option<fn() -> serde_json::Value>,
) -> Result<(), Failure> {
    if context.client.is_remote() && command.acts_on_local_host() {
        return Err(Failure::usage(
            "this command acts on the local host and cannot be used with a remote manager",
        )
        .next("Run it on that host, or omit -H and --context and unset SWARMR_HOST and SWARMR_CONTEXT."));
    }
    let mut context = context.clone();
    context.is_client_only = openapi.is_none();
    // In CI, names must mean what they mean to the admin. With an implied prefix, a job for the wrong
    // stack would create a second one instead of failing.
    let uses_full_names =
        global.credentials.is_some() && global.namespace.as_deref().is_none_or(str::is_empty);
    if command.takes_namespace() && !uses_full_names {
        context.scope = Scope::select(&context.client, global.namespace.as_deref()).await?;
    }
    let context = &context;
    match command {
        // `parse` returns these separately.
        Command::Daemon(_) | Command::Dataplane(_) => Err(Failure::usage(
            "the daemon cannot be run as a client command",
        )),
        Command::SshRelay => {
            let stdio = tokio::io::join(tokio::io::stdin(), tokio::io::stdout());
            let served = swarmr_client::serve_relay(Box::new(stdio), &global.socket()).await;
            served.map_err(|error| Failure::from_stdout_error(&error))
        }
        Command::Init(args) => cluster::init::run(context, global, *args).await,
        Command::Join(args) => cluster::join::run(context, global, args).await,
        Command::Leave(args) => cluster::leave(context, args).await,
        Command::JoinToken(args) => cluster::token::run(context, args).await,
        Command::Recover(args) => cluster::recover::run(context, &args).await,
        Command::Backup { command } => backup::run(context, command).await,
        Command::Restore(args) => backup::restore(context, global, *args).await,
        Command::Token { command } => cluster::tokens::run(context, command).await,
        Command::Ca(args) => cluster::ca::run(context, args).await,
        Command::Update(args) => cluster::update::run(context, *args).await,
        Command::Upgrade(args) => upgrade::run(context, args).await,
        Command::Unlock => cluster::lock::unlock(context).await,
        Command::UnlockKey(args) => cluster::lock::key(context, args).await,
        Command::Swarm { command } => cluster::run(context, global, command).await,
        Command::Status(args) => status::run(context, args).await,
        Command::Ui(args) => ui::run(context, args).await,
        Command::Top(args) => load::top(context, &args).await,
        Command::Check(args) => check::run(context, global, &args).await,
        Command::Uninstall(args) => uninstall::run(context, global, args).await,
        Command::Events(args) => events::run(context, args).await,
        Command::Audit(args) => audit::run(context, args).await,
        Command::Op(args) => op::run(context, &args).await,
        Command::Operation { command } => operation::run(context, command).await,
        Command::Info(args) => system::info(context, args).await,
        Command::Version(args) => system::version(context, args).await,
        Command::Node { command } => node::run(context, global, command).await,
        Command::Deploy(args) => stack::application::run(context, *args).await,
        Command::Run(args) => service::run::run(context, *args).await,
        Command::Build(args) => build::run(context, *args).await,
        Command::Ps(args) => ps::run(context, &args).await,
        Command::Logs(args) => service::logs::run_like_docker(context, args).await,
        Command::Exec(args) => service::one_off::run(context, args).await,
        Command::Rollback(args) => stack::rollback::run_in_project(context, args).await,
        Command::Maintenance(args) => stack::maintenance::run_in_project(context, &args).await,
        Command::Route { command } => route::run(context, command).await,
        Command::Oidc { command } => oidc::run(context, command).await,
        Command::Login(args) => login::run(context, args).await,
        Command::User { command } => user::run(context, command).await,
        Command::Service { command } => service::run(context, command).await,
        Command::Stack { command } => stack::run(context, command).await,
        Command::Network { command } => network::run(context, command).await,
        Command::Namespace { command } => namespace::run(context, command).await,
        Command::Selector { command } => selector::run(context, command).await,
        Command::Image { command } => image::run(context, command).await,
        Command::Volume {
            environment,
            command,
        } => volume::run(context, environment, command).await,
        Command::Registry { command } => registry::run(context, command).await,
        Command::Webhook { command } => webhook::run(context, command).await,
        Command::Client { command } => client::run(context, command).await,
        Command::Kubeconfig(args) => client::kubeconfig::run(context, global, args).await,
        Command::Config { command } => file::run(context, file::Kind::Config, command).await,
        Command::Secret { command } => file::run(context, file::Kind::Secret, command).await,
        Command::Import(args) => import::run(context, *args).await,
        Command::Openapi => {
            let document = match openapi {
                Some(build) => build(),
                None => context.call(api::system::openapi()).await?,
            };
            system::openapi(context, &document)
        }
        Command::Man { directory } => man::write_pages(&directory),
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "swarmr", &mut script);
            context.print(&SafeText::exact(String::from_utf8_lossy(&script)))
        }
    }
}
