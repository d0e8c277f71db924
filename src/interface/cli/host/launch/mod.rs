//! Starts the daemon for `init` and `join` if it is not running.

mod daemon_options;
pub(crate) mod unit;

use std::fs::{self, OpenOptions};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use swarmr_client::ClientError;
use tokio::time::Instant;

pub(crate) use self::daemon_options::DaemonOption;
use self::unit::{UNIT, Units};
use super::check::{self, Requirements};
use super::state_dir;
use crate::connect::context::Context;
use crate::connect::options::{DEFAULT_ENGINE, Global, MachineFlags};
use crate::output::failure::{Exit, Failure};
use crate::output::{SafeText, safe_format};

const DETACHED: &str = "--detached";
const ENGINE_UNIT: &str = "docker.service";
const START_DEADLINE: Duration = Duration::from_secs(30);
/// A new daemon is ready after about 15 ms, and a refused connection costs almost nothing.
const PING_PERIOD: Duration = Duration::from_millis(5);
const LOG_TAIL_LINES: usize = 15;

/// Returns once a daemon responds on the socket. If none is running, runs the preflight checks and starts one.
pub(crate) async fn ensure_daemon(
    context: &Context,
    global: &Global,
    machine: &MachineFlags,
    expected: &Requirements,
) -> Result<(), Failure> {
    ensure_running(context, global, machine, expected).await?;
    if Units::of_host().is_some_and(|units| units.is_installed())
        && let Some(pid) = context.client.server_pid().await
        && unit::main_pid() == Some(pid)
    {
        enable_at_boot(context, UNIT);
        if machine.paths.engine.to_string() == DEFAULT_ENGINE {
            enable_at_boot(context, ENGINE_UNIT);
        }
    }
    Ok(())
}

/// A unit that was started by hand would stay off after a reboot.
fn enable_at_boot(context: &Context, name: &str) {
    let state = unit::systemctl(&["show", "--property=UnitFileState", "--value", name]);
    if state.is_ok_and(|state| state.trim() == "disabled") {
        context.say(&match unit::systemctl(&["enable", name]) {
            Ok(_) => format!("Enabled {name}, so that it starts at boot"),
            Err(failure) => format!(
                "Warning: {name} will not start at boot: {}",
                failure.message
            ),
        });
    }
}

