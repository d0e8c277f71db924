//! The source of a stack's release: its Compose files, their Git commit, and their inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::is_default;
use crate::secret::SecretPayload;

/// The most that a [`ReleaseSource`] may take as JSON.
pub const MAX_SOURCE_BYTES: usize = 512 << 10;
/// The most that [`ReleaseInputs`] may take as JSON.
pub const MAX_INPUT_BYTES: usize = 256 << 10;

/// The files of a deployment, without the values of variables and the content of secrets.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseSource {
    /// The files that were deployed, in order, and then those that they include or extend. Empty if
    /// they could not be kept.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<ReleaseFile>,
    /// The directory on the client against which relative paths were resolved.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub directory: String,
    /// The directory that `~` expanded to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// The enabled profiles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub profiles: Vec<String>,
    /// The names of the variables that the files use and that were set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub variables: Vec<String>,
    /// As the client reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub git: Option<GitCommit>,
}

/// What the Compose files of a release were loaded with. No endpoint returns it.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseInputs {
    /// The variables from the shell that were used. They override `Definitions`.
    pub variables: BTreeMap<String, String>,
    /// The assignments that were used of `.env`, or of the files in its place, as written.
    pub definitions: String,
    /// The other env files and the label files, by their absolute paths. One that did not exist is null.
    pub files: BTreeMap<String, Option<String>>,
    /// The inline content of secrets that refers to variables, by `FILE#secrets.KEY`.
    pub secrets: BTreeMap<String, String>,
    /// The variables that were set or unset in the cluster since the project was deployed.
    pub edited: BTreeSet<String>,
}

/// Leaves out the values.
impl fmt::Debug for ReleaseInputs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReleaseInputs").finish_non_exhaustive()
    }
}

impl ReleaseInputs {
    /// Returns the stored form, which can be neither logged nor written as JSON.
    pub fn to_payload(&self) -> SecretPayload {
        SecretPayload::new(serde_json::to_vec(self).unwrap_or_default())
    }

    pub fn from_payload(payload: &SecretPayload) -> Option<Self> {
        serde_json::from_slice(payload.expose()).ok()
    }
}

/// One Compose file of a release.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReleaseFile {
    /// The path as the user gave it, or `-` for standard input. That of an included file is absolute.
    pub path: String,
    pub content: String,
    /// Whether only `include` or `extends` refers to it.
    #[serde(skip_serializing_if = "is_default")]
    pub included: bool,
}

/// The commit that was checked out in the directory of the Compose files.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct GitCommit {
    /// The full hash, in hexadecimal.
    pub commit: String,
    /// Whether the working tree had changes or untracked files.
    #[serde(skip_serializing_if = "is_default")]
    pub dirty: bool,
}

impl GitCommit {
    /// Returns whether the hash is one of SHA-1 or SHA-256.
    pub fn is_valid(&self) -> bool {
        matches!(self.commit.len(), 40 | 64) && self.commit.bytes().all(|it| it.is_ascii_hexdigit())
    }

    /// Abbreviates the commit as `git describe --always --dirty` does.
    pub fn short(&self) -> String {
        let hash = self.commit.get(..7).unwrap_or(&self.commit);
        let suffix = if self.dirty { "-dirty" } else { "" };
        format!("{hash}{suffix}")
    }
}
