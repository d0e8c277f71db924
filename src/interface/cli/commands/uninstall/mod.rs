//! `swarmr uninstall`: removes everything that swarmr created on this host, and nothing else.

mod kernel;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use swarmr_client::{Client, ClientError, api};
use swarmr_io::task_socket::{task_mount_directory, task_socket_directory};
use swarmr_keepalived::Keepalived;
use tokio::time::Instant;

use crate::connect::context::Context;
use crate::connect::docker_context;
use crate::connect::options::Global;
use crate::connect::options::{MachineFlags, PathFlags};
use crate::host::launch::unit::{self, UNIT, Units};
use crate::host::{launch, state_dir};
use crate::output::failure::{Exit, Failure};

/// Filter that matches swarmr's containers and engine networks.
const LABEL: &str = r#"{"label":{"io.swarmr.cluster":true}}"#;
const STOP_DEADLINE: Duration = Duration::from_secs(30);
/// Deadline for engine requests. Removing a container waits for it to exit.
const ENGINE_DEADLINE: Duration = Duration::from_secs(60);
/// A file in the state directory that exists only while the node is in a cluster.
const MEMBER_FILE: &str = "node/settings.json";

#[derive(Debug, Args)]
#[command(
    after_help = "Stops the daemon, and removes its systemd unit, containers, networks, firewall rules, state \
        directory and Docker context. Images, named volumes and the swarmr program stay. If the daemon was started \
        with --state-dir, --engine or --socket, pass the same values."
)]
pub(crate) struct UninstallArgs {
    /// Uninstall even if this node is in a cluster
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    paths: PathFlags,
}

pub(crate) async fn run(
    context: &Context,
    global: &Global,
    args: UninstallArgs,
) -> Result<(), Failure> {
    let machine = MachineFlags::with_paths(args.paths);
    // With other paths, this would stop the daemon and delete the only record of what it leaves.
    let missing = launch::missing_paths(context, global, &machine).await;
    if !missing.is_empty() {
        let message = "this host's daemon uses other paths than this command; nothing was removed";
        let advice = format!("Run the command again with {}.", missing.join(" "));
        return Err(Failure::new(Exit::Conflict, message).next(advice));
    }
    let state_dir = &machine.paths.state_dir;
    if !args.force {
        ensure_not_in_cluster(context, state_dir).await?;
    }
    let mut failures = Vec::new();
    let mut record = |outcome: Result<String, Failure>| match outcome {
        Ok(summary) => summary.lines().for_each(|line| context.say(line)),
        Err(failure) => failures.push(failure),
    };
    if unit::applies(global, &machine) {
        record(disable_unit());
    }
    record(stop_server(&context.client, "the daemon").await);
    record(remove_floating_ips(context.client.socket()).await);
    record(stop_dataplane(context, state_dir).await);
    if let Some(engine) = machine.engine_socket() {
        record(remove_engine_objects(context, engine).await);
        for outcome in kernel::clean() {
            record(outcome);
        }
    }
    record(remove_mount_points(context.client.socket()));
    record(remove_state(state_dir));
    record(remove_socket(context.client.socket()));
    record(docker_context::remove(context.client.socket()));
    Failure::join(failures).map_err(|failure| {
        failure.next("Everything else was removed. Fix the errors above and run the command again.")
    })
}

/// Fails if the engine has the networks of a cluster that the host's daemon has forgotten, as after a
/// purge of the package. A new cluster would choose their subnets again, and could start no task there.
pub(crate) async fn ensure_no_leftovers(
    context: &Context,
    global: &Global,
    machine: &MachineFlags,
) -> Result<(), Failure> {
    let Some(socket) = machine.engine_socket() else {
        return Ok(());
    };
    // The networks of a second daemon's engine may belong to the first one.
    if !unit::applies(global, machine)
        || context.swarm_info().await?.local_node_state != "inactive"
        || !launch::missing_paths(context, global, machine)
            .await
            .is_empty()
    {
        return Ok(());
    }
    let engine = Client::new(socket, context.client.request_id()).with_deadline(ENGINE_DEADLINE);
    // A member of the group swarmr may have no access to the engine.
    let networks = own_networks(&engine).await.unwrap_or_default();
    if networks.is_empty() {
        return Ok(());
    }
    let message = "the engine still has networks of an earlier cluster; no cluster was created";
    Err(Failure::new(Exit::Conflict, message).next(
        "Run \"swarmr uninstall\" on this host, which removes that cluster's containers and networks and keeps \
         its named volumes, and try again. To keep that cluster, use \"swarmr restore\" or \"swarmr join\" instead.",
    ))
}

