//! The log's in-memory index: the ID and disk location of every entry, and the payloads of recent
//! ones. Shared by the log's handle, its writer and its readers.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::record::Location;
use crate::disk::DiskFile;
use crate::integrity::Fit;
use crate::types::{Entry, LeaderId, LogId, Payload, Vote};

/// The log's content, including changes that have not reached the disk yet.
#[derive(Debug)]
pub(super) struct Index {
    /// Log index of the first element of `slots`, or of the next entry if `slots` is empty.
    first: u64,
    slots: VecDeque<Slot>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    committed: Option<LogId>,
    /// Log index from which payloads are cached. Earlier entries must be read from disk.
    cached_from: u64,
    cached_bytes: usize,
    cache_limit: usize,
    segments: BTreeMap<u64, Segment>,
}

#[derive(Debug)]
struct Segment {
    file: Arc<dyn DiskFile>,
    /// The highest index of any entry in the segment, including truncated ones.
    last: Option<u64>,
}

#[derive(Debug)]
struct Slot {
    id: LogId,
    /// `None` until the writer has flushed the entry.
    location: Option<Location>,
    payload: Option<Payload>,
}

/// A cached entry, or its location on disk.
pub(super) enum EntryLookup {
    Cached(Entry),
    OnDisk {
        id: LogId,
        location: Location,
        file: Arc<dyn DiskFile>,
    },
}

impl Index {
    pub(super) fn new(cache_limit: usize) -> Self {
        Self {
            first: 0,
            slots: VecDeque::new(),
            purged: None,
            vote: None,
            committed: None,
            cached_from: 0,
            cached_bytes: 0,
            cache_limit,
            segments: BTreeMap::new(),
        }
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(super) fn set_vote(&mut self, vote: Vote) {
        self.vote = Some(vote);
    }

    pub(super) fn committed(&self) -> Option<LogId> {
        self.committed
    }

    pub(super) fn set_committed(&mut self, id: LogId) {
        self.committed = Some(id);
    }

    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    pub(super) fn first_index(&self) -> u64 {
        self.first
    }

    pub(super) fn last_id(&self) -> Option<LogId> {
        self.slots.back().map(|slot| slot.id).or(self.purged)
    }

    fn id_at(&self, index: u64) -> Option<LogId> {
        let position = index.checked_sub(self.first);
        let slot = position.and_then(|position| self.slots.get(position as usize));
        let purged = self.purged.filter(|id| id.index == index);
        slot.map(|slot| slot.id).or(purged)
    }

    /// Compares consecutive entries of a leader's log with the committed entries of this one.
    pub(super) fn fit(&self, leader: LeaderId, ids: impl Iterator<Item = LogId>) -> Fit {
        let Some(committed) = self.committed.max(self.purged) else {
            return Fit::Consistent;
        };
        if leader < committed.leader_id {
            return Fit::Outdated;
        }
        // A replaced leader may lack an entry that a successor has committed. Consensus refuses it.
        if self.vote.is_some_and(|vote| leader < vote.leader_id) {
            return Fit::Consistent;
        }
        // While a snapshot is being installed, the entries before it may be uncommitted ones.
        let is_prefix_committed = self.id_at(committed.index) == Some(committed);
        // Leaders only increase along a log.
        let is_out_of_order = |id: LogId, own: LogId| id.cmp(&own) != id.index.cmp(&own.index);
        for id in ids {
            let is_committed = id.index <= committed.index;
            let own = self
                .id_at(id.index)
                .filter(|_| is_committed && is_prefix_committed);
            let anchors = [Some(committed), self.purged, own];
            if anchors
                .into_iter()
                .flatten()
                .any(|own| is_out_of_order(id, own))
            {
                return Fit::Conflicting;
            }
            if !is_committed {
                break;
            }
        }
        Fit::Consistent
    }

    fn next_index(&self) -> u64 {
        self.first + self.slots.len() as u64
    }

    /// Appends the next entry. The very first entry may have any index.
    pub(super) fn push(&mut self, entry: Entry, location: Option<Location>) -> io::Result<()> {
        let index = entry.log_id.index;
        if self.purged.is_none() {
            self.rebase_if_empty(index);
        }
        if index != self.next_index() {
            return Err(io::Error::other(format!(
                "entry {index} cannot follow entry {}",
                self.next_index().wrapping_sub(1)
            )));
        }
        if let Some(location) = location {
            self.record_entry_in(location.segment, index);
        }
        let keep = location.is_none();
        if keep {
            self.cached_bytes += memory_size(&entry.payload);
        } else {
            self.cached_from = index + 1;
        }
        self.slots.push_back(Slot {
            id: entry.log_id,
            location,
            payload: keep.then_some(entry.payload),
        });
        Ok(())
    }

    /// Lets an empty log continue at any index. Recovery needs this, because the oldest remaining
    /// segment may start after entries whose purge is recorded later in the log.
    pub(super) fn rebase_if_empty(&mut self, index: u64) {
        if self.slots.is_empty() {
            self.first = index;
            self.cached_from = index;
        }
    }

    pub(super) fn truncate_after(&mut self, after: Option<LogId>) {
        let next = after.map_or(0, |id| id.index + 1);
        while self.next_index() > next {
            let Some(slot) = self.slots.pop_back() else {
                break;
            };
            self.cached_bytes -= slot.payload.as_ref().map_or(0, memory_size);
        }
        if self.slots.is_empty() && self.purged.is_none() {
            self.first = next;
        }
        self.cached_from = self.cached_from.min(self.next_index());
    }

    /// Removes all entries up to and including `upto`, which may be beyond the end.
    pub(super) fn purge(&mut self, upto: LogId) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        while self.first <= upto.index {
            let Some(slot) = self.slots.pop_front() else {
                break;
            };
            self.cached_bytes -= slot.payload.as_ref().map_or(0, memory_size);
            self.first += 1;
        }
        if self.slots.is_empty() {
            self.first = upto.index + 1;
        }
        self.cached_from = self.cached_from.max(self.first);
        self.purged = Some(upto);
    }

