//! The server of the Kubernetes API.
//!
//! `server` accepts a request, `request` parses it, and `auth` authenticates and authorizes it. One of
//! the `handlers` then reads views of the state, or plans a write that `store` commits. `webhooks`
//! calls admission and conversion webhooks, in the pods that `service_pods` finds. `pods` serves the
//! streams to containers, and `maintenance` is the leader's background work.

mod api;
mod auth;
mod error;
mod handlers;
mod maintenance;
mod object;
mod parsed;
mod pods;
mod queues;
mod request;
mod server;
mod service_pods;
mod store;
mod token_secrets;
mod webhooks;

pub use self::server::serve;

#[doc(hidden)]
pub mod fuzzing;

pub type Response = hyper::Response<swarmr_http_server::Body>;
