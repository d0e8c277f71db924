//! Config specs. A config is a small labelled file that services can mount.

use base64::Engine as _;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::nullable::{is_default, nullable};
use crate::service::Labels;

/// The label of a config from `swarmr run --file`, with the name of the service that it was created for.
pub const RUN_LABEL: &str = "io.swarmr.run.service";

/// `ConfigSpec` of the Engine API.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ConfigSpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub data: Payload,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub templating: Option<Templating>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Templating {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
}

impl Templating {
    /// The only templating driver that Docker supports. It expands the payload's placeholders for
    /// each task.
    pub const GOLANG: &str = "golang";
}

/// Bytes that are serialized as base64 in JSON, and raw in binary formats.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Payload(pub bytes::Bytes);

impl std::fmt::Debug for Payload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(&base64::engine::general_purpose::STANDARD.encode(&self.0))
        } else {
            serializer.serialize_bytes(&self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            let bytes = base64::engine::general_purpose::STANDARD
                .decode(text.as_bytes())
                .or_else(|_| base64::engine::general_purpose::URL_SAFE.decode(text.as_bytes()))
                .map_err(de::Error::custom)?;
            Ok(Self(bytes.into()))
        } else {
            bytes::Bytes::deserialize(deserializer).map(Self)
        }
    }
}
