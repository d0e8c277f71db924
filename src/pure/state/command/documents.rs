//! The writes of the Kubernetes API.

use serde::{Deserialize, Serialize};

use super::Op;
use crate::objects::document::{DocumentContent, DocumentKey, DocumentScope};
use crate::objects::protection::ProtectionChange;
use crate::objects::release::ReleaseChange;

/// The resources that are written too often for the audit log, and that grant nothing.
const UNAUDITED: [&str; 2] = ["leases.coordination.k8s.io", "events"];

/// The creation, replacement or removal of one document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DocumentChange {
    pub key: DocumentKey,
    /// The version that was read. `None` if the document must not exist.
    pub version: Option<u64>,
    /// `None` removes the document.
    pub content: Option<DocumentContent>,
}

/// Changes of documents, and the native operations that they imply. All or none take effect.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DocumentWrite {
    /// The first is the subject of the audit record.
    pub changes: Vec<DocumentChange>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<Op>,
    /// The log index of the state from which the effects were computed.
    pub seen: u64,
    /// No document in these scopes may have been written or removed after `seen`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub guards: Vec<DocumentScope>,
}

impl Op {
    /// Returns the native operations of a write of documents.
    pub fn effects(&self) -> &[Self] {
        match self {
            Self::WriteDocuments(write) => &write.effects,
            Self::Conditional { op, .. } => op.effects(),
            _ => &[],
        }
    }

    /// Returns whether a client's request for this operation is recorded in the audit log.
    pub fn is_audited(&self) -> bool {
        match self {
            Self::WriteDocuments(write) => {
                let mut resources = write.changes.iter().map(|it| it.key.resource.as_str());
                !write.effects.is_empty() || !resources.all(|it| UNAUDITED.contains(&it))
            }
            Self::Conditional { op, .. } => op.is_audited(),
            // The restore or undelete that it completes has a record already.
            Self::ChangeProtection(change) => !matches!(
                **change,
                ProtectionChange::ContentReplaced { .. } | ProtectionChange::BackupRestored { .. }
            ),
            // The outcome of a release comes from its tasks, and not from the client.
            Self::ChangeRelease(change) => !matches!(**change, ReleaseChange::Finish { .. }),
            _ => true,
        }
    }
}
