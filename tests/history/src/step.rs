//! The search's view of an operation: its precondition on the register and the value that it
//! writes.

use std::collections::BTreeMap;

use crate::{Act, Operation};

/// The number of the register's initial, empty value.
pub(crate) const NOTHING: usize = 0;

/// An operation, with its values replaced by numbers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Step {
    pub(crate) began: u64,
    pub(crate) ended: Option<u64>,
    pub(crate) needs: Needs,
    /// `None` if it leaves the register as it is.
    pub(crate) brings: Option<usize>,
}

/// What the register must hold when an operation takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    Anything,
    This(usize),
    Another(usize),
}

impl Step {
    /// Returns whether the outcome is unknown, so that the operation need not have happened.
    pub(crate) const fn is_open(&self) -> bool {
        self.ended.is_none()
    }

    pub(crate) fn fits(&self, held: usize) -> bool {
        match self.needs {
            Needs::Anything => true,
            Needs::This(value) => value == held,
            Needs::Another(value) => value != held,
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
        let (needs, brings) = match operation.act {
            Act::Write(value) => (Needs::Anything, Some(number(value))),
            Act::Read(None) => (Needs::This(NOTHING), None),
            Act::Read(Some(value)) => (Needs::This(number(value)), None),
            Act::Replace { from, to, done } if done || operation.ended.is_none() => {
                (Needs::This(number(from)), Some(number(to)))
            }
            Act::Replace { from, .. } => (Needs::Another(number(from)), None),
        };
        steps.push(Step {
            began: operation.began,
            ended: operation.ended,
            needs,
            brings,
        });
    }
    (steps, values)
}
