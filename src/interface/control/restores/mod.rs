//! Restores a whole stack from one snapshot: its own, or a new one of another stack.
//!
//! - All volumes get the data of one instant, and all services stop meanwhile.
//! - The snapshot's release runs no migration, because the data has its schema. Any other code runs its own.
//! - A copy replaces only volumes that no other stack mounts, and needs a job that prepares it, or the
//!   declaration that it needs none.
//! - A release that belongs to a restore takes no snapshot, because the operation keeps what it replaces.
//!
//! `source` lists and chooses snapshots, `targets` finds each volume and its node, and `plan` describes the
//! operation and begins it.

mod plan;
mod source;
mod targets;

pub use self::plan::{PlannedRestore, plan};
pub use self::source::{Source, Wanted, choose, list_kept, list_stored, take_snapshot};
