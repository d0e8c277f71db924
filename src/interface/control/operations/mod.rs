//! Operations on volumes: restores, moves, failovers and backups that stop services. From format level 6.
//! `state/objects/volume/operation.rs` has their phases and rules.
//!
//! `request` refuses or records one, and `migrations` chooses what runs again after a restore.

mod migrations;
mod request;

pub use self::migrations::{Migrations, migrations, newer_secrets};
pub use self::request::{
    OperationRequest, begin, check, describe, not_found, wait, wait_for_phase,
};
