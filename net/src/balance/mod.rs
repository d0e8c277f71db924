//! In-kernel load balancing with nftables.
//!
//! There is one table per address family. For a connection to a VIP or a published port, a rule
//! picks a slot number, and the container in that slot becomes the destination. The source address
//! is preserved, so servers see their clients. The desired state uses IPv4 addresses, and `segment`
//! (pure) derives the IPv6 addresses from them.
//!
//! `render` (pure) generates the rules, which are independent of services. [`slots`] (pure)
//! computes which map elements change with a service. [`Tables`] applies a change in one
//! transaction: rules in `nft` syntax, and elements in a netlink message whose cost does not depend
//! on the number of services.
//!
//! A published port preserves the client's address as follows. The receiving host forwards the
//! connection unchanged over the overlay. The serving host identifies the forwarder by its bridge's
//! MAC address, records it in the conntrack mark, and sends replies to that MAC address without
//! routing them. The mark is the gateway's IPv4 address as an integer.
//!
//! `policy` enforces network policies in a third table, after load balancing.

mod activator;
mod addresses;
pub(crate) mod batch;
mod binding;
mod conntrack;
mod conntrack_message;
mod desired;
mod dispatch;
mod edits;
mod element;
mod encoding;
mod family;
mod filters;
mod firewall;
mod hold;
mod holder;
mod listing;
mod marks;
mod nft;
mod obstruction;
mod policy;
mod proxy;
mod redirect;
mod relay;
mod render;
mod reset;
mod return_path;
mod ruleset;
mod segment;
mod slots;
mod source_routing;
mod subnets;
mod tables;
mod tunnel_guard;
mod udp_targets;

pub use activator::DesiredActivation;
pub use addresses::Addresses;
pub use binding::PortBinding;
pub use conntrack::{Balanced, ConntrackError, Flows, Unanswered, callers};
pub use desired::{DesiredBalancing, DesiredPort, DesiredVip, DesiredVipPort, Protocol};
pub(crate) use edits::NftConnection;
use family::{Address, Family};
pub(crate) use firewall::{EngineRules, EngineRulesFile};
pub use firewall::{EngineRulesCache, Firewall, FirewallError};
pub use hold::{HeldSocket, HoldProblem, Holds};
pub use holder::{Holder, holder_of};
pub use nft::{NftError, Outcome};
pub use obstruction::Obstruction;
pub use policy::{
    AddressBlock, DesiredPartition, DesiredPolicies, DesiredPolicy, DesiredRule, PolicyDrops,
    PolicyError, PortRange,
};
pub use proxy::ProxyProtocol;
pub use redirect::DesiredRedirect;
pub use relay::DesiredRelay;
use ruleset::{Chain, Collection, Ruleset, TABLE};
pub(crate) use tables::HostInputs;
pub use tables::Tables;
pub use udp_targets::UdpTargets;
