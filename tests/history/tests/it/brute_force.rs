//! A brute-force reference checker for small histories.

use history::{Action, Operation};

/// Returns whether `left` is linearizable on a register that holds `held`.
pub(crate) fn is_linearizable(held: Option<u64>, left: &[Operation]) -> bool {
    if left.iter().all(|one| one.ended.is_none()) {
        return true;
    }
    (0..left.len()).any(|position| {
        let next = left[position];
        let mut ends = left.iter().filter_map(|one| one.ended);
        if ends.any(|ended| ended < next.began) {
            return false;
        }
        let Some(held) = after(held, &next) else {
            return false;
        };
        let mut rest = left.to_vec();
        rest.remove(position);
        is_linearizable(held, &rest)
    })
}

/// Returns the register's value after an operation. `None` if its result would have been different,
/// or if it is equivalent to not happening.
fn after(held: Option<u64>, operation: &Operation) -> Option<Option<u64>> {
    let is_completed = operation.ended.is_some();
    match operation.act {
        Action::Write(value) => Some(Some(value)),
        Action::Read(value) => (is_completed && value == held).then_some(held),
        Action::Replace { from, to, done } => match (held == Some(from), is_completed) {
            (true, true) => done.then_some(Some(to)),
            (true, false) => Some(Some(to)),
            (false, true) => (!done).then_some(held),
            (false, false) => None,
        },
    }
}
