//! Integration tests with members in one process, real files and a network that injects faults.

#![expect(
    clippy::unwrap_used,
    reason = "test helpers panic as tests do, but the lint exempts only test functions"
)]

mod chaos;
mod cluster;
mod crash;
mod membership;
mod recovery;
mod releases;
mod snapshots;
mod stopping;
mod support;
