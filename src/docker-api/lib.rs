//! The HTTP surface: Docker's Engine API, plus swarmr's own verbs under `/swarmr/v1/`. Layer: shell.
//!
//! A request comes in at `server`, gets its route from `route`, is read and checked by `admit`,
//! and is answered by the file of its subject (`services`, `nodes`, …) through the [`Control`]
//! trait, or handed to the local engine by `engine`. The shapes are in [`wire`].

mod admit;
mod context;
mod engine;
pub mod fuzzing;
pub mod handlers;
mod http;
pub mod openapi;
mod server;

use self::http::error;

pub use engine::proxy::EngineProxy;
pub use engine::usage::{UsageSource, load_history_of, load_of};
pub use handlers::logs::{LogLine, LogQuery, Subject as LogSubject};
pub use http::query::Query;
pub use http::reply::whole;
pub use server::ui::{InProcessClient, PATH as PAGE, Refusal, is_of_another_page};
pub use server::ui::{UiHandler, UiRequest};
pub use server::{serve, serve_with_tasks};

/// The body of every answer, ours or the engine's.
pub type Body = http_body_util::combinators::UnsyncBoxBody<
    bytes::Bytes,
    Box<dyn std::error::Error + Send + Sync>,
>;

/// What a handler comes to.
pub type HandlerResult = Result<hyper::Response<Body>, error::ApiError>;
