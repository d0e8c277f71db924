//! Infers the outcome of operations without a response from what other operations observed.

use std::collections::BTreeMap;

use crate::{Action, Operation};

/// Returns the history with inferred outcomes. If an observed value has only one possible writer,
/// that write took effect before the response that showed the value. Treating it as completed
/// shrinks the search.
pub(crate) fn infer_outcomes(register: &[Operation]) -> Vec<Operation> {
    let mut inferred = register.to_vec();
    let mut writer_counts: BTreeMap<u64, usize> = BTreeMap::new();
    let mut seen = BTreeMap::new();
    for operation in register {
        if let Some(value) = written_value(operation) {
            *writer_counts.entry(value).or_default() += 1;
        }
        if let (Some(value), Some(ended)) = (observed_value(operation), operation.ended) {
            record_earliest(&mut seen, value, ended);
        }
    }
    // Each resolved compare-and-swap may reveal another operation's value.
    loop {
        let mut found = false;
        for operation in inferred.iter_mut().filter(|one| one.ended.is_none()) {
            if let Some(value) = written_value(operation)
                && let Some(&ended) = seen.get(&value)
                && writer_counts.get(&value) == Some(&1)
            {
                found = true;
                operation.ended = Some(ended);
                if let Action::Replace { from, done, .. } = &mut operation.act {
                    *done = true;
                    record_earliest(&mut seen, *from, ended);
                }
            }
        }
        if !found {
            return inferred;
        }
    }
}

/// Keeps the time of the earliest response that shows a value.
fn record_earliest(seen: &mut BTreeMap<u64, u64>, value: u64, ended: u64) {
    let earliest = seen.entry(value).or_insert(ended);
    *earliest = ended.min(*earliest);
}

/// Returns the value that an operation wrote, or may have written.
fn written_value(operation: &Operation) -> Option<u64> {
    match operation.act {
        Action::Write(value) => Some(value),
        Action::Replace { to, done, .. } if done || operation.ended.is_none() => Some(to),
        Action::Read(_) | Action::Replace { .. } => None,
    }
}

/// Returns the register's value that the operation's response shows.
fn observed_value(operation: &Operation) -> Option<u64> {
    match operation.act {
        Action::Read(value) => value,
        Action::Replace { from, done, .. } => done.then_some(from),
        Action::Write(_) => None,
    }
}
