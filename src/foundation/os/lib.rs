//! Files and processes, for the crates on both sides of `net`.
//!
//! [`file`](mod@file) replaces files atomically, [`freezer`] pauses the processes of a cgroup, and
//! [`subprocess`] starts and adopts the processes that outlive the daemon. [`systemd`] quotes
//! the words of units.

pub mod file;
pub mod freezer;
pub mod subprocess;
pub mod systemd;
