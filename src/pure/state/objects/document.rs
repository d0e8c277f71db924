//! Documents: the stored objects of the Kubernetes API.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmr_spec::ServiceId;
use swarmr_spec::nullable::is_default;
use swarmr_spec::protection::ProtectionSpec;
use swarmr_spec::secret::SecretPayload;

use super::meta::Meta;

pub use super::pod::{TaskMetadata, run_job_name, run_job_uid};
use super::volume::Storage;

pub(crate) const CLAIMS: &str = "persistentvolumeclaims";
pub(crate) const PERSISTENT_VOLUMES: &str = "persistentvolumes";
pub(crate) const SECRETS: &str = "secrets";

/// No definition can have this name, so the API never serves it.
const KEYS: &str = "swarmr:keys";

/// Identifies a document.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct DocumentKey {
    /// The plural and the group, such as `configmaps` or `deployments.apps`.
    pub resource: String,
    /// Empty if the resource is cluster-scoped.
    pub namespace: String,
    pub name: String,
}

impl DocumentKey {
    pub fn new(resource: &str, namespace: &str, name: &str) -> Self {
        Self {
            resource: resource.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns `NAMESPACE/NAME`, or the name of a cluster-scoped document.
    pub fn path(&self) -> String {
        match self.namespace.as_str() {
            "" => self.name.clone(),
            namespace => format!("{namespace}/{}", self.name),
        }
    }

    pub(crate) fn is_token_key(&self) -> bool {
        self.resource == KEYS
    }
}

impl fmt::Display for DocumentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.resource, self.path())
    }
}

/// Returns the key of the document whose body signs the tokens of service accounts.
pub fn token_key_document() -> DocumentKey {
    DocumentKey::new(KEYS, "", "service-account-tokens")
}

/// A document's body, and the facts about it that the state needs without parsing that.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DocumentContent {
    pub uid: String,
    /// The object as JSON. Any object may hold credentials, so none can be printed.
    pub body: SecretPayload,
    /// The UIDs of its owners.
    #[serde(skip_serializing_if = "is_default")]
    pub owners: Vec<String>,
    /// Whether it was deleted, and waits for its finalizers.
    #[serde(skip_serializing_if = "is_default")]
    pub deleting: bool,
    /// The fields that are stored without effect.
    #[serde(skip_serializing_if = "is_default")]
    pub warnings: Vec<String>,
    /// The service that runs a workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceId>,
    /// Set for PersistentVolumes, and for the claims that need one. Needs format level 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
    /// The settings that a claim gives its volume. Needs format level 4.
    #[serde(skip_serializing_if = "is_default")]
    pub protection: ProtectionSpec,
    /// Whether an admin created this workload, Role, RoleBinding, Service or Ingress. The first three
    /// lose the mark when a caller other than an admin or a trusted controller writes them. A Service
    /// or Ingress keeps it, because there it confers no trust. Needs format level 5.
    #[serde(skip_serializing_if = "is_default")]
    pub by_admin: bool,
}

impl DocumentContent {
    /// Returns the number of bytes that it counts against [`Document::TOTAL_BYTES_MAX`].
    pub(crate) fn size(&self) -> usize {
        /// An estimate for the key and the entries in the indexes.
        const OVERHEAD: usize = 512;
        let texts = self.owners.iter().chain(&self.warnings);
        OVERHEAD + self.body.expose().len() + texts.map(String::len).sum::<usize>()
    }
}

/// One stored Kubernetes object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Document {
    pub key: DocumentKey,
    pub meta: Meta,
    pub content: DocumentContent,
}

impl Document {
    /// Maximum size of all documents together. Every manager keeps them in memory.
    pub const TOTAL_BYTES_MAX: usize = 512 << 20;

    /// Returns whether the body contains `text`. This rules most documents out without parsing them.
    pub fn mentions(&self, text: &str) -> bool {
        str::from_utf8(self.content.body.expose()).is_ok_and(|body| body.contains(text))
    }

    /// Parses the body. Returns `Null` if it is corrupt.
    pub fn json(&self) -> Value {
        serde_json::from_slice(self.content.body.expose()).unwrap_or_default()
    }
}

/// The documents of one resource in one namespace, or in all if `namespace` is empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct DocumentScope {
    pub resource: String,
    pub namespace: String,
}
