//! Overlay networks: one layer-2 network across many hosts.
//!
//! The container engine creates a bridge on every host and attaches containers to it. This module
//! joins those bridges with VXLAN. It adds a VXLAN device to each, programs which address is on
//! which host, and gives the bridge the load balancer's VIPs. The managers know every address
//! before a packet is sent, so nothing is learned from traffic. Flooding is only a fallback for
//! addresses that the managers do not know.
//!
//! [`OverlayWant`] is the desired state and [`Have`] the observed state. [`diff`] computes the
//! steps between them (pure), and [`Overlay`] executes them through netlink.

mod address;
mod diff;
mod have;
mod kernel;
mod messages;
mod observe;
mod shell;
mod subnet6;
mod sysctl;
mod want;
mod watch;

pub use address::{Mac, Subnet, SubnetError, mac_of};
pub use diff::{Plan, Step, diff, tunnel_name};
pub use have::{BridgeHave, Have, TunnelHave};
pub use kernel::NetlinkError;
pub use shell::{Overlay, OverlayProblem};
pub use subnet6::{Range, Subnet6, Subnet6Error};
pub(crate) use sysctl::quiet;
pub use sysctl::{has_ipv6, prepare_ipv6};
pub use want::{NetworkWant, OverlayWant, PeerWant, RemoteWant};
pub(crate) use watch::LinkEvents;
