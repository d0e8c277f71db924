//! The worker of a pod: a loop that gets the next action from [`pod_step`] and performs it.
//!
//! Hooks, probes and stops run in the background, so that one container never delays another. The
//! plain [`Worker`] inside it does everything that does not depend on the number of containers.

mod blocked;
mod checks;
mod desired;
mod launch;
mod mount_points;
mod observe;
mod sources;
mod status;
mod stop;
mod volumes;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_runtime::confinement::Confinement;
use swarmr_runtime::{Health, Phase, RuntimeError};
use swarmr_spec::TaskId;
use swarmr_spec::extension::ContainerRole;
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::TaskState;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::blocked::Blocked;
use self::checks::Monitor;
use super::readiness::PortWait;
use super::{Worker, sleep_until};
use crate::task::config::{DesiredTask, TaskConfig};
use crate::task::fence::Permit;
use crate::task::pod::order::{PodInput, PodStep, pod_step};
use crate::task::pod::record::{Instance, MemberRecord, PodRecord};
use crate::task::pod::{Member, Sandbox, members};
use crate::task::step::{NetworksReady, ObservedState};

pub(super) struct PodWorker {
    /// Its `observed` is `Unknown` while the containers must be inspected, and `Absent` otherwise.
    base: Worker,
    /// The newest configuration as it was assigned. It stays when the task is no longer assigned.
    assigned: Arc<TaskConfig>,
    /// The same, with the payloads that the assignment lacks taken from memory.
    config: Arc<TaskConfig>,
    /// When to update the in-memory files from `config`, if they may be out of date.
    refresh_at: Option<Instant>,
    members: Vec<Member>,
    sandbox: Option<Sandbox>,
    pod: PodRecord,
    /// In the order of `members`.
    live: Vec<Live>,
    /// The containers that existed when this worker started, until they have been inspected.
    unadopted: Vec<String>,
    /// A running container was adopted without a record, and the task has not been ready since.
    has_adopted: bool,
    /// The address that the engine gave the task.
    address: Option<Ipv4Addr>,
    confinement: Option<Confinement>,
    /// Signalled when a monitor has a new result, or the wait of a blocked container changes.
    checked: Arc<Notify>,
    stops: JoinSet<(usize, Result<(), RuntimeError>)>,
    /// The start of the grace period.
    ending_since: Option<Instant>,
    /// When the latest change of the task's detail was or will be reported.
    reported_at: Option<Instant>,
    has_published_detail: bool,
}

/// The state of one position in a pod that does not outlive the worker.
#[derive(Default)]
struct Live {
    needs_image: bool,
    has_pulled: bool,
    failed_pulls: u64,
    blocked: Option<Blocked>,
    /// This worker has started the container, and has yet to run its `postStart` hooks. No other
    /// worker runs them, so they never run twice.
    owes_hooks: bool,
    monitor: Option<Monitor>,
    running_since: Option<Instant>,
    restart_at: Option<Instant>,
    is_stopping: bool,
    has_run_pre_stop: bool,
}

impl PodWorker {
    pub(super) fn new(mut base: Worker, config: Arc<TaskConfig>) -> Self {
        let members = members(&config);
        let sandbox = Sandbox::of(&config.spec);
        let saved = base.record.pod.clone();
        let saved = saved.filter(|pod| pod.members.len() == members.len());
        let pod = saved.map_or_else(|| first_record(&base, &members, sandbox), |pod| *pod);
        // A task that waits for its predecessor must show a missing image before that one stops.
        let checks_images = base.shared.images.is_some()
            || config.spec.is_workload()
            || config.want == DesiredPhase::Ready;
        let live = pod.members.iter().map(|member| Live {
            needs_image: checks_images && member.restarts == 0,
            ..Live::default()
        });
        let live = live.collect();
        let mut unadopted = std::mem::take(&mut base.leftovers);
        unadopted.extend(base.container.take());
        base.observed = ObservedState::Unknown;
        if base.record.stop_reason.is_some() {
            base.shared.statuses.set_dead(base.task, true);
        }
        Self {
            base,
            assigned: config.clone(),
            config,
            refresh_at: Some(Instant::now()),
            members,
            sandbox,
            pod,
            live,
            unadopted,
            has_adopted: false,
            address: None,
            confinement: None,
            checked: Arc::default(),
            stops: JoinSet::new(),
            ending_since: None,
            reported_at: None,
            has_published_detail: false,
        }
    }

