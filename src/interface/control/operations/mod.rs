//! Operations on volumes: restores, moves, failovers and backups that stop services. From format level 6.
//! `state/objects/volume/operation.rs` has their phases and rules.
//!
//! `create` and `drain` turn a user's request into one, `request` refuses or records it, and `migrations` chooses what
//! runs again after a restore. The planner stops and starts the services. In between, a `worker` does the
//! work of a `restore` or an `archive`, on the `leader` unless it needs a client's stream.

mod archive;
mod create;
mod direct;
mod drain;
mod leader;
mod migrations;
mod request;
mod restore;
mod worker;

pub use self::archive::{ArchiveBackup, Chunk, RestoreOptions, restore_archive};
pub use self::create::{ChosenRestore, begin_failover, begin_move, begin_restore, restored};
pub use self::direct::restore as restore_directly;
pub use self::drain::begin_drain;
pub(crate) use self::leader::follow;
pub use self::migrations::{Migrations, migrations, newer_secrets};
pub use self::request::{
    OperationRequest, begin, check, describe, not_found, wait, wait_for_phase,
};
