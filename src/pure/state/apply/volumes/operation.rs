//! Records the requests and steps of volume operations, whose rules are in `objects/volume/operation.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{NodeId, RequestId, ServiceId, Timestamp};

use super::volume_error;
use crate::State;
use crate::apply::Applied;
use crate::apply::service_actions::start_restart;
use crate::command::{Op, ReleaseCommit, Reply};
use crate::objects::protection::FailoverPlan;
use crate::objects::rejected::Rejected;
use crate::objects::release_progress::StackObject;
use crate::objects::service::Service;
use crate::objects::volume::{
    GroupFailover, Member, MemberRole, MemberStage, Members, OperationChange, OperationPhase,
    OperationRelease, OperationSpec, OperationStep, VolumeOperation, Work,
};

const ACTIVE_MAX: usize = 128;
const ENDED_MAX: usize = 200;
const WARNINGS_MAX: usize = 16;

impl State {
    pub(in crate::apply) fn change_operation(
        &mut self,
        index: u64,
        at: Timestamp,
        change: OperationChange,
    ) -> Applied {
        match change {
            OperationChange::Request {
                spec,
                release,
                members,
            } => {
                let mut next = self.clone();
                let reply = next.request_operation(index, at, spec, release, members)?;
                *self = next;
                Ok(reply)
            }
            OperationChange::Cancel { id } => self.cancel_operation(index, at, id),
            OperationChange::Advance { id, step } => {
                self.advance_operation(index, at, id, step);
                Ok(Reply::Done)
            }
        }
    }

    fn request_operation(
        &mut self,
        index: u64,
        at: Timestamp,
        mut spec: OperationSpec,
        release: Option<Arc<OperationRelease>>,
        members: Members,
    ) -> Applied {
        if self.operations.len() >= ACTIVE_MAX {
            return Err(conflict(format!(
                "{ACTIVE_MAX} operations on volumes are in progress; try again when one has ended"
            )));
        }
        if spec.drain.is_some() {
            return self.request_drain(index, at, spec);
        }
        let mut move_id = None;
        match &mut spec.work {
            Work::Move { volumes, from, to } => {
                let name = volumes.first().cloned().unwrap_or_default();
                let Reply::Written { version } = self.start_move(index, at, &name, *to)? else {
                    return Ok(Reply::Done);
                };
                if let Some(running) = self.operation_of_move(version) {
                    return Ok(Reply::Written {
                        version: running.id,
                    });
                }
                if let Some(started) = self.volume_moves.get(&version) {
                    *from = started.from;
                    volumes.truncate(1);
                    volumes.extend(started.volumes.keys().filter(|it| **it != name).cloned());
                }
                move_id = Some(version);
            }
            Work::Failover { groups, force } => {
                for group in groups {
                    let name = group.volumes.first().map_or("", String::as_str);
                    let plan =
                        self.confirmed_failover(name, group.to, group.snapshot_at, *force)?;
                    self.fail_over(index, at, &plan, false);
                    *group = GroupFailover::from(plan);
                }
            }
            Work::Archive { volume, .. } => {
                self.check_not_moving(volume)?;
                self.check_volume_prepared(volume)?;
            }
            Work::Restore(restore) => {
                for volume in &restore.volumes {
                    self.check_source_prepared(volume)?;
                }
                for name in spec.work.volumes() {
                    self.check_not_moving(&name)?;
                }
            }
        }
        if !matches!(spec.work, Work::Failover { .. }) {
            self.check_no_operation(&spec.work)?;
        }
        if let Some(release) = &release {
            let commit = commit_of(release)?;
            let stack = &commit.stack;
            self.check_no_blocking_operation(stack)?;
            self.check_stack_unchanged(&commit)?;
            if self.active_release(stack).is_some() {
                self.supersede_release(at, stack, "a restore has replaced it".to_owned());
                self.touched.mark_all_assignments(index);
            }
        }
        let mut operation = self.new_operation(index, at, spec, members);
        operation.release = release;
        operation.move_id = move_id;
        let version = operation.id;
        self.put_operation(index, operation);
        Ok(Reply::Written { version })
    }

