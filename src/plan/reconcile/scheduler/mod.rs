//! The scheduler, which assigns the pending tasks of a service to nodes.

pub(crate) mod affinity;
mod candidates;
pub(crate) mod place;
pub(crate) mod surge;
