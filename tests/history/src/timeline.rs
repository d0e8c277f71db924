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
    Edge,
    Began(usize),
    Ended(usize),
}

const EDGE: usize = 0;

impl Timeline {
    pub(crate) fn new(steps: &[Step]) -> Self {
        let mut timed = Vec::new();
        for (operation, step) in steps.iter().enumerate() {
            // A read with an unknown result constrains nothing.
            if step.is_open() && step.brings.is_none() {
                continue;
            }
            timed.push((step.began, false, Event::Began(operation)));
            if let Some(ended) = step.ended {
                timed.push((ended.max(step.began), true, Event::Ended(operation)));
            }
        }
        // At equal times invocations sort first, so that either order is possible.
        timed.sort_by_key(|(time, is_end, _)| (*time, *is_end));
        let mut events = vec![Event::Edge];
        events.extend(timed.into_iter().map(|(_, _, event)| event));
        let mut began = vec![EDGE; steps.len()];
        let mut ended = vec![None; steps.len()];
        for (place, event) in events.iter().enumerate() {
            match *event {
                Event::Edge => {}
                Event::Began(operation) => began[operation] = place,
                Event::Ended(operation) => ended[operation] = Some(place),
            }
        }
        let count = events.len();
        Self {
            next: (0..count).map(|place| (place + 1) % count).collect(),
            previous: (0..count)
                .map(|place| (place + count - 1) % count)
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
    pub(crate) fn free(&self) -> impl Iterator<Item = usize> {
        self.places()
            .map_while(move |place| match self.events[place] {
                Event::Began(operation) => Some(operation),
                Event::Edge | Event::Ended(_) => None,
            })
    }

    /// Returns the operations invoked before the position `end`.
    pub(crate) fn begun_before(&self, end: usize) -> impl Iterator<Item = usize> {
        self.places()
            .take_while(move |place| *place < end)
            .filter_map(move |place| match self.events[place] {
                Event::Began(operation) => Some(operation),
                Event::Edge | Event::Ended(_) => None,
            })
    }

    /// Returns the operation with the earliest response.
    pub(crate) fn first_ended(&self) -> Option<usize> {
        self.places().find_map(|place| match self.events[place] {
            Event::Ended(operation) => Some(operation),
            Event::Edge | Event::Began(_) => None,
        })
    }

    fn places(&self) -> impl Iterator<Item = usize> {
        successors(Some(self.next[EDGE]), move |place| Some(self.next[*place]))
            .take_while(|place| *place != EDGE)
    }

    pub(crate) fn take(&mut self, operation: usize) {
        self.unlink(self.began[operation]);
        if let Some(place) = self.ended[operation] {
            self.unlink(place);
        }
    }

    pub(crate) fn put_back(&mut self, operation: usize) {
        if let Some(place) = self.ended[operation] {
            self.link(place);
        }
        self.link(self.began[operation]);
    }

    fn unlink(&mut self, place: usize) {
        let previous = self.previous[place];
        let next = self.next[place];
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    /// Reinserts a position between the neighbours that it had when it was removed.
    fn link(&mut self, place: usize) {
        let previous = self.previous[place];
        let next = self.next[place];
        self.next[previous] = place;
        self.previous[next] = place;
    }
}
