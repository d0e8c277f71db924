//! Services, their endpoints, and Ingresses.

pub(crate) mod endpoints;
mod mirror;
pub(crate) mod service;
