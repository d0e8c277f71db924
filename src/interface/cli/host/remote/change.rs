//! Runs one step of a host's plan.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::plan::Change;
use super::shell::Shell;
use crate::output::failure::Failure;

/// New cloud machines run their own updates.
const LOCK_DEADLINE: Duration = Duration::from_secs(600);
const LOCK_RETRY_DELAY: Duration = Duration::from_secs(3);

/// Repeats the step while another process holds a lock of apt, which itself waits only for dpkg's.
pub(crate) async fn run(
    shell: &Shell,
    change: &Change,
    report: impl Fn(&str),
) -> Result<(), Failure> {
    let deadline = Instant::now() + LOCK_DEADLINE;
    let mut shown = String::new();
    loop {
        let output = shell.try_script(&change.script, "").await?;
        if output.status.success() {
            return Ok(());
        }
        let Some(lock) = held_lock(&output.stderr).filter(|_| Instant::now() < deadline) else {
            let failure = shell.failure(&format!("{}: failed", change.description), &output);
            return Err(match conflicts(&output.stdout) {
                Some(packages) => failure.next(format!(
                    "That would remove {packages}. Remove that yourself, or install what is \
                     missing from a source that suits it."
                )),
                None => failure,
            });
        };
        if lock != shown {
            report(&format!("waiting for {lock}"));
            lock.clone_into(&mut shown);
        }
        sleep(LOCK_RETRY_DELAY).await;
    }
}

/// Returns apt's description of a lock and its holder.
fn held_lock(stderr: &str) -> Option<&str> {
    stderr.lines().find_map(|line| {
        let lock = line.strip_prefix("E: Could not get lock ");
        lock.or_else(|| {
            line.strip_prefix("E: Unable to acquire ")?
                .strip_suffix(", is another process using it?")
        })
    })
}

/// Returns the packages that apt wanted to remove.
fn conflicts(stdout: &str) -> Option<String> {
    let (_, rest) = stdout.split_once("will be REMOVED:\n")?;
    let lines = rest.lines().take_while(|line| line.starts_with(' '));
    Some(Vec::from_iter(lines.flat_map(str::split_whitespace)).join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_and_conflicts_are_recognized() {
        let lock = "/var/lib/apt/lists/lock. It is held by process 7 (apt-get)";
        assert_eq!(
            held_lock(&format!("E: Could not get lock {lock}\n")),
            Some(lock)
        );
        assert_eq!(held_lock("E: Unable to locate package restic\n"), None);
        let plan = "The following packages will be REMOVED:\n  a b\n  c\nThe following NEW\n  d\n";
        assert_eq!(conflicts(plan).unwrap(), "a, b, c");
    }
}