    /// Follows a failover that has just taken effect.
    pub(in crate::apply) fn follow_failover(
        &mut self,
        index: u64,
        at: Timestamp,
        plan: FailoverPlan,
        members: Members,
    ) {
        let services = members.services.keys().filter_map(|id| self.service(*id));
        let stacks = services.filter_map(|it| it.spec.stack().map(str::to_owned));
        let spec = OperationSpec {
            author: String::new(),
            work: Work::Failover {
                groups: vec![plan.into()],
                force: false,
            },
            stacks: stacks.collect(),
            manager: None,
            timeout: None,
            drain: None,
        };
        let operation = self.new_operation(index, at, spec, members);
        self.put_operation(index, operation);
    }

    /// Ends the operations that the new one takes the volumes from.
    pub(super) fn new_operation(
        &mut self,
        index: u64,
        at: Timestamp,
        spec: OperationSpec,
        mut members: Members,
    ) -> VolumeOperation {
        let id = 1 + self.operations().map(|it| it.id).max().unwrap_or(0);
        let phase = match spec.work {
            Work::Archive { .. } | Work::Restore(_) => OperationPhase::Waiting,
            Work::Move { .. } => OperationPhase::Preparing,
            Work::Failover { .. } => OperationPhase::Working,
        };
        if phase == OperationPhase::Working {
            for member in members.services.values_mut() {
                member.stage = MemberStage::Held;
            }
        } else {
            members = Members::default();
        }
        let error = format!("{} {id} has taken its place", spec.work.noun());
        let earlier: Vec<u64> = self.sharing_volumes(&spec.work).map(|it| it.id).collect();
        for earlier in earlier {
            self.abort_operation(index, at, earlier, &error);
        }
        VolumeOperation {
            id,
            spec,
            release: None,
            release_number: None,
            requested_at: at,
            phase,
            since: at,
            is_prepared: false,
            is_cancelled: false,
            members,
            move_id: None,
            replaced: BTreeSet::new(),
            transferred: (0, 0),
            warnings: Vec::new(),
            error: None,
            failure: None,
            error_kind: None,
        }
    }

    pub(super) fn sharing_volumes(
        &self,
        work: &Work,
    ) -> impl Iterator<Item = &Arc<VolumeOperation>> {
        let volumes = work.volumes();
        self.active_operations()
            .filter(move |it| !it.spec.work.volumes().is_disjoint(&volumes))
    }

    /// A failover may wait for a replica that is never promoted, and a restore is then the remedy.
    fn check_no_operation(&self, work: &Work) -> Result<(), Rejected> {
        let busy = self.sharing_volumes(work).find(|it| {
            it.phase < OperationPhase::Starting && !matches!(it.spec.work, Work::Failover { .. })
        });
        let Some(busy) = busy else {
            return Ok(());
        };
        let shared = &busy.spec.work.volumes() & &work.volumes();
        let name = shared.first().map_or("", String::as_str);
        Err(volume_error(name, in_progress(busy)))
    }

    fn check_no_blocking_operation(&self, stack: &str) -> Result<(), Rejected> {
        let mut operations = self.active_operations();
        match operations.find(|it| it.blocks_releases() && it.spec.stacks.contains(stack)) {
            Some(busy) => Err(conflict(format!("stack {stack}: {}", in_progress(busy)))),
            None => Ok(()),
        }
    }

    /// Makes way for a release, or refuses it.
    pub(in crate::apply) fn yield_to_release(
        &mut self,
        index: u64,
        at: Timestamp,
        stack: &str,
    ) -> Result<(), Rejected> {
        self.check_no_blocking_operation(stack)?;
        let starting = self
            .active_operations()
            .filter(|it| it.phase == OperationPhase::Starting && it.spec.stacks.contains(stack));
        for id in starting.map(|it| it.id).collect::<Vec<_>>() {
            let error = "a release began before its services were back";
            self.abort_operation(index, at, id, error);
        }
        Ok(())
    }

    fn cancel_operation(&mut self, index: u64, at: Timestamp, id: u64) -> Applied {
        let Some(operation) = self.operations.get(&id) else {
            return Err(conflict(format!("operation {id} is not in progress")));
        };
        let mut operation = VolumeOperation::clone(operation);
        let is_moving = |id: &u64| self.volume_moves.contains_key(id);
        let error = format!("the {} was cancelled", operation.spec.work.noun());
        if let Some(move_id) = operation.move_id.filter(is_moving) {
            self.abandon_move(index, at, move_id, &error);
        } else if operation.phase == OperationPhase::Starting {
            operation
                .error
                .get_or_insert(format!("{error} before its services were back"));
            self.end_operation(index, at, &mut operation);
        } else if operation.phase < OperationPhase::Working
            || matches!(operation.spec.work, Work::Failover { .. })
        {
            self.finish_work(index, at, &mut operation, Some(error));
        }
        operation.is_cancelled = true;
        self.put_operation(index, operation);
        Ok(Reply::Written { version: id })
    }

