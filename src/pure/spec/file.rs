//! References from services to secrets and configs: which file, and its path in the container.
//!
//! A spec stores the references as Docker's clients send them. This module parses them on demand.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{ConfigId, ContainerSpec, SecretId};

/// Docker's default file mode: world-readable.
pub(crate) const MODE: u32 = 0o444;

/// The label of the secrets and configs that hold the files which a project mounts.
pub const SHIPPED_LABEL: &str = "io.swarmr.shipped";

/// One version of a secret or config.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FileId {
    Secret(SecretId),
    Config(ConfigId),
}

impl From<SecretId> for FileId {
    fn from(id: SecretId) -> Self {
        Self::Secret(id)
    }
}

impl From<ConfigId> for FileId {
    fn from(id: ConfigId) -> Self {
        Self::Config(id)
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secret(id) => id.fmt(f),
            Self::Config(id) => id.fmt(f),
        }
    }
}

/// The kind of object that a reference points to.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum FileKind {
    #[default]
    Secret,
    Config,
}

impl FileKind {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    const fn id_key(self) -> &'static str {
        match self {
            Self::Secret => "SecretID",
            Self::Config => "ConfigID",
        }
    }

    const fn name_key(self) -> &'static str {
        match self {
            Self::Secret => "SecretName",
            Self::Config => "ConfigName",
        }
    }

    /// Returns a reference as Docker's clients send it. `id` is empty until it is resolved.
    pub fn reference(self, id: &str, name: &str, target: &FileTarget<'_>) -> Value {
        json!({"File": target, self.id_key(): id, self.name_key(): name})
    }

    /// Returns the name of the secret or config that a reference points to.
    pub fn name_in(self, reference: &Value) -> Option<&str> {
        reference[self.name_key()].as_str()
    }

    pub fn set_id(self, reference: &mut Value, id: &str) {
        reference[self.id_key()] = id.into();
    }

    pub fn set_name(self, reference: &mut Value, name: &str) {
        reference[self.name_key()] = name.into();
    }

    fn id(self, reference: &Value) -> Option<FileId> {
        let text = reference[self.id_key()].as_str()?;
        match self {
            Self::Secret => text.parse().ok().map(FileId::Secret),
            Self::Config => text.parse().ok().map(FileId::Config),
        }
    }
}

/// The path, owner and mode of a reference's file.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct FileTarget<'a> {
    pub name: &'a str,
    #[serde(rename = "UID")]
    pub uid: &'a str,
    #[serde(rename = "GID")]
    pub gid: &'a str,
    pub mode: u32,
}

/// Returns a reference's target as it is written.
pub fn target_in(reference: &Value) -> &str {
    reference["File"]["Name"].as_str().unwrap_or_default()
}

/// A file that is mounted into a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileReference {
    pub kind: FileKind,
    pub id: FileId,
    pub name: String,
    /// The target as written in the spec. Templates refer to the file by this name.
    pub target: String,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl FileReference {
    /// Returns the file's path in the container.
    pub fn path(&self) -> String {
        match (self.kind, self.target.starts_with('/')) {
            (_, true) => self.target.clone(),
            (FileKind::Secret, false) => format!("/run/secrets/{}", self.target),
            (FileKind::Config, false) => format!("/{}", self.target),
        }
    }

    /// Parses a reference. The error describes what is invalid.
    pub fn read(kind: FileKind, reference: &Value) -> Result<Self, String> {
        let word = kind.word();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let name = text(&reference[kind.name_key()]);
        if name.is_empty() || text(&reference[kind.id_key()]).is_empty() {
            let id = kind.id_key();
            let name = kind.name_key();
            return Err(format!(
                "malformed {word} reference: {id} and {name} are both required"
            ));
        }
        let id = kind
            .id(reference)
            .ok_or_else(|| format!("{word} not found: {name}"))?;
        let file = &reference["File"];
        let target = target_in(reference).to_owned();
        if target.is_empty() || target.ends_with('/') || target.split('/').any(|it| it == "..") {
            return Err(format!(
                "{word} {name} needs a target (File.Name): the path of a file in the container"
            ));
        }
        let owner = |key: &str| match text(&file[key]) {
            none if none.is_empty() => Ok(0),
            number => number
                .parse()
                .map_err(|_| format!("{word} {name}: File.{key} {number:?} is not a number")),
        };
        let mode = match &file["Mode"] {
            Value::Null => Some(MODE),
            mode => mode.as_u64().and_then(|mode| u32::try_from(mode).ok()),
        };
        Ok(Self {
            kind,
            id,
            uid: owner("UID")?,
            gid: owner("GID")?,
            mode: mode.filter(|mode| *mode <= 0o7777).ok_or_else(|| {
                format!("{word} {name}: File.Mode must be a file mode, such as 292 for 0444")
            })?,
            name,
            target,
        })
    }
}

