//! Requests, responses and errors, as Docker's server reads and writes them.

pub(crate) mod headers;
pub(crate) mod lenient;
pub(crate) mod request_metrics;
pub(crate) mod stale;
