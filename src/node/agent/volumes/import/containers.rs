//! Stops the containers of a Compose project, and starts them again.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use swarmr_runtime::{Health, Phase, RuntimeError};
use swarmr_spec::import::ComposeContainer;
use swarmr_spec::service::STACK_LABEL;
use tokio::time::{Instant, sleep};

use super::{POLL_PERIOD, Record, Volumes};

/// How long the removed stack may take to give up its ports.
const PORTS_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a dependency may take to become healthy. Its dependents then start anyway.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);

impl Volumes {
    /// Also takes away the restart policies, because `always` would start a stopped container at the
    /// next boot.
    pub(super) async fn stop_project(&self, record: &Record) -> Result<()> {
        for stage in &record.stages {
            let mut stops = Vec::new();
            for container in stage {
                stops.push(self.stop_container(container));
            }
            join_all(stops).await.into_iter().collect::<Result<()>>()?;
        }
        Ok(())
    }

    async fn stop_container(&self, container: &ComposeContainer) -> Result<()> {
        let name = &container.name;
        if !container.restart.is_empty() {
            let changed = self.runtime.set_restart_policy(&container.id, "no", 0);
            unless_removed(changed.await)
                .with_context(|| format!("cannot change the restart policy of {name}"))?;
        }
        let grace = Duration::from_secs(container.stop_seconds);
        unless_removed(self.runtime.stop(&container.id, grace).await)
            .with_context(|| format!("cannot stop {name}"))
    }

    /// The cluster forgets a stack before its last tasks have stopped.
    pub(super) async fn check_no_task_writes(&self, project: &str, record: &Record) -> Result<()> {
        for mount in self.runtime.writable_mounts().await? {
            let stack = mount.labels.get(STACK_LABEL).map(String::as_str);
            let mut filled = record.transfers.iter();
            let has_filled_volume = filled.any(|it| mount.volume.as_ref() == Some(&it.volume));
            if mount.user.task.is_some() && (stack == Some(project) || has_filled_volume) {
                bail!("task {} has not stopped yet", mount.user.name);
            }
        }
        Ok(())
    }

    /// Starts all that it can, and then returns the first error.
    pub(super) async fn start_project(&self, record: &Record) -> Result<()> {
        let mut result = Ok(());
        for stage in record.stages.iter().rev() {
            for container in stage {
                result = result.and(self.start_container(container).await);
            }
            for container in stage {
                let is_awaited = record.containers().any(|other| {
                    other.is_running && other.depends_on.get(&container.service) == Some(&true)
                });
                if is_awaited {
                    self.wait_for_health(&container.id).await;
                }
            }
        }
        result
    }

    async fn start_container(&self, container: &ComposeContainer) -> Result<()> {
        let ComposeContainer { id, name, .. } = container;
        let Some(found) = self.runtime.inspect(id).await? else {
            return Ok(());
        };
        if !container.restart.is_empty() {
            let changed =
                self.runtime
                    .set_restart_policy(id, &container.restart, container.max_restarts);
            unless_removed(changed.await)
                .with_context(|| format!("cannot restore the restart policy of {name}"))?;
        }
        if !container.is_running || matches!(found.phase, Phase::Running(_)) {
            return Ok(());
        }
        // Some engines drop a container's networks when its start fails on a port.
        let deadline = Instant::now() + PORTS_TIMEOUT;
        while container.ports.iter().any(|it| is_taken(it)) && Instant::now() < deadline {
            sleep(POLL_PERIOD).await;
        }
        unless_removed(self.runtime.start(id).await).with_context(|| format!("cannot start {name}"))
    }

    async fn wait_for_health(&self, id: &str) {
        let deadline = Instant::now() + HEALTH_TIMEOUT;
        while Instant::now() < deadline {
            let found = self.runtime.inspect(id).await.ok().flatten();
            if !found.is_some_and(|it| matches!(it.phase, Phase::Running(Health::Starting))) {
                return;
            }
            sleep(POLL_PERIOD).await;
        }
    }
}

fn is_taken(address: &str) -> bool {
    let address = address.parse::<SocketAddr>();
    address.is_ok_and(|it| TcpListener::bind(it).is_err())
}

fn unless_removed(result: Result<(), RuntimeError>) -> Result<(), RuntimeError> {
    match result {
        Err(RuntimeError::NoSuchContainer(_)) => Ok(()),
        other => other,
    }
}
