//! Integration tests with members in one process, real files and a network that injects faults.

#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests panic as tests do; the lint only knows the tests themselves"
)]

mod chaos;
mod cluster;
mod crash;
mod membership;
mod releases;
mod rescue;
mod snapshots;
mod stopping;
mod support;
