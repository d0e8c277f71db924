//! Connects this node's agent to other nodes.

pub(crate) mod attachments;
pub(crate) mod engines;
pub(crate) mod gossip;
mod imports;
pub(crate) mod loads;
pub(crate) mod paths;
pub(crate) mod releases;
pub(crate) mod unused;
