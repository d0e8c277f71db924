//! The loop of an assigned task, which gets the next action from [`next_step`] and performs it.
//!
//! Hooks, probes and stops run in the background, so that one container never delays another. A
//! plain task is a pod of one container, and `plain` translates its record.

mod blocked;
mod checks;
mod claims;
mod desired;
mod ephemeral;
mod health;
mod idle;
mod image_volumes;
mod launch;
mod mount_points;
mod observe;
mod outside_writers;
mod plain;
mod sandbox;
mod sources;
mod status;
mod stop;
mod termination;
mod volumes;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_runtime::confinement::Confinement;
use swarmr_runtime::disruption::Disruption;
use swarmr_runtime::{Health, ListedContainer, Phase, RuntimeError};
use swarmr_spec::TaskId;
use swarmr_spec::extension::ContainerRole;
use swarmr_state::assignment::DesiredPhase;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::blocked::Blocked;
use self::checks::Monitor;
use self::ephemeral::Pull;
use self::health::EarlyCheck;
use self::idle::Idleness;
use super::readiness::PortWait;
use super::{Worker, sleep_until};
use crate::node::activity::TaskActivity;
use crate::task::config::stage_of;
use crate::task::config::{DesiredTask, TaskConfig};
use crate::task::disruptions::{DisruptedTask, DisruptedTasks};
use crate::task::fence::Permit;
use crate::task::pod::record::PodRecord;
use crate::task::pod::{Member, Sandbox, is_plain, members, regular_count};
use crate::task::step::{NetworksReady, SandboxState, Step, StepInput, next_step};

pub(super) struct PodWorker {
    base: Worker,
    /// The newest configuration as it was assigned. It stays when the task is no longer assigned.
    assigned: Arc<TaskConfig>,
    /// The same, with the payloads that the assignment lacks taken from memory.
    config: Arc<TaskConfig>,
    /// When to update the in-memory files from `config`, if they may be out of date.
    refresh_at: Option<Instant>,
    refreshing: TaskActivity,
    /// See [`is_plain`].
    is_plain: bool,
    members: Vec<Member>,
    sandbox: Option<Sandbox>,
    sandbox_replaced_at: Option<Instant>,
    pod: PodRecord,
    /// In the order of `members`.
    live: Vec<MemberRuntime>,
    /// The containers that existed when this worker started, or that a failed call may have created,
    /// until they have been inspected.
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
    idleness: Idleness,
    disrupted: watch::Receiver<DisruptedTasks>,
}

/// The state of one position in a pod that does not outlive the worker.
#[derive(Default)]
struct MemberRuntime {
    needs_image: bool,
    pull: Option<Pull>,
    has_pulled: bool,
    failed_pulls: u64,
    blocked: Option<Blocked>,
    /// This worker has started the container, and has yet to run its `postStart` hooks. No other
    /// worker runs them, so they never run twice.
    post_start_pending: bool,
    monitor: Option<Monitor>,
    early_check: Option<EarlyCheck>,
    /// Why it is not ready, while it is unhealthy but may recover.
    recovery_reason: Option<String>,
    running_since: Option<Instant>,
    restart_at: Option<Instant>,
    is_stopping: bool,
    has_run_pre_stop: bool,
}

