//! The scheduler, which assigns the pending tasks of a service to nodes.

pub(crate) mod affinity;
mod candidates;
pub(crate) mod filters;
pub(crate) mod place;
mod preemption;
pub(crate) mod quota;
pub(crate) mod sharing;
pub(crate) mod surge;
mod victims;