    pub(in crate::apply) fn advance_operation(
        &mut self,
        index: u64,
        at: Timestamp,
        id: u64,
        step: OperationStep,
    ) {
        use OperationPhase::{Preparing, Starting, Stopping, Waiting, Working};
        let Some(stored) = self.operations.get(&id).cloned() else {
            return;
        };
        let mut operation = VolumeOperation::clone(&stored);
        match (stored.phase, step) {
            (_, OperationStep::Progress { done, total }) => {
                operation.transferred = (done, total);
                // No plan and no assignment depends on it.
                return drop(self.operations.insert(id, Arc::new(operation)));
            }
            (_, OperationStep::Warn(text)) => {
                if operation.warnings.len() < WARNINGS_MAX && !operation.warnings.contains(&text) {
                    operation.warnings.push(text);
                }
            }
            (Waiting, OperationStep::Begin) if stored.spec.drain.is_some() => {
                self.begin_queued_move(index, at, &mut operation);
            }
            (Waiting, OperationStep::Begin) => operation.phase = Preparing,
            (Preparing, OperationStep::Prepared) => operation.is_prepared = true,
            (Preparing | Stopping, OperationStep::Retry) => {
                self.prepare_again(index, at, &mut operation);
            }
            // A restore may have replaced a volume already.
            (Working, OperationStep::Retry) if stored.move_id.is_some() => {
                self.prepare_again(index, at, &mut operation);
            }
            (Preparing, OperationStep::Stop(members))
                if stored.is_prepared || stored.move_id.is_some() =>
            {
                self.begin_stopping(index, at, &mut operation, members);
            }
            (Stopping, OperationStep::Turn(MemberStage::Held, services)) => {
                self.turn(index, at, &mut operation, MemberStage::Held, &services);
            }
            (Starting, OperationStep::Turn(stage, services)) if stage > MemberStage::Held => {
                self.turn(index, at, &mut operation, stage, &services);
                operation.since = at;
            }
            (Stopping, OperationStep::Work) => operation.phase = Working,
            (
                Working,
                OperationStep::Replaced {
                    volume,
                    is_replaced,
                },
            ) => {
                operation.replaced.remove(&volume);
                operation.replaced.extend(is_replaced.then_some(volume));
            }
            (Waiting | Preparing | Stopping | Working, OperationStep::Finish { error }) => {
                self.finish_work(index, at, &mut operation, error);
            }
            (Waiting | Preparing | Stopping | Working, OperationStep::Fail { error, kind }) => {
                operation.error_kind = (!stored.is_cancelled).then_some(kind);
                self.finish_work(index, at, &mut operation, Some(error));
            }
            (Working, OperationStep::Abandon { error, uncertain }) => {
                operation.replaced.extend(uncertain);
                self.finish_work(index, at, &mut operation, Some(error));
            }
            (Starting, OperationStep::AcceptCopy) => self.accept_copy(index, at, &operation),
            (Starting, OperationStep::End { error, failure }) => {
                operation.error = join(operation.error.take(), error);
                operation.failure = operation.failure.take().or(failure);
                self.end_operation(index, at, &mut operation);
            }
            (Starting, OperationStep::Return { error, failure }) => {
                operation.failure = Some(failure);
                self.move_back(index, at, &mut operation, error);
            }
            _ => return,
        }
        self.continue_drain(index, at, &mut operation);
        if operation.phase != stored.phase {
            operation.since = at;
        }
        self.put_operation(index, operation);
    }

    fn begin_stopping(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
        members: Members,
    ) {
        operation.phase = OperationPhase::Stopping;
        operation.transferred = (0, 0);
        // Those of an earlier attempt ran before the operation, whatever has become of them since.
        for (id, member) in members.services {
            operation.members.services.entry(id).or_insert(member);
        }
        for pod in &members.pods {
            // One that is gone needs no deletion.
            let _ = self.remove_task(index, at, *pod, false, false);
        }
        operation.members.pods = members.pods;
    }