impl PodWorker {
    pub(super) fn new(
        mut base: Worker,
        config: Arc<TaskConfig>,
        mut listed: Vec<ListedContainer>,
    ) -> Self {
        let is_plain = is_plain(&config);
        let members = members(&config);
        let sandbox = Sandbox::of(&config.spec).filter(|_| !is_plain);
        if is_plain && let Some(newest) = listed.pop() {
            // The others are init containers that have completed.
            base.record.stage = stage_of(&newest.name);
            base.leftovers = listed.into_iter().map(|it| it.id).collect();
            listed = vec![newest];
        }
        let saved = base.record.pod.clone();
        let regular = regular_count(&members);
        let saved = saved.filter(|pod| {
            pod.members.len() == regular
                || (config.spec.is_workload() && pod.members.len() > regular)
        });
        let pod = saved.map_or_else(
            || plain::pod_record(&base.record, &members, sandbox),
            |pod| *pod,
        );
        // A task that waits for its predecessor must show a missing image before that one stops.
        let checks_images = base.shared.images.is_some()
            || config.spec.is_workload()
            || (config.want == DesiredPhase::Ready && (!is_plain || members.len() > 1));
        let live = pod.members.iter().map(|member| MemberRuntime {
            needs_image: checks_images && member.restarts == 0,
            ..MemberRuntime::default()
        });
        let live = live.collect();
        if base.record.stop_reason.is_some() {
            base.shared.statuses.set_dead(base.task, true);
        }
        let mut worker = Self {
            refreshing: TaskActivity::new(
                base.shared.node_description.clone(),
                "updating secrets and configs",
            ),
            disrupted: base.shared.statuses.disrupted(),
            base,
            assigned: config.clone(),
            config,
            refresh_at: Some(Instant::now()),
            is_plain,
            members,
            sandbox,
            sandbox_replaced_at: None,
            pod,
            live,
            unadopted: listed.into_iter().map(|it| it.id).collect(),
            has_adopted: false,
            address: None,
            confinement: None,
            checked: Arc::default(),
            stops: JoinSet::new(),
            ending_since: None,
            reported_at: None,
            has_published_detail: false,
            idleness: Idleness::default(),
        };
        worker.follow_ephemeral();
        worker
    }

