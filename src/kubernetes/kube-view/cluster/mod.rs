//! Namespaces, nodes, quotas, storage and the API's own groups.

pub(crate) mod api_service;
pub(crate) mod component;
pub(crate) mod namespace;
pub(crate) mod node;
pub(crate) mod quota;
pub(crate) mod storage;
