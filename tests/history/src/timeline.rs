//! The invocations and responses of the unplaced operations, in time order.

use std::iter::successors;

use crate::step::Step;

/// A doubly linked list from which operations are removed, and restored in reverse order. Positions
/// are stable, and increase with time.
#[derive(Debug)]
pub(crate) struct Timeline {
    events: Vec<Event>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The position of each operation's invocation and response.
    began: Vec<usize>,
    ended: Vec<Option<usize>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    /// The sentinel before the first and after the last event.
    Sentinel,
    Began(usize),
    Ended(usize),
}

const SENTINEL: usize = 0;

impl Timeline {
    pub(crate) fn new(steps: &[Step]) -> Self {
        let mut timed = Vec::new();
        for (operation, step) in steps.iter().enumerate() {
            // A read with an unknown result constrains nothing.
            if step.is_open() && step.writes.is_none() {
                continue;
            }
            timed.push((step.began, false, Event::Began(operation)));
            if let Some(ended) = step.ended {
                timed.push((ended.max(step.began), true, Event::Ended(operation)));
            }
        }
        // At equal times invocations sort first, so that either order is possible.
        timed.sort_by_key(|(time, is_end, _)| (*time, *is_end));
        let mut events = vec![Event::Sentinel];
        events.extend(timed.into_iter().map(|(_, _, event)| event));
        let mut began = vec![SENTINEL; steps.len()];
        let mut ended = vec![None; steps.len()];
        for (position, event) in events.iter().enumerate() {
            match *event {
                Event::Sentinel => {}
                Event::Began(operation) => began[operation] = position,
                Event::Ended(operation) => ended[operation] = Some(position),
            }
        }
        let count = events.len();
        Self {
            next: (0..count).map(|position| (position + 1) % count).collect(),
            previous: (0..count)
                .map(|position| (position + count - 1) % count)
                .collect(),
            events,
            began,
            ended,
        }
    }

    /// Returns the position of an operation's invocation.
    pub(crate) fn began(&self, operation: usize) -> usize {
        self.began[operation]
    }

    /// Returns the position of an operation's response, or `usize::MAX` if it has none.
    pub(crate) fn ended(&self, operation: usize) -> usize {
        self.ended[operation].unwrap_or(usize::MAX)
    }

    /// Returns the operations that may come next: those invoked before any other's response.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = usize> {
        self.positions()
            .map_while(move |position| match self.events[position] {
                Event::Began(operation) => Some(operation),
                Event::Sentinel | Event::Ended(_) => None,
            })
    }

    /// Returns the operations invoked before the position `end`.
    pub(crate) fn begun_before(&self, end: usize) -> impl Iterator<Item = usize> {
        self.positions()
            .take_while(move |position| *position < end)
            .filter_map(move |position| match self.events[position] {
                Event::Began(operation) => Some(operation),
                Event::Sentinel | Event::Ended(_) => None,
            })
    }

    /// Returns the operation with the earliest response.
    pub(crate) fn first_ended(&self) -> Option<usize> {
        self.positions()
            .find_map(|position| match self.events[position] {
                Event::Ended(operation) => Some(operation),
                Event::Sentinel | Event::Began(_) => None,
            })
    }

    fn positions(&self) -> impl Iterator<Item = usize> {
        successors(Some(self.next[SENTINEL]), move |position| {
            Some(self.next[*position])
        })
        .take_while(|position| *position != SENTINEL)
    }

    pub(crate) fn take(&mut self, operation: usize) {
        self.unlink(self.began[operation]);
        if let Some(position) = self.ended[operation] {
            self.unlink(position);
        }
    }

    pub(crate) fn restore(&mut self, operation: usize) {
        if let Some(position) = self.ended[operation] {
            self.link(position);
        }
        self.link(self.began[operation]);
    }

    fn unlink(&mut self, position: usize) {
        let previous = self.previous[position];
        let next = self.next[position];
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    /// Reinserts a position between the neighbours that it had when it was removed.
    fn link(&mut self, position: usize) {
        let previous = self.previous[position];
        let next = self.next[position];
        self.next[previous] = position;
        self.previous[next] = position;
    }
}
