//! The handlers of the routes, by resource.

pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod clients;
pub(crate) mod containers;
pub(crate) mod destinations;
pub(crate) mod doctor;
pub(crate) mod events;
pub(crate) mod files;
pub(crate) mod images;
pub(crate) mod info;
pub(crate) mod loads;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod networks;
pub(crate) mod nodes;
pub(crate) mod objects;
pub(crate) mod registries;
pub(crate) mod routes;
pub(crate) mod services;
pub(crate) mod swarm;
pub(crate) mod tasks;
pub(crate) mod tokens;
pub(crate) mod users;
pub mod volumes;
pub mod webhooks;
