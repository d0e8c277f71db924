//! Judges how services and releases are doing. `apply` uses none of this, so the rules can change without
//! a new format level.

pub mod convergence;
pub mod gaps;
mod handover;
mod operation;
mod release;
mod restart;
pub mod snapshot;
