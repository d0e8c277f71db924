//! Starts the data plane and the proxy, which outlive the daemon, and passes sockets to them.
//!
//! Each listens on a Unix socket, where a later daemon adopts it. Their protocols and the ways in
//! which they are replaced differ, and are in their own crates.

#[cfg(target_os = "linux")]
mod descriptors;

use std::io;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

#[cfg(target_os = "linux")]
pub use self::descriptors::{receive_with_descriptors, send_with_descriptors};

/// Deadline for the first response of a new process.
const START_DEADLINE: Duration = Duration::from_secs(10);
const START_POLL: Duration = Duration::from_millis(5);

/// Starts a process that holds none of the daemon's files except its standard error.
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    command
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
}

/// Calls `connect` until the new process answers. Kills a process that misses the deadline, because
/// it may hold sockets that its replacement needs.
pub async fn wait_until_ready<T, F>(child: &mut Child, connect: impl Fn() -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let deadline = Instant::now() + START_DEADLINE;
    loop {
        let error = match connect().await {
            Ok(connection) => return Ok(connection),
            Err(error) => error,
        };
        if let Some(status) = child.try_wait()? {
            return Err(io::Error::other(format!("it exited with {status}")));
        }
        if Instant::now() >= deadline {
            child.start_kill()?;
            return Err(error);
        }
        sleep(START_POLL).await;
    }
}
