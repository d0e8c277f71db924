//! Counts the unplaced operations that depend on each value.

/// The number of unplaced operations that involve one value.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Value {
    /// Operations that write it, or may.
    pub(crate) writers: i64,
    /// Operations that must find it.
    pub(crate) needed: i64,
    /// Those of the `needed` operations that replace it.
    pub(crate) replaced: i64,
    /// Operations that must find another value.
    pub(crate) refused: i64,
    /// Operations with an unknown outcome that may have replaced it by a value on which another
    /// depends.
    pub(crate) perhaps_replaced: i64,
}

impl Value {
    pub(crate) const fn has_dependents(&self) -> bool {
        self.needed + self.refused + self.perhaps_replaced > 0
    }

    /// Returns whether the register may yet hold this value, with an operation then relying on a
    /// plain write to overwrite it.
    pub(crate) const fn may_need_overwrite(&self) -> bool {
        self.refused > 0 && self.writers > self.replaced
    }
}
