//! Which specs the tasks of one node use. This determines the node's files, registry credentials
//! and local networks without a visit to each task.

use std::collections::BTreeMap;

use super::tasks::SpecKey;
use crate::objects::task::{DesiredState, Task, TaskState};

/// The number of tasks per spec. Specs without tasks have no entry.
#[derive(Debug, Default)]
pub(super) struct SpecCounts {
    all: BTreeMap<SpecKey, usize>,
    live: BTreeMap<SpecKey, usize>,
    waiting: BTreeMap<SpecKey, usize>,
}

impl SpecCounts {
    pub(super) fn add(&mut self, task: &Task) {
        for counts in self.counters_for(task) {
            *counts.entry((task.service, task.spec_version)).or_default() += 1;
        }
    }

    /// Reverses [`Self::add`].
    pub(super) fn remove(&mut self, task: &Task) {
        let key = (task.service, task.spec_version);
        for counts in self.counters_for(task) {
            match counts.get_mut(&key) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(counts.remove(&key)),
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn contains(&self, key: SpecKey) -> bool {
        self.all.contains_key(&key)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = SpecKey> {
        self.all.keys().copied()
    }

    /// Returns the specs of tasks that have not ended.
    pub(super) fn live(&self) -> impl Iterator<Item = SpecKey> {
        self.live.keys().copied()
    }

    /// Returns the specs of tasks whose containers still have to be created.
    pub(super) fn waiting(&self) -> impl Iterator<Item = SpecKey> {
        self.waiting.keys().copied()
    }

    fn counters_for(&mut self, task: &Task) -> impl Iterator<Item = &mut BTreeMap<SpecKey, usize>> {
        let is_waiting =
            task.desired <= DesiredState::Running && task.status.state < TaskState::Starting;
        let counts = [
            Some(&mut self.all),
            (!task.has_ended()).then_some(&mut self.live),
            is_waiting.then_some(&mut self.waiting),
        ];
        counts.into_iter().flatten()
    }
}
