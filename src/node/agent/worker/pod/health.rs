//! The engine's health check, for a service with `Swarmr.Readiness`.
//!
//! The engine runs the regular checks, and alone counts failures. Until its first verdict, the agent
//! runs the same command more often, and a pass makes the container healthy in the record. A container
//! that may recover stays starting in the record while the engine calls it unhealthy.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use swarmr_runtime::probe::ExecOutcome;
use swarmr_runtime::{Health, Phase, Runtime};
use swarmr_state::encoding::messages::AWAITING_HEALTH;
use swarmr_state::objects::task::{ContainerStatus, TaskState};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::PodWorker;
use crate::backoff::Backoff;
use crate::task::pod::record::Instance;
use crate::worker::limit::ConcurrencyLimit;

/// The pauses between the agent's checks, unless the check has a start interval.
const CHECK_PAUSES: Backoff = Backoff::new(Duration::from_millis(125), Duration::from_secs(1));
/// The pauses between looks at a container's ports, which cost far less than a check.
const PORT_PAUSES: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_millis(100));

/// The background task that checks a starting container until it passes.
pub(super) struct EarlyCheck {
    has_passed: Arc<AtomicBool>,
    _running: AbortOnDropHandle<()>,
}

impl PodWorker {
    /// Follows the health that the engine reports for `current`, which has yet to enter the record.
    /// `unhealthy` describes its failed check, and is returned if the container must be stopped for it.
    pub(super) fn follow_health(
        &mut self,
        position: usize,
        current: &mut Instance,
        unhealthy: Option<String>,
    ) -> Option<String> {
        let is_starting = current.phase == Phase::Running(Health::Starting);
        if !is_starting || self.config.spec.readiness().is_none() {
            self.live[position].early_check = None;
        } else if self.live[position].early_check.is_none() {
            self.live[position].early_check = Some(self.check_early(current.status()));
        }
        self.live[position].recovery_reason = None;
        let failure = unhealthy?;
        if !self.config.may_recover || self.has_been_healthy(position) {
            return Some(failure);
        }
        current.phase = Phase::Running(Health::Starting);
        self.live[position].recovery_reason = Some(format!("{AWAITING_HEALTH}: {failure}"));
        None
    }

    /// Copies the passes of the agent's checks into the record.
    pub(super) fn collect_early_checks(&mut self) {
        for (member, live) in self.pod.members.iter_mut().zip(&mut self.live) {
            let passed = live
                .early_check
                .take_if(|it| it.has_passed.load(Ordering::Acquire));
            if passed.is_some()
                && member.awaits_health()
                && let Some(current) = &mut member.current
            {
                current.phase = Phase::Running(Health::Healthy);
            }
        }
    }

    /// A plain task does not save its container's health, but runs only once that has been healthy.
    fn has_been_healthy(&self, position: usize) -> bool {
        let known = self.pod.members[position].current.as_ref();
        let has_verdict = |it: &Instance| {
            matches!(
                it.phase,
                Phase::Running(Health::Healthy | Health::Unhealthy)
            )
        };
        known.is_some_and(has_verdict)
            || (self.is_plain && self.base.record.state == TaskState::Running)
    }

    fn check_early(&self, container: ContainerStatus) -> EarlyCheck {
        let runtime = self.base.shared.runtime.clone();
        let limit = self.base.shared.probes.clone();
        let checked = self.checked.clone();
        let has_passed = Arc::new(AtomicBool::new(false));
        let result = has_passed.clone();
        let routes = self.config.spec.routes();
        // Of several containers, the one that listens may wait for this one's health.
        let is_routed = self.is_plain && routes.iter().any(|it| it.redirect_to.is_none());
        let running = tokio::spawn(async move {
            if check_until_passed(&*runtime, &limit, &container, is_routed).await {
                result.store(true, Ordering::Release);
                checked.notify_one();
            }
        });
        EarlyCheck {
            has_passed,
            _running: AbortOnDropHandle::new(running),
        }
    }
}

/// Returns `false` if the agent cannot run the container's check. A task that `is_routed` is not ready
/// before it listens, so it is checked from that moment on.
async fn check_until_passed(
    runtime: &dyn Runtime,
    limit: &ConcurrencyLimit,
    container: &ContainerStatus,
    is_routed: bool,
) -> bool {
    let id = container.id.to_string();
    let mut pauses = CHECK_PAUSES;
    let check = loop {
        match runtime.health_command(&id).await {
            Ok(Some(check)) => break check,
            Err(error) if error.is_passing() => sleep(pauses.pause()).await,
            Ok(None) | Err(_) => return false,
        }
    };
    loop {
        // The images of PostgreSQL and MySQL initialize their data with a temporary server. It has no
        // port but passes the usual checks, and frequent ones would always meet it.
        let mut port_pauses = PORT_PAUSES;
        while (check.may_be_database || is_routed) && !may_listen(runtime, container).await {
            sleep(port_pauses.pause()).await;
        }
        let outcome = limit.run(runtime.exec(&id, &check.exec)).await;
        if matches!(outcome, Ok(ExecOutcome::Exited { code: 0, .. })) {
            return true;
        }
        sleep(check.start_interval.unwrap_or_else(|| pauses.pause())).await;
    }
}

/// Returns whether a container listens on any TCP port, or its ports cannot be observed.
async fn may_listen(runtime: &dyn Runtime, container: &ContainerStatus) -> bool {
    static PORTS: LazyLock<Vec<u16>> = LazyLock::new(|| Vec::from_iter(1..=u16::MAX));
    let listened = runtime.listened_ports(container.pid, &PORTS).await;
    listened.is_none_or(|it| !it.all.is_empty())
}
