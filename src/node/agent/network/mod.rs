//! This node's overlays, load balancing, DNS records, tunnels and HTTP routes.

mod backend_selection;
mod conflicts;
pub mod desired;
pub(crate) mod drift;
mod engine_networks;
pub(crate) mod floating_ips;
pub(crate) mod gossip_health;
pub(crate) mod health;
mod idle;
pub mod kernel_driver;
mod local_tasks;
mod lost_nodes;
mod manual_endpoints;
mod names;
mod path_mtu;
pub(crate) mod progress;
pub(crate) mod proxy;
pub(crate) mod reconciler;
pub(crate) mod resolver;
pub mod standalone;
mod tunnel;