    /// Runs until the task is no longer assigned and its containers are removed.
    pub(super) async fn run(mut self) -> TaskId {
        loop {
            self.base.take_nudges();
            let want = self.follow_assignment();
            self.follow_eviction();
            self.collect_checks();
            let is_current = self.base.observed != ObservedState::Unknown || self.observe().await;
            let base = &mut self.base;
            let networks = base
                .shared
                .progress
                .borrow_and_update()
                .ready_for(&self.config);
            let permit = if self.config.is_strict() {
                *base.permit.borrow_and_update()
            } else {
                Permit::Granted
            };
            let (next, is_ending) = self.decide(want, &networks, permit);
            if !is_current {
                continue;
            }
            if !is_ending {
                self.refresh_files().await;
            }
            tracing::trace!(task = %self.base.task, ?next, "step");
            match next {
                PodStep::Forget if self.base.forget().await => return self.base.task,
                next => self.take(next, want, is_ending).await,
            }
        }
    }

    /// Takes over the newest configuration, and returns the desired state.
    fn follow_assignment(&mut self) -> Option<DesiredPhase> {
        let DesiredTask::Assigned(config) = self.base.wanted.borrow_and_update().clone() else {
            return None;
        };
        if !Arc::ptr_eq(&config, &self.assigned) {
            // A change of the list of containers replaces the task instead.
            let members = members(&config);
            if members.len() == self.members.len() {
                self.members = members;
            }
            for blocked in self.live.iter().filter_map(|it| it.blocked.as_ref()) {
                blocked.reassigned(config.logins != self.assigned.logins);
            }
            self.refresh_at = Some(Instant::now());
            self.config = config.clone();
            self.assigned = config;
        }
        Some(self.config.want)
    }

    fn follow_eviction(&mut self) {
        let base = &mut self.base;
        let error = base
            .shared
            .evictions
            .borrow_and_update()
            .get(&base.task)
            .cloned();
        if let Some(error) =
            error.filter(|_| base.record.stop_reason.is_none() && !base.record.has_ended())
        {
            base.give_up(&error);
        }
    }

    /// Publishes the task's status. Returns the next step, and whether the task is ending.
    fn decide(
        &mut self,
        want: Option<DesiredPhase>,
        networks: &NetworksReady,
        permit: Permit,
    ) -> (PodStep, bool) {
        let members = self.member_states();
        let has_previous = self.pod.members.iter().any(|it| it.previous.is_some());
        let input = PodInput {
            want,
            delayed: self.config.delay.is_some(),
            record: &self.base.record,
            networks,
            permit,
            sandbox: self.sandbox_state(),
            members: &members,
            listens: self.pod.listens,
            has_containers: has_previous || self.pod.instances().next().is_some(),
            outlives_failures: self.config.spec.semantics().outlives_container_failures,
        };
        let decision = (pod_step(&input), input.is_ending());
        let detail = self.detail(&input);
        // Until the engine's containers are known, the record may be far behind.
        if self.unadopted.is_empty() {
            self.publish(detail);
        }
        decision
    }

