//! Secret specs. A secret is a small labelled file that only containers can read.

use std::fmt;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use crate::config::Templating;
use crate::nullable::nullable;
use crate::service::Labels;

/// `SecretSpec` of the Engine API. The payload is write-only: the API parses it separately and
/// never returns it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SecretSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    pub data: SecretPayload,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub templating: Option<Templating>,
}

/// Secret bytes, which are redacted in debug output and cannot be serialized as text. They are
/// written only as MessagePack, between nodes and in the Raft log.
#[derive(Clone, Default)]
pub struct SecretPayload(Bytes);

impl SecretPayload {
    pub fn new(bytes: impl Into<Bytes>) -> Self {
        Self(bytes.into())
    }

    /// Returns the bytes, for mounting into a container.
    pub const fn expose(&self) -> &Bytes {
        &self.0
    }
}

impl PartialEq for SecretPayload {
    fn eq(&self, other: &Self) -> bool {
        // Compare pointers first: clones share their bytes, and assignments are compared often.
        std::ptr::eq(&self.0[..], &other.0[..]) || self.0 == other.0
    }
}

impl Eq for SecretPayload {}

impl fmt::Debug for SecretPayload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl Serialize for SecretPayload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return Err(ser::Error::custom(
                "secret data cannot be serialized as text",
            ));
        }
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for SecretPayload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Err(de::Error::custom(
                "secret data cannot be deserialized from text",
            ));
        }
        Bytes::deserialize(deserializer).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_payload_is_hidden_from_debug_and_json() {
        let spec = SecretSpec {
            name: "db".to_owned(),
            data: SecretPayload::new("hunter2"),
            ..SecretSpec::default()
        };
        let printed = format!("{spec:?} {spec:#?}");
        assert!(
            printed.contains("db") && !printed.contains("hunter"),
            "{printed}"
        );
        let error = serde_json::to_string(&spec).unwrap_err().to_string();
        assert!(error.contains("cannot be serialized as text"), "{error}");
        let packed = rmp_serde::to_vec_named(&spec).unwrap();
        assert_eq!(rmp_serde::from_slice::<SecretSpec>(&packed).unwrap(), spec);
    }
}
