//! Inspects a pod's containers, adopts those that an earlier agent created, and handles their exits.

use std::cmp::Reverse;

use swarmr_runtime::{ContainerView, Health, Phase, RuntimeError};
use swarmr_spec::Nanos;
use swarmr_spec::container::LABEL_SANDBOX;
use swarmr_spec::extension::ContainerRole;
use swarmr_state::assignment::DesiredPhase;
use tokio::time::Instant;

use super::checks::Monitor;
use super::{MemberRuntime, PodWorker};
use crate::task::config::stage_of;
use crate::task::pod::record::{Checks, Exit, ExitKind, Instance, MemberRecord};
use crate::task::pod::restart::Run;
use crate::task::pod::{LABEL_POSITION, LABEL_RESTARTS, has_secrets};
use crate::task::record::{INTERRUPTED, exit_text, unhealthy_text};
use crate::worker::readiness::ReadinessCheck;

/// The exit code of a container that was removed while it ran: that of `SIGKILL`.
const KILLED: i64 = 137;
const REMOVED: &str = "the container was removed";

impl PodWorker {
    /// Updates the record from the engine. If that fails, waits before it returns `false`.
    pub(super) async fn observe(&mut self) -> bool {
        if let Err(error) = self.inspect_all().await {
            self.base.retry_later(&error).await;
            return false;
        }
        self.base.needs_inspection = false;
        if self.is_plain {
            self.update_plain_record();
        } else if self.pod.network_owner().is_some()
            && self.base.record.stop_reason.is_none()
            && !self.base.record.has_ended()
        {
            // The engine's monitor marks a pod as dead with its sandbox, which may have been replaced.
            self.base.shared.statuses.set_dead(self.base.task, false);
        }
        if self.pod.running().next().is_some() {
            self.base.running_epoch = self.base.engine_epoch();
        }
        if let Err(error) = self.guard(None).await {
            tracing::warn!(task = %self.base.task, %error, "cannot register the containers for fencing in the data plane: only the daemon enforces it");
        }
        self.sweep().await;
        true
    }

    async fn inspect_all(&mut self) -> Result<(), RuntimeError> {
        let runtime = self.base.shared.runtime.clone();
        let mut found = Vec::new();
        for id in &self.unadopted {
            found.extend(runtime.inspect(id).await?);
        }
        found.retain(|view| self.base.is_ours(view));
        found.sort_by_key(|view| Reverse(number(view, LABEL_RESTARTS)));
        found.into_iter().for_each(|view| self.adopt(view));
        if let Some(sandbox) = self.pod.sandbox.clone() {
            let view = runtime.inspect(&sandbox.id).await?;
            self.pod.sandbox = self.observe_instance(sandbox, view);
        }
        for position in 0..self.members.len() {
            if let Some(known) = self.pod.members[position].current.clone() {
                let view = runtime.inspect(&known.id).await?;
                self.observe_member(position, known, view).await?;
            }
        }
        self.unadopted.clear();
        Ok(())
    }

    /// Gives a container of this task its place in the record, by its labels.
    pub(super) fn adopt(&mut self, view: ContainerView) {
        if view.labels.contains_key(LABEL_SANDBOX) {
            if self.pod.sandbox.as_ref().is_none_or(|it| it.id != view.id) {
                let replaced = self.pod.sandbox.replace(Instance::created(view.id));
                if replaced.is_some() && self.replaces_sandbox() {
                    // The record is from before the replacement.
                    self.start_over();
                }
            }
            return;
        }
        // The containers of a plain task lack these labels.
        let stage = Some(stage_of(&view.name));
        let position = match number(&view, LABEL_POSITION) {
            Some(position) => Some(position as usize),
            None => self.members.iter().position(|it| it.stage == stage),
        };
        let restarts = number(&view, LABEL_RESTARTS).unwrap_or(0);
        let now = self.base.shared.clock.now();
        let Some(member) = position.and_then(|it| self.pod.members.get_mut(it)) else {
            return self.base.leftovers.push(view.id);
        };
        let id = view.id.as_str().into();
        let is_known = member.current.as_ref().is_some_and(|it| it.id == view.id)
            || member.previous.as_ref().is_some_and(|it| it.id == id);
        match &view.phase {
            _ if is_known => {}
            _ if restarts >= member.restarts => {
                if restarts > member.restarts {
                    // The record is behind, so its previous container is an older one.
                    let older = member.previous.take().map(|it| it.id.to_string());
                    self.base.leftovers.extend(older);
                }
                member.reset_for_restart(restarts);
                member.current = Some(Instance::created(view.id));
            }
            Phase::Exited { code, .. } if restarts + 1 == member.restarts => {
                let dead = MemberRecord {
                    current: Some(Instance::created(view.id.clone())),
                    exit: Some(Exit {
                        code: *code,
                        error: exit_error(None, &view.phase),
                        at: now,
                        restart_at: None,
                        kind: ExitKind::of(&view.phase),
                        message: String::new(),
                    }),
                    ..MemberRecord::default()
                };
                member.previous = dead.as_previous();
            }
            _ => self.base.leftovers.push(view.id),
        }
    }