    async fn take(&mut self, next: PodStep, want: Option<DesiredPhase>, is_ending: bool) {
        match next {
            PodStep::Report(update) => self.base.report(update),
            PodStep::Delay => self.base.delay(&self.config).await,
            PodStep::Pull(position) => self.pull(position).await,
            PodStep::CreateSandbox => self.create_sandbox().await,
            PodStep::StartSandbox => self.start_sandbox().await,
            PodStep::Create(position) => self.create(position).await,
            PodStep::Start(position) => self.start(position).await,
            PodStep::Restart(position) => self.restart(position).await,
            PodStep::Listen => self.listen().await,
            PodStep::Stop(position, kind) => self.stop(position, kind, want.is_none()).await,
            PodStep::StopSandbox => self.stop_sandbox().await,
            PodStep::GiveUp(stop_reason) => self.base.give_up(&stop_reason),
            PodStep::Remove => self.remove().await,
            PodStep::Wait(reason) => {
                self.base.backoff.reset();
                self.base.explain(reason.unwrap_or_default());
                self.changed(is_ending).await;
            }
            // Forgetting has failed, and the delay before the next attempt has passed.
            PodStep::Forget => {}
        }
    }

    async fn listen(&mut self) {
        let main = self.main();
        let current = self.pod.members[main].current.as_ref();
        let is_checked = self.members[main].options.readiness_probe.is_some()
            || !self.config.spec.semantics().waits_for_ports
            || current.is_some_and(|it| it.phase == Phase::Running(Health::Healthy));
        // The ports are read even without a wait, to learn whether they accept IPv6.
        let within = if is_checked || self.has_adopted {
            Duration::ZERO
        } else {
            self.base.shared.listen_within
        };
        let port_wait = PortWait {
            published: within,
            waits_for_routes: !self.has_adopted && self.config.spec.semantics().waits_for_ports,
        };
        self.base.listen(&self.config, port_wait).await;
        if self.base.readiness.is_done() {
            self.pod.listens = true;
            self.has_adopted = false;
        }
    }

    /// Waits until something that a step depends on changes.
    async fn changed(&mut self, is_ending: bool) {
        let restarts = self.live.iter().filter_map(|live| live.restart_at);
        let due = restarts.chain(self.refresh_at).min().filter(|_| !is_ending);
        let mut evictions = self.base.shared.evictions.clone();
        let stopped = tokio::select! {
            Ok(()) = evictions.changed() => return,
            () = self.base.changed(None) => return,
            () = self.checked.notified() => return,
            () = sleep_until(due) => None,
            Some(stopped) = self.stops.join_next() => Some(stopped),
        };
        match stopped {
            Some(Ok((position, result))) => {
                self.live[position].is_stopping = false;
                self.base.stopped(result).await;
            }
            Some(Err(error)) => {
                tracing::error!(task = %self.base.task, %error, "stopping a container panicked");
                self.live.iter_mut().for_each(|it| it.is_stopping = false);
            }
            None => {
                let now = Instant::now();
                for live in &mut self.live {
                    live.restart_at = live.restart_at.filter(|at| *at > now);
                }
            }
        }
    }

    /// Returns the position of the main container.
    fn main(&self) -> usize {
        let mut members = self.members.iter();
        let main = members.position(|it| it.role == ContainerRole::Main);
        main.unwrap_or(0)
    }
}

/// Returns the record of a pod that has none. A plain worker may have started its main container,
/// before the cluster's format level was raised.
fn first_record(base: &Worker, members: &[Member], sandbox: Option<Sandbox>) -> PodRecord {
    let started = base.record.container.as_ref();
    let started = started.filter(|_| base.record.was_started());
    let records = members.iter().map(|member| {
        let mut record = MemberRecord {
            name: member.name.clone(),
            ..MemberRecord::default()
        };
        if let Some(started) = started.filter(|_| member.role == ContainerRole::Main) {
            record.current = Some(Instance {
                id: started.id.to_string(),
                pid: started.pid,
                phase: Phase::Running(Health::Unchecked),
            });
        }
        record
    });
    PodRecord {
        sandbox: None,
        shares_namespaces: sandbox == Some(Sandbox::Namespaces),
        members: records.collect(),
        listens: base.record.state == TaskState::Running,
    }
}
