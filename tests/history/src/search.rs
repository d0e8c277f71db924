//! The backtracking search for a linearization.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use crate::step::{NOTHING, Precondition, Step};
use crate::timeline::Timeline;
use crate::value::Value;

/// Maximum number of memoized configurations. The cache is then cleared, which costs time but does
/// not change the result.
const MAX_MEMOIZED: usize = 1 << 20;

/// A partial linearization and the operations that are not placed yet.
#[derive(Debug)]
pub(crate) struct Search {
    steps: Vec<Step>,
    values: Vec<Value>,
    /// For each value, whether any operation depends on it.
    known: Vec<bool>,
    timeline: Timeline,
    /// The register's value at the end of the partial order.
    held: usize,
    /// Number of completed operations that are not placed yet.
    missing: i64,
    /// The tail of the partial order that can still be backtracked.
    order: Vec<Placed>,
    /// A hash of the set of placed operations: the XOR of their marks.
    placed_hash: u128,
    hashes: Vec<u128>,
    seen: HashSet<(u128, usize)>,
    furthest: DeadEnd,
}

#[derive(Debug, Clone, Copy)]
struct Placed {
    operation: usize,
    /// The register's value before this operation.
    before: usize,
}

/// The point at which a partial order cannot be extended.
#[derive(Debug, Default)]
pub(crate) struct DeadEnd {
    /// The timeline position of the first response that the order does not reach.
    reached: usize,
    pub(crate) held: usize,
    /// The operation with that response, followed by those that block it.
    pub(crate) operations: Vec<usize>,
}

/// The order in which operations are tried: completed ones first, then by invocation time.
type TryOrder = (bool, usize);

const FIRST: TryOrder = (false, 0);

impl Search {
    /// `values` is the number of distinct values.
    pub(crate) fn new(steps: Vec<Step>, values: usize) -> Self {
        let mut known = vec![false; values];
        for step in &steps {
            if let Precondition::Equals(value) | Precondition::NotEquals(value) = step.needs {
                known[value] = true;
            }
        }
        let mut search = Self {
            values: vec![Value::default(); values],
            known,
            timeline: Timeline::new(&steps),
            held: NOTHING,
            missing: 0,
            order: Vec::new(),
            placed_hash: 0,
            hashes: (0..steps.len()).map(operation_hash).collect(),
            seen: HashSet::new(),
            furthest: DeadEnd::default(),
            steps,
        };
        for operation in 0..search.steps.len() {
            search.count(operation, 1);
        }
        search
    }

    pub(crate) fn run(mut self) -> Result<(), DeadEnd> {
        self.place_read_only();
        let mut tried = FIRST;
        while self.missing > 0 {
            if let Some(operation) = self.next_change(tried) {
                self.place(operation);
                self.place_read_only();
                if self.is_new() {
                    if self.can_drop_backtracking() {
                        self.order.clear();
                        self.seen.clear();
                    }
                    tried = FIRST;
                    continue;
                }
            } else {
                self.note_dead_end();
            }
            match self.backtrack() {
                Some(operation) => tried = self.try_order(operation),
                None => return Err(self.furthest),
            }
        }
        Ok(())
    }

    /// Places every read-only operation that fits. This is safe, because it does not affect what
    /// can follow.
    fn place_read_only(&mut self) {
        while let Some(operation) = self.next_read_only() {
            self.place(operation);
        }
    }

    fn next_read_only(&self) -> Option<usize> {
        self.timeline.candidates().find(|one| {
            let step = &self.steps[*one];
            step.writes.is_none() && step.fits(self.held)
        })
    }

    /// Returns the next operation to try that changes the register.
    fn next_change(&self, tried: TryOrder) -> Option<usize> {
        self.timeline
            .candidates()
            .filter(|one| self.try_order(*one) > tried && self.may_follow(*one))
            .filter(|one| !self.has_earlier_equivalent(*one))
            .min_by_key(|one| self.try_order(*one))
    }

    fn try_order(&self, operation: usize) -> TryOrder {
        (
            self.steps[operation].is_open(),
            self.timeline.began(operation),
        )
    }

    /// Returns whether this is a write with an unknown outcome for which an equivalent earlier one
    /// exists: one that writes the same value, or another value on which no operation depends.
    /// Trying the earlier one is enough.
    fn has_earlier_equivalent(&self, operation: usize) -> bool {
        let kind = |one: usize| {
            let step = &self.steps[one];
            let has_dependents = |value: &usize| self.values[*value].has_dependents();
            let is_optional = step.is_open() && step.needs == Precondition::Anything;
            (is_optional, step.writes.filter(has_dependents))
        };
        let own = kind(operation);
        let mut earlier = self
            .timeline
            .candidates()
            .take_while(|one| *one != operation);
        own.0 && earlier.any(|one| kind(one) == own)
    }

