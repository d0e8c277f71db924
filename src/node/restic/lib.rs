//! A client of the `restic` program, version 0.14 or later.
//!
//! [`Repository`] has the operations. `command` turns a destination into restic's arguments and
//! environment, `process` runs it and ends it if it gets nowhere, and `messages` reads its errors.
//! `stored` has the tags of backups, `lineage` orders them, and `retention` chooses those to remove.
//! `holes` makes restored files sparse for an old restic.

mod command;
mod error;
pub mod fuzzing;
mod holes;
mod lineage;
mod messages;
mod process;
mod repository;
mod retention;
mod stored;
#[cfg(test)]
mod tests;

pub use command::memory_file;
pub use error::{Error, ErrorKind, retry_delay};
pub use lineage::Lineage;
pub use repository::{Content, Repository};
pub use retention::Expiry;
pub use stored::{BackupLabel, Position, StoredBackup};
