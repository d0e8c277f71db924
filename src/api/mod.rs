//! The HTTP surface: Docker's Engine API, plus swarmr's own verbs under `/swarmr/v1/`. Layer: shell.
//!
//! A request comes in at `server`, gets its route from `route`, is read and checked by `admit`,
//! and is answered by the file of its subject (`services`, `nodes`, …) through the [`Control`]
//! trait, or handed to the local engine by `engine`. The shapes are in [`wire`].

mod admit;
mod alerts;
mod asked;
mod audit;
mod backup;
mod caller;
mod certificates;
pub mod client;
mod clients;
mod conditions;
mod connect;
mod containers;
pub mod control;
mod docker_wait;
mod doctor;
mod engine;
mod error;
mod events;
mod fetch;
pub mod figures;
mod files;
mod filters;
mod front;
pub(crate) mod fuzzing;
mod guard;
mod headers;
mod images;
mod info;
mod instant;
mod intent;
mod json_path;
mod lenient;
mod loads;
mod logs;
mod measured;
mod metrics;
mod mounts;
mod names;
mod networks;
mod nodes;
pub mod openapi;
mod patience;
mod proxy;
mod query;
mod recovery;
mod refusals;
mod registries;
mod remote;
mod repeat;
mod reply;
mod root;
mod route;
mod server;
mod services;
mod stale;
mod status;
mod steer;
mod swarm;
mod task_socket;
mod tasks;
mod tokens;
mod traces;
mod unique;
mod upload;
mod volumes;
mod warnings;
mod webhooks;
mod whereabouts;
pub mod wire;

pub use alerts::{KINDS as ALERT_KINDS, Kind as AlertKind};
pub use control::Control;
pub use engine::{EngineAddress, ParseEngineAddressError};
pub use fetch::fetch;
pub use front::{Front, Invitation, Visit};
pub(crate) use front::{Insider, PATH as PAGE, Refusal, is_of_another_page};
pub(crate) use logs::{LogLine, LogWant, Subject as LogSubject};
pub use measured::{Measured, load_history_of, load_of};
pub use proxy::EngineProxy;
pub(crate) use query::{Query, encode, segments};
pub(crate) use reply::whole;
pub use server::{serve, serve_with_tasks};
pub use status::status_report;
pub use task_socket::{TaskConnection, task_socket_directory};

/// The body of every answer, ours or the engine's.
pub type Body = http_body_util::combinators::UnsyncBoxBody<
    bytes::Bytes,
    Box<dyn std::error::Error + Send + Sync>,
>;

/// What a handler comes to.
type Answer = Result<hyper::Response<Body>, error::ApiError>;
