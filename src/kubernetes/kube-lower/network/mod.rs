//! Translation of Services, Ingresses and network policies.

pub(crate) mod annotations;
mod certificates;
pub(crate) mod endpoints;
pub(crate) mod ingress;
mod placeholder;
pub(crate) mod policy;
pub(crate) mod refresh;
mod rewrite;
mod routes;
mod scope;
pub(crate) mod service;
