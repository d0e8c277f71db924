//! The rules by which released format levels judge services. A log must replay to the same state in every
//! release, so nothing here may change: neither a condition, nor a time, nor a text.

pub(super) mod level4;
pub(super) mod level5;
