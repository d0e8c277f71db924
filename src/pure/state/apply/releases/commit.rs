//! Begins a release: applies all of its changes in one log entry, and records how to undo them.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, OperationId, ServiceId, ServiceSpec, Timestamp};

use crate::State;
use crate::apply::Applied;
use crate::apply::files::Renewal;
use crate::apply::replay::level5;
use crate::command::{Op, ReleaseCommit, ReleaseStep, Reply};
use crate::encoding::codec;
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::release::Release;
use crate::objects::release_progress::{
    Baseline, ReleaseProgress, SavedService, StackObject, UndoLog, contend_for_host_port,
};
use crate::objects::selector::route_id;
use crate::objects::service::{Previous, Service};

/// The number of commits that can be staged at once.
const STAGED_MAX: usize = 4;
/// A staged commit that has had no new part for this long has lost its proposer.
const STAGED_EXPIRY: Nanos = Nanos::from_secs(120);

impl State {
    pub(in crate::apply) fn advance_release(
        &mut self,
        index: u64,
        at: Timestamp,
        step: ReleaseStep,
    ) -> Applied {
        let commit = match step {
            ReleaseStep::Commit(commit) => commit,
            ReleaseStep::Stage { id, number, part } => return self.stage(at, id, number, part),
            ReleaseStep::CommitStaged { id, stack, .. } => {
                self.take_staged(id).ok_or_else(|| stale(&stack))?
            }
            ReleaseStep::Finish {
                stack,
                index: began,
                verdict,
            } => {
                if self
                    .active_release(&stack)
                    .is_some_and(|it| it.progress.index == began)
                {
                    self.finish_release(index, at, &stack, verdict);
                    // Assignments specify which tasks belong to a running release.
                    self.touched.mark_all_assignments(index);
                }
                return Ok(Reply::Done);
            }
            ReleaseStep::RecordRoutes {
                stack,
                index: began,
                service,
                results,
            } => {
                if let Some(release) = self.newest_release_mut(&stack)
                    && let Some(progress) = &mut release.progress
                    && progress.index == began
                {
                    let recorded = &mut Arc::make_mut(progress).route_results;
                    recorded.entry(service).or_default().extend(results);
                }
                return Ok(Reply::Done);
            }
        };
        self.check_stack_unchanged(&commit)?;
        let mut next = self.with_release(index, at, &commit, &mut |_, _| Ok::<_, Rejected>(()))?;
        next.yield_to_release(index, at, &commit.stack)?;
        // A rotation starts nothing, and may be urgent.
        if !commit.is_rotation {
            next.check_stack_prepared(&commit.stack)?;
        }
        *self = next;
        self.drop_expired_stages(at);
        Ok(Reply::Written { version: index })
    }

    /// Returns the state that a commit would lead to. `check` sees each of its operations with the state
    /// that it applies to, so that it can authorize them as if they were separate.
    pub fn simulate_release<E: From<Rejected>>(
        &self,
        commit: &ReleaseCommit,
        check: &mut dyn FnMut(&Op, &Self) -> Result<(), E>,
    ) -> Result<Self, E> {
        let next = self.with_release(self.index + 1, self.clock + Nanos(1), commit, check)?;
        for object in &commit.removals {
            check(&object.removal(), &next)?;
        }
        Ok(next)
    }

