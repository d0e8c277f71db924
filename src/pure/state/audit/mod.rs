//! The audit log: its records, their origins, and its format on disk.

pub mod file;
pub mod log;
pub mod record;
mod subject;
