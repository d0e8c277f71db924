//! What a node serves beside its engine: access for managers, port forwarding and resource usage.

pub(crate) mod connect;
pub(crate) mod proxy;
pub(crate) mod usage;
