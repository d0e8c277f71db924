//! Which backend a connection goes to, decided by the kernel.
//!
//! One nftables table of each address family holds everything: for a service
//! address or a published port a place is drawn by a number, and the place's
//! container becomes the destination. The source stays as it is, so servers see
//! who calls them. What is wanted is said in IPv4; `segment` (pure) makes IPv6's
//! side of it, in which every address is the twin of one.
//!
//! `render` makes the rules (pure), which belong to no service; [`places`] says
//! which elements of its maps change when a service does (pure); [`Tables`] tell
//! the kernel, in one transaction: rules in the words of `nft`, elements by a
//! message of their own that costs the same however many services there are.
//!
//! How a published port keeps the client's address: the host that receives a
//! connection forwards it over the overlay as it is. The host that serves sees
//! which host's bridge MAC it came from, keeps that in the connection's mark,
//! and sends the replies to the same MAC, without routing them at all. The mark
//! is the gateway's IPv4 address read as a number.

mod addresses;
mod batch;
mod binding;
mod conntrack;
mod conntrack_message;
mod edits;
mod element;
mod family;
mod firewall;
mod guard;
mod hold;
mod holder;
mod listing;
mod marks;
mod members;
mod nft;
mod obstruction;
mod places;
mod proxy;
mod relay;
mod render;
mod ruleset;
mod segment;
mod sleep;
mod subnets;
mod tables;
mod tunnel_guard;
mod want;
mod ways;

pub use addresses::Addresses;
pub use binding::PortBinding;
pub use conntrack::{Balanced, ConntrackError, Flows, Unanswered, callers};
use family::{Address, Family};
pub(crate) use firewall::EngineRules;
pub use firewall::{Firewall, FirewallError};
pub use hold::{HeldSocket, HoldProblem, Holds};
pub use holder::Holder;
pub use nft::{NftError, Outcome};
pub use obstruction::Obstruction;
pub use proxy::ProxyProtocol;
pub use relay::RelayWant;
use ruleset::{Chain, Collection, Ruleset, TABLE};
pub use sleep::SleepWant;
pub use tables::Tables;
pub use want::{BalanceWant, Protocol, PublishedWant, VipWant};
