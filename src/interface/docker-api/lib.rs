//! The HTTP server: Docker's Engine API, plus swarmr's own endpoints under `/swarmr/v1/`.
//!
//! `server` accepts and routes a request, and `admit` decodes and validates its body. One of the
//! `handlers` serves it through [`swarmr_control`], or [`swarmr_engine_client`] forwards it to an engine.
//! The routes and JSON types are in [`swarmr_api_types`], from which `openapi` builds the description.

mod admit;
mod context;
mod engine;
pub mod fuzzing;
pub mod handlers;
mod http;
pub mod openapi;
mod server;

pub use engine::proxy::{EngineProxy, TaskWaker};
pub use engine::usage::{UsageSource, load_history_of, load_of};
pub use server::{serve, serve_with_tasks, start};
use swarmr_http_server::{Body, HandlerResult};
