//! swarmr: a decentralized container orchestrator that implements Docker's API.
//!
//! The modules are listed from the inside out, and each uses only those before it. These are pure:
//!
//! - `spec`: what users write
//! - `state`: the replicated state
//! - `plan`: the orchestrator and scheduler
//! - `message`: messages between nodes
//! - `access`: authorization of remote clients and of nodes
//! - `backup`: the backup file format
//! - `stack`: the Compose loader
//! - `import`: migration from Docker Swarm
//!
//! These perform I/O:
//!
//! - `api`: the HTTP API
//! - `deploy`: stack deployment
//! - `page`: the web UI
//! - `agent`: the containers of one node
//! - `manager`: the leader loop, agent sessions and certificates
//! - `daemon`: startup and wiring
//! - `cli`: the commands, which are clients of `api`
//!
//! ARCHITECTURE.md has the full map and follows one request from end to end.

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
