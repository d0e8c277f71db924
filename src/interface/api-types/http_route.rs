//! HTTP routes: `/swarmr/v1/routes`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use swarmr_protocol::load::Traffic;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{ServiceId, TaskId, Timestamp};

/// A host and path, and the services that receive its requests.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteInfo {
    pub host: String,
    pub path: String,
    #[serde(rename = "URL")]
    pub url: String,
    /// Several services share the requests by weight.
    pub targets: Vec<RouteTarget>,
    /// Absent if the route has no TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateInfo>,
    /// The sum over all targets. Present if it was requested and a node has reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
    /// Why the route cannot serve requests yet, in full sentences. A problem of a single node
    /// starts with `Node` and its name.
    pub problems: Vec<String>,
    /// If the route has access rules: up to 20 nodes that do not respond, and so may serve it with
    /// earlier ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unresponsive_nodes: Vec<String>,
}

impl RouteInfo {
    /// Describes [`Self::unresponsive_nodes`].
    pub fn access_problems(&self) -> impl Iterator<Item = String> {
        self.unresponsive_nodes.iter().map(|node| {
            format!(
                "Node {node} does not respond, and may serve routes without their current access \
                 rules until it is back or shut down."
            )
        })
    }
}

/// One service of a route.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct RouteTarget {
    #[serde(rename = "ServiceID")]
    pub service_id: ServiceId,
    pub service_name: String,
    /// The route as the service declares it, with its host and path normalized.
    pub route: HttpRoute,
    #[serde(default)]
    pub backends: Vec<BackendInfo>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
}

/// A task that receives requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct BackendInfo {
    #[serde(rename = "TaskID")]
    pub task_id: TaskId,
    /// The task's name: `web.1`, or `web.NODE` for a global service.
    pub name: String,
    /// The node's host name.
    pub node: String,
    /// `ADDRESS:PORT` on the routing mesh's network.
    pub address: String,
    /// The task's share of the service's requests, relative to its other tasks.
    pub weight: u32,
}

/// The certificate of a route's host, without its key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct CertificateInfo {
    /// `acme`, `cluster` or `secret:NAME`.
    pub source: String,
    pub state: CertificateState,
    /// When the current certificate expires. Absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Timestamp>,
    /// When renewal begins. Absent for a certificate from a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renew_at: Option<Timestamp>,
    /// Why the certificate cannot be issued, renewed or used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// When the next attempt follows a failed one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CertificateState {
    /// Not issued yet.
    #[default]
    Pending,
    Valid,
    /// The last attempt failed. An earlier certificate may still be in use.
    Failing,
    Expired,
}

impl fmt::Display for CertificateState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "pending",
            Self::Valid => "valid",
            Self::Failing => "failing",
            Self::Expired => "expired",
        })
    }
}

/// The CA that signs the certificates of private host names.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteCa {
    /// PEM-encoded.
    pub certificate: String,
}

/// A renewal that was requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct CertificateRenewal {
    /// The `RenewAt` of the host's certificate until it has been replaced.
    pub renew_at: Timestamp,
}
