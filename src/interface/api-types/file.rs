//! Configs and secrets: `GET /configs`, `GET /secrets`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::config::Templating;
use swarmr_spec::service::Labels;
use swarmr_spec::{ConfigId, ConfigSpec, SecretId};

use crate::Meta;

/// One config with its payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Config {
    #[serde(rename = "ID")]
    pub id: ConfigId,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: ConfigSpec,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarmr: Option<FileExtension>,
}

/// One secret without its payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Secret {
    #[serde(rename = "ID")]
    pub id: SecretId,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: ShownSecretSpec,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarmr: Option<FileExtension>,
}

/// The readable part of a secret's spec. It has no field for the payload.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ShownSecretSpec {
    pub name: String,
    pub labels: Labels,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub templating: Option<Templating>,
}

/// swarmr's extensions to a secret or config. Absent for the first revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct FileExtension {
    /// Number of payloads so far, including the current one.
    pub revision: u64,
}

/// The result of replacing a payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Renewed {
    #[serde(rename = "ID")]
    pub id: String,
    /// Names of the services that receive the new payload.
    pub services: Vec<String>,
}

const fn extension(number: u64) -> Option<FileExtension> {
    match number {
        0 | 1 => None,
        revision => Some(FileExtension { revision }),
    }
}

pub fn config(config: &swarmr_state::Config) -> Config {
    Config {
        id: config.id,
        meta: config.meta.into(),
        spec: config.spec.clone(),
        swarmr: extension(config.number),
    }
}

pub fn secret(secret: &swarmr_state::Secret) -> Secret {
    Secret {
        id: secret.id,
        meta: secret.meta.into(),
        spec: ShownSecretSpec {
            name: secret.spec.name.clone(),
            labels: secret.spec.labels.clone(),
            templating: secret.spec.templating.clone(),
        },
        swarmr: extension(secret.number),
    }
}
