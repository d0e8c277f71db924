//! Judges how services and releases are doing. `apply` uses none of this, so the rules can change without
//! a new format level.

pub mod convergence;
mod operation;
pub mod gaps;
mod handover;
mod release;
pub mod snapshot;
