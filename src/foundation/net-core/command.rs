//! Runs a host tool (`nft`, `iptables`) with a deadline, for the I/O layers of `balance`.

use std::process::Stdio;
use std::time::Duration;

use thiserror::Error;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

/// Limit on how much of a tool's standard error is kept.
const MAX_STDERR_BYTES: usize = 2000;

/// A tool failed.
#[derive(Debug, Error)]
pub enum CommandError {
    /// The tool is not installed.
    #[error("{program} is not installed")]
    Missing { program: String },
    /// The tool could not be started, or its output could not be read.
    #[error("cannot run {program}")]
    Start {
        program: String,
        #[source]
        source: std::io::Error,
    },
    /// The tool was killed at its deadline.
    #[error("{program} timed out after {} s", deadline.as_secs())]
    TimedOut { program: String, deadline: Duration },
    /// The tool exited with an error.
    #[error("{program}: {complaint}")]
    Failed { program: String, complaint: String },
}

/// Runs `program` with `input` on its standard input and returns its standard output.
pub async fn run(
    program: &str,
    arguments: &[&str],
    input: &str,
    deadline: Duration,
) -> Result<String, CommandError> {
    match tokio::time::timeout(deadline, communicate(program, arguments, input)).await {
        Ok(result) => result,
        // Dropping the future kills the child.
        Err(_) => Err(CommandError::TimedOut {
            program: program.to_owned(),
            deadline,
        }),
    }
}

async fn communicate(
    program: &str,
    arguments: &[&str],
    input: &str,
) -> Result<String, CommandError> {
    let start = |source: std::io::Error| match source.kind() {
        std::io::ErrorKind::NotFound => CommandError::Missing {
            program: program.to_owned(),
        },
        _ => CommandError::Start {
            program: program.to_owned(),
            source,
        },
    };
    let mut child = Command::new(program)
        .args(arguments)
        .env("LC_ALL", "C")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(start)?;
    let stdin = child.stdin.take();
    let feed = async move {
        if let Some(mut stdin) = stdin {
            // A tool that exits early closes the pipe. Its exit status gives the reason.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
    };
    let ((), output) = tokio::join!(feed, child.wait_with_output());
    let output = output.map_err(start)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr = stderr.trim();
    Err(CommandError::Failed {
        program: program.to_owned(),
        complaint: match stderr {
            "" => output.status.to_string(),
            text => text.chars().take(MAX_STDERR_BYTES).collect(),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn stdin_is_passed_and_stdout_returned() {
        let printed = run("cat", &[], "hello", DEADLINE).await.unwrap();
        assert_eq!(printed, "hello");
    }

    #[tokio::test]
    async fn a_missing_tool_is_named() {
        let error = run("swarmr-no-such-tool", &[], "", DEADLINE)
            .await
            .unwrap_err();
        assert_eq!(error.to_string(), "swarmr-no-such-tool is not installed");
    }

    #[tokio::test]
    async fn failure_includes_stderr() {
        let error = run("sh", &["-c", "echo no >&2; exit 3"], "", DEADLINE)
            .await
            .unwrap_err();
        assert_eq!(error.to_string(), "sh: no");
    }

    #[tokio::test]
    async fn hung_tool_times_out() {
        let error = run("sleep", &["60"], "", Duration::from_millis(20))
            .await
            .unwrap_err();
        assert!(matches!(error, CommandError::TimedOut { .. }));
    }
}
