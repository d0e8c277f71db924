//! Selector services and their ports.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::LabelSelector;
use crate::extension::PortRef;
use crate::kubernetes::CLUSTER_DOMAIN;
use crate::namespace::qualify;
use crate::nullable::{is_default, nullable};
use crate::parse::{self, OptionList, ParseError};
use crate::routing::HttpRoute;
use crate::service::{Labels, Protocol};

/// The Kubernetes Service whose address leads to the cluster's DNS, and its namespace.
pub const DNS_SERVICE: &str = "kube-dns";
pub const DNS_NAMESPACE: &str = "kube-system";

/// Returns the namespace and the name of the Service in `NAME.NAMESPACE.svc.cluster.local`.
pub fn service_of_dns_name(name: &str) -> Option<(&str, &str)> {
    let relative = name.trim_end_matches('.').strip_suffix(CLUSTER_DOMAIN)?;
    let (name, namespace) = relative.strip_suffix(".svc.")?.rsplit_once('.')?;
    Some((namespace, name))
}

/// A stable name and address for the tasks of its namespace that have given labels.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SelectorServiceSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    /// Selects the members. It may be empty only if Kubernetes owns the selector service, which then
    /// has no members.
    #[serde(deserialize_with = "nullable")]
    pub selector: LabelSelector,
    /// The name or ID of the network on which members are reached. The stored spec holds the ID.
    #[serde(deserialize_with = "nullable")]
    pub network: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub aliases: Vec<String>,
    /// By default, every port is forwarded unchanged.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ports: Vec<SelectorPort>,
    /// The name resolves to the members' addresses instead of a virtual IP.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub headless: bool,
    /// Includes members that are not ready.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub publish_not_ready: bool,
    /// Keeps each client address on one member.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub sticky: bool,
    /// The virtual IP to allocate. By default, any free address of the network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// HTTP routes to the members. A route's port is one of `Ports`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub routes: Vec<HttpRoute>,
    /// A Kubernetes Service owns it, so only the Kubernetes API can change it.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub kubernetes: bool,
    /// The name is only a DNS alias (CNAME) for this one. Requires `Kubernetes`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub external_name: String,
    /// Its ports lead to the managers' Kubernetes API. Requires `Kubernetes`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub api_server: bool,
    /// Backends that are listed by address, in addition to the members. Requires `Kubernetes`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub endpoints: Vec<ManualEndpoint>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// A ready address from the Endpoints or an EndpointSlice that a client wrote.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[non_exhaustive]
pub struct ManualEndpoint {
    pub address: Ipv4Addr,
    /// The first label of its own DNS name. By default, the address with dashes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hostname: String,
    /// Its port for each of the selector service's ports, if it has one.
    #[serde(default)]
    pub targets: Vec<Option<u16>>,
}

impl ManualEndpoint {
    /// Maximum number per selector service. Kubernetes truncates an Endpoints object at the same size.
    pub const MAX: usize = 1_000;

    pub const fn new(address: Ipv4Addr, hostname: String, targets: Vec<Option<u16>>) -> Self {
        Self {
            address,
            hostname,
            targets,
        }
    }

    /// Returns whether an address can be that of another host. The excluded ranges lead to the node
    /// itself, to its cloud's metadata service, or into the tunnels between nodes.
    pub const fn is_routable(address: Ipv4Addr) -> bool {
        !address.is_link_local() && !matches!(address.octets()[0], 0 | 127 | 224..)
    }

    /// Returns its port for the selector service's port at `position`.
    pub fn target(&self, position: usize) -> Option<u16> {
        self.targets.get(position).copied().flatten()
    }
}

impl SelectorServiceSpec {
    /// Returns whether it leads to each node's DNS resolver. A `kube-dns` with backends of its own does not.
    pub fn is_cluster_dns(&self) -> bool {
        self.kubernetes
            && self.name == qualify(DNS_NAMESPACE, DNS_SERVICE)
            && self.selector.is_empty()
            && self.endpoints.is_empty()
    }

    pub const fn wants_vip(&self) -> bool {
        !self.headless && self.external_name.is_empty()
    }

    /// Returns whether any task can be a member.
    pub fn selects_tasks(&self) -> bool {
        !self.selector.is_empty() && self.external_name.is_empty() && !self.api_server
    }

    /// Returns the position in `ports` of the port that a route leads to.
    pub fn routed_port(&self, route: &HttpRoute) -> Option<usize> {
        let mut ports = self.ports.iter();
        ports.position(|it| (it.protocol, it.port) == (Protocol::Tcp, route.port))
    }
}

/// One port of a selector service: `PORT[:TARGET][/PROTOCOL][,name=NAME][,published=PORT]`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SelectorPort {
    /// The name in SRV records.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub protocol: Protocol,
    /// The port at the virtual IP.
    #[serde(deserialize_with = "nullable")]
    pub port: u16,
    /// The members' port. Defaults to `Port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<PortRef>,
    /// Also publishes it on this port of every node. 0 requests any free port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published: Option<u16>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl SelectorPort {
    pub fn target(&self) -> PortRef {
        self.target.clone().unwrap_or(PortRef::Number(self.port))
    }
}

impl FromStr for SelectorPort {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = || {
            let allowed = "PORT[:TARGET][/PROTOCOL][,name=NAME][,published=PORT], such as 80:http";
            ParseError::new("port", text, allowed)
        };
        let mut fields = parse::fields(text)?.into_iter();
        let first = fields.next().unwrap_or_default();
        let (numbers, protocol) = Protocol::split_suffix(&first)?;
        let (port, target) = match numbers.split_once(':') {
            Some((port, target)) => (port, Some(target.parse()?)),
            None => (numbers, None),
        };
        let mut port = Self {
            protocol,
            port: parse::port_number(port).map_err(|_| invalid())?,
            target,
            ..Self::default()
        };
        for field in fields {
            match parse::option(&field) {
                ("name", Some(name)) if port.name.is_empty() => port.name = name.to_owned(),
                ("published", Some(number)) if port.published.is_none() => {
                    port.published = Some(number.parse().map_err(|_| invalid())?);
                }
                _ => return Err(invalid()),
            }
        }
        Ok(port)
    }
}

impl fmt::Display for SelectorPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = self.target.as_ref().map(|target| format!(":{target}"));
        let target = target.unwrap_or_default();
        let suffix = self.protocol.suffix();
        let mut list = OptionList::default();
        list.push(format_args!("{}{target}{suffix}", self.port));
        list.text("name", &self.name);
        list.value("published", self.published);
        list.fmt(f)
    }
}
