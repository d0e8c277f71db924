//! Tests of the agent, on the fake engine and on a real one.

#![expect(
    clippy::unwrap_used,
    reason = "a failed unwrap shows where a test failed"
)]

mod conformance;
mod engine;
mod files;
mod fixture;
mod on_fake;
mod real;
mod real_pods;