async fn ensure_not_in_cluster(context: &Context, state_dir: &Path) -> Result<(), Failure> {
    match context.client.ping().await {
        Ok(()) => {
            let info = context.swarm_info().await?;
            if info.local_node_state == "inactive" {
                return Ok(());
            }
            Err(Failure::new(
                Exit::Conflict,
                format!("this node is in a cluster ({})", info.local_node_state),
            )
            .next("Leave it first with \"swarmr leave\", or use --force."))
        }
        Err(ClientError::NotRunning { .. }) if !state_dir.join(MEMBER_FILE).exists() => Ok(()),
        Err(ClientError::NotRunning { .. }) => Err(Failure::new(
            Exit::Conflict,
            format!(
                "{} belongs to a cluster member, and the daemon is not running, so it cannot leave the cluster",
                state_dir.display()
            ),
        )
        .next("Start the daemon and use \"swarmr leave\", or use --force.")),
        Err(error) => Err(error.into()),
    }
}

fn disable_unit() -> Result<String, Failure> {
    let Some(units) = Units::of_host().filter(Units::is_installed) else {
        return Ok(String::new());
    };
    unit::systemctl(&["disable", "--now", UNIT])?;
    let removed = units.remove()?;
    if !removed.is_empty() {
        unit::systemctl(&["daemon-reload"])?;
    }
    let mut lines = vec![format!("Stopped the unit {UNIT}")];
    lines.extend(removed.iter().map(|it| format!("Removed {}", it.display())));
    Ok(lines.join("\n"))
}

/// Stops the process that listens on `client`'s socket.
async fn stop_server(client: &Client, what: &str) -> Result<String, Failure> {
    match client.server_pid().await {
        Some(pid) => stop_process(pid, what).await,
        None => Ok(String::new()),
    }
}

