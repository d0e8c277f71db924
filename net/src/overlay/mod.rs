//! Overlay networks: one layer-2 network across many hosts.
//!
//! The container engine creates a bridge on every host and attaches containers to it. This module
//! joins those bridges with VXLAN. It adds a VXLAN device to each, programs which address is on
//! which host, and gives the bridge the load balancer's VIPs. The managers know every address
//! before a packet is sent, so nothing is learned from traffic. Flooding is only a fallback for
//! addresses that the managers do not know.
//!
//! [`DesiredOverlay`] is the desired state and [`ObservedOverlay`] the observed state. [`diff`] computes the
//! steps between them (pure), and [`Overlay`] executes them through netlink.

mod address;
mod attachment;
mod bridge;
mod cache;
mod desired;
mod diff;
mod forwarding;
mod kernel;
mod messages;
mod observe;
mod observed;
mod reconciler;
mod repair;
mod source_routing;
mod subnet6;
mod sysctl;
mod watch;

pub use address::{Mac, Subnet, SubnetError, mac_of};
pub use attachment::{LinkChanges, disconnected_addresses};
pub use bridge::{remove_bridge, restore_bridge};
pub use desired::{DesiredNetwork, DesiredOverlay, DesiredPeer, DesiredRemote, MIN_IPV6_MTU};
pub(crate) use diff::TUNNEL_PREFIX;
pub use diff::{Plan, Step, diff, tunnel_name};
pub use kernel::NetlinkError;
pub(crate) use observe::bridge_ports;
pub use observed::{ObservedBridge, ObservedOverlay, ObservedTunnel};
pub use reconciler::{Overlay, OverlayProblem};
pub use subnet6::{Range, Subnet6, Subnet6Error};
pub(crate) use sysctl::{filter_bridged_frames, turn_off_ipv6};
pub use sysctl::{has_ipv6, prepare_ipv6};
pub(crate) use watch::LinkEvents;
