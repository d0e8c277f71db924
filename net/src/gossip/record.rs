//! This node's record of one member.

use std::collections::BTreeMap;
use std::time::Duration;

use super::bounded_vec::BoundedVec;
use super::fact::{Change, Fact, FactKey};
use super::message::{NodeDelta, Reason, VersionedChange};
use super::node::{Life, NodeId};
use super::time::Time;

/// The locally known state of one member. Every node keeps a record of every member, so the facts
/// are boxed to keep a record without facts small.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) life: Life,
    /// The version up to which all of the node's facts are known.
    pub(super) version: u64,
    pub(super) dead: Option<Reason>,
    facts: Option<Box<Facts>>,
}

#[derive(Debug, Default)]
struct Facts {
    by_key: BTreeMap<FactKey, StoredFact>,
    /// The version up to which tombstones have been discarded.
    pruned_version: u64,
}

#[derive(Debug)]
struct StoredFact {
    version: u64,
    change: Change,
    since: Time,
}

/// Maximum number of facts per node. Further ones are dropped.
pub const MOST_FACTS: usize = 4_096;

/// Maximum number of changes in one update message. This many fit in a datagram even at their
/// maximum size.
const CHANGES_PER_MESSAGE: usize = 16;

/// The result of applying an update.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ApplyResult {
    Known,
    /// Changes between the known version and this update are missing.
    Gap,
    New(Vec<Change>),
}

impl Record {
    pub(super) fn facts(&self) -> impl Iterator<Item = &Fact> {
        let stored = self.facts.iter().flat_map(|facts| facts.by_key.values());
        stored.filter_map(|stored| stored.change.fact())
    }

    pub(super) fn fact(&self, key: FactKey) -> Option<&Fact> {
        self.facts.as_ref()?.by_key.get(&key)?.change.fact()
    }

    /// Applies the local node's own change under a new version. Returns `false` if there are too
    /// many facts.
    pub(super) fn set(&mut self, change: Change, now: Time, tombstone_ttl: Duration) -> bool {
        let facts = self.facts.get_or_insert_default();
        facts.prune_tombstones(now, tombstone_ttl);
        if facts.by_key.len() >= MOST_FACTS && !facts.by_key.contains_key(&change.key()) {
            return false;
        }
        self.version += 1;
        facts.store(self.version, change, now);
        true
    }

    /// Moves the record to a later incarnation. If the start time differs, the member has
    /// restarted, so all its facts are discarded. Returns a removal for each discarded fact.
    pub(super) fn advance_incarnation(&mut self, life: Life) -> Vec<Change> {
        let mut gone = Vec::new();
        if life.start != self.life.start {
            gone = self.facts().map(|it| Change::Gone(it.key())).collect();
            self.facts = None;
            self.version = 0;
        }
        self.life = life;
        gone
    }

    /// Moves the local node to a later incarnation and announces all its facts again.
    pub(super) fn reannounce(&mut self, life: Life, now: Time) {
        let existing: Vec<Fact> = self.facts().copied().collect();
        self.advance_incarnation(life);
        let facts = self.facts.get_or_insert_default();
        for fact in existing {
            self.version += 1;
            facts.store(self.version, Change::Set(fact), now);
        }
    }

    /// Applies an update that has the same start time as this record.
    pub(super) fn take(
        &mut self,
        news: &NodeDelta,
        now: Time,
        tombstone_ttl: Duration,
    ) -> ApplyResult {
        if news.to <= self.version && !news.whole {
            return ApplyResult::Known;
        }
        if news.from > self.version {
            return ApplyResult::Gap;
        }
        let facts = self.facts.get_or_insert_default();
        facts.prune_tombstones(now, tombstone_ttl);
        let mut changed = facts.remove_unlisted(news);
        let known = self.version;
        let valid = |it: &&VersionedChange| {
            it.version > known && it.version > news.from && it.version <= news.to
        };
        for VersionedChange { version, change } in news.changes.iter().filter(valid) {
            let stored = facts.by_key.get(&change.key());
            if stored.is_some_and(|stored| stored.version >= *version)
                || stored.is_none() && facts.by_key.len() >= MOST_FACTS
            {
                continue;
            }
            if stored.and_then(|stored| stored.change.fact()) != change.fact() {
                changed.push(*change);
            }
            facts.store(*version, *change, now);
        }
        self.version = news.to.max(known);
        ApplyResult::New(changed)
    }

    /// Returns all changes after version `since`, split into consecutive messages.
    pub(super) fn news(&self, node: NodeId, since: u64) -> Vec<NodeDelta> {
        let pruned_version = self.facts.as_ref().map_or(0, |facts| facts.pruned_version);
        let whole = since < pruned_version;
        let piece = |from, to, changes| NodeDelta {
            node,
            life: self.life,
            whole,
            from,
            to,
            changes,
        };
        let Some(facts) = &self.facts else {
            return vec![piece(
                since.min(self.version),
                self.version,
                BoundedVec::default(),
            )];
        };
        let since = if whole { 0 } else { since };
        let mut changes: Vec<VersionedChange> = facts.since(since).collect();
        changes.sort_unstable_by_key(|it| it.version);
        let mut from = since.min(self.version);
        let mut deltas = Vec::new();
        for chunk in changes.chunks(CHANGES_PER_MESSAGE) {
            let to = chunk.last().map_or(from, |it| it.version);
            deltas.push(piece(from, to, chunk.iter().copied().collect()));
            from = to;
        }
        match deltas.last_mut() {
            Some(last) => last.to = self.version,
            None => deltas.push(piece(from, self.version, BoundedVec::default())),
        }
        deltas
    }
}