async fn stop_process(pid: i32, what: &str) -> Result<String, Failure> {
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;
    kill(Pid::from_raw(pid), Signal::SIGTERM)
        .map_err(|error| Failure::error(format!("{what} (process {pid}): {error}")))?;
    let deadline = Instant::now() + STOP_DEADLINE;
    while Path::new("/proc").join(pid.to_string()).exists() {
        if Instant::now() > deadline {
            return Err(Failure::error(format!(
                "{what} (process {pid}) did not exit within {} s",
                STOP_DEADLINE.as_secs()
            )));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(format!("Stopped {what} (process {pid})"))
}

/// Stops the daemon's keepalived, which outlives it.
async fn remove_floating_ips(socket: &Path) -> Result<String, Failure> {
    let failure = |error: &dyn std::fmt::Display| Failure::error(error.to_string());
    let socket = std::path::absolute(socket).map_err(|error| failure(&error))?;
    let keepalived = Keepalived::beside(&socket);
    let was_running = keepalived.is_running();
    keepalived
        .remove_directory()
        .await
        .map_err(|error| failure(&error))?;
    let summary =
        was_running.then_some("Stopped keepalived, and removed its floating IP addresses");
    Ok(summary.unwrap_or_default().to_owned())
}

/// Stops the data plane processes, which outlive the daemon. Each listens on its own socket.
async fn stop_dataplane(context: &Context, state_dir: &Path) -> Result<String, Failure> {
    let folder = std::fs::read_dir(state_dir.join("dataplane"));
    let mut summary = Vec::new();
    for entry in folder.into_iter().flatten().flatten() {
        let client = Client::new(&entry.path(), context.client.request_id());
        summary.push(stop_server(&client, "the data plane").await?);
    }
    for pid in dataplanes_of(&state_dir.join("dataplane")) {
        summary.push(stop_process(pid, "the data plane").await?);
    }
    summary.retain(|summary| !summary.is_empty());
    Ok(summary.join("\n"))
}

/// Finds the data planes whose sockets were deleted with the state directory. They still hold ports.
fn dataplanes_of(folder: &Path) -> Vec<i32> {
    let network = |process: &str| std::fs::read_link(format!("/proc/{process}/ns/net")).ok();
    let expected = format!("dataplane\0{}\0", folder.display());
    let is_dataplane = |pid: &i32| {
        let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let arguments = line.split_once('\0').unwrap_or_default().1;
        // A node in a container on this host uses the same path.
        arguments.starts_with(&expected) && network(&pid.to_string()) == network("self")
    };
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(is_dataplane).collect()
}

/// A container or network of the engine.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    id: String,
}

async fn own_networks(engine: &Client) -> Result<Vec<Object>, ClientError> {
    let request = api::networks::list().query(&[("filters", LABEL)]);
    engine.call(request.decode_as()).await
}

async fn remove_engine_objects(context: &Context, socket: &Path) -> Result<String, Failure> {
    let engine = Client::new(socket, context.client.request_id()).with_deadline(ENGINE_DEADLINE);
    let query = [("all", "1"), ("filters", LABEL)];
    let request = api::containers::list().query(&query).decode_as();
    let containers: Vec<Object> = match engine.call(request).await {
        Ok(containers) => containers,
        // An engine that is not running cannot be cleaned up, and may have been uninstalled.
        Err(ClientError::NotRunning { .. }) => return Ok(String::new()),
        Err(error) => return Err(error.into()),
    };
    for container in &containers {
        let query = [("force", "1"), ("v", "1")];
        let request = api::containers::remove(&container.id).query(&query);
        engine.execute(request).await?;
    }
    let networks = own_networks(&engine).await?;
    for network in &networks {
        engine.execute(api::networks::remove(&network.id)).await?;
    }
    Ok(format!(
        "Removed {} containers and {} networks from the engine",
        containers.len(),
        networks.len()
    ))
}

/// Detaches a file system and everything that is mounted below it, unless it is already unmounted.
fn detach(mount_point: &Path) {
    drop(
        Command::new("umount")
            .arg("--lazy")
            .arg(mount_point)
            .output(),
    );
}

/// Removes the mount points that remain if the daemon could not stop its tasks.
fn remove_mount_points(socket: &Path) -> Result<String, Failure> {
    let directory = task_mount_directory(socket);
    let Ok(tasks) = std::fs::read_dir(&directory) else {
        return Ok(String::new());
    };
    let tasks: Vec<_> = tasks.flatten().map(|entry| entry.path()).collect();
    tasks.iter().for_each(|task| detach(task));
    for path in tasks.iter().chain([&directory]) {
        std::fs::remove_dir(path)
            .map_err(|error| Failure::error(format!("{}: {error}", path.display())))?;
    }
    Ok(String::new())
}

fn remove_state(state_dir: &Path) -> Result<String, Failure> {
    let is_empty = std::fs::read_dir(state_dir).is_ok_and(|mut entries| entries.next().is_none());
    if is_empty || !state_dir.exists() {
        return Ok(String::new());
    }
    if !state_dir::is_used(state_dir) {
        return Err(Failure::error(format!(
            "{} does not look like a state directory: it was not removed",
            state_dir.display()
        )));
    }
    let memory = state_dir.join("memory");
    if memory.exists() {
        // This tmpfs holds the containers' secrets and configs.
        detach(&memory);
    }
    let is_gone = state_dir::remove(state_dir)
        .map_err(|error| Failure::error(format!("{}: {error}", state_dir.display())))?;
    let part = if is_gone { "" } else { "swarmr's files from " };
    Ok(format!("Removed {part}{}", state_dir.display()))
}

fn remove_socket(socket: &Path) -> Result<String, Failure> {
    let task_sockets = task_socket_directory(socket);
    if task_sockets.exists() {
        std::fs::remove_dir_all(&task_sockets)
            .map_err(|error| Failure::error(format!("{}: {error}", task_sockets.display())))?;
    }
    match std::fs::remove_file(socket) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(String::new()),
        Err(error) => return Err(Failure::error(format!("{}: {error}", socket.display()))),
    }
    // Remove the directory only if it is empty.
    if let Some(dir) = socket.parent().filter(|dir| dir.ends_with("swarmr")) {
        drop(std::fs::remove_dir(dir));
    }
    Ok(format!("Removed {}", socket.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_not_ours_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("letters"), "dear").unwrap();
        let error = remove_state(dir.path()).unwrap_err().message;
        assert!(
            error.contains("does not look like a state directory"),
            "{error}"
        );
        assert!(dir.path().join("letters").exists());
        std::fs::create_dir(dir.path().join("raft")).unwrap();
        assert!(remove_state(dir.path()).is_ok());
        assert!(!dir.path().join("raft").exists());
        std::fs::rename(dir.path().join("letters"), dir.path().join("lock")).unwrap();
        assert!(remove_state(dir.path()).is_ok());
        assert!(!dir.path().exists());
        assert_eq!(remove_state(dir.path()).unwrap(), "");
    }

    #[test]
    fn a_socket_is_removed_with_its_directory() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("swarmr");
        std::fs::create_dir(&run).unwrap();
        let socket = run.join("docker.sock");
        std::fs::write(&socket, "").unwrap();
        assert!(remove_socket(&socket).is_ok());
        assert!(!run.exists());
        assert_eq!(remove_socket(&socket).unwrap(), "");
    }
}