    /// Records an entry's location on disk, if the entry is still in the log.
    pub(super) fn set_location(&mut self, id: LogId, location: Location) {
        self.record_entry_in(location.segment, id.index);
        let Some(position) = id.index.checked_sub(self.first) else {
            return;
        };
        if let Some(slot) = self.slots.get_mut(position as usize)
            && slot.id == id
        {
            slot.location = Some(location);
        }
    }

    /// Evicts the oldest flushed payloads until the cache is within its limit.
    pub(super) fn evict(&mut self) {
        while self.cached_bytes > self.cache_limit {
            let position = (self.cached_from - self.first) as usize;
            let Some(slot) = self.slots.get_mut(position) else {
                return;
            };
            if slot.location.is_none() {
                return;
            }
            let freed = slot.payload.take().as_ref().map_or(0, memory_size);
            self.cached_bytes -= freed;
            self.cached_from += 1;
        }
    }

    /// Returns the entries in `range`, up to `limit_bytes`. The first entry is included even if it
    /// exceeds the limit.
    pub(super) fn find(
        &self,
        range: Range<u64>,
        limit_bytes: usize,
    ) -> io::Result<Vec<EntryLookup>> {
        let mut bytes = 0;
        let mut found = Vec::new();
        for index in range.start.max(self.first)..range.end.min(self.next_index()) {
            let slot = &self.slots[(index - self.first) as usize];
            let (entry, size) = match (&slot.payload, slot.location) {
                (Some(payload), _) => {
                    let entry = Entry {
                        log_id: slot.id,
                        payload: payload.clone(),
                    };
                    (EntryLookup::Cached(entry), memory_size(payload))
                }
                (None, Some(location)) => {
                    let segment = self.segments.get(&location.segment).ok_or_else(|| {
                        io::Error::other(format!("segment {} is missing", location.segment))
                    })?;
                    let id = slot.id;
                    let file = segment.file.clone();
                    (
                        EntryLookup::OnDisk { id, location, file },
                        location.bytes as usize,
                    )
                }
                (None, None) => return Err(io::Error::other(format!("entry {index} is missing"))),
            };
            bytes += size;
            if bytes > limit_bytes && !found.is_empty() {
                break;
            }
            found.push(entry);
        }
        Ok(found)
    }

    /// Returns the ID of each leader's last entry within an inclusive range of indexes.
    pub(super) fn last_of_each_leader(&self, first: u64, last: u64) -> Vec<LogId> {
        let mut ids: Vec<LogId> = Vec::new();
        for index in first.max(self.first)..(last + 1).min(self.next_index()) {
            let id = self.slots[(index - self.first) as usize].id;
            match ids.last_mut() {
                Some(seen) if seen.leader_id == id.leader_id => *seen = id,
                _ => ids.push(id),
            }
        }
        ids
    }

    /// Returns the approximate size of an entry, or `None` if it is not in the log.
    pub(super) fn entry_bytes(&self, index: u64) -> Option<u64> {
        let slot = self.slots.get(index.checked_sub(self.first)? as usize)?;
        let written = slot.location.map(|location| u64::from(location.bytes));
        written.or_else(|| {
            slot.payload
                .as_ref()
                .map(|payload| memory_size(payload) as u64)
        })
    }

    pub(super) fn segment_files(&self) -> Vec<Arc<dyn DiskFile>> {
        let segments = self.segments.values();
        segments.map(|segment| segment.file.clone()).collect()
    }

    pub(super) fn add_segment(&mut self, number: u64, file: Arc<dyn DiskFile>) {
        self.segments.insert(number, Segment { file, last: None });
    }

