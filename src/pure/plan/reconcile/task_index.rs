//! An index of one service's tasks during reconciliation, by ID and by slot.
//!
//! Unchanged tasks are borrowed from the state, and the derived data is kept in arrays, because a
//! service with many thousands of tasks is reconciled again for each of its steps.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use swarmr_spec::by_id::ById;
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::Task;
use swarmr_state::objects::task::{DesiredState, Slot};

#[derive(Debug, Default)]
pub(crate) struct TaskIndex<'a> {
    /// The state's tasks in ID order, followed by the newly created ones.
    entries: Vec<Entry<'a>>,
    /// The IDs of the state's tasks.
    ids: Vec<TaskId>,
    /// The index in `entries` of each newly created task.
    created: ById<TaskId, usize>,
    /// The slots that have tasks in the state, each with its range in `by_slot`.
    slots: Vec<Group>,
    by_slot: Vec<usize>,
    /// The newly created tasks of each slot, which are its newest: the index of the first, and
    /// those of the others.
    created_in: ById<SlotKey, (usize, Vec<usize>)>,
    /// The keys of `created_in`.
    created_slots: Vec<Slot>,
}

#[derive(Debug)]
struct Entry<'a> {
    /// The task in the state.
    stored: Option<&'a Arc<Task>>,
    /// The modified copy, if this reconciliation has changed or created the task.
    modified: Option<Arc<Task>>,
    /// Whether this reconciliation has deleted the task.
    is_deleted: bool,
    /// The index of the change that creates it.
    created_by: Option<usize>,
}

#[derive(Debug, Clone, Copy)]
struct Group {
    slot: Slot,
    begin: usize,
    end: usize,
}

/// The order of a slot's tasks. One plan can create a task and replace it at once, which gives both the
/// same time. Taking the first for the newest would make a finished slot look vacant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Age {
    created_at: Timestamp,
    was_kept: bool,
}

impl Age {
    fn of(task: &Task) -> Self {
        Self {
            created_at: task.meta.created_at,
            was_kept: task.node.is_some() || task.is_wanted(),
        }
    }
}

/// A slot that hashes as whole words. The derived hash feeds the variant byte by byte.
#[derive(Debug, PartialEq, Eq)]
struct SlotKey(Slot);

impl Hash for SlotKey {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self.0 {
            Slot::Replica(number) => number.hash(hasher),
            Slot::Node(node) => node.hash(hasher),
            Slot::Completion { run, number } => (run, number).hash(hasher),
            Slot::RunOnNode { run, node } => (run, node).hash(hasher),
        }
    }
}

impl<'a> TaskIndex<'a> {
    /// Builds the index from the state's tasks, which must be ordered by ID.
    pub(crate) fn of(tasks: impl Iterator<Item = &'a Arc<Task>>) -> Self {
        // Few of the tasks are in the CPU cache. Short loops let their loads overlap.
        let tasks: Vec<&Arc<Task>> = tasks.collect();
        let mut ages: Vec<(Slot, Age, usize)> = (tasks.iter().enumerate())
            .map(|(position, task)| (task.slot, Age::of(task), position))
            .collect();
        let entry = |task| Entry {
            stored: Some(task),
            modified: None,
            is_deleted: false,
            created_by: None,
        };
        let mut task_index = Self {
            ids: tasks.iter().map(|task| task.id).collect(),
            entries: tasks.into_iter().map(entry).collect(),
            slots: Vec::with_capacity(ages.len()),
            by_slot: Vec::with_capacity(ages.len()),
            ..Self::default()
        };
        // Tasks of the same age are ordered by ID.
        if !counting_sort(&mut ages) {
            ages.sort_unstable();
        }
        for (slot, _, position) in ages {
            task_index.by_slot.push(position);
            let end = task_index.by_slot.len();
            match task_index.slots.last_mut().filter(|last| last.slot == slot) {
                Some(last) => last.end = end,
                None => task_index.slots.push(Group {
                    slot,
                    begin: end - 1,
                    end,
                }),
            }
        }
        task_index
    }

