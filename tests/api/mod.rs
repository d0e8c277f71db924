//! The HTTP surface, asked over its own unix socket by a plain client and by the docker CLI.

#![expect(
    clippy::unwrap_used,
    reason = "test helpers panic on failure, as tests do"
)]

mod bad_input;
mod bollard;
mod certificates;
mod cluster;
mod compatibility;
mod conformance;
mod connections;
pub(crate) mod containers;
mod docker_cli;
mod events;
pub(crate) mod fake_control;
pub(crate) mod fake_engine;
mod filters;
pub(crate) mod harness;
mod image_resolution;
mod images;
mod jobs;
mod loads;
mod metrics;
mod mounts;
mod networks;
pub(crate) mod objects;
mod operations;
mod pass_through;
pub(crate) mod planning;
pub(crate) mod pods;
pub(crate) mod protection;
pub(crate) mod receiver;
mod releases;
pub(crate) mod remote;
mod remote_docker;
mod requests;
mod routes;
mod secrets;
mod service_actions;
mod services;
mod status;
mod task_socket;
mod unavailable;
mod validation;
mod webhooks;

pub(crate) use docker_cli::clients as docker_clients;
