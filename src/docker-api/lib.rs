//! The HTTP server: Docker's Engine API, plus swarmr's own endpoints under `/swarmr/v1/`.
//!
//! `server` accepts and routes a request, and `admit` decodes and validates its body. One of the
//! `handlers` serves it through [`swarmr_control`], or `engine` forwards it to the local engine.
//! The routes and JSON types are in [`swarmr_api_types`].

mod admit;
mod context;
mod engine;
pub mod fuzzing;
pub mod handlers;
mod http;
pub mod openapi;
mod server;

pub use engine::hop::end_to_end;
pub use engine::proxy::EngineProxy;
pub use engine::usage::{UsageSource, load_history_of, load_of};
pub use handlers::logs::{ContainerLog, ContainerLogQuery};
pub use handlers::logs::{LogLine, LogQuery, Subject as LogSubject};
pub use handlers::routes::list_routes;
pub use handlers::volumes::deletion::delete_copies as delete_volume_copies;
pub use http::error::ApiError;
pub use http::query::Query;
pub use http::reply::whole;
pub use server::ui::{InProcessClient, PATH as PAGE, Refusal, is_of_another_page};
pub use server::ui::{SignInError, UiHandler, UiRequest};
pub use server::{serve, serve_with_tasks, start};

/// The TLS listener, connection limits and body limits, which other front ends share.
pub mod listener {
    pub use crate::context::identity_state;
    pub use crate::http::connections::limits::Limits;
    pub use crate::http::connections::{Owner, Slot};
    pub use crate::http::request::{discard_body, read_whole};
    pub use crate::server::tls::listener::{ListenerSpec, TlsConnection, TlsFrontEnd, follow};
}

/// The body of a response, from a handler or the engine.
pub type Body = http_body_util::combinators::UnsyncBoxBody<
    bytes::Bytes,
    Box<dyn std::error::Error + Send + Sync>,
>;

/// The result of a handler.
pub type HandlerResult = Result<hyper::Response<Body>, ApiError>;
