//! Renders a node's and the cluster's metrics.

pub mod cluster;
mod namespaces;
pub mod node;
mod protection;
pub mod routes;
#[cfg(test)]
mod tests;