    /// Returns what has become of a container, or `None` if it was removed before it ever ran.
    fn observe_instance(
        &mut self,
        known: Instance,
        view: Option<ContainerView>,
    ) -> Option<Instance> {
        let (pid, phase) = match (view, known.phase) {
            (Some(view), before) => {
                self.address = self.address.or(view.addresses.into_values().next());
                // A pause resets the engine's health status until the next check, and the engine knows
                // nothing of the agent's own checks.
                let is_reset = before == Phase::Running(Health::Healthy)
                    && view.phase == Phase::Running(Health::Starting)
                    && view.pid == known.pid
                    && (self.idleness.was_paused || self.config.spec.readiness().is_some());
                (view.pid, if is_reset { before } else { view.phase })
            }
            (None, Phase::Created) => return None,
            (None, Phase::Running(_)) => {
                let removed = Phase::Exited {
                    code: KILLED,
                    out_of_memory: false,
                    error: REMOVED.to_owned(),
                };
                (0, removed)
            }
            (None, exited) => (0, exited),
        };
        let id = known.id;
        Some(Instance { id, pid, phase })
    }

    async fn observe_member(
        &mut self,
        position: usize,
        mut known: Instance,
        view: Option<ContainerView>,
    ) -> Result<(), RuntimeError> {
        let had_exited = self.pod.members[position].exit.is_some();
        let had_run = known.runs();
        let was_removed = view.is_none();
        if was_removed && self.live[position].post_start_pending {
            // It was started and removed between two inspections.
            known.phase = Phase::Running(Health::Unchecked);
        }
        let mut current = self
            .observe_instance(known.clone(), view)
            .or(had_exited.then_some(known));
        let unhealthy = match &current {
            Some(current) if current.phase == Phase::Running(Health::Unhealthy) => {
                let runtime = &self.base.shared.runtime;
                let check = runtime.failed_health_check(&current.id).await;
                Some(unhealthy_text(check, has_secrets(&self.config.spec)))
            }
            _ => None,
        };
        let unhealthy = current
            .as_mut()
            .and_then(|it| self.follow_health(position, it, unhealthy));
        match &current {
            _ if had_exited => self.resume_backoff(position),
            Some(current) if current.runs() && self.is_plain => {
                self.observe_running_plain(position, unhealthy)
            }
            Some(current) if current.runs() => {
                let checks = &mut self.pod.members[position].checks;
                checks.stop_reason = checks.stop_reason.take().or(unhealthy);
                self.observe_running(position, current, had_run);
            }
            Some(Instance {
                id,
                phase: phase @ Phase::Exited { code, .. },
                ..
            }) => {
                let mut stop_reason = if self.is_plain {
                    self.base.record.stop_reason.clone()
                } else {
                    self.pod.members[position].checks.stop_reason.clone()
                };
                if *code == 0 && stop_reason.is_none() && !self.is_stopped() {
                    let interrupted = self.base.was_interrupted(&self.config, id).await?;
                    stop_reason = interrupted.then(|| INTERRUPTED.to_owned());
                }
                let error = if self.is_plain && was_removed {
                    Some(REMOVED.to_owned())
                } else {
                    exit_error(stop_reason.as_deref(), phase)
                };
                let message = self.termination_message(position, id, *code).await;
                self.exited(position, *code, error, ExitKind::of(phase));
                if let Some(exit) = &mut self.pod.members[position].exit {
                    exit.message = message;
                }
            }
            _ => {}
        }
        self.pod.members[position].current = current;
        Ok(())
    }

    /// Returns whether the task's containers are meant to exit.
    fn is_stopped(&self) -> bool {
        self.ending_since.is_some()
            || self.base.record.has_ended()
            || matches!(
                self.config.want,
                DesiredPhase::Stopped | DesiredPhase::Removed
            )
    }

