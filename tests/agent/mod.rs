//! Tests of the agent, on the fake engine and on a real one.

mod conformance;
mod engine;
mod files;
mod fixture;
mod on_docker;
mod on_fake;
