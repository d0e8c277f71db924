//! Which services a release runs although it does not change them, and which it changes without running
//! them.
//!
//! - A job runs if its last run has failed. One that others await also runs if a service that it depends
//!   on changes, directly or through others.
//! - A server starts if it has failed or stopped, or if it has `restart` on a dependency that changes.
//! - A rollback or a rotation runs no job, and no server that had completed.
//! - Applying the current release again runs no job that a rollback has skipped, unless its image changes.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release_plan::PlannedAction;
use swarmr_api_types::service::final_tasks;
use swarmr_compose::compare::is_pinned_form;
use swarmr_spec::extension::OnRollback;
use swarmr_spec::{RequestId, ServiceId, ServiceSpec};
use swarmr_state::command::ServiceAction;
use swarmr_state::judge::convergence::{Convergence, Phase};
use swarmr_state::objects::migration::{Awaited, can_complete, runs_once};
use swarmr_state::objects::release::Release;
use swarmr_state::objects::release_progress::Baseline;
use swarmr_state::{Op, Service};

use super::Planner;
use super::services::update;

/// What a release does with one service, apart from writing its spec.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) is_job: bool,
    /// It gets its spec without running.
    pub(super) is_skipped: bool,
    /// A changed service that it must follow.
    pub(super) follows: Option<String>,
}

/// The services that the plan has changed so far.
#[derive(Debug, Default)]
pub(super) struct Changes<'a> {
    awaited: Awaited,
    /// Those that get new tasks.
    replaced: BTreeSet<&'a str>,
    /// Those and all that depend on them.
    affected: BTreeSet<&'a str>,
}

impl<'a> Changes<'a> {
    pub(super) fn new(awaited: Awaited) -> Self {
        Self {
            awaited,
            ..Self::default()
        }
    }

    /// Must be called for each service after its dependencies.
    pub(super) fn record(&mut self, spec: &'a ServiceSpec, is_replaced: bool) {
        if is_replaced {
            self.replaced.insert(&spec.name);
        }
        let mut dependencies = spec.depends_on().iter();
        if is_replaced || dependencies.any(|it| self.affected.contains(it.service.as_str())) {
            self.affected.insert(&spec.name);
        }
    }
}

