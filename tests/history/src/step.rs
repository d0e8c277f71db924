//! The search's view of an operation: its precondition on the register and the value that it
//! writes.

use std::collections::BTreeMap;

use crate::{Action, Operation};

/// The number of the register's initial, empty value.
pub(crate) const NOTHING: usize = 0;

/// An operation, with its values replaced by numbers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    pub(crate) began: u64,
    pub(crate) ended: Option<u64>,
    pub(crate) needs: Precondition,
    /// `None` if it leaves the register as it is.
    pub(crate) writes: Option<usize>,
}

/// What the register must hold when an operation takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precondition {
    Anything,
    Equals(usize),
    NotEquals(usize),
}

impl Step {
    /// Returns whether the outcome is unknown, so that the operation need not have happened.
    pub(crate) const fn is_open(&self) -> bool {
        self.ended.is_none()
    }

    pub(crate) fn fits(&self, held: usize) -> bool {
        match self.needs {
            Precondition::Anything => true,
            Precondition::Equals(value) => value == held,
            Precondition::NotEquals(value) => value != held,
        }
    }
}

/// Converts operations to steps, in the same order. Also returns the value for each number.
pub(crate) fn steps(register: &[Operation]) -> (Vec<Step>, Vec<Option<u64>>) {
    let mut values = vec![None];
    let mut numbers = BTreeMap::new();
    let mut number = |value: u64| {
        *numbers.entry(value).or_insert_with(|| {
            values.push(Some(value));
            values.len() - 1
        })
    };
    let mut steps = Vec::new();
    for operation in register {
        let (needs, writes) = match operation.act {
            Action::Write(value) => (Precondition::Anything, Some(number(value))),
            Action::Read(None) => (Precondition::Equals(NOTHING), None),
            Action::Read(Some(value)) => (Precondition::Equals(number(value)), None),
            Action::Replace { from, to, done } if done || operation.ended.is_none() => {
                (Precondition::Equals(number(from)), Some(number(to)))
            }
            Action::Replace { from, .. } => (Precondition::NotEquals(number(from)), None),
        };
        steps.push(Step {
            began: operation.began,
            ended: operation.ended,
            needs,
            writes,
        });
    }
    (steps, values)
}
