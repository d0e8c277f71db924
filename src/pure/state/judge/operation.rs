//! Who takes part in a volume operation, and what it waits for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{ServiceId, Timestamp};

use super::convergence::{Convergence, Phase, blocking_service, held_service};
use super::snapshot::declared_by;
use crate::command::ReleaseCommit;
use crate::objects::task::TaskState;
use crate::objects::volume::{
    Member, MemberRole, MemberStage, Members, OperationPhase, OperationSpec, VolumeOperation, Work,
};
use crate::{Service, State, Task};

impl State {
    /// Returns the request for work that the leader does, with the default timeout.
    pub fn operation_spec(&self, author: String, work: Work) -> OperationSpec {
        let volumes = work.volumes();
        let users = volumes.iter().flat_map(|name| self.volume_users(name));
        let stacks = users.filter_map(|(service, _)| service.spec.stack().map(str::to_owned));
        OperationSpec {
            author,
            stacks: stacks.collect(),
            work,
            manager: None,
            timeout: None,
            drain: None,
        }
    }

    /// Returns the named volumes that a stack's services mount.
    pub fn mounted_volumes(&self, stack: &str) -> BTreeSet<String> {
        let services = self.stack_services(stack);
        let slots = services.flat_map(|it| self.slot_volumes(it.id, &it.spec));
        slots.flatten().map(|used| used.name).collect()
    }

    /// Returns the stack whose label a task would give a volume that it creates. The release of a restore
    /// counts already.
    pub fn declaring_stack(&self, volume: &str) -> Option<String> {
        let releases = self
            .active_operations()
            .filter_map(|it| it.release.as_ref()?.commit());
        let commits = Vec::from_iter(releases);
        let pending = commits.iter().flat_map(ReleaseCommit::written_services);
        let users = self.volume_users(volume).into_iter();
        let present = users.map(|(service, _)| &*service.spec);
        let mut specs = pending.map(|(_, spec)| spec).chain(present);
        specs.find_map(|spec| declared_by(spec, volume))
    }

    /// Returns what runs now, and must therefore run after the work.
    pub fn operation_members(&self, spec: &OperationSpec, now: Timestamp) -> Members {
        let work = &spec.work;
        let mut members = self.volume_members(work);
        if let Some(restore) = work.restore() {
            let stacks = spec.stacks.iter().filter(|_| restore.stops_stacks);
            for service in stacks.flat_map(|stack| self.stack_services(stack)) {
                if self.is_running_for(work, service) {
                    members.services.insert(service.id, stopped());
                } else if self.has_pending_run(service) || is_scheduled(service) {
                    let member = Member::new(MemberRole::Stopped);
                    members.services.insert(service.id, member);
                }
            }
        }
        self.add_dependants(work, &mut members.services);
        let restore = work.restore();
        for id in restore.iter().flat_map(|it| it.rerun.union(&it.first)) {
            // A run that is stopped begins again by itself.
            let is_interrupted = restore.is_some_and(|it| it.stops_migrations)
                && members.services.contains_key(id)
                && self.service(*id).is_some_and(|it| self.has_pending_run(it));
            if !is_interrupted {
                let member = Member::new(MemberRole::Repeated);
                members.services.insert(*id, member);
            }
        }
        for (id, member) in &mut members.services {
            let service = self.service(*id);
            member.is_awaited =
                service.is_some_and(|it| !is_scheduled(it) && self.can_return(work, it, now));
        }
        members
    }

    /// Returns whether a job without a schedule runs, or is going to.
    pub fn has_pending_run(&self, service: &Service) -> bool {
        let is_updating = (service.rollout.as_ref()).is_some_and(|it| it.state.is_active());
        let is_due = !service.is_skipped() && (is_updating || !self.has_finished(service));
        self.is_job(service)
            && !is_off(service)
            && !service.spec.is_one_off()
            && (is_due || !self.running_migrations(service).is_empty())
    }