    /// A plain task has no probes or hooks, so only the engine's health check counts.
    fn observe_running_plain(&mut self, position: usize, unhealthy: Option<String>) {
        let checks = &mut self.pod.members[position].checks;
        checks.has_started = true;
        checks.ready = Some(true);
        self.live[position].post_start_pending = false;
        if let Some(reason) = unhealthy
            && !self.is_stopped()
            && self.base.record.stop_reason.is_none()
        {
            self.base.abort_task(&reason);
        }
    }

    fn observe_running(&mut self, position: usize, current: &Instance, had_run: bool) {
        let member = &mut self.pod.members[position];
        let live = &mut self.live[position];
        if live.running_since.is_some() {
            return;
        }
        let now = self.base.shared.clock.now();
        let age = (now - *member.started_at.get_or_insert(now)).to_std();
        live.running_since = Instant::now().checked_sub(age).or(Some(Instant::now()));
        let runs_hooks = std::mem::take(&mut live.post_start_pending);
        if self.members[position].ephemeral.is_some() {
            // It has no probes or hooks, and must not affect the pod's readiness.
            member.checks.has_started = true;
            return;
        }
        if runs_hooks {
            member.checks.ready = Some(false);
            self.pod.listens = false;
            self.has_adopted = false;
            self.base.readiness = ReadinessCheck::new();
        } else if !had_run {
            self.has_adopted = true;
        }
        let checks = member.checks.clone();
        let target = self.target(position, current);
        let monitor = Monitor::start(target, checks, runs_hooks, age, self.checked.clone());
        self.live[position].monitor = Some(monitor);
    }

    /// Records the end of a container's run, and schedules its restart if there is one.
    pub(super) fn exited(
        &mut self,
        position: usize,
        code: i64,
        error: Option<String>,
        kind: ExitKind,
    ) {
        let member = &mut self.pod.members[position];
        let live = &mut self.live[position];
        let at = self.base.shared.clock.now();
        let length = live.running_since.map(|it| it.elapsed().as_nanos());
        let run = Run {
            role: self.members[position].role,
            has_failed: error.is_some(),
            restarts: member.restarts,
            length: Nanos(i64::try_from(length.unwrap_or(0)).unwrap_or(i64::MAX)),
            ended_at: at,
        };
        let delay = match self.members[position].ephemeral {
            Some(_) => None,
            None => member.attempts.restart(&self.config.spec, run),
        };
        member.predates_sandbox = false;
        member.checks = Checks::default();
        // A short run may be over before it is seen.
        member.started_at.get_or_insert(at);
        member.exit = Some(Exit {
            kind,
            code,
            error,
            at,
            restart_at: delay.map(|delay| at + delay),
            message: String::new(),
        });
        *live = MemberRuntime {
            restart_at: delay.map(|delay| Instant::now() + delay.to_std()),
            is_stopping: live.is_stopping,
            ..MemberRuntime::default()
        };
        if self.members[position].role == ContainerRole::Init {
            // The images of the next containers were unused so far, and may have been pruned.
            self.live.iter_mut().for_each(|it| it.has_pulled = false);
        }
    }

    /// Continues a restart delay that an earlier agent began.
    fn resume_backoff(&mut self, position: usize) {
        let exit = self.pod.members[position].exit.as_ref();
        if let Some((at, due)) = exit.and_then(|it| Some((it.at, it.restart_at?)))
            && !self.unadopted.is_empty()
        {
            // The clock may have been set back since.
            let left = (due - self.base.shared.clock.now()).min(due - at);
            self.live[position].restart_at = Some(Instant::now() + left.to_std());
        }
    }

    /// Copies the monitors' results into the record.
    pub(super) fn collect_checks(&mut self) {
        for (member, live) in self.pod.members.iter_mut().zip(&self.live) {
            if let Some(monitor) = &live.monitor
                && member.checks.stop_reason.is_none()
            {
                member.checks = monitor.checks();
            }
        }
    }
}

fn number(view: &ContainerView, label: &str) -> Option<u32> {
    view.labels.get(label)?.parse().ok()
}

/// Returns the error of a container that has exited, or `None` if it has completed.
fn exit_error(stop_reason: Option<&str>, phase: &Phase) -> Option<String> {
    match phase {
        Phase::Exited {
            code,
            out_of_memory,
            error,
        } if *code != 0 || stop_reason.is_some() => {
            Some(exit_text(stop_reason, *code, *out_of_memory, error))
        }
        _ => None,
    }
}
