//! The list of retained logs, and the choice of what is deleted. Performs no I/O.

use std::collections::BTreeMap;

use swarmr_protocol::logs::{LogFilter, LogOwner, LogPart, RetainedLog};
use swarmr_spec::Timestamp;

use crate::node::disk::Amount;

const BUDGET_BYTES_MAX: u64 = 1 << 30;
/// Even a low disk keeps the reasons of the latest failures.
const BUDGET_BYTES_MIN: u64 = 256 << 10;
/// Limits the number of parts, so that a list of all fits into one response to a manager. Each part
/// counts as at least this fraction of the budget.
const PARTS_MAX: u64 = 4_000;
/// The least space that a file takes.
const BLOCK_BYTES: u64 = 4 << 10;

/// Returns how much the logs may take of a disk on which they now take `used`: a twentieth of it, and
/// never so much that they make it low.
pub(super) fn budget(disk: Amount, used: u64) -> u64 {
    let spare = (disk.free + used).saturating_sub(disk.threshold);
    (disk.total / 20)
        .min(spare / 2)
        .clamp(BUDGET_BYTES_MIN, BUDGET_BYTES_MAX)
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartId {
    pub(super) container: String,
    pub(super) number: u32,
}

impl PartId {
    pub(super) fn of(owner: &LogOwner, part: &LogPart) -> Self {
        Self {
            container: owner.container_id.clone(),
            number: part.number,
        }
    }
}

#[derive(Debug)]
struct Entry {
    owner: LogOwner,
    part: LogPart,
}

#[derive(Debug, Default)]
pub(super) struct Index(BTreeMap<PartId, Entry>);

impl Index {
    pub(super) fn insert(&mut self, owner: LogOwner, part: LogPart) {
        self.0
            .insert(PartId::of(&owner, &part), Entry { owner, part });
    }

    pub(super) fn contains(&self, id: &PartId) -> bool {
        self.0.contains_key(id)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.values().map(|it| it.part.bytes).sum()
    }

    pub(super) fn list(&self, filter: &LogFilter) -> Vec<RetainedLog> {
        let mut logs: Vec<RetainedLog> = Vec::new();
        for Entry { owner, part } in self.0.values().filter(|it| filter.matches(&it.owner)) {
            match logs.last_mut() {
                Some(log) if log.owner.container_id == owner.container_id => log.parts.push(*part),
                _ => logs.push(RetainedLog {
                    owner: owner.clone(),
                    parts: vec![*part],
                }),
            }
        }
        logs
    }

    /// Removes the parts that end before `cutoff`, and returns them.
    pub(super) fn expire(&mut self, cutoff: Timestamp) -> Vec<PartId> {
        let expired = self.0.extract_if(.., |_, it| it.part.last_at < cutoff);
        expired.map(|(id, _)| id).collect()
    }

    /// Removes parts until the rest fit into `budget`, and returns them. Each is the oldest part of the
    /// largest revision of the largest service, so that neither a noisy service nor a crash loop
    /// displaces the logs of the others.
    pub(super) fn shrink(&mut self, budget: u64) -> Vec<PartId> {
        let min_cost = BLOCK_BYTES.max(budget / PARTS_MAX);
        let cost = |entry: &Entry| entry.part.bytes.max(min_cost);
        let mut total: u64 = self.0.values().map(cost).sum();
        let mut removed = Vec::new();
        while total > budget {
            let all = self.0.values();
            let service = largest(all.clone().map(|it| (&it.owner.service_name, cost(it))));
            let of_service = all.filter(|it| Some(&it.owner.service_name) == service);
            let revision = largest(of_service.clone().map(|it| (it.owner.revision, cost(it))));
            let of_revision = of_service.filter(|it| Some(it.owner.revision) == revision);
            let Some(oldest) = of_revision.min_by_key(|it| it.part.last_at) else {
                break;
            };
            total -= cost(oldest);
            let id = PartId::of(&oldest.owner, &oldest.part);
            self.0.remove(&id);
            removed.push(id);
        }
        removed
    }
}

/// Returns the key with the largest sum of costs, and of equal ones the smallest key.
fn largest<K: Ord>(costs: impl Iterator<Item = (K, u64)>) -> Option<K> {
    let mut sums: BTreeMap<K, u64> = BTreeMap::new();
    for (key, cost) in costs {
        *sums.entry(key).or_default() += cost;
    }
    let largest = sums.into_iter().rev().max_by_key(|(_, sum)| *sum);
    largest.map(|(key, _)| key)
}
