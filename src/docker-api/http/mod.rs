//! Requests, responses and errors, as Docker's server reads and writes them.

pub(crate) mod chunked;
pub(crate) mod connections;
pub(crate) mod error;
pub(crate) mod filters;
pub(crate) mod half_close;
pub(crate) mod headers;
pub(crate) mod instant;
pub(crate) mod json_path;
pub(crate) mod lenient;
pub(crate) mod query;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod request_metrics;
pub(crate) mod stale;
mod unique;
pub(crate) mod upload;
