//! The set and map elements that the load balancer changes at run time, in `nft` syntax and in the
//! kernel's binary encoding. Pure.

use std::fmt;
use std::net::IpAddr;

use super::PortBinding;
use super::family::{Address, Family};

/// A service's number of backend slots, and whether a slot is picked at random or by the client's
/// address. Services of the same class share one nftables set and one rule, because the number of
/// slots must be a constant in the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Class {
    /// Whether a client always gets the same slot.
    pub(super) sticky: bool,
    pub(super) slots: u32,
}

impl Class {
    /// Largest slot count whose non-sticky class always has a set and a rule, even if unused.
    pub(super) const MAX_SMALL: u32 = 16;
    /// The class of all larger non-sticky services with at most this many slots. Its rules pick
    /// numbers until one is that of an existing slot, so scaling such a service changes no rule.
    pub(super) const LARGE: Self = Self {
        sticky: false,
        slots: 4096,
    };

    pub(super) const fn of(sticky: bool, slots: u32) -> Self {
        if !sticky && slots > Self::MAX_SMALL && slots <= Self::LARGE.slots {
            Self::LARGE
        } else {
            Self { sticky, slots }
        }
    }

    /// Returns the number of slots that must exist for the class's rules to always find a backend.
    pub(super) fn required_slots(self) -> u32 {
        if self == Self::LARGE {
            Self::MAX_SMALL
        } else {
            self.slots
        }
    }
}

/// The key by which ports are matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    /// The port only. It is served on all of the host's addresses.
    Port,
    /// The host address and the port.
    Address,
    /// A VIP and one of its ports. These have their own sets, so that a port that is published on
    /// a VIP's address cannot take its traffic.
    Vip,
}

/// A set or map whose elements are changed individually.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Set {
    /// All VIPs.
    VipAddresses,
    /// The VIPs of one class.
    Services(Class),
    /// Maps a VIP and a slot to a container.
    Backends,
    /// Every published port.
    Held(Scope),
    /// Published ports of one class.
    Ports(Scope, Class),
    /// Maps a published port and a slot to a container and its port.
    PortBackends(Scope),
    /// Containers that may be picked as the backend of their own connection (hairpin).
    Hairpin,
    /// The containers on this host.
    Local,
}

/// An element of one of the sets or maps.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Element<A> {
    VipAddress(A),
    Service {
        class: Class,
        address: A,
        comment: String,
    },
    Backend {
        service: A,
        place: u32,
        address: A,
    },
    Held(PortBinding),
    Port {
        class: Class,
        port: PortBinding,
        comment: String,
    },
    PortBackend {
        port: PortBinding,
        place: u32,
        address: A,
        target: u16,
    },
    VipPort {
        class: Class,
        port: PortBinding,
        comment: String,
    },
    VipPortBackend {
        port: PortBinding,
        place: u32,
        address: A,
        target: u16,
    },
    HairpinBackend(A),
    LocalContainer(A),
}

/// The addition or deletion of one element.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Edit<A> {
    Delete(Element<A>),
    Add(Element<A>),
}

impl Set {
    /// Returns the type clause of the set's declaration.
    pub(super) fn kind(self, family: Family) -> String {
        let ip = family.nft_keyword();
        let address = family.kind();
        match self {
            Self::VipAddresses | Self::Services(_) | Self::Local => format!("type {address}"),
            Self::Backends => format!("typeof {ip} daddr . numgen inc mod 2 : {ip} daddr"),
            Self::Held(Scope::Port) | Self::Ports(Scope::Port, _) => {
                "type inet_proto . inet_service".to_owned()
            }
            Self::Held(_) | Self::Ports(..) => {
                format!("type {address} . inet_proto . inet_service")
            }
            Self::PortBackends(scope) => {
                let key = scope.key(ip);
                // nft 1.0.6 cannot add rules for this map once it exists. With `tcp dport` it can,
                // but silently restricts them to TCP.
                format!("typeof {key} . numgen inc mod 2 : {ip} daddr . th dport")
            }
            Self::Hairpin => format!("type {address} . {address}"),
        }
    }
}

impl fmt::Display for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::VipAddresses => f.write_str("vip_addresses"),
            Self::Services(class) => write!(f, "services_{class}"),
            Self::Backends => f.write_str("backends"),
            Self::Held(scope) => write!(f, "held{scope}"),
            Self::Ports(scope, class) => write!(f, "ports{scope}_{class}"),
            Self::PortBackends(scope) => write!(f, "port_backends{scope}"),
            Self::Hairpin => f.write_str("self"),
            Self::Local => f.write_str("local_containers"),
        }
    }
}

impl Scope {
    fn of(port: &PortBinding) -> Self {
        match port.address() {
            None => Self::Port,
            Some(_) => Self::Address,
        }
    }

