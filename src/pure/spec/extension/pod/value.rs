//! References to the content of a secret or config by name, and variables that take their values
//! from them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::file::FileKind;
use crate::namespace::DEFAULT;
use crate::nullable::{is_default, nullable};
use crate::parse::{self, OptionList, ParseError};

/// The newest version of a secret or config, or one value in it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ValueRef {
    #[serde(deserialize_with = "nullable")]
    pub kind: FileKind,
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    /// Selects a member of a JSON object, or a line of the form `KEY=VALUE`. By default, the value
    /// is the whole content.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub key: String,
    /// Omits the value if the object or key does not exist. By default, the task waits for it.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub optional: bool,
    /// Refers to a ConfigMap or Secret in the namespace of a Kubernetes pod.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub kubernetes: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The values in the document of a ConfigMap or Secret.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct DocumentData {
    #[serde(deserialize_with = "nullable")]
    data: BTreeMap<String, Option<String>>,
    #[serde(deserialize_with = "nullable")]
    binary_data: BTreeMap<String, Option<String>>,
}

impl ValueRef {
    /// Returns the name under which an assignment lists the object, for a task in `namespace`.
    pub fn assigned_name(&self, namespace: &str) -> String {
        match (self.kubernetes, namespace) {
            (false, _) => self.name.clone(),
            (true, "") => format!("{DEFAULT}/{}", self.name),
            (true, _) => format!("{namespace}/{}", self.name),
        }
    }

    /// Returns the resource of the document that a Kubernetes reference names.
    pub const fn resource(&self) -> &'static str {
        match self.kind {
            FileKind::Secret => "secrets",
            FileKind::Config => "configmaps",
        }
    }

    /// Names the object for messages.
    pub fn subject(&self) -> String {
        let kind = match (self.kubernetes, self.kind) {
            (true, FileKind::Secret) => "Secret",
            (true, FileKind::Config) => "ConfigMap",
            (false, kind) => kind.word(),
        };
        format!("{kind} {}", self.name)
    }

    /// Returns all keys and values in the document of a ConfigMap or Secret, ordered by key. The error
    /// never contains any of the payload.
    pub fn extract_all(&self, payload: &[u8]) -> Result<Vec<(String, Vec<u8>)>, String> {
        let corrupt = || format!("{} is corrupt: write it again", self.subject());
        let document: DocumentData = serde_json::from_slice(payload).map_err(|_| corrupt())?;
        let mut values = BTreeMap::new();
        for (entries, is_encoded) in [
            (document.data, self.kind == FileKind::Secret),
            (document.binary_data, true),
        ] {
            for (key, text) in entries {
                let text = text.unwrap_or_default();
                let value = if is_encoded {
                    BASE64_STANDARD
                        .decode(text.replace(['\r', '\n'], ""))
                        .map_err(|_| corrupt())?
                } else {
                    text.into_bytes()
                };
                values.insert(key, value);
            }
        }
        Ok(values.into_iter().collect())
    }

    /// Returns the value in `payload`. The error never contains any of the payload.
    pub fn extract(&self, payload: &[u8]) -> Result<Vec<u8>, String> {
        if self.kubernetes {
            let mut values = self.extract_all(payload)?.into_iter();
            let found = values
                .find(|(key, _)| *key == self.key)
                .map(|(_, value)| value);
            return found.ok_or_else(|| format!("{} has no key {:?}", self.subject(), self.key));
        }
        if self.key.is_empty() {
            return Ok(payload.to_vec());
        }
        let object: Result<BTreeMap<String, serde_json::Value>, _> =
            serde_json::from_slice(payload);
        let value = match object {
            Ok(mut object) => object.remove(&self.key).map(|value| match value {
                serde_json::Value::String(text) => text.into_bytes(),
                other => other.to_string().into_bytes(),
            }),
            // As in an environment file, the last assignment counts.
            Err(_) => payload.rsplit(|byte| *byte == b'\n').find_map(|line| {
                let line = line.strip_suffix(b"\r").unwrap_or(line).trim_ascii_start();
                let value = line.strip_prefix(self.key.as_bytes())?.strip_prefix(b"=")?;
                Some(value.to_vec())
            }),
        };
        value.ok_or_else(|| {
            format!(
                "{} {} has no key {:?}: expected a JSON object or KEY=VALUE lines with that key",
                self.kind.word(),
                self.name,
                self.key
            )
        })
    }
}

/// An environment variable whose value comes from a secret or config.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct EnvSource {
    /// The variable's name.
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub from: ValueRef,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl EnvSource {
    /// Parses `VARIABLE=NAME[,key=KEY][,optional]`, where `NAME` is an object of the given kind.
    pub fn parse(kind: FileKind, text: &str) -> Result<Self, ParseError> {
        let invalid = || {
            let object = kind.word().to_uppercase();
            let allowed =
                format!("VARIABLE={object}[,key=KEY][,optional], such as DB_URL=db,key=url");
            ParseError::new("variable source", text, allowed)
        };
        let mut fields = parse::fields(text)?.into_iter();
        let first = fields.next().unwrap_or_default();
        let (variable, name) = first.split_once('=').unwrap_or_default();
        if variable.is_empty() || name.is_empty() {
            return Err(invalid());
        }
        let mut from = ValueRef {
            kind,
            name: name.to_owned(),
            ..ValueRef::default()
        };
        for field in fields {
            match parse::option(&field) {
                ("key", Some(key)) if !key.is_empty() && from.key.is_empty() => {
                    from.key = key.to_owned()
                }
                ("optional", value) => from.optional = parse::switch(value)?,
                _ => return Err(invalid()),
            }
        }
        Ok(Self {
            name: variable.to_owned(),
            from,
            ..Self::default()
        })
    }
}

impl FromStr for EnvSource {
    type Err = ParseError;

    /// Parses a variable that comes from a secret.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        Self::parse(FileKind::Secret, text)
    }
}

impl fmt::Display for EnvSource {
    /// Writes the syntax of [`EnvSource::parse`], which does not include the kind.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        list.value(&self.name, Some(&self.from.name));
        list.text("key", &self.from.key);
        list.switch("optional", self.from.optional);
        list.fmt(f)
    }
}
