//! The environment variables of a Kubernetes container, and the facts that a pod can read about itself.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ValueRef;

/// An environment variable, or all keys of a ConfigMap or Secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Variable {
    pub name: String,
    pub value: VariableValue,
}

/// The source of a variable's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum VariableValue {
    /// Text in which `$(NAME)` expands to an earlier variable.
    Literal(String),
    Key(ValueRef),
    /// One variable for each key. The variable's name is their prefix.
    AllKeys(ValueRef),
    Field(PodField),
}

impl VariableValue {
    pub const fn reference(&self) -> Option<&ValueRef> {
        match self {
            Self::Key(from) | Self::AllKeys(from) => Some(from),
            Self::Literal(_) | Self::Field(_) => None,
        }
    }

    pub(crate) const fn reference_mut(&mut self) -> Option<&mut ValueRef> {
        match self {
            Self::Key(from) | Self::AllKeys(from) => Some(from),
            Self::Literal(_) | Self::Field(_) => None,
        }
    }
}

/// A value of the downward API or of the pod's service account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all_fields = "PascalCase")]
pub enum PodField {
    Name,
    Namespace,
    Uid,
    NodeName,
    ServiceAccount,
    PodIp,
    HostIp,
    Label(String),
    Annotation(String),
    Labels,
    Annotations,
    /// The node's CPUs, which replace a limit that is not set.
    NodeCpu {
        divisor_milli: u64,
    },
    /// The node's memory, which stands in for a limit that is not set.
    NodeMemory {
        divisor: u64,
    },
    /// A value that is known from the spec.
    Text(String),
    /// The token of the pod's service account.
    Token,
    /// The cluster's trusted root certificates.
    ClusterCa,
    /// A token of the pod's service account for this audience, which the API itself does not accept.
    TokenFor(String),
}

impl PodField {
    pub const fn is_token(&self) -> bool {
        matches!(self, Self::Token | Self::TokenFor(_))
    }
}

/// A file of a task volume that holds a field of the pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct FieldFile {
    /// The file's path, relative to the volume.
    pub path: String,
    pub field: PodField,
    /// The permission bits. Defaults to 0444.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
}

impl FieldFile {
    pub fn mode(&self) -> u32 {
        self.mode.unwrap_or(crate::file::MODE)
    }
}
