//! Renders a node's and the cluster's metrics.

pub mod cluster;
mod namespaces;
pub mod node;
pub mod routes;
#[cfg(test)]
mod tests;
