//! Namespaces, nodes, and the limits that a namespace puts on its objects.

pub(crate) mod binding;
pub(crate) mod limit_range;
pub(crate) mod namespace;
pub(crate) mod node;
pub(crate) mod protection;
pub(crate) mod quota;
pub(crate) mod storage;
