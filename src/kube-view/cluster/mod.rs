//! Namespaces, nodes, quotas and storage.

pub(crate) mod namespace;
pub(crate) mod node;
pub(crate) mod quota;
pub(crate) mod storage;
