//! Runs other programs, and blocking work, from async code.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use tokio::process::Command;
use tokio::time::timeout;

/// How much of a failed program's error output is reported.
const ERROR_LINES: usize = 5;
const ERROR_LINE_CHARACTERS: usize = 300;

/// Returns a command without input, whose output is captured.
pub(crate) fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

/// Runs a [`command`] and returns its standard output. It is killed at the deadline.
pub(crate) async fn run(command: &mut Command, deadline: Duration) -> Result<String> {
    let name = command.as_std().get_program().display().to_string();
    let child = command.spawn();
    let child = child.with_context(|| format!("cannot run {name}"))?;
    let output = timeout(deadline, child.wait_with_output()).await;
    let output =
        output.map_err(|_| anyhow!("{name} did not finish within {} s", deadline.as_secs()))??;
    ensure!(
        output.status.success(),
        "{name} failed ({}): {}",
        output.status,
        last_lines(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn last_lines(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines: Vec<&str> = text.lines().filter(|it| !it.trim().is_empty()).collect();
    let last = lines.iter().skip(lines.len().saturating_sub(ERROR_LINES));
    let shortened = last.map(|line| line.chars().take(ERROR_LINE_CHARACTERS).collect::<String>());
    shortened.collect::<Vec<_>>().join("; ")
}

/// Runs file operations on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await?
}