    pub(in crate::apply) fn with_release<E: From<Rejected>>(
        &self,
        index: u64,
        at: Timestamp,
        commit: &ReleaseCommit,
        check: &mut dyn FnMut(&Op, &Self) -> Result<(), E>,
    ) -> Result<Self, E> {
        let stack = &commit.stack;
        let progress = self.initial_progress(index, at, commit);
        let mut next = self.clone();
        next.index = index;
        next.end_release(stack, at);
        // Removing the only service must not remove the history.
        let history = next.releases.remove(stack);
        for effect in &commit.effects {
            next.free_claims_of(effect);
        }
        let written: BTreeSet<ServiceId> = commit.written_services().map(|(id, _)| id).collect();
        for effect in &commit.effects {
            check(effect, &next)?;
            let predecessors = next.free_obsolete_claims(effect, &commit.removals);
            next.apply_release_effect(index, at, effect.clone(), &written, commit.is_rotation)?;
            for id in predecessors {
                next.index_service(id, None);
            }
        }
        next.inherit_addresses(index, self.stack_services(stack));
        next.inherit_released_addresses(index, stack);
        next.releases.extend(history.map(|it| (stack.clone(), it)));
        let mut skipped = progress.obsolete_migrations.clone();
        skipped.extend(&commit.skipped);
        if commit.skips_migrations {
            skipped.extend(written.iter().filter(|id| {
                next.service(**id)
                    .is_some_and(|it| level5::is_skipped_by_rollback(&next, it, &it.spec))
            }));
        }
        for id in skipped {
            next.skip_migration(index, at, id);
        }
        if !commit.is_rotation {
            next.note_attempt(stack);
        }
        let mut release = Release {
            meta: Meta::new(index, at),
            author: commit.author.clone(),
            is_rotation: commit.is_rotation,
            snapshot: commit.snapshot.clone(),
            progress: Some(Arc::new(progress)),
            ..next.capture_release(stack, commit.origin.clone(), commit.inputs.clone())?
        };
        let stays = |object| !commit.removals.contains(&object);
        release
            .services
            .retain(|it| stays(StackObject::Service(it.id)));
        release
            .selector_services
            .retain(|it| stays(StackObject::SelectorService(it.name.clone())));
        release
            .network_policies
            .retain(|it| stays(StackObject::NetworkPolicy(it.name.clone())));
        next.push_release(stack.clone(), release);
        Ok(next)
    }

    pub(in crate::apply) fn check_stack_unchanged(
        &self,
        commit: &ReleaseCommit,
    ) -> Result<(), Rejected> {
        let ReleaseCommit { stack, seen, .. } = commit;
        let is_gone = |object: &StackObject| matches!(object, StackObject::Service(id) if self.service(*id).is_none());
        if self
            .newest_release(stack)
            .is_some_and(|it| it.meta.version > *seen)
            || self.stack_services(stack).any(|it| it.spec_written > *seen)
            || commit.removals.iter().any(is_gone)
        {
            return Err(stale(stack));
        }
        let removals: Vec<Op> = commit.removals.iter().map(StackObject::removal).collect();
        let mut ops = commit.effects.iter().chain(&removals);
        ops.try_for_each(|op| self.check_unchanged(op, *seen))
    }

    fn initial_progress(
        &self,
        index: u64,
        at: Timestamp,
        commit: &ReleaseCommit,
    ) -> ReleaseProgress {
        // A release that is superseded has not shown that it works, so a rollback goes back past it.
        let superseded = self.active_release(&commit.stack).map(|it| it.progress);
        let mut undo = superseded.map(|it| it.undo.clone()).unwrap_or_default();
        let mut changed = superseded.map(|it| it.changed.clone()).unwrap_or_default();
        let mut baseline = commit.baseline.clone();
        if let Some(superseded) = superseded {
            // What that release has changed is judged by the time before both.
            let Baseline { running, broken } = &superseded.baseline;
            for (ids, earlier) in [
                (&mut baseline.running, running),
                (&mut baseline.broken, broken),
            ] {
                ids.retain(|id| !superseded.changed.contains(id));
                ids.extend(earlier.intersection(&superseded.changed));
            }
        }
        for effect in &commit.effects {
            self.record_undo(&mut undo, effect, at);
            if let Op::CreateService { id, .. }
            | Op::UpdateService { id, .. }
            | Op::SteerService { id, .. }
            | Op::RunJob { id, .. } = effect
            {
                changed.insert(*id);
            }
        }
        ReleaseProgress {
            since: at,
            stack: commit.stack.clone(),
            index,
            always_rolls_back: commit.always_rolls_back,
            timeout: commit.timeout,
            changed,
            obsolete_migrations: self.migrations_among(&commit.removals),
            removals: commit.removals.clone(),
            undo,
            baseline,
            route_results: superseded
                .map(|it| it.route_results.clone())
                .unwrap_or_default(),
        }
    }

    pub(super) fn migrations_among(&self, objects: &[StackObject]) -> BTreeSet<ServiceId> {
        let services = objects.iter().filter_map(|object| match object {
            StackObject::Service(id) => self.service(*id),
            _ => None,
        });
        services
            .filter(|it| self.is_migration(it))
            .map(|it| it.id)
            .collect()
    }

