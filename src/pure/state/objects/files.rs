//! Secrets and configs. Their content is immutable: a new payload is a new version with its own ID,
//! which takes over the name.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::service::Labels;
use swarmr_spec::{ConfigId, ConfigSpec, Digest, SecretId, SecretSpec};

use super::meta::Meta;
use crate::Table;
use crate::objects::rejected::Kind;

pub type Config = File<ConfigSpec>;
pub type Secret = File<SecretSpec>;

/// The spec of a secret or a config.
pub trait FileSpec: Clone + Eq + fmt::Debug {
    type Id: Copy + Ord + fmt::Debug + fmt::Display + Into<FileId>;
    const KIND: Kind;
    const FILE_KIND: FileKind = match Self::KIND {
        Kind::Secret => FileKind::Secret,
        _ => FileKind::Config,
    };
    fn name(&self) -> &str;
    fn labels(&self) -> &Labels;
    /// Returns a copy with the labels of `update`, or `None` if `update` also changes anything else.
    fn relabelled(&self, update: Self) -> Option<Self>;
    fn payload(&self) -> &[u8];

    /// Returns the size of the payload and the labels, in bytes.
    fn size(&self) -> usize {
        let labels = self.labels().iter();
        let labels: usize = labels.map(|(name, value)| name.len() + value.len()).sum();
        self.payload().len() + labels
    }
}

/// One version of a secret or config.
///
/// It implements `Eq` so that two `Arc`s of the same file compare equal by pointer. States are
/// compared very often.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(
    serialize = "S: Serialize, S::Id: Serialize",
    deserialize = "S: Deserialize<'de>, S::Id: Deserialize<'de>"
))]
pub struct File<S: FileSpec> {
    pub id: S::Id,
    pub meta: Meta,
    pub spec: S,
    /// The version number, starting at 1.
    #[serde(default = "first")]
    pub number: u64,
    /// Whether a newer version exists. This one is kept as long as a service can roll back to it.
    #[serde(default)]
    pub superseded: bool,
    /// The digests of the values that rotations have replaced, which a stack's files must not bring back.
    /// Recorded for secrets, from format level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<Digest>,
}

/// Returns the entry of [`File::revoked`] for a value.
pub fn payload_digest(payload: &[u8]) -> Digest {
    Digest::from_bytes(Sha256::digest(payload).into())
}

const fn first() -> u64 {
    1
}

/// All secrets, or all configs.
#[derive(Debug, Clone)]
pub struct Files<S: FileSpec> {
    pub all: Table<S::Id, File<S>>,
    /// Maps each name to its newest version. Together with `superseded`, which lists all other
    /// versions, this is an index of `all`. Names are reference-counted, because every change to
    /// the map clones some of them.
    pub names: OrdMap<Arc<str>, S::Id>,
    pub(crate) superseded: OrdSet<S::Id>,
    /// The total size of `all`.
    pub(crate) bytes: usize,
}

impl<S: FileSpec> Default for Files<S> {
    fn default() -> Self {
        Self {
            all: Table::new(),
            names: OrdMap::new(),
            superseded: OrdSet::new(),
            bytes: 0,
        }
    }
}

impl<S: FileSpec> FromIterator<Arc<File<S>>> for Files<S> {
    fn from_iter<T: IntoIterator<Item = Arc<File<S>>>>(files: T) -> Self {
        let mut collected = Self::default();
        for file in files {
            if file.superseded {
                collected.superseded.insert(file.id);
            } else {
                collected.names.insert(file.spec.name().into(), file.id);
            }
            collected.bytes += file.spec.size();
            collected.all.insert(file.id, file);
        }
        collected
    }
}

impl<S: FileSpec> Files<S> {
    /// Returns the newest version of each secret or config, ordered by ID.
    pub fn newest(&self) -> impl Iterator<Item = &Arc<File<S>>> {
        self.all.values().filter(|file| !file.superseded)
    }

    /// Returns the IDs of all versions with this name.
    pub fn versions(&self, name: &str) -> BTreeSet<S::Id> {
        let older = self.superseded.iter().filter(|id| {
            let file = self.all.get(*id);
            file.is_some_and(|file| file.spec.name() == name)
        });
        older.chain(self.names.get(name)).copied().collect()
    }

    /// Returns whether the indexes match the table.
    pub(crate) fn is_indexed(&self) -> bool {
        let fresh: Self = self.all.values().cloned().collect();
        fresh.names == self.names
            && fresh.superseded == self.superseded
            && fresh.bytes == self.bytes
    }
}

impl FileSpec for ConfigSpec {
    type Id = ConfigId;
    const KIND: Kind = Kind::Config;
    fn payload(&self) -> &[u8] {
        &self.data.0
    }
    fn name(&self) -> &str {
        &self.name
    }
    fn labels(&self) -> &Labels {
        &self.labels
    }
    fn relabelled(&self, update: Self) -> Option<Self> {
        let same = update.name == self.name
            && update.templating == self.templating
            && (update.data.0.is_empty() || update.data == self.data);
        same.then(|| Self {
            labels: update.labels,
            ..self.clone()
        })
    }
}

impl FileSpec for SecretSpec {
    type Id = SecretId;
    const KIND: Kind = Kind::Secret;
    fn payload(&self) -> &[u8] {
        self.data.expose()
    }
    fn name(&self) -> &str {
        &self.name
    }
    fn labels(&self) -> &Labels {
        &self.labels
    }
    fn relabelled(&self, update: Self) -> Option<Self> {
        let same = update.name == self.name
            && update.templating == self.templating
            && (update.data.expose().is_empty() || update.data == self.data);
        same.then(|| Self {
            labels: update.labels,
            ..self.clone()
        })
    }
}
