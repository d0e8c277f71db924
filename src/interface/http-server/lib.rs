//! What the HTTP front ends share: Docker's API, the Kubernetes API and the web UI.
//!
//! `connections` limits and serves connections, and `tls` listens for remote ones. `request`,
//! `query`, `reply` and `error` are the parts of an exchange. `in_process` lets one front end call
//! Docker's API, and `browser` identifies the users of the web UI. `filters` and `instant` parse
//! query parameters, and `unique` JSON bodies.

pub mod browser;
pub mod chunked;
pub mod connections;
pub mod error;
pub mod filters;
pub mod half_close;
pub mod hop;
pub mod identity;
pub mod in_process;
pub mod instant;
pub mod logs;
pub mod password;
pub mod query;
pub mod reply;
pub mod request;
pub mod tls;
pub mod unique;
pub mod upload;

pub use browser::{PATH as PAGE, SignInError, UiHandler, UiRequest, is_of_another_page};
pub use error::ApiError;
pub use in_process::{InProcessClient, Refusal};
pub use query::Query;
pub use reply::whole;

/// The body of a response, from a handler or the engine.
pub type Body = http_body_util::combinators::UnsyncBoxBody<
    bytes::Bytes,
    Box<dyn std::error::Error + Send + Sync>,
>;

/// The result of a handler.
pub type HandlerResult = Result<hyper::Response<Body>, ApiError>;