    /// Runs until the task is no longer assigned and its containers are removed.
    pub(super) async fn run(mut self) -> TaskId {
        self.inherit_pause();
        loop {
            self.base.consume_engine_events();
            let want = self.follow_assignment();
            self.follow_eviction();
            self.follow_disruption().await;
            if !self.follow_pause(want).await {
                continue;
            }
            self.collect_checks();
            self.collect_pulls();
            let is_current = !self.base.needs_inspection || self.observe().await;
            self.collect_early_checks();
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
                Step::Forget if self.base.clean_up().await => return self.base.task,
                next => self.take(next, want, is_ending).await,
            }
        }
    }

    /// Takes over the newest configuration, and returns the desired state.
    fn follow_assignment(&mut self) -> Option<DesiredPhase> {
        let DesiredTask::Assigned(config) = self.base.desired.borrow_and_update().clone() else {
            return None;
        };
        if !Arc::ptr_eq(&config, &self.assigned) {
            // A change of the spec's list of containers replaces the task instead.
            let members = members(&config);
            if regular_count(&members) == regular_count(&self.members) {
                self.members = members;
                self.follow_ephemeral();
            }
            for blocked in self.live.iter().filter_map(|it| it.blocked.as_ref()) {
                blocked.reassigned(config.logins != self.assigned.logins);
            }
            // A task with a subpath stops being plain when the cluster's level is raised.
            if self.is_plain && !is_plain(&config) {
                self.is_plain = false;
                self.sandbox = Sandbox::of(&config.spec);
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
            base.abort_task(&error);
        }
    }

    /// Returns the disruption of one of the task's running containers.
    fn disruption(&self) -> Option<DisruptedTask> {
        let disrupted = self.disrupted.borrow().get(&self.base.task).cloned()?;
        let id = disrupted.container.id.to_string();
        let mut instances = self.pod.instances();
        instances
            .any(|it| it.id == id && it.runs())
            .then_some(disrupted)
    }

    /// Gets rid of a container that cannot be repaired.
    async fn follow_disruption(&mut self) {
        self.disrupted.mark_unchanged();
        let record = &self.base.record;
        let is_live = record.stop_reason.is_none() && !record.has_ended();
        let Some(fatal) = self.disruption().filter(|it| it.is_fatal && is_live) else {
            return;
        };
        let is_disconnected = matches!(fatal.disruption, Disruption::Disconnected(_));
        if is_disconnected && self.pod.shares_namespaces && self.replaces_sandbox() {
            // Nothing would replace this pod, but a new sandbox connects it again.
            self.stop_sandbox().await;
        } else {
            self.base.abort_task(&fatal.disruption.to_string());
        }
    }

    /// Publishes the task's status. Returns the next step, and whether the task is ending.
    fn decide(
        &mut self,
        want: Option<DesiredPhase>,
        networks: &NetworksReady,
        permit: Permit,
    ) -> (Step, bool) {
        let states = self.member_states();
        let (members, ephemeral) = states.split_at(regular_count(&self.members));
        let has_previous = self.pod.members.iter().any(|it| it.previous.is_some());
        let input = StepInput {
            want,
            delayed: self.config.delay.is_some(),
            record: &self.base.record,
            networks,
            permit,
            sandbox: self.sandbox_state(),
            replaces_sandbox: self.replaces_sandbox(),
            members,
            ephemeral,
            listens: self.pod.listens,
            has_containers: has_previous
                || self.pod.instances().next().is_some()
                || !self.base.leftovers.is_empty(),
            is_plain: self.is_plain,
            outlives_failures: self.config.spec.semantics().outlives_container_failures,
            holds_only_main: self.config.spec.is_one_off(),
        };
        let decision = (next_step(&input), input.is_ending());
        if self.is_plain {
            return decision;
        }
        let detail = self.detail(&input);
        // Until the engine's containers are known, the record may be far behind.
        if self.unadopted.is_empty() {
            self.publish(detail);
        }
        decision
    }

    async fn take(&mut self, next: Step, want: Option<DesiredPhase>, is_ending: bool) {
        match next {
            Step::Report(update) => self.base.report(update),
            Step::Delay => self.base.delay(&self.config).await,
            Step::Pull(position) if self.members[position].ephemeral.is_some() => {
                self.pull_in_background(position);
            }
            Step::Pull(position) => self.pull(position).await,
            Step::CreateSandbox => self.create_sandbox().await,
            Step::StartSandbox => self.start_sandbox().await,
            Step::ReplaceSandbox => self.replace_sandbox().await,
            Step::Create(position) => self.create(position).await,
            Step::Start(position) => self.start(position).await,
            Step::Restart(position) => self.restart(position).await,
            Step::Listen => self.listen().await,
            Step::Stop(position, kind) => self.stop(position, kind, want.is_none()).await,
            Step::StopSandbox => self.stop_sandbox().await,
            Step::Abort(stop_reason) => self.base.abort_task(&stop_reason),
            Step::Remove => self.remove().await,
            Step::Wait(reason) => {
                // A stop that keeps failing must back off, and keep its error.
                let is_stopping = self.live.iter().any(|it| it.is_stopping);
                if !is_stopping {
                    self.base.backoff.reset();
                }
                self.pause_if_idle(want).await;
                if !(is_stopping && is_ending) {
                    let reason = reason.or_else(|| self.idleness.problem.clone());
                    let reason = reason.or_else(|| Some(self.disruption()?.disruption.to_string()));
                    self.base.report_reason(reason.unwrap_or_default());
                }
                self.changed(is_ending).await;
            }
            // Forgetting has failed, and the delay before the next attempt has passed.
            Step::Forget => {}
        }
    }

    async fn listen(&mut self) {
        let main = self.main();
        let current = self.pod.members[main].current.as_ref();
        let is_checked = self.members[main].options.readiness_probe.is_some()
            || !self.config.spec.semantics().waits_for_ports
            || current.is_some_and(|it| it.phase == Phase::Running(Health::Healthy));
        // The ports are read even without a wait, to learn whether they accept IPv6.
        let timeout = if is_checked || self.has_adopted {
            Duration::ZERO
        } else {
            self.base.shared.listen_timeout
        };
        let port_wait = PortWait {
            published: timeout,
            waits_for_one: !is_checked && !self.has_adopted,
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
        let mut networks = self.base.shared.progress.clone();
        let awaits_networks = !is_ending
            && matches!(
                self.sandbox_state(),
                SandboxState::Absent | SandboxState::Created
            );
        let statuses = self.base.shared.statuses.clone();
        let task = self.base.task;
        let stopped = tokio::select! {
            () = self.idleness.changed(&statuses.idle, task) => return,
            Ok(()) = networks.changed(), if awaits_networks => return,
            Ok(()) = evictions.changed() => return,
            Ok(()) = self.disrupted.changed() => return,
            () = self.base.changed(None) => return,
            () = self.checked.notified() => return,
            () = sleep_until(due) => None,
            Some(stopped) = self.stops.join_next() => Some(stopped),
        };
        match stopped {
            Some(Ok((position, result))) => {
                if let Some(live) = self.live.get_mut(position) {
                    live.is_stopping = false;
                }
                if matches!(result, Err(RuntimeError::Unavailable(_))) {
                    // The container may have had no signal, so the grace period has yet to begin.
                    self.ending_since = None;
                }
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
