//! Files and processes, for the crates on both sides of `net`.
//!
//! [`file`](mod@file) replaces files atomically, and [`subprocess`] starts and adopts the processes
//! that outlive the daemon.

pub mod file;
pub mod subprocess;