    fn record_undo(&self, undo: &mut UndoLog, effect: &Op, at: Timestamp) {
        let mut save_selector = |name: &String| {
            let spec = self.selector_service(name).map(|it| it.spec.clone());
            undo.selector_services.entry(name.clone()).or_insert(spec);
        };
        let mut save_policy = |name: &String| {
            let spec = self.network_policy(name).map(|it| it.spec.clone());
            undo.network_policies.entry(name.clone()).or_insert(spec);
        };
        match effect {
            Op::CreateService { spec, .. } => {
                undo.services.entry(spec.name.clone()).or_insert(None);
            }
            Op::UpdateService { id, .. } | Op::RemoveService { id } => {
                if let Some(service) = self.service(*id) {
                    let entry = undo.services.entry(service.name().to_owned());
                    entry.or_insert_with(|| Some(self.save_service(service, at)));
                }
            }
            Op::WriteSelectorService { spec, .. } => save_selector(&spec.name),
            Op::RemoveSelectorService { name } => save_selector(name),
            Op::WriteNetworkPolicy { spec, .. } => save_policy(&spec.name),
            Op::RemoveNetworkPolicy { name } => save_policy(name),
            Op::RenewSecret { former, id, .. } => {
                let saved = undo
                    .secrets
                    .remove(former)
                    .or_else(|| self.secrets.all.get(former).cloned());
                undo.secrets.extend(saved.map(|it| (*id, it)));
            }
            Op::RenewConfig { former, id, .. } => {
                let saved = undo
                    .configs
                    .remove(former)
                    .or_else(|| self.configs.all.get(former).cloned());
                undo.configs.extend(saved.map(|it| (*id, it)));
            }
            _ => {}
        }
    }

    /// Saves the current spec, or the last one that worked if an update to it has not.
    fn save_service(&self, service: &Service, at: Timestamp) -> SavedService {
        let is_unproven = service.rollout.as_ref().is_some_and(|it| it.is_update())
            && self.health_of(service, at) != Some(true);
        let earlier = service.rollback_target().filter(|_| is_unproven);
        SavedService {
            id: service.id,
            target: earlier.unwrap_or_else(|| Previous {
                spec: service.spec.clone(),
                spec_version: service.spec_version,
            }),
            logins: service.logins.clone(),
        }
    }

    /// Frees the ports and routes that an operation is going to give up, so that those before it are checked
    /// against the final state. The indexes are incomplete until the operation has been applied.
    fn free_claims_of(&mut self, effect: &Op) {
        if let Some((id, spec)) = effect.written_service() {
            self.free_claims(id, spec);
        } else if let Op::WriteSelectorService { spec, .. } = effect {
            self.unindex_routes_except(route_id(&spec.name), &spec.routes);
        }
    }

    /// Lets an operation repeat the routes and mesh ports of services that stay only until the release has
    /// succeeded, and change the certificates of their hosts. Returns those services, which must be indexed
    /// again after it.
    fn free_obsolete_claims(&mut self, effect: &Op, removals: &[StackObject]) -> Vec<ServiceId> {
        let Some((_, spec)) = effect.written_service() else {
            return Vec::new();
        };
        let taken_routes = self.effective_routes(spec);
        let mut predecessors = Vec::new();
        for object in removals {
            let StackObject::Service(id) = *object else {
                continue;
            };
            let Some(old) = self.service(id).map(|service| service.spec.clone()) else {
                continue;
            };
            let mut routes = self.route_index.routes_of(id).to_vec();
            routes.retain(|route| {
                let mut same_host = taken_routes.iter().filter(|new| new.host == route.host);
                same_host.all(|new| {
                    new.address() != route.address()
                        && new.certificate_source() == route.certificate_source()
                })
            });
            let mut ports = old.ports().to_vec();
            if old.stack() == spec.stack() && !contend_for_host_port(&old, spec) {
                ports.retain(|port| {
                    let key = (port.protocol, port.published_port);
                    let mut taken = spec.ports().iter();
                    taken.all(|new| (new.protocol, new.published_port) != key)
                });
            }
            if routes != self.route_index.routes_of(id) || ports != old.ports() {
                self.unindex_routes_except(id, &routes);
                self.unindex_ports_except(id, &ports);
                predecessors.push(id);
            }
        }
        predecessors
    }