    /// Returns the services that use the copies.
    fn volume_members(&self, work: &Work) -> Members {
        let mut members = Members::default();
        let using: BTreeSet<_> = self.tasks_using(work).map(|task| task.id).collect();
        let mut users = BTreeMap::new();
        for (name, node) in work.copies() {
            let is_lost = self.is_volume_lost(name) && work.restore().is_some();
            for (service, used) in self.volume_users(name) {
                if used.bound_node() == Some(node) || (used.bound_node().is_some() && is_lost) {
                    users.insert(service.id, true);
                } else if used.bound_node().is_none() && work.restore().is_some() {
                    // Its next task may use the restored copy.
                    users.entry(service.id).or_insert(false);
                }
            }
        }
        for task in using.iter().filter_map(|id| self.task(*id)) {
            users.insert(task.service, true);
            if !work.changes_node() && self.spec_of(task).is_some_and(|it| it.is_workload()) {
                members.pods.insert(task.id);
            }
        }
        for (id, uses_copy) in users {
            let service = self.service(id);
            let Some(service) = service.filter(|it| self.is_running_for(work, it)) else {
                continue;
            };
            let role = match (uses_copy, work.changes_node(), service.spec.is_workload()) {
                (true, true, _) => MemberRole::Moved,
                (true, false, false) => MemberRole::Stopped,
                _ => MemberRole::Watched,
            };
            let mut serving = self.tasks_of(id).filter(|it| it.is_serving());
            let keeps_serving =
                serving.any(|it| self.is_on_live_node(it) && !using.contains(&it.id));
            let member = Member {
                is_down: role == MemberRole::Stopped || (uses_copy && !keeps_serving),
                ..Member::new(role)
            };
            members.services.insert(id, member);
        }
        members
    }

    /// A restore stops the dependants too, because they must not use the data before it is migrated.
    fn add_dependants(&self, work: &Work, members: &mut BTreeMap<ServiceId, Member>) {
        let down = members.iter().filter(|(_, it)| it.is_down);
        let mut pending: Vec<(ServiceId, bool)> = down.map(|(id, _)| (*id, true)).collect();
        let mut seen: BTreeSet<(ServiceId, bool)> = pending.iter().copied().collect();
        while let Some((id, is_required)) = pending.pop() {
            let Some(name) = self.service(id).map(|it| it.name()) else {
                continue;
            };
            for dependant in self.dependents_of(name).filter_map(|id| self.service(id)) {
                let mut dependencies = dependant.spec.depends_on().iter();
                let is_down =
                    is_required && dependencies.any(|it| it.service == name && !it.optional);
                if seen.insert((dependant.id, is_down)) {
                    pending.push((dependant.id, is_down));
                }
                if !self.is_running_for(work, dependant) {
                    continue;
                }
                let member = members.entry(dependant.id);
                let member = member.or_insert(Member::new(MemberRole::Watched));
                member.is_down |= is_down;
                if is_down && work.restore().is_some() && !dependant.spec.is_workload() {
                    member.role = MemberRole::Stopped;
                }
            }
        }
    }

    /// Returns whether a service is a server that runs or tries to. After a restore or a failover, that
    /// includes one that has exited although it must run, because it may work with that data.
    fn is_running_for(&self, work: &Work, service: &Service) -> bool {
        let spec = &service.spec;
        let repairs = matches!(work, Work::Restore(_) | Work::Failover { .. });
        !is_off(service)
            && !spec.mode.is_job()
            && !spec.is_one_off()
            && !spec.is_orphaned()
            && !spec.is_workload_of(WorkloadKind::Pod)
            && !service.is_skipped()
            && !self.is_job(service)
            && (!self.has_finished(service) || (repairs && self.must_run(service)))
    }

    /// Returns whether the operation is to blame if a member does not work afterwards.
    fn can_return(&self, work: &Work, service: &Service, now: Timestamp) -> bool {
        if matches!(work, Work::Archive { .. } | Work::Move { .. }) {
            let phase = self.convergence(service, now).phase;
            return matches!(phase, Phase::Converged(_) | Phase::Progressing);
        }
        let volumes = work.volumes();
        let lacks_data = |service: &Service| {
            let uses = self.slot_volumes(service.id, &service.spec).into_iter();
            uses.flatten()
                .any(|it| !volumes.contains(&it.name) && self.is_volume_lost(&it.name))
        };
        let dependencies = self.transitive_dependencies(service);
        let mut required = dependencies.iter().filter(|(it, _)| !it.optional);
        !lacks_data(service) && !required.any(|(_, it)| is_off(it) || lacks_data(it))
    }

    /// Returns the tasks that have one of the work's copies mounted, or are about to.
    pub fn tasks_using<'a>(&'a self, work: &'a Work) -> impl Iterator<Item = &'a Arc<Task>> {
        work.copies().into_iter().flat_map(move |(name, node)| {
            let tasks = self.volume_tasks(name).map(|(task, _)| task);
            tasks.filter(move |task| task.node == Some(node) && !task.has_ended())
        })
    }

