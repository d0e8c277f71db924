//! Which specs the tasks of one node use. This determines the node's files, registry credentials
//! and local networks without a visit to each task.

use std::collections::{BTreeMap, BTreeSet};

use super::tasks::SpecKey;
use crate::State;
use crate::objects::task::{DesiredState, Task, TaskState};
use crate::store::file_followers::follows_files;

/// The number of tasks per spec. Specs without tasks have no entry.
#[derive(Debug, Default)]
pub(super) struct SpecCounts {
    all: BTreeMap<SpecKey, usize>,
    live: BTreeMap<SpecKey, usize>,
    waiting: BTreeMap<SpecKey, usize>,
    /// The live specs that keep needing some file.
    reading: BTreeSet<SpecKey>,
    /// The live specs whose services have credentials or pull secrets.
    authenticated: BTreeSet<SpecKey>,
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

    /// Must be called after a spec's tasks were added or removed, or its service changed.
    pub(super) fn classify(&mut self, state: &State, key: SpecKey) {
        self.reading.remove(&key);
        self.authenticated.remove(&key);
        let Some(spec) = state
            .spec_by_key(key)
            .filter(|spec| self.live.contains_key(&key) && follows_files(spec))
        else {
            return;
        };
        if spec.files().next().is_some() || spec.value_refs().next().is_some() {
            self.reading.insert(key);
        }
        let service = state.service(key.0);
        if service.is_some_and(|it| it.has_registry_credentials(spec)) {
            self.authenticated.insert(key);
        }
    }

    pub(super) fn reading(&self) -> impl Iterator<Item = SpecKey> {
        self.reading.iter().copied()
    }

    pub(super) fn authenticated(&self) -> impl Iterator<Item = SpecKey> {
        self.authenticated.iter().copied()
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
