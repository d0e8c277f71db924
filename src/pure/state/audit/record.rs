//! Audit log records and their hash chain.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use swarmr_spec::{Digest, NodeId, OperationId, Timestamp};

use crate::encoding::messages::NOT_REFUSED;
use crate::objects::rejected::Rejected;

/// A requested change and its outcome.
///
/// The record's JSON is hashed, so a field that is added later must be omitted when it is empty.
/// The action names and the texts that `apply` puts into rejections are hashed too, so changing
/// them requires a new format level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Record {
    /// The sequence number, starting at 1, without gaps.
    pub number: u64,
    pub at: Timestamp,
    pub operation: OperationId,
    pub by: String,
    pub from: String,
    pub manager: NodeId,
    /// The action as a CLI command, such as `service update`.
    pub action: Cow<'static, str>,
    #[serde(rename = "ID", default, skip_serializing_if = "String::is_empty")]
    pub object: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The object's version after the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<Rejected>,
}

impl Record {
    /// Returns the JSON that is hashed and written to disk.
    pub fn json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the action and the name of an access to a container that is stored as a refusal.
    pub fn lowered_access(&self) -> Option<(&str, &str)> {
        match &self.refused {
            Some(Rejected::Denied { why }) if why == NOT_REFUSED => self.action.split_once(' '),
            _ => None,
        }
    }
}

/// A position in the chain: a record's number, and the hash that covers it and all earlier records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub number: u64,
    pub hash: Digest,
}

impl Link {
    /// The start of the chain, before the first record.
    pub const START: Self = Self {
        number: 0,
        hash: Digest::from_bytes([0; 32]),
    };

    /// Returns the link of the next record, given its JSON. The hash is SHA-256 over the previous
    /// hash in hex, a space and the JSON, so it can be verified without swarmr.
    #[must_use]
    pub fn next(&self, json: &str) -> Self {
        let hash = Sha256::new()
            .chain_update(self.hash.hex())
            .chain_update(" ")
            .chain_update(json)
            .finalize();
        Self {
            // Saturate, because a number that was read from disk can have any value.
            number: self.number.saturating_add(1),
            hash: Digest::from_bytes(hash.into()),
        }
    }
}

impl Default for Link {
    fn default() -> Self {
        Self::START
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::rejected::Kind;

    /// Managers of different versions must compute the same hashes.
    #[test]
    fn audit_record_format_is_stable() {
        let mut record = Record {
            number: 7,
            at: Timestamp(1_763_877_323_500_677_043),
            operation: OperationId::from_bits(1),
            by: "alice".to_owned(),
            from: "192.0.2.7".to_owned(),
            manager: NodeId::from_bits(2),
            action: "service create".into(),
            object: "x".to_owned(),
            name: "web".to_owned(),
            version: Some(12),
            refused: None,
        };
        let written = r#"{"Number":7,"At":"2025-11-23T05:55:23.500677043Z","Operation":"0000000000000000000000001","By":"alice","From":"192.0.2.7","Manager":"0000000000000000000000002","Action":"service create","ID":"x","Name":"web","Version":12}"#;
        assert_eq!(record.json(), written);
        assert_eq!(serde_json::from_str::<Record>(written).unwrap(), record);
        let link = Link::START.next(written);
        assert_eq!(link.number, 1);
        assert_eq!(link, Link::START.next(&record.json()));
        assert_ne!(
            link.hash,
            link.next(written).hash,
            "the hash depends on the previous record"
        );
        let last = Link {
            number: u64::MAX,
            ..link
        };
        assert_eq!(last.next(written).number, u64::MAX);
        record.version = None;
        record.refused = Some(Rejected::NameTaken {
            kind: Kind::Service,
            name: "web".to_owned(),
        });
        let refused = r#""Name":"web","Refused":{"NameTaken":{"kind":"Service","name":"web"}}}"#;
        assert!(record.json().ends_with(refused), "{}", record.json());
    }
}
