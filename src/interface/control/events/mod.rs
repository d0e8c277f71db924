//! Cluster events, which are derived from successive states.

pub mod audience;
mod backups;
mod builds;
pub mod changes;
mod conceal;
pub mod hub;
pub(crate) mod outcomes;
mod tasks;
#[cfg(test)]
mod tests;