    fn prepare_again(&mut self, index: u64, at: Timestamp, operation: &mut VolumeOperation) {
        for (id, member) in &mut operation.members.services {
            if member.stage == MemberStage::Held && member.role != MemberRole::Repeated {
                self.revive(index, at, *id);
            }
            member.stage = MemberStage::Running;
        }
        operation.phase = OperationPhase::Preparing;
        operation.is_prepared = false;
    }

    pub(super) fn finish_work(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
        error: Option<String>,
    ) {
        let succeeded = error.is_none();
        operation.error = join(operation.error.take(), error);
        operation.phase = OperationPhase::Starting;
        operation.since = at;
        operation.transferred = (0, 0);
        let release = operation.release.take().filter(|_| succeeded);
        let mut repeated = BTreeSet::new();
        let freed = self.track_copy(operation);
        if let Some(restore) = operation.spec.work.restore()
            && !operation.replaced.is_empty()
        {
            let (first, mut rerun) = (restore.first.clone(), restore.rerun.clone());
            // The volumes may be of different times.
            if !succeeded && restore.volumes.len() > 1 && first.is_empty() {
                (operation.members.services).retain(|_, it| it.role != MemberRole::Repeated);
                let members = BTreeSet::from_iter(operation.members.services.keys().copied());
                self.keep_stopped(index, at, operation, &members);
                return self.end_operation(index, at, operation);
            }
            for volume in restore.volumes.iter().filter(|_| succeeded) {
                self.record_source(at, volume);
            }
            let stacks = operation.spec.stacks.iter();
            for stack in stacks.filter(|_| succeeded && restore.stops_stacks) {
                self.note_restored_data(stack);
            }
            if let Some(release) = release {
                match self.begin_own_release(index, at, operation, &release) {
                    Ok(()) => rerun.clone_from(&release.rerun),
                    Err(rejected) => {
                        operation.error = Some(format!(
                            "the data was restored, but the stack kept its release: {rejected}"
                        ));
                    }
                }
            }
            // Nothing would prepare the data, so no server may start on it.
            if !first.is_empty() && operation.error.is_some() {
                (operation.members.services).retain(|_, it| it.role != MemberRole::Repeated);
                return self.end_operation(index, at, operation);
            }
            self.hold_for_start(index, at, operation, &freed);
            repeated = &rerun | &first;
        }
        let members = &mut operation.members.services;
        members.retain(|id, it| it.role != MemberRole::Repeated || repeated.contains(id));
        for id in repeated {
            let member = members.entry(id);
            member.or_insert(Member::new(MemberRole::Repeated));
        }
        if members.is_empty() && operation.release_number.is_none() {
            operation.phase = OperationPhase::Ended;
        }
    }

    /// What the release writes starts in its turn too, and what it removes does not start again.
    fn begin_own_release(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
        release: &OperationRelease,
    ) -> Result<(), Rejected> {
        let mut commit = commit_of(release)?;
        let mut started = BTreeSet::new();
        for effect in &mut commit.effects {
            started.extend(self.started_by(effect));
            // The autoscaler, or the release that was superseded, may have written the spec since.
            if let Op::UpdateService { id, version, .. } = effect
                && let Some(service) = self.service(*id)
                && (service.was_rolled_back() || service.spec.autoscale().is_some())
            {
                *version = service.meta.version;
            }
        }
        *self = self.with_release(index, at, &commit, &mut |_, _| Ok::<_, Rejected>(()))?;
        if let Some(begun) = self.newest_release_mut(&commit.stack) {
            begun.has_restored_data = true;
        }
        let active = self.active_release(&commit.stack);
        operation.release_number = active.map(|it| it.release.number);
        let members = &mut operation.members.services;
        for service in started.into_iter().filter_map(|id| self.service(id)) {
            if !service.is_skipped() && !service.stopped {
                let held = Member {
                    role: MemberRole::Stopped,
                    stage: MemberStage::Held,
                    is_down: true,
                    is_awaited: service.spec.schedule().is_none(),
                };
                members.insert(service.id, held);
            }
        }
        for (id, member) in members {
            member.is_awaited &= !commit.removals.contains(&StackObject::Service(*id));
        }
        Ok(())
    }

    /// Returns the service to which an operation of a release may give new tasks. One that has finished
    /// stays so if only its labels or policies change.
    fn started_by(&self, effect: &Op) -> Option<ServiceId> {
        if let Op::SteerService { id, .. } | Op::RunJob { id, .. } = effect {
            return Some(*id);
        }
        let (id, spec) = effect.written_service()?;
        let stays_finished = self.service(id).is_some_and(|old| {
            self.has_finished(old) && !self.must_run(old) && !old.is_redeployed_by(spec)
        });
        (!stays_finished).then_some(id)
    }