async fn ensure_running(
    context: &Context,
    global: &Global,
    machine: &MachineFlags,
    expected: &Requirements,
) -> Result<(), Failure> {
    match context.client.ping().await {
        Ok(()) => {
            apply_to_running(context, global, machine).await?;
            return check::check_pools_of_running_daemon(context, expected).await;
        }
        Err(ClientError::NotRunning { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    state_dir::ensure_usable(&machine.paths.state_dir)?;
    check::preflight(context, machine, expected).await?;
    if let Some(units) = Units::of_host() {
        if unit::applies(global, machine) {
            configure_unit(context, &units, global, machine)?;
            // Enable the unit, so that the node rejoins its cluster after a reboot.
            unit::systemctl(&["enable", "--now", UNIT])?;
            return wait_for_daemon(context, None).await;
        }
        context.say(&format!(
            "Warning: with both its own --socket and --state-dir, this daemon runs outside {UNIT} and is not \
             restarted after a crash or a reboot."
        ));
    }
    let log = machine.paths.state_dir.join("daemon.log");
    let mut started = start_detached(global, machine, log)?;
    context.say(&format!(
        "Started the daemon (process {}), logging to {}",
        started.process.id(),
        started.log.display()
    ));
    wait_for_daemon(context, Some(&mut started)).await
}

/// Returns the daemon options that differ from their defaults, except for the socket, which is part
/// of that host's address.
pub(crate) fn options_for_another_host(global: &Global, machine: &MachineFlags) -> Vec<String> {
    let mut options = daemon_options::changed(global, machine);
    options.retain(|option| option.flag != "--socket");
    options.iter().flat_map(DaemonOption::words).collect()
}

/// Returns the options that the user expects of a daemon even if it is already running.
pub(crate) fn required_options(global: &Global, machine: &MachineFlags) -> Vec<DaemonOption> {
    let mut options = daemon_options::changed(global, machine);
    options.retain(|option| !option.is_also_for_clients());
    options
}

/// Returns the path options that this command lacks to mean the host's daemon: the running one,
/// or else that of the unit.
pub(crate) async fn missing_paths(
    context: &Context,
    global: &Global,
    machine: &MachineFlags,
) -> Vec<String> {
    let options = daemon_options::all(global, machine);
    if let Some(pid) = context.client.server_pid().await {
        let [arguments, environment] = ["cmdline", "environ"].map(|file| {
            let list = read_process_file(pid, file).unwrap_or_default();
            Vec::from_iter(list.split('\0').map(str::to_owned))
        });
        return daemon_options::other_paths(&options, &arguments, &environment);
    }
    let units = Units::of_host().filter(|_| unit::applies(global, machine));
    let stored = units.map(|it| it.stored_arguments()).unwrap_or_default();
    daemon_options::other_paths(&options, &stored, &[])
}

fn read_process_file(pid: i32, file: &str) -> Option<String> {
    let bytes = fs::read(format!("/proc/{pid}/{file}")).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Installs the unit if there is none, and stores this command's daemon options for it.
fn configure_unit(
    context: &Context,
    units: &Units,
    global: &Global,
    machine: &MachineFlags,
) -> Result<(), Failure> {
    let program = this_program()?;
    let arguments = daemon_options::changed(global, machine);
    let arguments: Vec<String> = arguments.iter().flat_map(DaemonOption::words).collect();
    let is_new = !units.is_installed();
    if is_new {
        units.install(&program)?;
        context.say(&format!("Installed the unit {UNIT}"));
    }
    if !arguments.is_empty() {
        let path = units.store_options(&program, &arguments)?;
        context.say(&format!("Saved the daemon's options in {}", path.display()));
    }
    if is_new || !arguments.is_empty() {
        unit::systemctl(&["daemon-reload"])?;
    }
    Ok(())
}

/// Handles daemon options that the running daemon lacks: the unit's daemon is restarted with them if
/// it is in no cluster, and any other is left alone with a warning.
async fn apply_to_running(
    context: &Context,
    global: &Global,
    machine: &MachineFlags,
) -> Result<(), Failure> {
    let mut missing = required_options(global, machine);
    if missing.is_empty() {
        return Ok(());
    }
    let Some(pid) = context.client.server_pid().await else {
        return Ok(());
    };
    // The process may be in another PID namespace.
    let Some(arguments) = read_process_file(pid, "cmdline") else {
        return Ok(());
    };
    let environment = read_process_file(pid, "environ").unwrap_or_default();
    missing.retain(|option| !option.is_set(&arguments, &environment));
    if missing.is_empty() {
        return Ok(());
    }
    if let Some(units) = Units::of_host()
        && unit::main_pid() == Some(pid)
        && context.swarm_info().await?.local_node_state == "inactive"
    {
        state_dir::ensure_usable(&machine.paths.state_dir)?;
        configure_unit(context, &units, global, machine)?;
        unit::systemctl(&["enable", UNIT])?;
        unit::systemctl(&["restart", UNIT])?;
        return wait_for_daemon(context, None).await;
    }
    let flags: Vec<&str> = missing.iter().map(|option| option.flag).collect();
    context.say(&format!(
        "Warning: the running daemon (process {pid}) was not started with this {}. Restart the daemon to \
         apply the options.",
        flags.join(", ")
    ));
    Ok(())
}

/// A daemon that this command started.
struct SpawnedDaemon {
    process: Child,
    log: PathBuf,
    /// The length of the log when the daemon was started.
    log_offset: usize,
}

fn start_detached(
    global: &Global,
    machine: &MachineFlags,
    log: PathBuf,
) -> Result<SpawnedDaemon, Failure> {
    const WHAT: &str = "state directory";
    let state_dir = &machine.paths.state_dir;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(state_dir)
        .map_err(|error| cannot_write(WHAT, state_dir, &error))?;
    let out = OpenOptions::new()
        .create(true)
        .append(true)
        .open(&log)
        .map_err(|error| cannot_write(WHAT, &log, &error))?;
    let written = out
        .metadata()
        .map_err(|error| cannot_write(WHAT, &log, &error))?
        .len();
    let err = out
        .try_clone()
        .map_err(|error| cannot_write(WHAT, &log, &error))?;
    let program = this_program()?;
    let process = Command::new(&program)
        .args(daemon_arguments(global, machine))
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(out)
        .stderr(err)
        .spawn()
        .map_err(|error| Failure::error(format!("{}: {error}", program.display())))?;
    Ok(SpawnedDaemon {
        process,
        log,
        log_offset: usize::try_from(written).unwrap_or(0),
    })
}

pub(super) fn this_program() -> Result<PathBuf, Failure> {
    std::env::current_exe()
        .map_err(|error| Failure::error(format!("cannot find this program: {error}")))
}

/// The arguments of a background daemon. Defaults are spelled out, because it inherits the environment.
fn daemon_arguments(global: &Global, machine: &MachineFlags) -> Vec<String> {
    let options = daemon_options::all(global, machine);
    ["daemon".to_owned(), DETACHED.to_owned()]
        .into_iter()
        .chain(options.iter().flat_map(DaemonOption::words))
        .collect()
}

fn cannot_write(what: &str, path: &Path, error: &std::io::Error) -> Failure {
    let exit = match error.kind() {
        std::io::ErrorKind::PermissionDenied => Exit::Denied,
        _ => Exit::Error,
    };
    Failure::new(
        exit,
        format!("{what}: cannot write {}: {error}", path.display()),
    )
    .next("Run the command as root, or choose another directory with --state-dir.")
}

/// Waits until the daemon responds, or fails with the reason. `started` is `None` if systemd started it.
async fn wait_for_daemon(
    context: &Context,
    mut started: Option<&mut SpawnedDaemon>,
) -> Result<(), Failure> {
    let client = context.client.with_deadline(Duration::from_secs(2));
    let deadline = Instant::now() + START_DEADLINE;
    loop {
        if client.ping().await.is_ok() {
            return Ok(());
        }
        if let Some(started) = &mut started
            && let Ok(Some(status)) = started.process.try_wait()
        {
            let reason = format!("it terminated with {status}");
            return Err(startup_failure(&reason, Some(started)));
        }
        if Instant::now() > deadline {
            let reason = format!("it did not respond within {} s", START_DEADLINE.as_secs());
            return Err(startup_failure(&reason, started.as_deref()));
        }
        tokio::time::sleep(PING_PERIOD).await;
    }
}

fn startup_failure(reason: &str, started: Option<&SpawnedDaemon>) -> Failure {
    let failure = Failure::new(
        Exit::Unreachable,
        format!("the daemon did not start: {reason}"),
    );
    let Some(started) = started else {
        return failure.next(format!("\"journalctl -u {UNIT} -e\" shows why."));
    };
    let log = fs::read(&started.log).unwrap_or_default();
    let tail = tail(log.get(started.log_offset..).unwrap_or_default());
    failure.next(safe_format!("Last lines of {}:\n", started.log.display()).then(&tail))
}

/// The last lines of a log, indented.
fn tail(log: &[u8]) -> SafeText {
    let text = String::from_utf8_lossy(log);
    let lines: Vec<&str> = text.lines().collect();
    let start = lines.len().saturating_sub(LOG_TAIL_LINES);
    let formatted: Vec<String> = lines[start..]
        .iter()
        .map(|line| format!("    {line}"))
        .collect();
    SafeText::join(formatted, "\n")
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::args::{Cli, Command};

    #[test]
    fn a_started_daemon_gets_the_same_options() {
        let cli = Cli::try_parse_from([
            "swarmr",
            "init",
            "--socket",
            "/a/s",
            "--state-dir",
            "/a/d",
            "--engine",
            "fake",
            "--log-format",
            "json",
        ])
        .unwrap();
        let Command::Init(init) = cli.command else {
            panic!("not init");
        };
        let arguments = daemon_arguments(&cli.global, init.machine());
        let words: Vec<&str> = std::iter::once("swarmr")
            .chain(arguments.iter().map(String::as_str))
            .collect();
        let again = Cli::try_parse_from(words).unwrap();
        let Command::Daemon(flags) = again.command else {
            panic!("not the daemon");
        };
        let daemon = crate::connect::options::daemon_args(&again.global, flags);
        assert_eq!(daemon.socket, PathBuf::from("/a/s"));
        assert_eq!(daemon.state_dir, PathBuf::from("/a/d"));
        assert_eq!(
            daemon.engine,
            swarmr_io::engine_address::EngineAddress::Fake
        );
        assert!(daemon.detached && daemon.log_json);
    }

    #[test]
    fn the_tail_of_a_log_is_its_last_lines() {
        let log: String = (0..40).map(|line| format!("{line}\n")).collect();
        let formatted = tail(log.as_bytes());
        assert!(formatted.starts_with("    25\n"), "{formatted}");
        assert!(formatted.ends_with("    39"), "{formatted}");
    }
}
