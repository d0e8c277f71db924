//! Decides, through its socket, whether a restarted daemon does its work.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use swarmr_api_types::{Node, SwarmInfo, UnlockKey};
use swarmr_client::{Client, ClientError};
use swarmr_protocol::upgrade::DaemonHealth;
use swarmr_state::objects::node::NodeState;
use tokio::time::Instant;

/// `/info` waits up to 5 s for a busy engine.
const DEADLINE: Duration = Duration::from_secs(8);

/// A failed check that the network or another manager may have caused.
#[derive(Debug)]
struct NoContact(&'static str);

impl fmt::Display for NoContact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// The time for which a daemon has had no fault of its own. It begins with a check that passed.
#[derive(Default)]
pub(crate) struct Streak(Option<Instant>);

impl Streak {
    /// Returns its length so far.
    pub(crate) fn pass(&mut self, now: Instant) -> Duration {
        now - *self.0.get_or_insert(now)
    }

    pub(crate) fn fail(&mut self, reason: &anyhow::Error) {
        if !reason.is::<NoContact>() {
            self.0 = None;
        }
    }
}

/// What was true of the daemon before the switch.
pub(crate) struct HealthCheck {
    client: Client,
    /// Stays in this process's memory, to unlock a manager after each restart.
    unlock_key: Option<UnlockKey>,
    /// A node that had problems before must still be able to get the release that fixes them.
    allows_problems: bool,
}

impl HealthCheck {
    pub(crate) async fn before_switch(client: &Client) -> Result<Self> {
        let client = client.with_deadline(DEADLINE);
        let info = swarm_info(&client).await?;
        ensure!(
            info.local_node_state == "active",
            "the node is {}",
            info.local_node_state
        );
        let mut unlock_key = None;
        if info.cluster.is_some_and(|it| it.spec.locks_managers()) {
            let key = client.get("/swarm/unlockkey").await;
            unlock_key = Some(key.context("cannot get the unlock key")?);
        }
        let health = daemon_health(&client).await?;
        Ok(Self {
            client,
            unlock_key,
            allows_problems: health.is_none_or(|it| !it.problems.is_empty()),
        })
    }

    /// Fails with the reason if the daemon with this PID is not healthy now.
    pub(crate) async fn check(&self, pid: i32) -> Result<()> {
        let client = &self.client;
        ensure!(
            client.server_pid().await == Some(pid),
            "it does not listen on its socket"
        );
        let mut info = swarm_info(client).await.context("it does not respond")?;
        if let Some(key) = self
            .unlock_key
            .as_ref()
            .filter(|_| info.local_node_state == "locked")
        {
            let unlocked = client.post_bytes("/swarm/unlock", key).await;
            unlocked.context("it cannot be unlocked")?;
            info = swarm_info(client).await?;
        }
        ensure!(
            info.local_node_state == "active",
            "it is {}",
            info.local_node_state
        );
        if let Some(health) = daemon_health(client).await? {
            ensure!(
                health.waiting_for.is_empty(),
                "it waits for {}",
                health.waiting_for
            );
            ensure!(
                self.allows_problems || health.problems.is_empty(),
                "{}",
                health.problems.join("; ")
            );
        }
        if info.control_available {
            // The read is linearizable, so the manager has caught up with a leader.
            let node = client
                .get::<Node>(&format!("/nodes/{}", info.node_id))
                .await;
            let node = node.context(NoContact("it cannot read the cluster's state"))?;
            ensure!(
                node.status.state == NodeState::Ready,
                NoContact("the leader does not list it as ready")
            );
        }
        Ok(())
    }
}

async fn swarm_info(client: &Client) -> Result<SwarmInfo> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Info {
        swarm: SwarmInfo,
    }
    Ok(client.get::<Info>("/info").await?.swarm)
}

/// Returns `None` for a daemon that is too old to report it.
async fn daemon_health(client: &Client) -> Result<Option<DaemonHealth>> {
    match client.get("/swarmr/v1/upgrade/health").await {
        Ok(health) => Ok(Some(health)),
        Err(ClientError::Refused { status, .. }) if status.as_u16() == 404 => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn only_a_fault_of_the_daemon_restarts_its_trial() {
        let start = Instant::now();
        let length = Duration::from_secs(3);
        let mut streak = Streak::default();
        streak.pass(start);
        streak.fail(&anyhow!("timed out").context(NoContact("no read")));
        streak.fail(&anyhow!(NoContact("not ready")));
        assert_eq!(streak.pass(start + length), length);
        streak.fail(&anyhow!("it does not respond"));
        assert_eq!(streak.pass(start + length), Duration::ZERO);
    }
}
