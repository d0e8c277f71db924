//! Cluster events, which are derived from successive states.

pub mod audience;
pub mod changes;
pub mod hub;
mod tasks;
#[cfg(test)]
mod tests;
