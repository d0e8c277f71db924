//! Decides when a node gives up its parts of stack snapshots.
//!
//! - A part stays while an operation uses its snapshot, or while it is being read.
//! - It goes once the state has dropped its snapshot, or has not recorded it within [`RECORD_WITHIN`].
//! - It goes when its stack has been removed for as long as deleted volumes are kept.
//! - On a low disk the oldest goes, before any deleted volume.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use swarmr_spec::Timestamp;
use swarmr_state::objects::stack_snapshot::AssignedSnapshot;

use crate::node::disk::Disk;
use crate::volumes::trash::{Entry, Trash};

/// The time that a manager has to record a snapshot, which includes the other nodes' flush.
pub(super) const RECORD_WITHIN: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(in crate::volumes) struct Retention {
    /// Those of the newest assignment that a leader sent to this process, or `None` before the first.
    assigned: Option<Vec<AssignedSnapshot>>,
    /// When each snapshot that is not assigned is deleted.
    deadlines: BTreeMap<String, Instant>,
}

impl Retention {
    /// Returns whether anything has changed.
    pub(super) fn assign(&mut self, snapshots: &[AssignedSnapshot]) -> bool {
        if self.assigned.as_deref() == Some(snapshots) {
            return false;
        }
        let previous = self.assigned.replace(snapshots.to_vec());
        for snapshot in previous.into_iter().flatten().filter(|it| it.is_recorded) {
            self.deadlines.insert(snapshot.id, Instant::now());
        }
        for snapshot in snapshots {
            self.deadlines.remove(&snapshot.id);
        }
        true
    }

    fn assigned(&self, id: &str) -> Option<&AssignedSnapshot> {
        self.assigned.iter().flatten().find(|it| it.id == id)
    }

    /// Until the first assignment, an operation may be using any part.
    pub(in crate::volumes) fn is_in_use(&self, entry: &Entry) -> bool {
        let is_pinned = entry.manifest.snapshot.as_ref().is_some_and(|id| {
            self.assigned.is_none() || self.assigned(id).is_some_and(|it| it.is_in_use)
        });
        is_pinned || entry.is_being_read()
    }

    /// Returns the parts that may be given up for their space, oldest first.
    pub(in crate::volumes) fn spare_parts(&self, trash: &Trash) -> Vec<Entry> {
        let entries = trash.entries().iter();
        let spare = entries.filter(|it| it.manifest.is_snapshot_only && !self.is_in_use(it));
        spare.cloned().collect()
    }

    /// Returns a part to give up now. The stacks that were removed until `expired_until` have expired.
    pub(in crate::volumes) fn next_due(
        &mut self,
        trash: &Trash,
        now: Instant,
        expired_until: Option<Timestamp>,
    ) -> Option<Entry> {
        let ids = trash.entries().iter();
        let ids = Vec::from_iter(ids.filter_map(|it| it.manifest.snapshot.as_ref()));
        self.deadlines.retain(|id, _| ids.contains(&id));
        for id in ids {
            if self.assigned.is_some() && self.assigned(id).is_none() {
                let deadline = now + RECORD_WITHIN;
                self.deadlines.entry(id.clone()).or_insert(deadline);
            }
        }
        let is_due = |id: &String| {
            let removed_at = self.assigned(id).and_then(|it| it.removed_at);
            self.deadlines.get(id).is_some_and(|at| *at <= now)
                || (removed_at.is_some() && removed_at <= expired_until)
        };
        let mut unused = trash.entries().iter().filter(|it| !self.is_in_use(it));
        let due = unused.find(|it| it.manifest.snapshot.as_ref().is_some_and(is_due));
        due.cloned().or_else(|| {
            let oldest = self.spare_parts(trash).into_iter().next();
            oldest.filter(|it| Disk::of(&it.data()).is_some_and(Disk::is_low))
        })
    }
}
