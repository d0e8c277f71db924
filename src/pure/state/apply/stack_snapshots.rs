//! Records the snapshots of stacks, and drops the oldest.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use crate::State;
use crate::objects::stack_snapshot::{
    FirstAttempt, KEPT_COPIES, KEPT_SNAPSHOTS, KeptSnapshots, SnapshotCause, StackSnapshot,
};

impl State {
    /// Repeating it has no effect.
    pub(super) fn record_snapshot(&mut self, index: u64, at: Timestamp, snapshot: StackSnapshot) {
        let stack = snapshot.stack.clone();
        if self.stack_snapshot(&stack, &snapshot.id).is_some() {
            return;
        }
        let mut snapshots = self.stack_snapshots(&stack).to_vec();
        // Who may only copy a stack must not displace its other snapshots.
        let is_copy = snapshot.cause == SnapshotCause::Copied;
        let competes = |other: &StackSnapshot| (other.cause == SnapshotCause::Copied) == is_copy;
        let limit = if is_copy { KEPT_COPIES } else { KEPT_SNAPSHOTS };
        snapshots.push(snapshot);
        let in_use = self.snapshots_in_use();
        // Newer snapshots must not displace the way back from the last release.
        let before_release =
            (snapshots.iter()).rfind(|it| it.cause == SnapshotCause::BeforeRelease);
        let before_release = before_release.map(|it| it.id.clone());
        let last = self.stack_history(&stack).and_then(|it| it.last_change());
        let way_back = last.and_then(|it| it.snapshot.as_ref());
        let first_attempt = self.stack_snapshots.get(&stack);
        let first_attempt = first_attempt.and_then(|it| it.first_attempt.clone());
        let is_spare = |snapshot: &StackSnapshot| {
            competes(snapshot)
                && before_release.as_ref() != Some(&snapshot.id)
                && way_back != Some(&snapshot.id)
                && (first_attempt.as_ref()).is_none_or(|it| it.snapshot != snapshot.id)
                && in_use.iter().all(|(id, _)| *id != snapshot.id)
        };
        while snapshots.iter().filter(|it| competes(it)).count() > limit
            && let Some(oldest) = snapshots[..snapshots.len() - 1].iter().position(is_spare)
        {
            snapshots.remove(oldest);
        }
        let kept = KeptSnapshots {
            namespace: self.stack_namespace(&stack),
            stack: stack.clone(),
            // A first release may fail to create any service.
            removed_at: Some(at),
            restored_after: self.restored_after(&stack),
            first_attempt,
            snapshots,
        };
        self.drop_expired_snapshots(at);
        self.stack_snapshots.insert(stack, Arc::new(kept));
        self.touched.mark_all_assignments(index);
    }

    /// Records which row of unsuccessful releases precedes a release that is about to begin.
    pub(super) fn note_attempt(&mut self, stack: &str) {
        let last = self.stack_history(stack).and_then(|it| it.last_change());
        let unsuccessful = last.filter(|it| !it.has_succeeded()).cloned();
        let Some(kept) = self.stack_snapshots.get_mut(stack) else {
            return;
        };
        let kept = Arc::make_mut(kept);
        let Some(last) = unsuccessful else {
            kept.first_attempt = None;
            return;
        };
        // A restore ends a row.
        let is_in_row = |release: u64| release > kept.restored_after;
        if is_in_row(last.number)
            && (kept.first_attempt.as_ref()).is_none_or(|it| !is_in_row(it.release))
            && let Some(snapshot) = last.snapshot.clone()
        {
            let release = last.number;
            kept.first_attempt = Some(FirstAttempt { release, snapshot });
        }
    }

    pub(crate) fn restored_after(&self, stack: &str) -> u64 {
        let kept = self.stack_snapshots.get(stack);
        kept.map_or(0, |it| it.restored_after)
    }

    pub(super) fn note_restored_data(&mut self, stack: &str) {
        let newest = self.newest_release(stack).map_or(0, |it| it.number);
        if let Some(kept) = self.stack_snapshots.get_mut(stack) {
            Arc::make_mut(kept).restored_after = newest;
        }
    }

    /// Starts the retention of a stack's snapshots if it has lost its last service.
    pub(super) fn retire_snapshots(&mut self, index: u64, at: Timestamp, stack: &str) {
        if self.stack_snapshots.contains_key(stack)
            && self.stack_services(stack).next().is_none()
            && let Some(kept) = self.stack_snapshots.get_mut(stack)
        {
            Arc::make_mut(kept).removed_at = Some(at);
            self.touched.mark_all_assignments(index);
        }
    }

    /// Unlinks a stack's snapshots from a history that has ended, because its numbers start again.
    pub(super) fn forget_snapshot_releases(&mut self, stack: &str) {
        if let Some(kept) = self.stack_snapshots.get_mut(stack) {
            let kept = Arc::make_mut(kept);
            kept.restored_after = 0;
            kept.first_attempt = None;
            for snapshot in &mut kept.snapshots {
                snapshot.release = None;
            }
        }
    }

    /// Nodes delete the parts by themselves, so this only has to bound the records.
    fn drop_expired_snapshots(&mut self, at: Timestamp) {
        let Some(retention) = self.cluster().map(|it| it.spec.volume_retention()) else {
            return;
        };
        let expired = self.stack_snapshots.values().filter(|kept| {
            let removed_at = self.stack_removed_at(kept);
            removed_at.is_some_and(|removed_at| at - removed_at >= retention)
        });
        for stack in Vec::from_iter(expired.map(|kept| kept.stack.clone())) {
            self.stack_snapshots.remove(&stack);
        }
    }
}
