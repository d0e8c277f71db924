//! Stops the daemon, and the processes that outlive it.

use std::path::Path;
use std::time::Duration;

use swarmr_client::Client;
use swarmr_keepalived::Keepalived;
use tokio::time::Instant;

use crate::connect::context::Context;
use crate::output::failure::Failure;

const STOP_DEADLINE: Duration = Duration::from_secs(30);

/// Stops the process that listens on `client`'s socket.
pub(super) async fn stop_server(client: &Client, what: &str) -> Result<String, Failure> {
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
pub(super) async fn remove_floating_ips(socket: &Path) -> Result<String, Failure> {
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
pub(super) async fn stop_dataplane(context: &Context, state_dir: &Path) -> Result<String, Failure> {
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
