//! The logic that all front ends share: the write path, admission, status, alerts, events, webhooks
//! and the certificates of routes.
//!
//! A front end decodes a request in its own protocol, and then reads and writes the cluster through a
//! [`request::RequestContext`]. The daemon implements [`daemon::Control`], so this crate depends on
//! neither the manager nor the agent.
//!
//! `admission` has the checks that need the cluster's state, and `status` finds problems and raises
//! alerts. `events`, `webhooks` and `metrics` report, `certificates` obtains those of routes,
//! `backups` uses the backup destinations, and `background` starts their loops. `releases` plans the
//! releases of stacks, `restores` their restores, and `volumes` operates on volumes.

pub mod admission;
mod background;
pub mod backups;
pub mod certificates;
pub mod clients;
pub mod compute;
pub mod coverage;
pub mod daemon;
pub mod destinations;
pub mod drills;
pub mod events;
pub mod files;
pub mod metrics;
pub mod node_metrics;
pub mod oidc;
pub mod one_off;
pub mod operations;
pub mod references;
pub mod releases;
pub mod request;
pub mod restores;
pub mod route_stats;
pub mod routes;
pub mod snapshots;
pub mod status;
pub mod volumes;
pub mod webhooks;

pub use self::background::start;
