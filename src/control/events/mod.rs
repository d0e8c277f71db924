//! Cluster events, which are derived from successive states.

pub mod changes;
pub mod hub;
