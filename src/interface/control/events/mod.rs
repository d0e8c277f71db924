//! Cluster events, which are derived from successive states.

pub mod audience;
mod builds;
pub mod changes;
pub mod hub;
mod tasks;
#[cfg(test)]
mod tests;
mod transfers;