    pub(super) fn free_claims(&mut self, id: ServiceId, next: &ServiceSpec) {
        self.unindex_ports_except(id, next.ports());
        self.unindex_routes_except(id, &next.routes());
    }

    /// `written` has the services whose specs the release writes itself.
    fn apply_release_effect(
        &mut self,
        index: u64,
        at: Timestamp,
        effect: Op,
        written: &BTreeSet<ServiceId>,
        is_rotation: bool,
    ) -> Applied {
        match effect {
            // New content from the stack's files is no rotation, so the old one may return.
            Op::RenewSecret {
                former,
                version,
                id,
                spec,
            } => {
                let renewal = Renewal {
                    former,
                    version,
                    id,
                    spec: *spec,
                    except: written.clone(),
                    revokes: is_rotation,
                };
                let applied = self.renew_file(index, at, |state| &mut state.secrets, renewal);
                applied.inspect(|_| self.secret_written(index, id))
            }
            Op::RenewConfig {
                former,
                version,
                id,
                spec,
            } => {
                let renewal = Renewal {
                    former,
                    version,
                    id,
                    spec: *spec,
                    except: written.clone(),
                    revokes: false,
                };
                self.renew_file(index, at, |state| &mut state.configs, renewal)
            }
            Op::CreateSecret { id, .. } => {
                let applied = self.try_execute(index, at, effect);
                applied.inspect(|_| self.secrets.inherit_revoked(id))
            }
            Op::CreateService { .. }
            | Op::UpdateService { .. }
            | Op::RemoveService { .. }
            | Op::SteerService { .. }
            | Op::RunJob { .. }
            | Op::DeleteTask { .. }
            | Op::CreateNetwork { .. }
            | Op::CreateLocalNetwork { .. }
            | Op::UpdateSecret { .. }
            | Op::CreateConfig { .. }
            | Op::UpdateConfig { .. }
            | Op::RemoveSecret { .. }
            | Op::RemoveConfig { .. }
            | Op::WriteSelectorService { .. }
            | Op::RemoveSelectorService { .. }
            | Op::WriteNetworkPolicy { .. }
            | Op::RemoveNetworkPolicy { .. } => self.try_execute(index, at, effect),
            _ => Err(Rejected::Invalid {
                field: "effect".to_owned(),
                problem: "a release cannot include this operation".to_owned(),
            }),
        }
    }

    pub(super) fn try_execute(&mut self, index: u64, at: Timestamp, op: Op) -> Applied {
        match self.execute_unless_owned(index, at, op) {
            Reply::Rejected(rejected) => Err(rejected),
            reply => Ok(reply),
        }
    }

    fn stage(
        &mut self,
        at: Timestamp,
        id: OperationId,
        number: u64,
        part: SecretPayload,
    ) -> Applied {
        self.drop_expired_stages(at);
        if !self.staged_commits.contains_key(&id) && self.staged_commits.len() >= STAGED_MAX {
            return Err(Rejected::Conflict {
                problem: "too many large releases are being written; try again in two minutes"
                    .to_owned(),
            });
        }
        let staged = Arc::make_mut(self.staged_commits.entry(id).or_default());
        staged.since = at;
        staged.parts.insert(number, part);
        Ok(Reply::Done)
    }

    fn drop_expired_stages(&mut self, at: Timestamp) {
        let staged = std::mem::take(&mut self.staged_commits).into_iter();
        self.staged_commits = staged
            .filter(|(_, it)| at - it.since < STAGED_EXPIRY)
            .collect();
    }

    /// Returns `None` if a part is missing.
    fn take_staged(&mut self, id: OperationId) -> Option<ReleaseCommit> {
        let staged = self.staged_commits.remove(&id)?;
        let mut bytes = Vec::new();
        for number in 0..staged.parts.len() as u64 {
            bytes.extend_from_slice(staged.parts.get(&number)?.expose());
        }
        codec::decode(&bytes).ok()
    }
}

fn stale(stack: &str) -> Rejected {
    Rejected::ConditionFailed {
        kind: Kind::Service,
        name: format!("{stack}_*"),
    }
}