    fn turn(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
        stage: MemberStage,
        services: &BTreeSet<ServiceId>,
    ) {
        for (id, member) in &mut operation.members.services {
            if !services.contains(id) || member.stage >= stage {
                continue;
            }
            if stage > MemberStage::Held && member.stage <= MemberStage::Held {
                match member.role {
                    MemberRole::Repeated => self.repeat(index, at, *id),
                    _ => self.revive(index, at, *id),
                }
            }
            member.stage = stage;
        }
    }

    /// Gives a new task to each slot that has none, whatever the restart policy is.
    fn revive(&mut self, index: u64, at: Timestamp, id: ServiceId) {
        let newest = self.newest_tasks(id);
        let is_idle = newest.values().any(|it| !it.is_wanted() || it.has_ended());
        if let Some(service) = self.service(id).filter(|it| is_idle && !it.stopped) {
            let mut service = Service::clone(service);
            service.started_at = Some(at);
            service.meta.write(index, at);
            self.put_service(index, service);
        }
    }

    fn repeat(&mut self, index: u64, at: Timestamp, id: ServiceId) {
        let Some(service) = self.service(id).filter(|it| !it.stopped) else {
            return;
        };
        if service.job.is_some() {
            // Only a job with a schedule can refuse a run.
            let _ = self.run_job(index, at, id, RequestId::from_bits(index.into()));
        } else {
            let mut service = Service::clone(service);
            start_restart(&mut service, index, at);
            service.meta.write(index, at);
            self.put_service(index, service);
        }
    }

    fn end_operation(&mut self, index: u64, at: Timestamp, operation: &mut VolumeOperation) {
        let members = operation.members.services.iter();
        let held = members.filter(|(_, it)| it.stage <= MemberStage::Held);
        let held: BTreeSet<ServiceId> = held.map(|(id, _)| *id).collect();
        let has_first = (operation.spec.work.restore()).is_some_and(|it| !it.first.is_empty());
        if has_first && operation.error.is_some() && !operation.replaced.is_empty() {
            self.keep_stopped(index, at, operation, &held);
        }
        self.turn(index, at, operation, MemberStage::Released, &held);
        operation.phase = OperationPhase::Ended;
        operation.since = at;
    }

    /// The data may still have what the jobs were to remove from it.
    fn keep_stopped(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
        held: &BTreeSet<ServiceId>,
    ) {
        let mut names = Vec::new();
        let mut stopped = BTreeSet::new();
        for id in held {
            let member = operation.members.services.get(id);
            let was_stopped = member.is_some_and(|it| it.role == MemberRole::Stopped);
            let service = self.service(*id);
            let runs_on = |it: &Service| it.job.is_none() || it.spec.schedule().is_some();
            if let Some(service) = service.filter(|it| was_stopped && runs_on(it)) {
                let mut service = Service::clone(service);
                names.push(service.name().to_owned());
                stopped.insert(*id);
                service.stopped = true;
                service.meta.write(index, at);
                self.put_service(index, service);
            }
        }
        let stack = operation.spec.stacks.first();
        let stack = stack.filter(|it| self.unprepared_copy(it).is_some());
        let until = match stack.and_then(|it| self.unprepared_copies.get_mut(it)) {
            Some(copy) => {
                Arc::make_mut(copy).stopped.extend(stopped);
                "a copy or a restore succeeds, because the copied data is not prepared"
            }
            None => "`swarmr service start`",
        };
        let note = (!names.is_empty()).then(|| {
            format!(
                "these services stay stopped until {until}: {}",
                names.join(", ")
            )
        });
        operation.error = join(operation.error.take(), note);
    }

    /// The data is copied back, because a task may have written to it.
    fn move_back(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
        error: String,
    ) {
        // A move's ID is its log index, so one entry can start only one move.
        if self.volume_moves.contains_key(&index) {
            return;
        }
        if let Work::Move { volumes, from, to } = &mut operation.spec.work
            && let Some(name) = volumes.first()
            && self.start_move(index, at, name, *from).is_ok()
            && let Some(started) = self.volume_moves.get_mut(&index)
        {
            let reason = format!("{error}, so the volume was moved back");
            Arc::make_mut(started).return_reason = Some(reason.clone());
            std::mem::swap(from, to);
            operation.move_id = Some(index);
            operation.error = Some(reason);
            self.prepare_again(index, at, operation);
        } else {
            operation.error = Some(error);
            self.end_operation(index, at, operation);
        }
    }

