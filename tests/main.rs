//! The integration tests, in one binary.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on says where")]

mod api;
mod cli;
mod cluster;
mod dependencies;
mod formats;
mod page;
mod public_paths;
mod real;
mod tidy;
