//! Renders a node's and the cluster's metrics.

pub mod cluster;
pub mod node;
#[cfg(test)]
mod tests;
