//! Runs the cluster's `--floating-ip-command` until it succeeds.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use swarmr_spec::secret_variables::{SecretVariables, VariablesError};
use swarmr_state::assignment::AssignedCommand;
use tokio::io::AsyncReadExt as _;
use tokio::process::{ChildStderr, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::backoff::Backoff;

const DEADLINE: Duration = Duration::from_secs(30);
/// Initial and maximum delay between attempts.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// How long the error output is read after the exit. A background process may keep it open.
const OUTPUT_DEADLINE: Duration = Duration::from_millis(100);
/// Longer output is dropped as a whole, because a part could end within a secret value.
const OUTPUT_BYTES_MAX: usize = 64 << 10;
const MESSAGE_BYTES_MAX: usize = 500;
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("cannot use its secret: {0}")]
    Secret(#[from] VariablesError),
    #[error("cannot be run: {0}")]
    Io(#[from] io::Error),
    #[error("did not finish within {} s", DEADLINE.as_secs())]
    TimedOut,
    #[error("ended with {status}{output}")]
    Failed { status: ExitStatus, output: String },
}

/// The command runs again whenever this changes.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Trigger {
    pub(super) command: AssignedCommand,
    /// Those of the other candidates. After two nodes have held an address, the provider may route
    /// it to the one that gave it up.
    pub(super) release_marks: Vec<u64>,
}

/// The attempts for one address. Dropping it ends them, and kills a running command.
#[derive(Debug)]
pub(super) struct CommandRun {
    pub(super) trigger: Trigger,
    error: watch::Receiver<Option<String>>,
    attempts: AbortOnDropHandle<()>,
}

impl CommandRun {
    pub(super) fn start(address: IpAddr, trigger: Trigger) -> Self {
        let (sender, error) = watch::channel(None);
        let attempts = tokio::spawn(retry(address, trigger.command.clone(), sender));
        Self {
            trigger,
            error,
            attempts: AbortOnDropHandle::new(attempts),
        }
    }

    /// Returns the first error while no attempt has succeeded. Reporting each would be a write on
    /// all managers.
    pub(super) fn error(&self) -> Option<String> {
        self.error.borrow().clone()
    }

    pub(super) fn has_succeeded(&self) -> bool {
        self.attempts.is_finished()
    }
}

/// Whether the command has failed to bring an address to this node. That outlasts the address, or
/// the node would take it back.
#[derive(Debug, Default)]
pub(super) struct Takeovers {
    command: Option<AssignedCommand>,
    /// The addresses for which the command has not succeeded since this node was without them. The
    /// provider may route any other one here, so that giving it up could only do harm.
    pending: BTreeSet<IpAddr>,
    has_failed: bool,
}

impl Takeovers {
    /// Another program or secret gets a new chance.
    pub(super) fn follow(&mut self, command: Option<&AssignedCommand>) {
        if self.command.as_ref() != command {
            self.command = command.cloned();
            self.has_failed = false;
        }
        if command.is_none() {
            self.pending.clear();
        }
    }

    pub(super) fn record_absence(&mut self, address: IpAddr) {
        self.pending.insert(address);
    }

    pub(super) fn record_success(&mut self, address: IpAddr) {
        self.has_failed &= !self.pending.remove(&address);
    }

    pub(super) fn record_failure(&mut self, address: IpAddr) {
        self.has_failed |= self.pending.contains(&address);
    }

    /// All addresses share one priority, so a node that may serve one of `held` keeps it.
    pub(super) fn should_yield(&self, held: &[IpAddr]) -> bool {
        self.has_failed && held.iter().all(|it| self.pending.contains(it))
    }
}

async fn retry(address: IpAddr, command: AssignedCommand, report: watch::Sender<Option<String>>) {
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    while let Err(error) = attempt(address, &command).await {
        let error = format!("the command {} for {address} {error}", command.path);
        tracing::warn!(error, "cannot move a floating IP address; trying again");
        report.send_modify(|first| {
            first.get_or_insert(error);
        });
        sleep(backoff.pause()).await;
    }
    tracing::info!(%address, "the command for a floating IP address has succeeded");
    report.send_replace(None);
}