impl Facts {
    fn store(&mut self, version: u64, change: Change, since: Time) {
        let stored = StoredFact {
            version,
            change,
            since,
        };
        self.by_key.insert(change.key(), stored);
    }

    fn since(&self, version: u64) -> impl Iterator<Item = VersionedChange> + '_ {
        let later = self.by_key.values().filter(move |it| it.version > version);
        later.map(|stored| VersionedChange {
            version: stored.version,
            change: stored.change,
        })
    }

    /// Removes the stored facts whose version is in the update's range but which the update does
    /// not list, and returns those removals. An update lists everything in its range that is still
    /// current.
    fn remove_unlisted(&mut self, news: &NodeDelta) -> Vec<Change> {
        let mut gone = Vec::new();
        self.by_key.retain(|key, stored| {
            let is_unlisted = stored.version > news.from
                && stored.version <= news.to
                && !news.changes.iter().any(|it| it.change.key() == *key);
            if is_unlisted && stored.change.fact().is_some() {
                gone.push(Change::Gone(*key));
            }
            !is_unlisted
        });
        gone
    }

    /// Discards tombstones that are older than `tombstone_ttl`.
    fn prune_tombstones(&mut self, now: Time, tombstone_ttl: Duration) {
        let pruned_version = &mut self.pruned_version;
        self.by_key.retain(|_, stored| {
            let keep = stored.change.fact().is_some() || now.since(stored.since) < tombstone_ttl;
            if !keep {
                *pruned_version = stored.version.max(*pruned_version);
            }
            keep
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::fact::{Phase, TaskId};
    use super::*;

    const TOMBSTONE_TTL: Duration = Duration::from_secs(60);
    const NODE: NodeId = NodeId(1);

    fn facts(record: &Record) -> Vec<Fact> {
        record.facts().copied().collect()
    }

    fn change() -> impl Strategy<Value = Change> {
        let task = || (0..40u128).prop_map(TaskId);
        prop_oneof![
            task().prop_map(|it| Change::Set(Fact::Task(it, Phase::Serving))),
            task().prop_map(|it| Change::Set(Fact::Task(it, Phase::Draining))),
            task().prop_map(|it| Change::Gone(FactKey::Task(it))),
        ]
    }

    proptest! {
        /// A replica of a record converges by requesting updates again, however many updates it
        /// missed and for however long. Replaying the changes that the replica reported yields its
        /// current facts.
        #[test]
        fn replicas_converge_through_deltas(
            steps in prop::collection::vec((change(), 0..20u64, 0..4u8), 0..200)
        ) {
            let mut own = Record::default();
            let mut copy = Record::default();
            let mut observed: BTreeMap<FactKey, Fact> = BTreeMap::new();
            let mut now = Time::ZERO;
            for (change, seconds, sync_chance) in steps {
                now += Duration::from_secs(seconds);
                own.set(change, now, TOMBSTONE_TTL);
                if sync_chance == 0 {
                    continue;
                }
                for news in own.news(NODE, copy.version) {
                    match copy.take(&news, now, TOMBSTONE_TTL) {
                        ApplyResult::New(changes) => for change in changes {
                            match change {
                                Change::Set(fact) => { observed.insert(fact.key(), fact); }
                                Change::Gone(key) => { observed.remove(&key); }
                            }
                        },
                        ApplyResult::Known => {}
                        ApplyResult::Gap => prop_assert!(false, "a gap between pieces"),
                    }
                }
                prop_assert_eq!(copy.version, own.version);
                prop_assert_eq!(facts(&copy), facts(&own));
                prop_assert_eq!(observed.values().copied().collect::<Vec<_>>(), facts(&own));
            }
        }
    }

    #[test]
    fn gaps_are_detected() {
        let mut own = Record::default();
        let mut copy = Record::default();
        for load in 0..3 {
            own.set(Change::Set(Fact::Load(load)), Time::ZERO, TOMBSTONE_TTL);
        }
        let late = own.news(NODE, 2);
        assert_eq!(
            copy.take(&late[0], Time::ZERO, TOMBSTONE_TTL),
            ApplyResult::Gap
        );
        assert_eq!(facts(&copy), []);
    }

    #[test]
    fn restart_begins_with_an_empty_record() {
        let mut record = Record::default();
        record.set(Change::Set(Fact::Load(1)), Time::ZERO, TOMBSTONE_TTL);
        let refuted = Life {
            start: 0,
            refutations: 1,
        };
        assert_eq!(record.advance_incarnation(refuted), []);
        let gone = record.advance_incarnation(Life::of_start(1));
        assert_eq!(gone, [Change::Gone(FactKey::Load)]);
        assert_eq!(record.version, 0);
        record.set(Change::Set(Fact::Load(2)), Time::ZERO, TOMBSTONE_TTL);
        record.reannounce(Life::of_start(2), Time::ZERO);
        assert_eq!((facts(&record), record.version), (vec![Fact::Load(2)], 1));
    }

    #[test]
    fn facts_per_node_are_limited() {
        let mut record = Record::default();
        for task in 0..MOST_FACTS as u128 + 10 {
            let change = Change::Set(Fact::Task(TaskId(task), Phase::Serving));
            let kept = record.set(change, Time::ZERO, TOMBSTONE_TTL);
            assert_eq!(kept, task < MOST_FACTS as u128);
        }
    }
}
