//! Requests, responses and errors, as Docker's server reads and writes them.

pub(crate) mod filters;
pub(crate) mod headers;
pub(crate) mod instant;
pub(crate) mod json_path;
pub(crate) mod lenient;
pub(crate) mod request_metrics;
pub(crate) mod stale;
mod unique;