impl ContainerSpec {
    /// Returns the unparsed references, each with its kind.
    pub fn written_files(&self) -> impl Iterator<Item = (FileKind, &Value)> {
        let secrets = self.secrets.iter().map(|it| (FileKind::Secret, it));
        secrets.chain(self.configs.iter().map(|it| (FileKind::Config, it)))
    }

    pub fn written_files_mut(&mut self) -> impl Iterator<Item = (FileKind, &mut Value)> {
        let secrets = self.secrets.iter_mut().map(|it| (FileKind::Secret, it));
        secrets.chain(self.configs.iter_mut().map(|it| (FileKind::Config, it)))
    }

    /// Returns whether a config is meant for the runtime instead of a file, as on Windows.
    pub fn has_runtime_config(&self) -> bool {
        self.configs.iter().any(|it| !it["Runtime"].is_null())
    }

    /// Returns the valid references. In a validated spec, all of them are valid.
    pub fn files(&self) -> impl Iterator<Item = FileReference> {
        self.written_files()
            .filter_map(|(kind, reference)| FileReference::read(kind, reference).ok())
    }

    pub fn refers_to(&self, any_of: &BTreeSet<FileId>) -> bool {
        self.written_files()
            .filter_map(|(kind, reference)| kind.id(reference))
            .any(|id| any_of.contains(&id))
    }

    /// Gives references that have no ID yet a placeholder ID, so that their other fields can be
    /// validated.
    pub fn presume_files(&mut self) {
        for (kind, reference) in self.written_files_mut() {
            if reference[kind.id_key()] == "" {
                kind.set_id(reference, &SecretId::from_bits(1).to_string());
            }
        }
    }

    /// Renames the references that have no ID yet.
    pub(crate) fn rename_unresolved_files(&mut self, rename: impl Fn(&str) -> String) {
        for (kind, reference) in self.written_files_mut() {
            if let Some(name) = kind
                .name_in(reference)
                .filter(|_| kind.id(reference).is_none())
            {
                let name = rename(name);
                kind.set_name(reference, &name);
            }
        }
    }

    /// Rewrites every reference to a secret or config in `from` so that it refers to `to`.
    pub fn redirect_files(&mut self, from: &BTreeSet<FileId>, to: FileId) {
        for (kind, reference) in self.written_files_mut() {
            if kind.id(reference).is_some_and(|id| from.contains(&id)) {
                kind.set_id(reference, &to.to_string());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reference(target: &str, mode: Value) -> Value {
        json!({
            "SecretID": SecretId::from_bits(1).to_string(), "SecretName": "db",
            "File": {"Name": target, "UID": "7", "GID": "", "Mode": mode}
        })
    }

    #[test]
    fn secrets_default_to_their_directory_and_configs_to_the_root() {
        let secret = |target| FileReference::read(FileKind::Secret, &reference(target, json!(256)));
        let read = secret("db").unwrap();
        assert_eq!((read.uid, read.gid, read.mode), (7, 0, 0o400));
        assert_eq!(read.path(), "/run/secrets/db");
        assert_eq!(secret("/etc/db").unwrap().path(), "/etc/db");
        let config = FileReference {
            kind: FileKind::Config,
            ..read
        };
        assert_eq!(config.path(), "/db");
    }

    #[test]
    fn invalid_reference_is_explained() {
        for (written, invalid) in [
            (json!({"SecretName": "db"}), "malformed secret reference"),
            (
                json!({"SecretName": "db", "SecretID": "x"}),
                "secret not found: db",
            ),
            (reference("", json!(null)), "needs a target"),
            (reference("../db", json!(null)), "needs a target"),
            (reference("db", json!(0o10000)), "File.Mode"),
            (reference("db", json!("0444")), "File.Mode"),
        ] {
            let messages = FileReference::read(FileKind::Secret, &written).unwrap_err();
            assert!(messages.contains(invalid), "{messages}");
        }
    }

    #[test]
    fn references_move_to_another_version_and_keep_the_rest() {
        let mut spec = ContainerSpec {
            secrets: vec![reference("db", json!(292))],
            ..ContainerSpec::default()
        };
        let old = SecretId::from_bits(1).into();
        let new = SecretId::from_bits(2).into();
        assert!(spec.refers_to(&[old].into()) && !spec.refers_to(&[new].into()));
        spec.redirect_files(&[old].into(), new);
        let moved = spec.files().next().unwrap();
        assert_eq!((moved.id, moved.target.as_str()), (new, "db"));
    }
}
