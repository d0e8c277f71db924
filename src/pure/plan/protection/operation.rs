//! The steps of volume operations that follow from the state: the order of stops and starts, the progress
//! of moves and failovers, and the verdict. `state/objects/volume/operation.rs` has the rules.

use std::collections::BTreeSet;

use swarmr_spec::extension::dependency::{Condition, Dependency};
use swarmr_spec::{Nanos, NodeId, ServiceId, Timestamp};
use swarmr_state::encoding::messages::ReportedReason;
use swarmr_state::judge::convergence::{Convergence, Phase, blocking_service};
use swarmr_state::objects::protection::PlannedProtection;
use swarmr_state::objects::release_progress::{ReleaseFailure, ReleaseFailureKind, StackObject};
use swarmr_state::objects::volume::{
    Member, MemberRole, MemberStage, Members, OperationPhase, OperationStep, VolumeOperation, Work,
    WorkErrorKind,
};
use swarmr_state::{Feature, Service, State};

use super::ProtectionPlan;
use crate::reconcile::depends::unmet_dependency;
use crate::release::{is_past_startup, is_reconciled};

/// How long the members may take to stop, including their grace periods.
const STOP_TIMEOUT: Nanos = Nanos::from_secs(300);
const START_TIMEOUT: Nanos = Nanos::from_secs(600);
/// Monitor times and deadlines pass without a change of the state.
const RECHECK_INTERVAL: Nanos = Nanos(250_000_000);

pub(super) fn advance(state: &State, now: Timestamp, plan: &mut ProtectionPlan) {
    for operation in state.active_operations() {
        let planner = Planner {
            state,
            operation,
            now,
        };
        let id = operation.id;
        let step = planner.next_step();
        (plan.changes).extend(step.map(|step| PlannedProtection::Operation { id, step }));
        if operation.phase != OperationPhase::Preparing {
            plan.wake(now + RECHECK_INTERVAL);
        }
    }
}

/// Returns the members of an automatic failover, if the cluster has operations.
pub(super) fn failover_members(
    state: &State,
    volume: &str,
    node: NodeId,
    now: Timestamp,
) -> Option<Members> {
    let plan = state.failover_plan(volume, Some(node), false).ok();
    let plan = plan.filter(|_| state.supports(Feature::VolumeOperations))?;
    let work = Work::Failover {
        groups: vec![plan.into()],
        force: false,
    };
    Some(state.operation_members(&state.operation_spec(String::new(), work), now))
}

struct Planner<'a> {
    state: &'a State,
    operation: &'a VolumeOperation,
    now: Timestamp,
}

impl<'a> Planner<'a> {
    fn next_step(&self) -> Option<OperationStep> {
        let Self {
            state, operation, ..
        } = *self;
        match (operation.phase, &operation.spec.work) {
            (OperationPhase::Starting, _) => (self.accept_copy())
                .or_else(|| self.start())
                .or_else(|| self.verdict()),
            (OperationPhase::Waiting, _) => {
                let ahead = state.operation_ahead(operation, self.now);
                ahead.is_none().then_some(OperationStep::Begin)
            }
            (_, Work::Move { volumes, .. }) => self.follow_move(volumes.first()?),
            (_, Work::Failover { .. }) => self.follow_failover(),
            (OperationPhase::Preparing, _) => {
                let may_stop = operation.is_prepared && state.job_ahead(operation).is_none();
                may_stop.then(|| self.refusal().unwrap_or_else(|| self.first_stop()))
            }
            (OperationPhase::Stopping, _) => self.stop().or_else(|| self.missed_stop()),
            (OperationPhase::Working | OperationPhase::Ended, _) => None,
        }
    }

    /// A node may have been drained or changed since the request was checked.
    fn refusal(&self) -> Option<OperationStep> {
        let VolumeOperation { spec, release, .. } = self.operation;
        let release = release.as_ref().and_then(|it| it.commit());
        Some(OperationStep::Fail {
            error: self
                .state
                .restart_obstacle(spec, release.as_ref(), self.now)?,
            kind: WorkErrorKind::Conflict,
        })
    }

    fn first_stop(&self) -> OperationStep {
        OperationStep::Stop(self.state.operation_members(&self.operation.spec, self.now))
    }

