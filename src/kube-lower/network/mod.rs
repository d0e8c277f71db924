//! Translation of Services, Ingresses and network policies.

pub(crate) mod annotations;
pub(crate) mod ingress;
pub(crate) mod policy;
mod routes;
pub(crate) mod service;
