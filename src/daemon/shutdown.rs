//! A machine that is shut down or restarted: its tasks go elsewhere first, so that no request is lost with them.
//!
//! systemd ends this daemon in the same way when only swarmr is restarted or upgraded, and then containers and their
//! traffic go on untouched. What tells the two apart is `shutdown.target`: it has a job while the whole machine
//! stops, and at no other time. Until the daemon has ended, the engine and the network stay: the unit comes after
//! theirs, so it stops before them.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::node::Node;
use super::{Daemon, socket};
use crate::manager::peers::ask;
use crate::message::control::{Answer, Ask};

/// For systemd to answer. Everything on the machine stops at once then, so that a small one takes seconds.
const SYSTEMD_WITHIN: Duration = Duration::from_secs(10);
/// How long all of it may take: what the unit waits for, less what the daemon takes to end.
const LIMIT: Duration = Duration::from_secs(60);
/// Between two looks at what is left.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// For one manager to answer: another may have to be found that leads.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);
/// Without managers that can agree on it nobody takes the tasks over.
const AGREED_WITHIN: Duration = Duration::from_secs(5);

impl Daemon {
    /// Returns when this daemon may end: at once, unless it ends with its machine. A second signal is obeyed.
    pub(super) async fn see_tasks_off(&self) -> anyhow::Result<()> {
        let node = self.node.borrow().clone();
        let Some(node) = node else { return Ok(()) };
        if !machine_goes_down().await {
            return Ok(());
        }
        tracing::info!("this machine is being shut down: its tasks go elsewhere first");
        tokio::select! {
            left = timeout(LIMIT, clear(&node)) => match left {
                Ok(Ok(())) => tracing::info!("no task is left on this machine"),
                Ok(Err(why)) => tracing::warn!(why, "this machine goes down with its tasks"),
                Err(_) => tracing::warn!("this machine goes down with tasks that did not end in time"),
            },
            signal = socket::wait_for_signal() => signal?,
        }
        node.agent.note_host_shutdown(self.clock.now());
        Ok(())
    }
}

/// Whether systemd is stopping everything. Where there is no systemd, nobody can tell.
async fn machine_goes_down() -> bool {
    let asked = Command::new("systemctl")
        .args(["show", "--property=Job", "--value", "shutdown.target"])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    match timeout(SYSTEMD_WITHIN, asked).await {
        Ok(Ok(output)) => has_job(&output.stdout),
        Ok(Err(error)) => {
            tracing::debug!(%error, "there is no systemd to ask");
            false
        }
        Err(_) => {
            tracing::warn!("systemd does not say whether this machine is being shut down");
            false
        }
    }
}

/// Whether that is the number of a job; there is none, or nothing, where a unit has no job.
fn has_job(said: &[u8]) -> bool {
    let said = String::from_utf8_lossy(said);
    said.trim().parse::<u32>().is_ok_and(|job| job > 0)
}

/// Returns when nothing of the cluster's runs here any more. An error where no managers are left to see to it.
async fn clear(node: &Node) -> Result<(), String> {
    let_another_lead(node).await;
    loop {
        let asked = timeout(AGREED_WITHIN, tasks_left(node)).await;
        let left = asked.unwrap_or_else(|_| Err("the managers do not answer".to_owned()))?;
        if left == 0 {
            return Ok(());
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Writes go on without a pause then, and what follows is not held up by an election.
async fn let_another_lead(node: &Node) {
    let Some(manager) = node.manager() else {
        return;
    };
    let raft = manager.store().raft();
    if raft.status().is_leader()
        && let Err(error) = raft.transfer_leader(None).await
    {
        tracing::info!(%error, "no other manager leads yet");
    }
}

/// Tells the managers, or reminds them, and asks how many tasks are left here.
async fn tasks_left(node: &Node) -> Result<u64, String> {
    if let Some(manager) = node.manager() {
        return count(manager.answer(node.id, Ask::ShutDown).await);
    }
    let mut why = "no manager is known".to_owned();
    for manager in node.known_managers() {
        let asked = ask(
            &node.pool,
            manager.node,
            &manager.addr,
            &Ask::ShutDown,
            ANSWER_WITHIN,
        );
        match asked
            .await
            .map_err(|error| error.to_string())
            .and_then(count)
        {
            Ok(left) => return Ok(left),
            Err(error) => why = error,
        }
    }
    Err(why)
}

fn count(answer: Answer) -> Result<u64, String> {
    match answer {
        Answer::TasksLeft(left) => Ok(left),
        Answer::Refused(why) | Answer::Unknown(why) => Err(why),
        other => Err(format!("a manager answered {other:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_goes_down_while_there_is_a_job_for_it() {
        let rows = [("1234\n", true), ("", false), ("\n", false), ("0\n", false)];
        for (said, goes_down) in rows {
            assert_eq!(has_job(said.as_bytes()), goes_down, "{said:?}");
        }
        assert!(!has_job(b"System has not been booted with systemd\n"));
    }
}
