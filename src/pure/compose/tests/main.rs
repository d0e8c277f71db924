//! Tests of the Compose loader and of the import from Docker Swarm.

#![expect(
    clippy::unwrap_used,
    reason = "a failed unwrap shows where a test failed"
)]

mod import;
mod stack;