impl Planner<'_> {
    /// Returns the jobs that `specs` await, or the services that this deployment leaves alone.
    pub(super) fn awaited_by(&self, specs: &[ServiceSpec]) -> Awaited {
        let services = self.state.stack_services(self.stack).map(|it| &*it.spec);
        let untouched = services.filter(|it| self.disabled.contains(&it.name));
        Awaited::by(specs.iter().chain(untouched))
    }

    pub(super) fn run_of(&self, spec: &ServiceSpec, changes: &Changes<'_>) -> Run {
        let stored = self.state.service_named(&spec.name).map(|it| &**it);
        let is_awaited = changes.awaited.contains(spec);
        let is_job = (is_awaited && can_complete(spec)) || runs_once(spec, std::iter::empty());
        let reruns = is_job && is_awaited && self.target.is_none();
        let followed = spec.depends_on().iter().find(|it| {
            let name = it.service.as_str();
            (reruns && changes.affected.contains(name))
                || (it.restart && !is_job && changes.replaced.contains(name))
        });
        Run {
            is_job,
            is_skipped: self.rollback_skips(spec, stored, is_job)
                || (is_job && stored.is_some_and(|it| self.stays_skipped(spec, it))),
            follows: followed.map(|it| it.service.clone()),
        }
    }

    const fn keeps_skipped(&self) -> bool {
        self.changes_variables || self.options.keep_skipped
    }

    /// The data is level with such a job or ahead of it, and many migration tools refuse the latter.
    fn stays_skipped(&self, spec: &ServiceSpec, job: &Service) -> bool {
        let mut images = job.spec.images().zip(spec.images());
        self.keeps_skipped()
            && job.is_skipped()
            && spec.images().count() == job.spec.images().count()
            && images.all(|(old, new)| old == new || is_pinned_form(old, new))
            && !self.hides_failure(job)
    }

    fn rollback_skips(&self, spec: &ServiceSpec, stored: Option<&Service>, is_job: bool) -> bool {
        let Some(target) = self.target.filter(|_| !self.options.run_migrations) else {
            return false;
        };
        let setting = spec.on_rollback().or_else(|| stored?.spec.on_rollback());
        let had_completed = target
            .service(&spec.name)
            .is_some_and(|it| it.has_completed);
        // The data lacks what a later release's job does if that never succeeded, or if the earlier job has
        // run since, as it does after the restore of a volume.
        let lacks_changes = || {
            self.is_ahead(target)
                && (!target.has_succeeded() || stored.is_some_and(|it| !it.is_skipped()))
        };
        let history = self.state.stack_history(self.stack);
        // A snapshot has what the jobs of its own release did.
        let is_due = self.options.restore.is_none()
            && (history.is_some_and(|it| it.is_undone(target)) || lacks_changes());
        (is_job || had_completed) && setting != Some(OnRollback::Run) && !is_due
    }

    /// Returns whether `target` has the specs of a later deployment than the stack.
    fn is_ahead(&self, target: &Release) -> bool {
        let Some(history) = self.state.stack_history(self.stack) else {
            return false;
        };
        let mut releases = history.releases.iter();
        let current = releases.rfind(|it| !it.was_rolled_back && !it.is_rotation);
        current.is_some_and(|it| history.deployment_of(it) < history.deployment_of(target))
    }

    /// Returns why a service needs new tasks, whether or not its spec changes.
    pub(super) fn reason_to_run(&self, service: &Service, run: &Run) -> Option<String> {
        let has_failed = matches!(
            self.state.convergence(service, self.now).phase,
            Phase::Failed(_)
        );
        let has_stopped =
            || final_tasks(service, self.state).next().is_some() && self.state.must_run(service);
        let reason = match &run.follows {
            _ if !self.retries => return None,
            _ if run.is_skipped => has_failed.then_some("its failure is cleared")?,
            _ if service.is_skipped() && self.options.run_migrations => {
                "it was skipped, so it runs now"
            }
            _ if (run.is_job && self.hides_failure(service))
                || (has_failed && service.job.is_some()) =>
            {
                "its last run failed, so it runs again"
            }
            _ if has_failed && can_resume(service) => "its update has failed, so it is tried again",
            _ if has_failed => "it has failed, so it runs again",
            Some(other) if !service.stopped => {
                return Some(format!("it runs again, because service {other} changes"));
            }
            _ if has_stopped() => "it has stopped, so it starts again",
            _ => return None,
        };
        Some(reason.to_owned())
    }

    /// Returns whether a rollback has skipped a job whose last run with this very spec had failed.
    fn hides_failure(&self, service: &Service) -> bool {
        if !service.is_skipped() {
            return false;
        }
        // Only an optional job can have failed in a release that succeeded.
        let released = self.state.last_released(service);
        if self.state.is_optional(service) && released.is_some_and(|it| !it.has_completed) {
            return true;
        }
        let history = self.state.stack_history(self.stack).into_iter();
        let releases = history.flat_map(|it| it.releases.iter().rev());
        releases
            .take_while(|it| !it.has_succeeded())
            .filter(|it| {
                it.failure
                    .as_ref()
                    .is_some_and(|it| it.service == service.name())
            })
            .filter_map(|it| it.service(service.name()))
            .any(|failed| {
                let mut tried = ServiceSpec::clone(&failed.spec);
                tried.task_template.force_update = service.spec.task_template.force_update;
                !service.is_redeployed_by(&tried)
            })
    }

    /// Gives a service whose spec stays new tasks if it needs them. Returns whether it did.
    pub(super) fn run_again(&mut self, service: &Service, run: &Run) -> bool {
        let id = service.id;
        let Some(reason) = self.reason_to_run(service, run) else {
            if is_broken(&self.state.convergence(service, self.now)) {
                self.preview.unconverged.push(service.name().to_owned());
            }
            return false;
        };
        let mut spec = ServiceSpec::clone(&service.spec);
        let op = if run.is_skipped {
            update(service, spec, None)
        } else if service.job.is_some() && run.follows.is_none() {
            let request = RequestId::from_bits(self.api.control.fresh_id());
            Op::RunJob { id, request }
        } else if can_resume(service) && run.follows.is_none() {
            let steer = ServiceAction::Resume;
            Op::SteerService { id, steer }
        } else {
            force_update(&mut spec);
            update(service, spec, None)
        };
        self.describe(PlannedAction::Update, "service", service.name(), &reason);
        self.effects.push(op);
        true
    }

    /// Records what becomes of a service that gets a new spec for its tasks.
    pub(super) fn note_run(&mut self, id: ServiceId, spec: &ServiceSpec, run: &Run) {
        let what = if run.is_skipped {
            self.skipped.insert(id);
            if self.options.restore.is_some() {
                "does not run, because the restored data has its changes"
            } else if self.keeps_skipped() {
                "does not run, because a rollback has skipped it"
            } else {
                "does not run in a rollback, unless you add --run-migrations"
            }
        } else if !run.is_job {
            return;
        } else if spec.on_rollback() == Some(OnRollback::Run) {
            "will run once, and again in a rollback (x-swarmr.on_rollback); the release waits for it"
        } else {
            "will run once; the release waits for it"
        };
        let note = format!("service {} {what}", spec.name);
        self.preview.notes.push(note);
    }

    /// Describes what the release waits for, with one line for all servers that have the same condition.
    pub(super) fn note_readiness(&mut self, servers: &[&ServiceSpec]) {
        let mut by_condition = BTreeMap::<String, Vec<&str>>::new();
        for spec in servers.iter().filter(|spec| spec.readiness().is_some()) {
            let condition = if spec.has_health_check() {
                "are healthy and "
            } else if spec.checks_responses() {
                "answer without 5xx where they did before, and "
            } else if spec.has_routes() || !spec.awaited_ports().is_empty() {
                "listen on their port and "
            } else {
                ""
            };
            let monitor = spec.update_policy().monitor;
            let condition = format!("{condition}have run for {monitor}");
            by_condition.entry(condition).or_default().push(&spec.name);
        }
        let notes = by_condition.iter().map(|(condition, names)| {
            let names = names.join(", ");
            format!("the release waits until these servers {condition}: {names}")
        });
        self.preview.notes.extend(notes);
        let batched = servers
            .iter()
            .filter(|spec| spec.updates_in_batches() && spec.replicas() != Some(1))
            .filter(|spec| {
                spec.ordered().is_none() && self.state.service_named(&spec.name).is_some()
            });
        let names = Vec::from_iter(batched.map(|spec| spec.name.as_str()));
        if !names.is_empty() {
            self.preview.notes.push(format!(
                "these servers are updated in batches, unless deploy.update_config.parallelism is set: {}",
                names.join(", ")
            ));
        }
    }

    pub(super) fn baseline(&self) -> Baseline {
        let mut baseline = Baseline::default();
        for service in self.state.stack_services(self.stack) {
            let convergence = self.state.convergence(service, self.now);
            let is_job = service.job.is_some() || self.state.is_job(service);
            let mut tasks = self.state.tasks_of(service.id);
            if is_broken(&convergence) {
                baseline.broken.insert(service.id);
            } else if !is_job && tasks.any(|task| task.is_wanted() && task.is_serving()) {
                baseline.running.insert(service.id);
            }
        }
        baseline
    }

    pub(super) fn plan_running_migrations(&mut self) {
        for service in self.state.stack_services(self.stack) {
            let name = service.name();
            let running = self.state.running_migrations(service);
            if running.is_empty() {
                continue;
            }
            if self.options.stop_migrations {
                let detail = "its running migration is stopped";
                self.describe(PlannedAction::Update, "service", name, detail);
                self.effects
                    .extend(running.iter().map(|task| Op::DeleteTask {
                        task: task.id,
                        respect_budget: false,
                        force: false,
                    }));
            } else {
                self.preview.notes.push(format!(
                    "the migration of service {name} is running, and finishes first; --stop-migrations \
                     stops it"
                ));
            }
        }
    }
}

pub(super) const fn force_update(spec: &mut ServiceSpec) {
    spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
}

/// Returns whether a failure has paused a server's update, which can be resumed.
pub(super) fn can_resume(service: &Service) -> bool {
    let rollout = service.rollout.as_ref();
    rollout.is_some_and(|it| it.state.is_paused()) && !can_complete(&service.spec)
}

/// Tasks that another client has just started are still monitored, but work so far.
fn is_broken(convergence: &Convergence<'_>) -> bool {
    let task = convergence.task;
    let has_started = convergence.phase == Phase::Progressing
        && task.is_some_and(|it| it.is_serving() && it.restarts.count == 0);
    !convergence.is_converged() && !has_started
}
