//! Services, their endpoints, and Ingresses.

pub(crate) mod endpoints;
pub(crate) mod service;