    fn follow_move(&self, name: &str) -> Option<OperationStep> {
        let id = self.operation.move_id?;
        let Some(moving) = self.state.volume_move(name).filter(|it| it.id == id) else {
            let result = self.state.volume(name).and_then(|it| it.last_move.as_ref());
            let error = match result.filter(|it| it.id == id) {
                Some(result) => result.error.clone(),
                None => Some("the move was abandoned".to_owned()),
            };
            return Some(OperationStep::Finish { error });
        };
        match (self.operation.phase, moving.stopping_since) {
            (OperationPhase::Preparing, None) | (OperationPhase::Working, Some(_)) => None,
            (OperationPhase::Preparing, Some(_)) => Some(self.first_stop()),
            (_, None) => Some(OperationStep::Retry),
            (_, Some(_)) => self.stop(),
        }
    }

    fn follow_failover(&self) -> Option<OperationStep> {
        let work = &self.operation.spec.work;
        let volumes = work.volumes();
        let promoted = volumes.iter().find(|it| self.state.is_being_promoted(it));
        let has_left = (self.state.tasks_using(work))
            .all(|task| !task.is_wanted() || !self.state.is_on_live_node(task));
        if promoted.is_none() && has_left {
            return Some(OperationStep::Finish { error: None });
        }
        let tasks = volumes.iter().flat_map(|it| self.state.volume_tasks(it));
        let mut waiting = tasks.map(|(task, _)| task).filter(|it| it.is_wanted());
        let blocked =
            waiting.find(|it| it.reported_reason() == Some(ReportedReason::UnusableReplica));
        // The report of a task from before the failover is about another replica.
        if let Some(task) = blocked.filter(|it| it.meta.created_at >= self.operation.requested_at) {
            let error = Some(task.status.err.to_string());
            return Some(OperationStep::Finish { error });
        }
        let allowed = self.timeout();
        (self.operation.since + allowed <= self.now).then(|| OperationStep::Finish {
            error: Some(match promoted {
                Some(name) => format!("the replica of volume {name} was not promoted in {allowed}"),
                None => format!("the tasks did not leave the previous node in {allowed}"),
            }),
        })
    }