    /// Returns whether a change fits here without permanently overwriting a value that other
    /// operations must read.
    fn may_follow(&self, operation: usize) -> bool {
        let step = &self.steps[operation];
        let Some(value) = step.writes.filter(|_| step.fits(self.held)) else {
            return false;
        };
        let held = &self.values[self.held];
        // Its only use would be to overwrite a value that another operation must not find.
        if step.is_open() && !self.values[value].has_dependents() && held.refused == 0 {
            return false;
        }
        let needs_it_too = !step.is_open() && step.needs != Precondition::Anything;
        value == self.held || held.writers > 0 || held.needed == i64::from(needs_it_too)
    }

    fn place(&mut self, operation: usize) {
        let before = self.held;
        self.order.push(Placed { operation, before });
        self.timeline.take(operation);
        self.count(operation, -1);
        self.placed_hash ^= self.hashes[operation];
        self.held = self.steps[operation].writes.unwrap_or(before);
    }

    /// Undoes the last change and everything after it. Returns `None` if there is nothing to
    /// backtrack.
    fn backtrack(&mut self) -> Option<usize> {
        while let Some(Placed { operation, before }) = self.order.pop() {
            self.timeline.restore(operation);
            self.count(operation, 1);
            self.placed_hash ^= self.hashes[operation];
            self.held = before;
            if self.steps[operation].writes.is_some() {
                return Some(operation);
            }
        }
        None
    }

    /// Adds an operation to the counts of unplaced operations, or removes it.
    fn count(&mut self, operation: usize, by: i64) {
        let step = self.steps[operation];
        if let Some(value) = step.writes {
            self.values[value].writers += by;
        }
        match step.needs {
            Precondition::Anything => {}
            Precondition::NotEquals(value) => self.values[value].refused += by,
            Precondition::Equals(value) if step.is_open() => {
                if step.writes.is_some_and(|new| self.known[new]) {
                    self.values[value].perhaps_replaced += by;
                }
            }
            Precondition::Equals(value) => {
                self.values[value].needed += by;
                if step.writes.is_some() {
                    self.values[value].replaced += by;
                }
            }
        }
        if !step.is_open() {
            self.missing += by;
        }
    }

    fn is_new(&mut self) -> bool {
        if self.seen.len() >= MAX_MEMOIZED {
            self.seen.clear();
        }
        self.seen.insert((self.placed_hash, self.held))
    }

    /// Returns whether no other order of the placed operations can be extended if this one cannot,
    /// so that the backtracking state can be dropped.
    ///
    /// Take any complete linearization and remove the operations that are placed here. If none of
    /// the rest depends on a value held since the last such point, they still read what they read
    /// before, because their values come from each other. Only an operation that must not find a
    /// value could lose the write that overwrote it. That write must then have followed one that
    /// wrote such a value, which therefore began before the write ended.
    fn can_drop_backtracking(&self) -> bool {
        let is_past = |value: usize| {
            let value = &self.values[value];
            value.needed == 0 && value.perhaps_replaced == 0
        };
        if self.values[self.held].refused > 0 || !is_past(self.held) {
            return false;
        }
        let mut last = 0;
        for placed in &self.order {
            if self.steps[placed.operation].writes.is_some() {
                if !is_past(placed.before) {
                    return false;
                }
                last = last.max(self.timeline.ended(placed.operation));
            }
        }
        let needs_overwrite = |value: usize| self.values[value].may_need_overwrite();
        !self
            .timeline
            .begun_before(last)
            .any(|one| self.steps[one].writes.is_some_and(needs_overwrite))
    }

    /// Records why the order cannot be extended here, unless another order got further.
    fn note_dead_end(&mut self) {
        let Some(blocked) = self.timeline.first_ended() else {
            return;
        };
        let reached = self.timeline.ended(blocked);
        if reached <= self.furthest.reached {
            return;
        }
        // Check whether a write could unblock it, were it not for operations that must read the
        // current value.
        let is_kept = self.timeline.candidates().any(|one| {
            let step = &self.steps[one];
            let helps = |value| one == blocked || self.steps[blocked].fits(value);
            !step.is_open() && step.fits(self.held) && step.writes.is_some_and(helps)
        });
        let mut operations = vec![blocked];
        if is_kept {
            let keepers = self.timeline.begun_before(usize::MAX).filter(|one| {
                let step = &self.steps[*one];
                *one != blocked && !step.is_open() && step.needs == Precondition::Equals(self.held)
            });
            operations.extend(keepers);
        }
        self.furthest = DeadEnd {
            reached,
            held: self.held,
            operations,
        };
    }
}

/// Returns a 128-bit hash, wide enough that two sets of operations are unlikely to collide.
fn operation_hash(operation: usize) -> u128 {
    let half = |salt: u64| {
        let mut hasher = DefaultHasher::new();
        (salt, operation).hash(&mut hasher);
        u128::from(hasher.finish())
    };
    (half(0) << 64) | half(1)
}