/// Kills a command's processes, so that none moves the address after this node has given it up.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // It fails if all have exited.
            let _ = killpg(leader, Signal::SIGKILL);
        }
    }
}

async fn attempt(address: IpAddr, command: &AssignedCommand) -> Result<(), CommandError> {
    let variables = command.variables.as_ref().map(SecretVariables::parse);
    let variables = variables.transpose()?.unwrap_or_default();
    let mut child = Command::new(&command.path)
        .arg(address.to_string())
        .env_clear()
        .env("PATH", PATH)
        .envs(variables.variables())
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()?;
    let leader = child.id().and_then(|id| i32::try_from(id).ok());
    let mut group = ProcessGroup(leader.map(Pid::from_raw));
    let reading = AbortOnDropHandle::new(tokio::spawn(read_output(child.stderr.take())));
    let status = timeout(DEADLINE, child.wait()).await;
    let status = status.map_err(|_| CommandError::TimedOut)??;
    // The ID is free for other processes now.
    group.0 = None;
    if status.success() {
        return Ok(());
    }
    let output = timeout(OUTPUT_DEADLINE, reading).await.ok();
    let output = output.and_then(Result::ok).flatten().unwrap_or_default();
    let mut output = variables.redact(&String::from_utf8_lossy(&output));
    output.truncate(output.floor_char_boundary(MESSAGE_BYTES_MAX));
    if !output.is_empty() {
        output.insert_str(0, ": ");
    }
    Err(CommandError::Failed { status, output })
}

async fn read_output(stderr: Option<ChildStderr>) -> Option<Vec<u8>> {
    let mut stderr = stderr?;
    let mut output = Vec::new();
    let mut start = (&mut stderr).take(OUTPUT_BYTES_MAX as u64);
    start.read_to_end(&mut output).await.ok()?;
    let rest = tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await;
    (rest.ok()? == 0).then_some(output)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use swarmr_spec::secret::SecretPayload;

    use super::*;

    #[test]
    fn only_a_failed_takeover_makes_a_node_yield() {
        let address = IpAddr::from([192, 0, 2, 10]);
        let mut takeovers = Takeovers::default();
        // A restarted daemon finds the address on its host.
        takeovers.record_failure(address);
        assert!(!takeovers.should_yield(&[address]));
        takeovers.record_absence(address);
        takeovers.record_failure(address);
        assert!(takeovers.should_yield(&[address]) && takeovers.should_yield(&[]));
        assert!(!takeovers.should_yield(&[address, [192, 0, 2, 11].into()]));
        takeovers.record_success(address);
        takeovers.record_failure(address);
        assert!(!takeovers.should_yield(&[address]));
    }

    #[tokio::test]
    async fn a_failing_command_is_reported_without_its_secret_and_retried() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("move it; now");
        let script = "#!/bin/sh\n[ -e \"$0.calls\" ]; found=$?\n\
                      echo \"$1 $TOKEN\" | tee -a \"$0.calls\" >&2\nexit $found\n";
        fs::write(&path, script).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let trigger = Trigger {
            command: AssignedCommand {
                path: path.display().to_string(),
                variables: Some(SecretPayload::new("TOKEN=$(hunter2)".to_owned())),
            },
            release_marks: Vec::new(),
        };
        let mut run = CommandRun::start([192, 0, 2, 10].into(), trigger);
        run.error.changed().await.unwrap();
        let error = run.error().unwrap();
        assert!(!error.contains("hunter2"), "{error}");
        run.error.wait_for(Option::is_none).await.unwrap();
        let calls = fs::read_to_string(path.with_added_extension("calls")).unwrap();
        assert_eq!(calls, "192.0.2.10 $(hunter2)\n".repeat(2));
    }
}
