//! The backtracking search for a linearization.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use crate::step::{NOTHING, Needs, Step};
use crate::timeline::Timeline;
use crate::value::Value;

/// Maximum number of memoized configurations. The cache is then cleared, which costs time but does
/// not change the result.
const REMEMBERED: usize = 1 << 20;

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
    sum: u128,
    marks: Vec<u128>,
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
type Turn = (bool, usize);

const FIRST: Turn = (false, 0);

impl Search {
    /// `values` is the number of distinct values.
    pub(crate) fn new(steps: Vec<Step>, values: usize) -> Self {
        let mut known = vec![false; values];
        for step in &steps {
            if let Needs::This(value) | Needs::Another(value) = step.needs {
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
            sum: 0,
            marks: (0..steps.len()).map(mark).collect(),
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
        self.place_observers();
        let mut tried = FIRST;
        while self.missing > 0 {
            if let Some(operation) = self.next_change(tried) {
                self.place(operation);
                self.place_observers();
                if self.is_new() {
                    if self.is_as_good_as_any() {
                        self.order.clear();
                        self.seen.clear();
                    }
                    tried = FIRST;
                    continue;
                }
            } else {
                self.note_dead_end();
            }
            match self.take_back() {
                Some(operation) => tried = self.turn(operation),
                None => return Err(self.furthest),
            }
        }
        Ok(())
    }

    /// Places every read-only operation that fits. This is safe, because it does not affect what
    /// can follow.
    fn place_observers(&mut self) {
        while let Some(operation) = self.next_observer() {
            self.place(operation);
        }
    }

    fn next_observer(&self) -> Option<usize> {
        self.timeline.free().find(|one| {
            let step = &self.steps[*one];
            step.brings.is_none() && step.fits(self.held)
        })
    }

    /// Returns the next operation to try that changes the register.
    fn next_change(&self, tried: Turn) -> Option<usize> {
        self.timeline
            .free()
            .filter(|one| self.turn(*one) > tried && self.may_follow(*one))
            .filter(|one| !self.has_double(*one))
            .min_by_key(|one| self.turn(*one))
    }

    fn turn(&self, operation: usize) -> Turn {
        (
            self.steps[operation].is_open(),
            self.timeline.began(operation),
        )
    }

    /// Returns whether this is a write with an unknown outcome for which an equivalent earlier one
    /// exists: one that writes the same value, or another value on which no operation depends.
    /// Trying the earlier one is enough.
    fn has_double(&self, operation: usize) -> bool {
        let kind = |one: usize| {
            let step = &self.steps[one];
            let is_asked_for = |value: &usize| self.values[*value].is_asked_for();
            let is_optional = step.is_open() && step.needs == Needs::Anything;
            (is_optional, step.brings.filter(is_asked_for))
        };
        let own = kind(operation);
        let mut earlier = self.timeline.free().take_while(|one| *one != operation);
        own.0 && earlier.any(|one| kind(one) == own)
    }

    /// Returns whether a change fits here without permanently overwriting a value that other
    /// operations must read.
    fn may_follow(&self, operation: usize) -> bool {
        let step = &self.steps[operation];
        let Some(value) = step.brings.filter(|_| step.fits(self.held)) else {
            return false;
        };
        let held = &self.values[self.held];
        // Its only use would be to overwrite a value that another operation must not find.
        if step.is_open() && !self.values[value].is_asked_for() && held.refused == 0 {
            return false;
        }
        let needs_it_too = !step.is_open() && step.needs != Needs::Anything;
        value == self.held || held.brought > 0 || held.needed == i64::from(needs_it_too)
    }

    fn place(&mut self, operation: usize) {
        let before = self.held;
        self.order.push(Placed { operation, before });
        self.timeline.take(operation);
        self.count(operation, -1);
        self.sum ^= self.marks[operation];
        self.held = self.steps[operation].brings.unwrap_or(before);
    }

    /// Undoes the last change and everything after it. Returns `None` if there is nothing to
    /// backtrack.
    fn take_back(&mut self) -> Option<usize> {
        while let Some(Placed { operation, before }) = self.order.pop() {
            self.timeline.put_back(operation);
            self.count(operation, 1);
            self.sum ^= self.marks[operation];
            self.held = before;
            if self.steps[operation].brings.is_some() {
                return Some(operation);
            }
        }
        None
    }

    /// Adds an operation to the counts of unplaced operations, or removes it.
    fn count(&mut self, operation: usize, by: i64) {
        let step = self.steps[operation];
        if let Some(value) = step.brings {
            self.values[value].brought += by;
        }
        match step.needs {
            Needs::Anything => {}
            Needs::Another(value) => self.values[value].refused += by,
            Needs::This(value) if step.is_open() => {
                if step.brings.is_some_and(|new| self.known[new]) {
                    self.values[value].perhaps_replaced += by;
                }
            }
            Needs::This(value) => {
                self.values[value].needed += by;
                if step.brings.is_some() {
                    self.values[value].replaced += by;
                }
            }
        }
        if !step.is_open() {
            self.missing += by;
        }
    }

    fn is_new(&mut self) -> bool {
        if self.seen.len() >= REMEMBERED {
            self.seen.clear();
        }
        self.seen.insert((self.sum, self.held))
    }

    /// Returns whether no other order of the placed operations can be extended if this one cannot,
    /// so that the backtracking state can be dropped.
    ///
    /// Take any complete linearization and remove the operations that are placed here. If none of
    /// the rest depends on a value held since the last such point, they still read what they read
    /// before, because their values come from each other. Only an operation that must not find a
    /// value could lose the write that overwrote it. That write must then have followed one that
    /// wrote such a value, which therefore began before the write ended.
    fn is_as_good_as_any(&self) -> bool {
        let is_past = |value: usize| {
            let value = &self.values[value];
            value.needed == 0 && value.perhaps_replaced == 0
        };
        if self.values[self.held].refused > 0 || !is_past(self.held) {
            return false;
        }
        let mut last = 0;
        for placed in &self.order {
            if self.steps[placed.operation].brings.is_some() {
                if !is_past(placed.before) {
                    return false;
                }
                last = last.max(self.timeline.ended(placed.operation));
            }
        }
        let is_in_the_way = |value: usize| self.values[value].may_be_in_the_way();
        !self
            .timeline
            .begun_before(last)
            .any(|one| self.steps[one].brings.is_some_and(is_in_the_way))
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
        let is_kept = self.timeline.free().any(|one| {
            let step = &self.steps[one];
            let helps = |value| one == blocked || self.steps[blocked].fits(value);
            !step.is_open() && step.fits(self.held) && step.brings.is_some_and(helps)
        });
        let mut operations = vec![blocked];
        if is_kept {
            let keepers = self.timeline.begun_before(usize::MAX).filter(|one| {
                let step = &self.steps[*one];
                *one != blocked && !step.is_open() && step.needs == Needs::This(self.held)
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
fn mark(operation: usize) -> u128 {
    let half = |salt: u64| {
        let mut hasher = DefaultHasher::new();
        (salt, operation).hash(&mut hasher);
        u128::from(hasher.finish())
    };
    (half(0) << 64) | half(1)
}
