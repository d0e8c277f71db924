//! The memory and work that one API request may cause.
//!
//! A small body can expand into a large object, through defaults, patches or lowering. Each such
//! stage charges the request's [`Budget`] before or while it expands, and stops once that is spent.

use std::cell::Cell;

use serde_json::Value;

/// The memory of the values that one request builds. Later stages hold a few copies of them at once.
pub const MEMORY_BYTES: usize = 20 << 20;
/// A step is about one comparison or lookup.
pub const STEPS: usize = 25_000_000;
/// The size of an error's message in a response.
pub const ERROR_MESSAGE_BYTES: usize = 256 << 10;

/// The memory of a JSON object apart from its entries: a B-tree node has room for 11, however few
/// are used.
pub const OBJECT_BYTES: usize = 11 * size_of::<(String, Value)>() + 16;
/// The memory of a list's item, including spare capacity.
pub const ITEM_BYTES: usize = 2 * size_of::<Value>();
/// The memory of an object's entry beyond those in its first node, apart from its texts.
pub const ENTRY_BYTES: usize = 2 * size_of::<(String, Value)>();

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BudgetExceeded {
    #[error(
        "the request would expand to more than {} MiB in memory; use fewer or smaller objects and lists",
        MEMORY_BYTES >> 20
    )]
    Memory,
    #[error("the request would take too much work to process; use shorter lists")]
    Work,
}

/// What is left for one request. Once anything is spent, every later charge fails.
#[derive(Debug)]
pub struct Budget {
    bytes: Cell<usize>,
    steps: Cell<usize>,
    exceeded: Cell<Option<BudgetExceeded>>,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(MEMORY_BYTES, STEPS)
    }
}

impl Budget {
    const fn new(bytes: usize, steps: usize) -> Self {
        Self {
            bytes: Cell::new(bytes),
            steps: Cell::new(steps),
            exceeded: Cell::new(None),
        }
    }

    /// Returns a budget for values that were accepted before, or that the server itself built.
    pub const fn unlimited() -> Self {
        Self::new(usize::MAX, usize::MAX)
    }

    pub fn charge_bytes(&self, bytes: usize) -> Result<(), BudgetExceeded> {
        self.charge(&self.bytes, bytes, BudgetExceeded::Memory)
    }

    pub fn charge_steps(&self, steps: usize) -> Result<(), BudgetExceeded> {
        self.charge(&self.steps, steps, BudgetExceeded::Work)
    }

    /// Charges for a copy of `value`.
    pub fn charge_value(&self, value: &Value) -> Result<(), BudgetExceeded> {
        self.charge_bytes(memory_of(value))
    }

    /// Charges for one more entry in an object that has `count` so far, apart from its value.
    pub fn charge_entry(&self, key: &str, count: usize) -> Result<(), BudgetExceeded> {
        self.charge_bytes(entry_bytes(key, count))
    }

    /// Fails if any charge has failed.
    pub fn check(&self) -> Result<(), BudgetExceeded> {
        self.exceeded.get().map_or(Ok(()), Err)
    }

    fn charge(
        &self,
        left: &Cell<usize>,
        amount: usize,
        error: BudgetExceeded,
    ) -> Result<(), BudgetExceeded> {
        self.check()?;
        match left.get().checked_sub(amount) {
            Some(rest) => left.set(rest),
            None => self.exceeded.set(Some(error)),
        }
        self.check()
    }
}

/// Estimates the heap memory of a value.
pub fn memory_of(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(|item| ITEM_BYTES + memory_of(item)).sum(),
        Value::Object(entries) => {
            let entries = entries.iter().enumerate();
            entries
                .map(|(count, (key, value))| entry_bytes(key, count) + memory_of(value))
                .sum()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}

const fn entry_bytes(key: &str, count: usize) -> usize {
    key.len()
        + match count {
            0 => OBJECT_BYTES,
            1..11 => 0,
            _ => ENTRY_BYTES,
        }
}

/// Cuts a text that an error repeats to at most `bytes`, and marks the cut.
pub fn shorten(text: &mut String, bytes: usize) {
    if text.len() > bytes {
        text.truncate(text.floor_char_boundary(bytes));
        text.push_str("...");
        text.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn spent_budget_refuses_every_later_charge() {
        let budget = Budget::default();
        assert_eq!(budget.charge_steps(STEPS), Ok(()));
        assert_eq!(budget.charge_steps(1), Err(BudgetExceeded::Work));
        assert_eq!(budget.charge_bytes(0), Err(BudgetExceeded::Work));
    }

    #[test]
    fn small_objects_cost_a_whole_node() {
        assert_eq!(memory_of(&json!({})), 0);
        assert_eq!(
            memory_of(&json!([{"a": "bc"}])),
            ITEM_BYTES + OBJECT_BYTES + 3
        );
    }
}