    fn members(&self) -> impl Iterator<Item = (&'a Service, Member)> + use<'a> {
        let state = self.state;
        let members = self.operation.members.services.iter();
        members.filter_map(move |(id, member)| Some((&**state.service(*id)?, *member)))
    }

    /// Holds each member once those that depend on it have stopped.
    fn stop(&self) -> Option<OperationStep> {
        let running: Vec<&Service> = (self.members())
            .filter(|(service, member)| self.has_tasks_to_stop(service, *member))
            .map(|(service, _)| service)
            .collect();
        let needed: BTreeSet<ServiceId> = (running.iter())
            .flat_map(|it| self.state.transitive_dependencies(it))
            .map(|(_, it)| it.id)
            .collect();
        let due: BTreeSet<ServiceId> = (self.members())
            .filter(|(it, member)| member.stage == MemberStage::Running && !needed.contains(&it.id))
            .map(|(it, _)| it.id)
            .collect();
        if !due.is_empty() {
            return Some(OperationStep::Turn(MemberStage::Held, due));
        }
        // The tasks of a service that a user has just stopped are not of a member.
        let pods = &self.operation.members.pods;
        let is_in_use = self
            .state
            .tasks_using(&self.operation.spec.work)
            .any(|task| {
                self.state.is_on_live_node(task) && (!task.is_wanted() || pods.contains(&task.id))
            });
        (running.is_empty() && !is_in_use).then_some(OperationStep::Work)
    }

    fn has_tasks_to_stop(&self, service: &Service, member: Member) -> bool {
        let state = self.state;
        match member.role {
            MemberRole::Stopped => {
                (state.tasks_of(service.id)).any(|it| !it.has_ended() && state.is_on_live_node(it))
            }
            MemberRole::Moved => (state.tasks_using(&self.operation.spec.work))
                .any(|it| it.service == service.id && state.is_on_live_node(it)),
            MemberRole::Watched | MemberRole::Repeated => false,
        }
    }

    fn missed_stop(&self) -> Option<OperationStep> {
        (self.operation.since + STOP_TIMEOUT <= self.now).then(|| OperationStep::Finish {
            error: Some(format!("the services did not stop within {STOP_TIMEOUT}")),
        })
    }

    fn accept_copy(&self) -> Option<OperationStep> {
        let Self {
            state, operation, ..
        } = *self;
        let first = &operation.spec.work.restore()?.first;
        let copy = state.unprepared_copy(operation.spec.stacks.first()?)?;
        let is_due = !first.is_empty()
            && !copy.volumes.is_disjoint(&operation.replaced)
            && first.iter().all(|job| self.has_run(*job));
        is_due.then_some(OperationStep::AcceptCopy)
    }

    /// Releases each member once those that it depends on are back, and notes which ones serve.
    fn start(&self) -> Option<OperationStep> {
        let due = self.select(|service, member| {
            member.stage <= MemberStage::Held && self.is_due(service, member)
        });
        if !due.is_empty() {
            return Some(OperationStep::Turn(MemberStage::Released, due));
        }
        let serving = self.select(|service, member| {
            let mut tasks = self.state.tasks_of(service.id);
            member.stage == MemberStage::Released
                && member.is_down
                && tasks.any(|it| it.is_serving() && self.state.is_on_live_node(it))
        });
        (!serving.is_empty()).then_some(OperationStep::Turn(MemberStage::Serving, serving))
    }

    fn select(&self, accepts: impl Fn(&Service, Member) -> bool) -> BTreeSet<ServiceId> {
        let accepted = self.members().filter(|(it, member)| accepts(it, *member));
        accepted.map(|(it, _)| it.id).collect()
    }

    fn is_due(&self, service: &Service, member: Member) -> bool {
        let release = service
            .spec
            .stack()
            .and_then(|it| self.state.active_release(it));
        let object = StackObject::Service(service.id);
        if self.operation.release_number.is_some()
            && release.is_some_and(|it| it.progress.removals.contains(&object))
        {
            return false;
        }
        let mut dependencies = self.state.transitive_dependencies(service).into_iter();
        dependencies.all(|(dependency, awaited)| self.is_met(dependency, awaited))
            && (member.role == MemberRole::Watched || self.have_first_jobs_run(service))
    }

    /// Only members count, because a service that ran before must not wait for one that did not.
    fn is_met(&self, dependency: &Dependency, awaited: &Service) -> bool {
        let Some(member) = self.operation.members.services.get(&awaited.id) else {
            return true;
        };
        member.stage > MemberStage::Held
            && (!member.is_awaited
                || awaited.stopped
                || (is_reconciled(self.state, awaited.id, self.now)
                    && unmet_dependency(self.state, dependency, false).is_none()))
    }

    /// Returns whether the restore's first jobs let a service start. What they depend on cannot wait for
    /// all of them, but a migration among that waits for those that depend on none: one may set its password.
    fn have_first_jobs_run(&self, service: &Service) -> bool {
        let restore = self.operation.spec.work.restore();
        let Some(restore) = restore.filter(|_| !self.operation.replaced.is_empty()) else {
            return true;
        };
        let first = &restore.first;
        let depends_on = |job: &ServiceId, accepts: &dyn Fn(&Service) -> bool| {
            self.state.service(*job).is_some_and(|job| {
                let mut dependencies = self.state.transitive_dependencies(job).into_iter();
                dependencies.any(|(_, it)| accepts(it))
            })
        };
        let is_service = |it: &Service| it.id == service.id;
        let is_migration = |it: &Service| self.state.is_job(it) && !first.contains(&it.id);
        let is_needed =
            first.contains(&service.id) || first.iter().any(|job| depends_on(job, &is_service));
        if is_needed && !is_migration(service) {
            return true;
        }
        let mut awaited =
            (first.iter()).filter(|job| !is_needed || !depends_on(job, &is_migration));
        awaited.all(|job| self.has_run(*job))
    }

    /// Only a run on the new data counts, whatever has become of the job.
    fn has_run(&self, id: ServiceId) -> bool {
        let member = self.operation.members.services.get(&id);
        let (Some(job), Some(member)) = (self.state.service(id), member) else {
            return false;
        };
        let completion = Dependency {
            service: job.name().to_owned(),
            condition: Condition::Completed,
            on_update: true,
            optional: false,
            restart: false,
        };
        member.stage > MemberStage::Held
            && !job.stopped
            && !job.is_skipped()
            && !job.was_rolled_back()
            && is_reconciled(self.state, id, self.now)
            && unmet_dependency(self.state, &completion, false).is_none()
    }

    fn verdict(&self) -> Option<OperationStep> {
        let services = self.state.member_convergence(self.operation, self.now);
        let is_current = |it: &Convergence<'_>| is_reconciled(self.state, it.service.id, self.now);
        let failed = services.iter().find_map(|it| match it.phase {
            Phase::Failed(kind) if is_current(it) => Some((it, kind)),
            Phase::CrashLooping(at) if !self.lacks_image(it) && is_past_startup(&services, at) => {
                Some((it, ReleaseFailureKind::CrashLoop))
            }
            _ => None,
        });
        if let Some((it, kind)) = failed {
            return Some(self.failure(it, kind, &it.detail));
        }
        if let Some(step) = self.release_failure() {
            return Some(step);
        }
        let Some(blocking) = blocking_service(&services) else {
            let is_done = services.iter().all(is_current) && !self.is_releasing();
            return is_done.then_some(OperationStep::End {
                error: None,
                failure: None,
            });
        };
        let last_progress = services.iter().filter_map(|it| match it.phase {
            Phase::Converged(at) => Some(at),
            Phase::Migrating(_) => Some(self.now),
            _ => None,
        });
        let allowed = self.timeout();
        let since = last_progress.fold(self.operation.since, Timestamp::max);
        (since + allowed <= self.now).then(|| {
            let kind = if blocking.is_unschedulable() {
                ReleaseFailureKind::Unschedulable
            } else {
                ReleaseFailureKind::Deadline
            };
            let detail = format!("timed out after {allowed}: {}", blocking.detail);
            self.failure(blocking, kind, &detail)
        })
    }

    /// After the loss of a cluster, a built image may still be on its way from the backup.
    fn lacks_image(&self, it: &Convergence<'_>) -> bool {
        let newest = self.state.newest_tasks(it.service.id);
        self.operation.spec.work.restore().is_some()
            && newest.values().any(|task| task.restarts.rejections > 0)
    }

    fn is_releasing(&self) -> bool {
        let stacks = self.operation.spec.stacks.iter();
        let mut active = stacks.filter_map(|it| self.state.active_release(it));
        active.any(|it| Some(it.release.number) == self.operation.release_number)
    }

    fn release_failure(&self) -> Option<OperationStep> {
        let history = self
            .state
            .stack_history(self.operation.spec.stacks.first()?)?;
        let release = history.release(self.operation.release_number?)?;
        let outcome = release
            .outcome
            .as_ref()
            .filter(|_| !release.has_succeeded())?;
        Some(OperationStep::End {
            error: Some(format!(
                "the data was restored, but release {} did not succeed: {}",
                release.number, outcome.message
            )),
            failure: release.failure.clone(),
        })
    }

    fn failure(
        &self,
        it: &Convergence<'_>,
        kind: ReleaseFailureKind,
        detail: &str,
    ) -> OperationStep {
        let operation = self.operation;
        let name = it.service.name();
        let failure = ReleaseFailure {
            kind,
            service: name.to_owned(),
            task: it.task.map(|task| task.id),
        };
        let member = operation.members.services.get(&it.service.id);
        let has_moved = member.is_some_and(|it| it.role == MemberRole::Moved);
        let done = match &operation.spec.work {
            _ if operation.error.is_some() => String::new(),
            Work::Move { volumes, to, .. } if has_moved => {
                let volume = volumes.first().map_or("", String::as_str);
                let host = self.state.volume_host(volume, *to);
                let error = format!("service {name} did not start on node {host} ({detail})");
                return OperationStep::Return { error, failure };
            }
            work => format!("the {} is done, but ", work.noun()),
        };
        OperationStep::End {
            error: Some(format!("{done}service {name} is not back: {detail}")),
            failure: Some(failure),
        }
    }

    fn timeout(&self) -> Nanos {
        self.operation.spec.timeout.unwrap_or(START_TIMEOUT)
    }
}