    /// Ends an operation without waiting for its members.
    fn abort_operation(&mut self, index: u64, at: Timestamp, id: u64, error: &str) {
        let Some(operation) = self.operations.get(&id) else {
            return;
        };
        let mut operation = VolumeOperation::clone(operation);
        if operation.phase < OperationPhase::Starting {
            self.finish_work(index, at, &mut operation, Some(error.to_owned()));
        }
        operation.error.get_or_insert_with(|| error.to_owned());
        self.end_operation(index, at, &mut operation);
        self.put_operation(index, operation);
    }

    /// Fails the work that a manager was doing for a client's stream.
    pub(in crate::apply) fn abandon_work_of(&mut self, index: u64, manager: NodeId) {
        let at = self.clock;
        let abandoned = self
            .active_operations()
            .filter(|it| it.spec.manager == Some(manager) && it.phase < OperationPhase::Starting);
        for stored in abandoned.cloned().collect::<Vec<_>>() {
            let mut operation = Arc::unwrap_or_clone(stored);
            let mut error = "the manager that relayed the archive has stopped".to_owned();
            if operation.phase == OperationPhase::Working && operation.spec.work.restore().is_some()
            {
                error.push_str(", and the volume may have its old content or the archive's");
                operation.replaced = operation.spec.work.volumes();
            }
            self.finish_work(index, at, &mut operation, Some(error));
            self.put_operation(index, operation);
        }
    }

    /// A state that is behind the disks must not repeat a restore or a job.
    pub(in crate::apply) fn abort_operations(&mut self, index: u64, at: Timestamp) {
        for stored in self.active_operations().cloned().collect::<Vec<_>>() {
            let mut operation = Arc::unwrap_or_clone(stored);
            let id = operation.id;
            operation.replaced.clear();
            (operation.members.services).retain(|_, it| it.role != MemberRole::Repeated);
            self.put_operation(index, operation);
            self.abort_operation(index, at, id, "the cluster's state was restored");
        }
    }

    pub(super) fn put_operation(&mut self, index: u64, mut operation: VolumeOperation) {
        let id = operation.id;
        let earlier = self.operations.remove(&id);
        if operation.spec.work.restore().is_some() && (earlier.is_none() || operation.has_ended()) {
            // Assignments name the snapshots that restores use.
            self.touched.mark_all_assignments(index);
        }
        let members = earlier.iter().flat_map(|it| it.members.services.keys());
        for service in members.chain(operation.members.services.keys()) {
            if self.services.contains_key(service) {
                self.touched.service(*service, index);
            }
        }
        for name in operation.spec.work.volumes() {
            self.touch_volume_users(index, &name);
        }
        if !operation.has_ended() {
            return drop(self.operations.insert(id, Arc::new(operation)));
        }
        operation.release = None;
        // The newest stays, because the next ID follows from it.
        if self.ended_operations.len() >= ENDED_MAX
            && let Some(oldest) = self.ended_operations.keys().next().copied()
        {
            self.ended_operations.remove(&oldest);
        }
        self.ended_operations.insert(id, Arc::new(operation));
    }
}

impl From<FailoverPlan> for GroupFailover {
    fn from(plan: FailoverPlan) -> Self {
        Self {
            volumes: plan.volumes,
            from: plan.from,
            to: plan.to,
            snapshot_at: plan.snapshot_at,
        }
    }
}

fn in_progress(operation: &VolumeOperation) -> String {
    format!(
        "a {} is in progress. Wait, or run `swarmr operation cancel {}`",
        operation.spec.work.noun(),
        operation.id
    )
}

fn commit_of(release: &OperationRelease) -> Result<ReleaseCommit, Rejected> {
    let unreadable = || conflict("the release of the restore cannot be decoded".to_owned());
    release.commit().ok_or_else(unreadable)
}

const fn conflict(problem: String) -> Rejected {
    Rejected::Conflict { problem }
}

fn join(first: Option<String>, second: Option<String>) -> Option<String> {
    match (first, second) {
        (Some(first), Some(second)) => Some(format!("{first}; {second}")),
        (first, second) => first.or(second),
    }
}
