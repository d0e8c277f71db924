//! The records of all members, with bucket hashes that let two nodes find where they differ.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::node::NodeId;
use super::record::Record;
use super::rings::{MemberIndex, MemberRings};
use super::rng;

#[derive(Debug)]
pub(super) struct Table {
    pub(super) member_rings: Arc<MemberRings>,
    records: Vec<Record>,
    /// The XOR of the record hashes in each bucket.
    buckets: Vec<u64>,
    dead: usize,
}

/// Maximum number of buckets. Their hashes must fit in a datagram.
const MAX_BUCKETS: usize = 256;

impl Table {
    pub(super) fn new(member_rings: Arc<MemberRings>) -> Self {
        Self::with_records(member_rings, BTreeMap::new())
    }

    /// Switches to a new member list, keeping the records of the remaining members.
    pub(super) fn remap_indexes(&mut self, member_rings: Arc<MemberRings>) {
        let ids = self.member_rings.members().iter().copied();
        let known = ids.zip(self.records.drain(..)).collect();
        *self = Self::with_records(member_rings, known);
    }

    fn with_records(member_rings: Arc<MemberRings>, mut known: BTreeMap<NodeId, Record>) -> Self {
        let members = member_rings.members().iter();
        let records: Vec<Record> = members
            .map(|id| known.remove(id).unwrap_or_default())
            .collect();
        let count = (member_rings.len().next_power_of_two() / 16).clamp(1, MAX_BUCKETS);
        let mut table = Self {
            buckets: vec![0; count],
            dead: records.iter().filter(|it| it.dead.is_some()).count(),
            member_rings,
            records,
        };
        for index in 0..table.records.len() as MemberIndex {
            table.toggle_hash(index);
        }
        table
    }

    pub(super) fn get(&self, index: MemberIndex) -> &Record {
        &self.records[index as usize]
    }

    pub(super) fn is_up(&self, index: MemberIndex) -> bool {
        self.get(index).dead.is_none()
    }

    pub(super) const fn dead(&self) -> usize {
        self.dead
    }

    /// Modifies a record and updates the hashes. All changes must go through this method.
    pub(super) fn change<T>(
        &mut self,
        index: MemberIndex,
        modify: impl FnOnce(&mut Record) -> T,
    ) -> T {
        self.toggle_hash(index);
        let record = &mut self.records[index as usize];
        self.dead -= usize::from(record.dead.is_some());
        let result = modify(record);
        self.dead += usize::from(record.dead.is_some());
        self.toggle_hash(index);
        result
    }

    /// Returns the hash of the whole table.
    pub(super) fn view(&self) -> u64 {
        self.buckets.iter().fold(0, |view, bucket| view ^ bucket)
    }

    pub(super) fn buckets(&self) -> impl Iterator<Item = [u8; 4]> + '_ {
        self.buckets.iter().map(|it| (*it as u32).to_le_bytes())
    }

    /// Returns the buckets that differ from a peer's, or none if its bucket count is invalid.
    pub(super) fn differing(&self, theirs: &[[u8; 4]]) -> Buckets {
        let count = theirs.len().min(self.buckets.len());
        if !theirs.len().is_power_of_two() || theirs.len() > MAX_BUCKETS {
            return Buckets { differ: Vec::new() };
        }
        // The two nodes may have different numbers of buckets, because the number grows with the
        // member count. Combine the longer list's hashes by XOR to match the shorter list.
        let mut differ = vec![0u32; count];
        for (at, hash) in self.buckets().chain(theirs.iter().copied()).enumerate() {
            let own = at < self.buckets.len();
            let at = if own { at } else { at - self.buckets.len() };
            differ[at % count] ^= u32::from_le_bytes(hash);
        }
        Buckets {
            differ: differ.iter().map(|it| *it != 0).collect(),
        }
    }

    /// XORs a record's hash into its bucket. This adds the hash if it was absent, and removes it if
    /// it was present.
    fn toggle_hash(&mut self, index: MemberIndex) {
        let record = &self.records[index as usize];
        let id = self.member_rings.id(index);
        let liveness = u64::from(record.life.refutations) << 1 | u64::from(record.dead.is_some());
        let hash = rng::hash(&[
            (id.0 >> 64) as u64,
            id.0 as u64,
            record.life.start,
            liveness,
            record.version,
        ]);
        let bucket = bucket(id) % self.buckets.len();
        self.buckets[bucket] ^= hash;
    }
}

/// A subset of the buckets.
#[derive(Debug)]
pub(super) struct Buckets {
    differ: Vec<bool>,
}

impl Buckets {
    pub(super) fn is_empty(&self) -> bool {
        !self.differ.contains(&true)
    }

    pub(super) fn contains_node(&self, id: NodeId) -> bool {
        let at = bucket(id) % self.differ.len().max(1);
        self.differ.get(at).is_some_and(|it| *it)
    }
}

fn bucket(id: NodeId) -> usize {
    let [low, ..] = rng::hash(&[(id.0 >> 64) as u64, id.0 as u64]).to_le_bytes();
    usize::from(low)
}

#[cfg(test)]
mod tests {
    use super::super::node::Life;
    use super::*;

    fn table(count: u128) -> Table {
        Table::new(Arc::new(MemberRings::new((0..count).map(NodeId))))
    }

    #[test]
    fn differing_buckets_locate_changed_records() {
        let mut one = table(1_000);
        let other = table(1_000);
        assert_eq!(one.view(), other.view());
        one.change(17, |record| record.advance_incarnation(Life::of_start(3)));
        assert_ne!(one.view(), other.view());
        let hashes: Vec<_> = other.buckets().collect();
        let differing = one.differing(&hashes);
        assert!(differing.contains_node(one.member_rings.id(17)));
        let members = one.member_rings.members().iter();
        let suspects = members.filter(|id| differing.contains_node(**id)).count();
        assert!((1..50).contains(&suspects), "{suspects}");
    }

    #[test]
    fn tables_compare_across_bucket_counts() {
        let mut small = table(1_000);
        let mut large = table(1_000);
        small.buckets = vec![small.view()];
        let few: Vec<_> = small.buckets().collect();
        let many: Vec<_> = large.buckets().collect();
        assert!(large.differing(&few).is_empty());
        assert!(small.differing(&many).is_empty());
        large.change(1, |record| record.advance_incarnation(Life::of_start(1)));
        assert!(!large.differing(&few).is_empty());
    }

    #[test]
    fn invalid_bucket_hashes_yield_no_differences() {
        let table = table(1_000);
        for count in [0, 3, 512] {
            assert!(table.differing(&vec![[1; 4]; count]).is_empty(), "{count}");
        }
    }

    #[test]
    fn records_survive_membership_changes() {
        let mut table = table(10);
        table.change(4, |record| record.advance_incarnation(Life::of_start(9)));
        table.remap_indexes(Arc::new(MemberRings::new((3..8).map(NodeId))));
        assert_eq!(table.get(1).life, Life::of_start(9));
        assert_eq!((table.records.len(), table.dead()), (5, 0));
    }
}