    /// All slots that have tasks of any kind, in order.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        let mut slots: Vec<Slot> = self.slots.iter().map(|group| group.slot).collect();
        let stored = slots.len();
        let created = self.created_slots.iter().copied();
        slots.extend(created.filter(|slot| self.group(*slot).is_none()));
        if slots.len() > stored {
            slots.sort_unstable();
        }
        slots
    }

    /// Returns the slots that have tasks in the state, each with its only current task. That task
    /// is `None` unless all of the slot's other tasks are history (ended and shut down) and the
    /// slot has at most `limit` tasks.
    pub(crate) fn only(&self, limit: usize) -> impl Iterator<Item = (Slot, Option<&Arc<Task>>)> {
        self.slots.iter().map(move |group| {
            let mut tasks = self.by_slot[group.begin..group.end]
                .iter()
                .filter_map(|position| self.entries[*position].task())
                .filter(|task| !(task.has_ended() && task.desired == DesiredState::Shutdown));
            let only = tasks.next().filter(|_| group.end - group.begin <= limit);
            (group.slot, only.filter(|_| tasks.next().is_none()))
        })
    }

    /// Whether a slot has, or had, any task.
    pub(crate) fn has_slot(&self, slot: Slot) -> bool {
        self.group(slot).is_some() || self.created_in.contains(&SlotKey(slot))
    }

    pub(crate) fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.entries.iter().filter_map(Entry::task)
    }

    /// Returns all tasks, each with its value in the state, if it exists there.
    pub(crate) fn tasks_before(&self) -> impl Iterator<Item = (&Arc<Task>, Option<&Arc<Task>>)> {
        self.entries
            .iter()
            .filter_map(|entry| Some((entry.task()?, entry.stored)))
    }

    pub(crate) fn get(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.entries.get(self.position(id)?)?.task()
    }

    /// The tasks of a slot, oldest first.
    pub(crate) fn in_slot(&self, slot: Slot) -> impl DoubleEndedIterator<Item = &Arc<Task>> {
        let stored = self
            .group(slot)
            .map(|group| &self.by_slot[group.begin..group.end]);
        let created = self.created_in.get(&SlotKey(slot)).into_iter();
        stored
            .into_iter()
            .flatten()
            .chain(created.flat_map(|(first, others)| std::iter::once(first).chain(others)))
            .filter_map(|position| self.entries[*position].task())
    }

    /// Returns a mutable working copy of a task.
    pub(crate) fn change(&mut self, id: TaskId) -> Option<&mut Task> {
        self.change_with_origin(id).map(|(task, _)| task)
    }

    /// Like [`Self::change`], and returns the index of the change that creates the task if it is new.
    pub(crate) fn change_with_origin(&mut self, id: TaskId) -> Option<(&mut Task, Option<usize>)> {
        let position = self.position(id)?;
        let entry = self
            .entries
            .get_mut(position)
            .filter(|entry| !entry.is_deleted)?;
        if entry.modified.is_none() {
            entry.modified = entry.stored.cloned();
        }
        Some((Arc::make_mut(entry.modified.as_mut()?), entry.created_by))
    }

    /// Reserves capacity for `more` new tasks.
    pub(crate) fn reserve(&mut self, more: usize) {
        self.entries.reserve(more);
        self.created.reserve(more);
        self.created_in.reserve(more);
        self.created_slots.reserve(more);
    }

    /// Adds a task that change number `created_by` creates. It is the newest of its slot.
    pub(crate) fn add(&mut self, task: Task, created_by: usize) {
        let position = self.entries.len();
        self.created.insert(task.id, position);
        let mut is_first = false;
        let created = self.created_in.get_or_insert_with(SlotKey(task.slot), || {
            is_first = true;
            (position, Vec::new())
        });
        if is_first {
            self.created_slots.push(task.slot);
        } else {
            created.1.push(position);
        }
        self.entries.push(Entry {
            stored: None,
            modified: Some(Arc::new(task)),
            is_deleted: false,
            created_by: Some(created_by),
        });
    }

    /// Removes a task and returns whether it existed.
    pub(crate) fn remove(&mut self, id: TaskId) -> bool {
        let entry = self
            .position(id)
            .and_then(|position| self.entries.get_mut(position));
        entry.is_some_and(|entry| !std::mem::replace(&mut entry.is_deleted, true))
    }

    fn position(&self, id: TaskId) -> Option<usize> {
        match self.ids.binary_search(&id) {
            Ok(position) => Some(position),
            Err(_) => self.created.get(&id).copied(),
        }
    }

    fn group(&self, slot: Slot) -> Option<Group> {
        let position = self.slots.binary_search_by_key(&slot, |group| group.slot);
        self.slots.get(position.ok()?).copied()
    }
}

impl Entry<'_> {
    fn task(&self) -> Option<&Arc<Task>> {
        let task = self.modified.as_ref().or(self.stored);
        task.filter(|_| !self.is_deleted)
    }
}

/// Sorts tasks by slot with a counting sort. Returns `false` and does nothing unless all slots are
/// replicas with reasonably small numbers.
fn counting_sort<A: Copy + Ord>(ages: &mut Vec<(Slot, A, usize)>) -> bool {
    let limit = ages.len() * 2 + 16;
    let number = |slot: Slot| match slot {
        Slot::Replica(number) => usize::try_from(number)
            .ok()
            .filter(|number| *number < limit),
        _ => None,
    };
    // For each slot number, the position in the sorted order at which that slot's tasks begin.
    let mut begins = vec![0; limit + 1];
    for (slot, ..) in ages.iter() {
        let Some(number) = number(*slot) else {
            return false;
        };
        begins[number + 1] += 1;
    }
    for position in 1..begins.len() {
        begins[position] += begins[position - 1];
    }
    let mut ordered = ages.clone();
    for age in ages.drain(..) {
        // Every slot has a number, as checked above.
        if let Some(begin) = number(age.0).and_then(|number| begins.get_mut(number)) {
            ordered[*begin] = age;
            *begin += 1;
        }
    }
    for of_slot in ordered.chunk_by_mut(|one, other| one.0 == other.0) {
        of_slot.sort_unstable();
    }
    *ages = ordered;
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_ordered_by_slot_and_age() {
        let rows: [&[(u64, i64)]; 4] = [
            &[],
            &[(2, 5), (1, 9), (2, 3), (1, 1), (0, 4)],
            &[(3, 1), (2, 1), (1, 1)],
            &[(1_000_000, 1), (2, 1)],
        ];
        for (row, fast) in rows.into_iter().zip([true, true, true, false]) {
            let given = row.iter().enumerate();
            let mut ages: Vec<_> = given
                .map(|(position, (slot, at))| (Slot::Replica(*slot), Timestamp(*at), position))
                .collect();
            let mut sorted = ages.clone();
            sorted.sort();
            assert_eq!(counting_sort(&mut ages), fast);
            assert!(!fast || ages == sorted, "{ages:?}");
        }
        let mut mixed = vec![(Slot::Completion { run: 1, number: 0 }, Timestamp(0), 0)];
        assert!(!counting_sort(&mut mixed));
    }
}
