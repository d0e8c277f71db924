//! Files and processes, for the crates on both sides of `net`.

pub mod file;
pub mod subprocess;
