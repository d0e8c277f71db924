//! swarmr: a decentralized container orchestrator that speaks Docker's own API.
//!
//! Modules from the inside out, each using only those above it and the crates it names:
//! `spec` (what users write) → `state` (what is replicated) → `plan` (what should change now),
//! `message` (what nodes say to each other), `access` (what clients from elsewhere and other nodes may do) and `backup`
//! (a state in a file), all
//! pure, as are `stack` (Compose files into specs) and `import` (services of Docker's Swarm); then
//! the shells: `api` (HTTP), `deploy` (brings stacks to what their files say), `page` (what people see of it in a
//! browser), `agent` (containers of one node), `manager` (leader loop, sessions, certificates), `daemon` (puts them
//! together), `cli` (a client of `api`). ARCHITECTURE.md has the map and a journey through it.

pub mod import;
pub mod spec;
pub mod stack;
pub mod state;

pub mod access;
pub mod backup;
pub mod message;
pub mod plan;

pub mod agent;
pub mod api;
pub mod cli;
pub mod clock;
pub mod credential;
pub mod daemon;
mod deploy;
mod framing;
#[doc(hidden)]
pub mod fuzzing;
pub mod manager;
pub mod metrics;
pub mod page;
pub mod post;
mod template;
mod words;