    /// Returns why an operation must not begin yet.
    pub fn operation_ahead(&self, operation: &VolumeOperation, now: Timestamp) -> Option<String> {
        let stacks = &operation.spec.stacks;
        let earlier = self.active_operations().find(|it| {
            let has_volume = operation.spec.drain.is_some()
                && it.id != operation.id
                && !it
                    .spec
                    .work
                    .volumes()
                    .is_disjoint(&operation.spec.work.volumes());
            has_volume
                || (it.id < operation.id
                    && it.blocks_releases()
                    && !it.spec.stacks.is_disjoint(stacks))
        });
        if let Some(earlier) = earlier {
            let noun = earlier.spec.work.noun();
            return Some(format!("waiting for {noun} {}", earlier.id));
        }
        // A release cannot succeed without the data.
        let volumes = operation.spec.work.volumes();
        if volumes.iter().any(|it| self.is_volume_lost(it)) {
            return None;
        }
        let mut releases = stacks.iter().filter_map(|it| self.active_release(it));
        let active =
            releases.find(|it| held_service(&self.release_convergence(*it, now)).is_none())?;
        Some(format!(
            "waiting for release {} of stack {}",
            active.release.number, active.stack
        ))
    }

    /// Returns a job that must finish before an operation stops anything. It would otherwise begin again
    /// on the data that it has half written.
    pub fn job_ahead<'a>(&'a self, operation: &'a VolumeOperation) -> Option<&'a Service> {
        let OperationSpec { work, stacks, .. } = &operation.spec;
        let may_finish = |service: &Service| {
            !(work.restore().is_some_and(|it| it.stops_migrations)
                && service.spec.stack().is_some_and(|it| stacks.contains(it))
                && self.has_pending_run(service))
        };
        let users = self.tasks_using(work);
        let mut users = users
            // The node holds a task without a container back until the work is done.
            .filter(|task| self.is_on_live_node(task) && task.status.state >= TaskState::Ready)
            .filter_map(|task| self.service(task.service))
            .filter(|it| may_finish(it));
        let services = stacks.iter().flat_map(|it| self.stack_services(it));
        let mut services = services.filter(|it| may_finish(it));
        users
            .find(|it| it.spec.mode.is_job() || self.is_running_once(it))
            .or_else(|| services.find(|it| !self.running_migrations(it).is_empty()))
            .map(|it| &**it)
    }

    /// Assesses the members that a starting operation waits for.
    pub fn member_convergence(
        &self,
        operation: &VolumeOperation,
        now: Timestamp,
    ) -> Vec<Convergence<'_>> {
        let awaited = (operation.members.services.iter()).filter(|(_, it)| it.is_awaited);
        let assess = |(id, member): (&ServiceId, &Member)| {
            let mut it = self.convergence(self.service(*id)?, now);
            let has_failed = matches!(it.phase, Phase::Failed(_) | Phase::CrashLooping(_));
            let is_held = matches!(it.phase, Phase::AwaitingPromotion | Phase::PausedByUser);
            if member.stage <= MemberStage::Held {
                it.phase = Phase::AwaitingDependency;
                "waiting for the services that it depends on".clone_into(&mut it.detail);
            } else if matches!(it.phase, Phase::CrashLooping(_))
                && (it.task).is_some_and(|exited| exited.status.applied_at <= operation.since)
            {
                // A task that follows its volume inherits the failures on the other node.
                it.phase = Phase::Starting;
                "its tasks are starting".clone_into(&mut it.detail);
            } else if (is_held && member.stage == MemberStage::Serving)
                || (has_failed
                    && member.role == MemberRole::Repeated
                    && self.is_optional(it.service))
            {
                it.phase = Phase::Converged(operation.since);
            }
            Some(it)
        };
        awaited.filter_map(assess).collect()
    }

    /// Returns what an operation does or waits for, or why it has failed.
    pub fn operation_detail(&self, operation: &VolumeOperation, now: Timestamp) -> String {
        let detail = match operation.phase {
            OperationPhase::Waiting => self.operation_ahead(operation, now),
            OperationPhase::Preparing if operation.is_prepared => {
                let job = self.job_ahead(operation);
                job.map(|it| format!("waiting for job {} to finish", it.name()))
            }
            OperationPhase::Preparing | OperationPhase::Working => None,
            OperationPhase::Stopping => Some("stopping the services".to_owned()),
            OperationPhase::Starting => {
                blocking_service(&self.member_convergence(operation, now)).map(Convergence::message)
            }
            OperationPhase::Ended => operation.error.clone(),
        };
        detail.unwrap_or_default()
    }
}

fn is_off(service: &Service) -> bool {
    service.stopped || service.spec.replicas() == Some(0)
}

fn is_scheduled(service: &Service) -> bool {
    service.spec.schedule().is_some() && !service.stopped
}

const fn stopped() -> Member {
    Member {
        is_down: true,
        ..Member::new(MemberRole::Stopped)
    }
}
