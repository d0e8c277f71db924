//! The resolver's table: plain data that is replaced as a whole.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::overlay::Subnet;

/// A persistent map, so that a table with a few changed records is cheap to copy and to compare.
pub type RecordMap<K, V> = imbl::OrdMap<K, V>;

/// Every name of every overlay on this host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    pub networks: Vec<DnsNetwork>,
    /// For each address of each local container, the IDs of all networks that the container is on.
    /// A container that is not listed yet is assumed to be on the network whose subnet contains its
    /// address.
    pub callers: BTreeMap<Ipv4Addr, Vec<String>>,
    /// The node's default upstream servers, in order. `None` keeps those that
    /// the resolver was started with.
    #[serde(default)]
    pub upstreams: Option<Vec<SocketAddr>>,
    /// Settings of local containers, keyed by each of their overlay addresses.
    /// A container without an entry has the default settings.
    #[serde(default)]
    pub clients: BTreeMap<Ipv4Addr, ClientConfig>,
}

/// Resolver settings of one local container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientConfig {
    /// The stack whose names take precedence for this container.
    pub stack: Option<String>,
    /// The namespace whose names come next. Empty for the default namespace.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Upstream servers that replace the node's for this container. If the list is empty, queries
    /// for names outside the cluster are refused, which makes the engine's embedded resolver try
    /// its next server.
    pub upstreams: Option<Vec<SocketAddr>>,
    /// Whether to forward queries for names outside the cluster even if all of the container's
    /// overlays are internal.
    pub has_external_network: bool,
    /// The PID of a process in the container, if the container's queries must be intercepted.
    /// Queries to the engine's embedded resolver in that process's network namespace then reach
    /// this resolver first. Set it on only one of a container's addresses.
    pub intercept: Option<i64>,
}

/// The names on one overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsNetwork {
    pub id: String,
    /// The network's name. Every name on the network also resolves as `NAME.NETWORK`.
    #[serde(default)]
    pub name: String,
    pub subnet: Subnet,
    /// The address at which this network's containers reach the resolver.
    pub gateway: Ipv4Addr,
    /// Containers that are only on internal networks cannot resolve external names.
    pub internal: bool,
    /// Case-insensitive names and their addresses. A name without addresses exists and gets an
    /// empty answer.
    pub names: RecordMap<String, Vec<IpAddr>>,
    /// The name that a reverse lookup returns for each address.
    pub pointers: RecordMap<IpAddr, String>,
    /// SRV records (RFC 2782), by names such as `_8080._tcp.web`.
    #[serde(default)]
    pub served: RecordMap<String, Vec<Served>>,
    /// Names that take precedence for the containers of a stack, by stack name.
    #[serde(default)]
    pub stacks: BTreeMap<String, StackNames>,
    #[serde(default, skip_serializing_if = "NamespaceNames::is_default")]
    pub namespaces: NamespaceNames,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<Zone>,
}

/// A domain for which the resolver is authoritative, in the layout of Kubernetes. Its names come
/// before all others, and queries for it are never forwarded. A container also resolves
/// `NAME.NAMESPACE.svc.DOMAIN` as `NAME.NAMESPACE`, and in that namespace as `NAME`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Zone {
    pub domain: String,
    /// The records, by their names without the domain.
    pub records: StackNames,
    /// The targets of CNAME records, in the same way.
    pub aliases: BTreeMap<String, String>,
}

/// The namespaces on one overlay. The default namespace has the empty name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamespaceNames {
    /// The namespace that the network belongs to.
    pub owner: String,
    /// The names that only the containers of a namespace see, by namespace. If `owner` has no
    /// entry, all of the network's names count as its own.
    pub private: BTreeMap<String, StackNames>,
    /// Names, in lower case, that the engine's embedded resolver would reveal to other namespaces.
    /// Intercepted queries for them are never passed to it.
    pub hidden: BTreeSet<String>,
}

impl NamespaceNames {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The names of one stack or namespace on one overlay. The fields are those of [`DnsNetwork`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StackNames {
    pub names: RecordMap<String, Vec<IpAddr>>,
    pub served: RecordMap<String, Vec<Served>>,
}

/// The target of an SRV record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Served {
    /// A name that has an address record.
    pub target: String,
    pub port: u16,
}