    /// Removes and returns the segments before `active` that hold no entry after `purged`. `purged`
    /// must be the last purge that is durable, not a later pending one. Deleting segments for a
    /// purge that never reached the disk would leave a gap in the log.
    pub(super) fn unused_segments(&mut self, active: u64, purged: LogId) -> Vec<u64> {
        let older = self.segments.range(..active);
        let mut needed = older.filter(|(_, segment)| segment.last > Some(purged.index));
        let first = needed.next().map_or(active, |(number, _)| *number);
        let kept = self.segments.split_off(&first);
        let unused = std::mem::replace(&mut self.segments, kept);
        unused.into_keys().collect()
    }

    fn record_entry_in(&mut self, segment: u64, index: u64) {
        if let Some(segment) = self.segments.get_mut(&segment) {
            segment.last = segment.last.max(Some(index));
        }
    }
}

/// Estimates a payload's size in memory.
fn memory_size(payload: &Payload) -> usize {
    match payload {
        Payload::Normal(data) => data.0.len() + 64,
        Payload::Blank => 64,
        Payload::Membership(membership) => 64 + 128 * membership.nodes().count(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::payload;
    use super::*;
    use crate::types::log_id;

    fn entry(term: u64, index: u64) -> Entry {
        Entry {
            log_id: log_id(term, 1, index),
            payload: payload::normal(vec![0; 36].into()),
        }
    }

    fn location(segment: u64) -> Location {
        Location {
            segment,
            offset: 32,
            bytes: 76,
        }
    }

    fn filled(entries: u64) -> Index {
        let mut index = Index::new(1000);
        for at in 0..entries {
            index.push(entry(1, at), None).unwrap();
        }
        index
    }

    #[test]
    fn an_entry_with_a_gap_before_it_is_refused() {
        let mut index = filled(3);
        let error = index.push(entry(1, 4), None).unwrap_err();
        assert_eq!(error.to_string(), "entry 4 cannot follow entry 2");
        let error = index.push(entry(1, 2), None).unwrap_err();
        assert_eq!(error.to_string(), "entry 2 cannot follow entry 2");
        index.push(entry(1, 3), None).unwrap();
    }

    #[test]
    fn payloads_are_evicted_oldest_first_once_on_disk() {
        let mut index = filled(20);
        index.evict();
        assert_eq!(index.cached_bytes, 2000, "nothing is on disk yet");
        for at in 0..20 {
            index.set_location(log_id(1, 1, at), location(1));
        }
        index.evict();
        assert_eq!(index.cached_bytes, 1000);
        index.add_segment(1, Arc::new(tempfile::tempfile().unwrap()));
        let found = index.find(0..20, usize::MAX).unwrap();
        assert!(matches!(found[9], EntryLookup::OnDisk { .. }));
        assert!(matches!(found[10], EntryLookup::Cached(_)));
    }

    #[test]
    fn a_range_is_limited_in_bytes_but_never_empty() {
        let index = filled(10);
        assert_eq!(index.find(0..10, 250).unwrap().len(), 2);
        assert_eq!(index.find(0..10, 1).unwrap().len(), 1);
    }

    #[test]
    fn location_is_not_assigned_to_a_replacement_entry() {
        let mut index = filled(3);
        index.truncate_after(Some(log_id(1, 1, 1)));
        index.push(entry(2, 2), None).unwrap();
        index.set_location(log_id(1, 1, 2), location(1));
        assert!(index.slots[2].location.is_none());
    }

    #[test]
    fn a_segment_is_unused_once_all_its_entries_are_purged() {
        let mut index = filled(4);
        for segment in 1..=3 {
            index.add_segment(segment, Arc::new(tempfile::tempfile().unwrap()));
        }
        for at in 0..4 {
            index.set_location(log_id(1, 1, at), location(1 + at / 2));
        }
        // The requested purge is ahead of the durable one.
        index.purge(log_id(1, 1, 9));
        assert!(index.unused_segments(3, log_id(1, 1, 0)).is_empty());
        assert_eq!(index.unused_segments(3, log_id(1, 1, 1)), vec![1]);
        assert_eq!(index.unused_segments(3, log_id(1, 1, 9)), vec![2]);
        assert!(index.unused_segments(3, log_id(1, 1, 9)).is_empty());
        index.push(entry(1, 10), None).unwrap();
    }

    #[test]
    fn the_last_entry_of_each_leader_is_found() {
        let mut index = Index::new(1000);
        for (term, at) in [(1, 0), (1, 1), (2, 2), (2, 3), (5, 4), (5, 5)] {
            index.push(entry(term, at), None).unwrap();
        }
        let ids: Vec<_> = index
            .last_of_each_leader(0, 5)
            .iter()
            .map(|id| (id.leader_id.term, id.index))
            .collect();
        assert_eq!(ids, vec![(1, 1), (2, 3), (5, 5)]);
    }
}
