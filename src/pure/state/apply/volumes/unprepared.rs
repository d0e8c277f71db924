//! Records the copies that are not prepared, whose rules are in `objects/volume/unprepared.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{ServiceId, Timestamp};

use crate::State;
use crate::objects::node::Node;
use crate::objects::rejected::Rejected;
use crate::objects::release_progress::StackObject;
use crate::objects::service::Service;
use crate::objects::volume::{
    DeletedVolume, DeletionReason, Member, MemberRole, MemberStage, UnpreparedCopy, VolumeOperation,
};

impl State {
    /// Follows the end of a restore's work. Returns the services that an earlier copy need no longer keep
    /// stopped.
    pub(super) fn track_copy(&mut self, operation: &VolumeOperation) -> BTreeSet<ServiceId> {
        let mut freed = BTreeSet::new();
        let Some(restore) = operation.spec.work.restore() else {
            return freed;
        };
        let succeeded = operation.error.is_none();
        if restore.first.is_empty() {
            for volume in restore.volumes.iter().filter(|_| succeeded) {
                let bound = self.volume_node(&volume.volume);
                if bound.is_none_or(|it| it == volume.node) {
                    freed.extend(self.forget_unprepared(&volume.volume));
                }
            }
        } else if let Some(stack) = operation.spec.stacks.first()
            && !operation.replaced.is_empty()
        {
            let copy = self.unprepared_copies.entry(stack.clone()).or_default();
            let copy = Arc::make_mut(copy);
            copy.stack.clone_from(stack);
            copy.volumes.extend(operation.replaced.iter().cloned());
            freed.clone_from(&copy.stopped);
        }
        freed
    }

    /// Makes stopped services members, which start in their turn.
    pub(super) fn hold_for_start(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
        services: &BTreeSet<ServiceId>,
    ) {
        for id in services {
            let Some(service) = self.service(*id).filter(|it| it.stopped) else {
                continue;
            };
            let release = service.spec.stack().and_then(|it| self.active_release(it));
            if release.is_some_and(|it| it.progress.removals.contains(&StackObject::Service(*id))) {
                continue;
            }
            let held = Member {
                role: MemberRole::Stopped,
                stage: MemberStage::Held,
                is_down: true,
                is_awaited: service.spec.schedule().is_none(),
            };
            operation.members.services.insert(*id, held);
            let mut service = Service::clone(service);
            service.stopped = false;
            service.started_at = Some(at);
            service.meta.write(index, at);
            self.put_service(index, service);
        }
    }

    pub(super) fn accept_copy(&mut self, index: u64, at: Timestamp, operation: &VolumeOperation) {
        for name in &operation.replaced {
            self.forget_unprepared(name);
            // They may have the data as it was before the jobs.
            self.supersede_replicas(index, at, name);
        }
        self.touched.mark_all_assignments(index);
    }

    pub(super) fn forget_unprepared_if_gone(&mut self, name: &str) {
        if self.volume_node(name).is_none() && self.volume_copies(name).next().is_none() {
            self.forget_unprepared(name);
        }
    }

    /// Returns the services that were left stopped, if this was the copy's last volume.
    fn forget_unprepared(&mut self, name: &str) -> BTreeSet<ServiceId> {
        let has_volume = |it: &&Arc<UnpreparedCopy>| it.volumes.contains(name);
        let found = self.unprepared_copies.values().find(has_volume).cloned();
        let Some(copy) = found else {
            return BTreeSet::new();
        };
        let mut copy = Arc::unwrap_or_clone(copy);
        copy.volumes.remove(name);
        let freed = if copy.volumes.is_empty() {
            std::mem::take(&mut copy.stopped)
        } else {
            BTreeSet::new()
        };
        self.put_copy(copy);
        freed
    }

    fn put_copy(&mut self, copy: UnpreparedCopy) {
        if copy.volumes.is_empty() && copy.deleted.is_empty() {
            self.unprepared_copies.remove(&copy.stack);
        } else {
            self.unprepared_copies
                .insert(copy.stack.clone(), Arc::new(copy));
        }
    }

    /// Follows unprepared data into a node's trash and out of it. Must precede
    /// [`Self::forget_unprepared_if_gone`], because one report has both the removal and the retained data.
    pub(super) fn track_deleted_copies(&mut self, before: Option<&Node>, after: Option<&Node>) {
        fn retained(node: Option<&Node>) -> &[DeletedVolume] {
            node.map_or(&[], |it| it.description.deleted_volumes.retained.as_slice())
        }
        let old = retained(before);
        let new = retained(after);
        // A daemon that has just started lists nothing yet.
        let has_listed =
            |node: Option<&Node>| node.is_none_or(|it| it.description.volumes.is_some());
        if old == new || !has_listed(after) {
            return;
        }
        let lacks = |list: &[DeletedVolume], id: &str| list.iter().all(|it| it.id != id);
        for copy in Vec::from_iter(self.unprepared_copies.values().cloned()) {
            let mut deleted = copy.deleted.clone();
            deleted.retain(|id| lacks(old, id) || !lacks(new, id));
            let removed = new.iter().filter(|it| {
                it.reason != DeletionReason::Replaced
                    && copy.volumes.contains(&it.name)
                    && lacks(old, &it.id)
            });
            deleted.extend(removed.map(|it| it.id.clone()));
            if deleted != copy.deleted {
                self.put_copy(UnpreparedCopy {
                    deleted,
                    ..Arc::unwrap_or_clone(copy)
                });
            }
        }
    }

    /// The next copy's jobs could not run without what they depend on.
    pub(in crate::apply) fn check_may_start(&self, service: &Service) -> Result<(), Rejected> {
        let Some(stack) = service.spec.stack().filter(|_| service.stopped) else {
            return Ok(());
        };
        let mut jobs = (self.stack_services(stack)).filter(|it| it.spec.runs_on_copy());
        let is_needed = jobs.any(|job| {
            let mut dependencies = self.transitive_dependencies(job).into_iter();
            job.id == service.id || dependencies.any(|(_, it)| it.id == service.id)
        });
        if is_needed {
            return Ok(());
        }
        self.check_stack_prepared(stack)
    }
}