    /// Returns the `nft` expression that extracts this key from a packet.
    pub(super) fn key(self, ip: &str) -> String {
        let port = "meta l4proto . th dport";
        match self {
            Self::Port => port.to_owned(),
            Self::Address | Self::Vip => format!("{ip} daddr . {port}"),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Port => "",
            Self::Address => "_at",
            Self::Vip => "_vip",
        })
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::LARGE {
            return f.write_str("large");
        }
        let sticky = if self.sticky { "sticky_" } else { "" };
        write!(f, "{sticky}{}", self.slots)
    }
}

impl<A: Address> Element<A> {
    pub(super) fn set(&self) -> Set {
        match self {
            Self::VipAddress(_) => Set::VipAddresses,
            Self::Service { class, .. } => Set::Services(*class),
            Self::Backend { .. } => Set::Backends,
            Self::Held(port) => Set::Held(Scope::of(port)),
            Self::Port { class, port, .. } => Set::Ports(Scope::of(port), *class),
            Self::PortBackend { port, .. } => Set::PortBackends(Scope::of(port)),
            Self::VipPort { class, .. } => Set::Ports(Scope::Vip, *class),
            Self::VipPortBackend { .. } => Set::PortBackends(Scope::Vip),
            Self::HairpinBackend(_) => Set::Hairpin,
            Self::LocalContainer(_) => Set::Local,
        }
    }

    /// Returns the key as `nft -nn` prints it.
    pub(super) fn key(&self) -> String {
        match self {
            Self::VipAddress(address)
            | Self::Service { address, .. }
            | Self::LocalContainer(address) => address.to_string(),
            Self::Backend { service, place, .. } => format!("{service} . {place}"),
            Self::Held(port) | Self::Port { port, .. } | Self::VipPort { port, .. } => {
                port_key(port)
            }
            Self::PortBackend { port, place, .. } | Self::VipPortBackend { port, place, .. } => {
                format!("{} . {place}", port_key(port))
            }
            Self::HairpinBackend(address) => format!("{address} . {address}"),
        }
    }

    /// Returns the value of a map element as `nft -nn` prints it.
    pub(super) fn value(&self) -> Option<String> {
        match self {
            Self::Backend { address, .. } => Some(address.to_string()),
            Self::PortBackend {
                address, target, ..
            }
            | Self::VipPortBackend {
                address, target, ..
            } => Some(format!("{address} . {target}")),
            _ => None,
        }
    }

    /// Returns the comment that `nft` shows next to the element.
    pub(super) fn comment(&self) -> Option<&str> {
        let (Self::Service { comment, .. }
        | Self::Port { comment, .. }
        | Self::VipPort { comment, .. }) = self
        else {
            return None;
        };
        (!comment.is_empty()).then_some(comment)
    }

    /// Returns the key in the kernel's encoding, with each field aligned to four bytes.
    pub(super) fn key_bytes(&self) -> Vec<u8> {
        match self {
            Self::VipAddress(address)
            | Self::Service { address, .. }
            | Self::LocalContainer(address) => address.bytes(),
            Self::Backend { service, place, .. } => {
                // The slot number is in host byte order.
                [&service.bytes()[..], &place.to_ne_bytes()].concat()
            }
            Self::Held(port) | Self::Port { port, .. } | Self::VipPort { port, .. } => {
                port_bytes(port)
            }
            Self::PortBackend { port, place, .. } | Self::VipPortBackend { port, place, .. } => {
                [&port_bytes(port)[..], &place.to_ne_bytes()].concat()
            }
            Self::HairpinBackend(address) => address.bytes().repeat(2),
        }
    }

    /// Returns the value of a map element in the kernel's encoding.
    pub(super) fn value_bytes(&self) -> Option<Vec<u8>> {
        match self {
            Self::Backend { address, .. } => Some(address.bytes()),
            Self::PortBackend {
                address, target, ..
            }
            | Self::VipPortBackend {
                address, target, ..
            } => {
                let [high, low] = target.to_be_bytes();
                let mut bytes = address.bytes();
                bytes.extend([high, low, 0, 0]);
                Some(bytes)
            }
            _ => None,
        }
    }
}

impl<A> Edit<A> {
    pub(super) fn element(&self) -> &Element<A> {
        match self {
            Self::Delete(element) | Self::Add(element) => element,
        }
    }
}

fn port_key(port: &PortBinding) -> String {
    let key = format!("{} . {}", port.protocol.number(), port.port);
    match port.address() {
        None => key,
        Some(address) => format!("{address} . {key}"),
    }
}

fn port_bytes(port: &PortBinding) -> Vec<u8> {
    let mut bytes = match port.address() {
        None => Vec::new(),
        Some(IpAddr::V4(address)) => address.bytes(),
        Some(IpAddr::V6(address)) => address.bytes(),
    };
    let [high, low] = port.port.to_be_bytes();
    bytes.extend([port.protocol.number(), 0, 0, 0, high, low, 0, 0]);
    bytes
}
