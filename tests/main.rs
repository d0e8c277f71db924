//! The integration tests, in one binary.

#![expect(
    clippy::unwrap_used,
    reason = "a failed unwrap shows where a test failed"
)]

mod api;
mod ci;
mod cli;
mod cluster;
mod dependencies;
mod formats;
mod levels;
mod limits;
mod links;
mod page;
mod real;
mod system;
mod tidy;
