//! Backups as a repository lists them, and the tags that describe them.

use serde::Deserialize;
use swarmr_spec::Timestamp;
use swarmr_state::objects::volume::NamespaceIdentity;

const IDENTITY: &str = "identity=";
const SIZE: &str = "size=";
const NAMESPACE: &str = "namespace=";
const NAMESPACE_CREATED: &str = "namespace-created=";

/// The description of a new backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupLabel {
    pub time: Timestamp,
    /// Distinguishes the volume or cluster from others that have used the same repository.
    pub identity: String,
    pub namespace: Option<NamespaceIdentity>,
    /// The size of the files in bytes, without holes.
    pub size: u64,
}

impl BackupLabel {
    pub(crate) fn tags(&self) -> Vec<String> {
        let mut tags = vec![identity_tag(&self.identity), format!("{SIZE}{}", self.size)];
        if let Some(namespace) = &self.namespace {
            tags.push(format!("{NAMESPACE}{}", namespace.name));
            let created_at = namespace.created_at;
            tags.extend(created_at.map(|time| format!("{NAMESPACE_CREATED}{time}")));
        }
        tags
    }

    /// Returns the time in the form of restic's `--time`, which also accepts fractions of a second.
    pub(crate) fn time_argument(&self) -> String {
        self.time.to_string().replace('T', " ").replace('Z', "")
    }
}

pub(crate) fn identity_tag(identity: &str) -> String {
    format!("{IDENTITY}{identity}")
}

/// A backup in a repository, which restic calls a snapshot. One that was made with plain restic has
/// only an ID and a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBackup {
    pub id: String,
    pub time: Timestamp,
    pub size: Option<u64>,
    pub identity: Option<String>,
    pub namespace: Option<NamespaceIdentity>,
}

/// An element of the output of `restic snapshots --json`.
#[derive(Deserialize)]
struct Listed {
    id: String,
    time: Timestamp,
    tags: Option<Vec<String>>,
}

impl StoredBackup {
    /// Whether the volume was in this namespace, and not in an earlier one of the same name.
    pub fn is_of(&self, namespace: &NamespaceIdentity) -> bool {
        self.namespace.as_ref() == Some(namespace)
    }

    /// Parses the output of `restic snapshots --json`, and sorts it from oldest to newest.
    pub(crate) fn parse_list(json: &[u8]) -> serde_json::Result<Vec<Self>> {
        let listed: Option<Vec<Listed>> = serde_json::from_slice(json)?;
        let mut backups = Vec::from_iter(listed.into_iter().flatten().map(Self::from_listed));
        backups.sort_by_key(|backup| backup.time);
        Ok(backups)
    }

    fn from_listed(listed: Listed) -> Self {
        let tags = listed.tags.unwrap_or_default();
        let tag = |prefix: &str| tags.iter().find_map(|tag| tag.strip_prefix(prefix));
        Self {
            id: listed.id,
            time: listed.time,
            size: tag(SIZE).and_then(|size| size.parse().ok()),
            identity: tag(IDENTITY).map(str::to_owned),
            namespace: tag(NAMESPACE).map(|name| NamespaceIdentity {
                name: name.to_owned(),
                created_at: tag(NAMESPACE_CREATED).and_then(|time| time.parse().ok()),
            }),
        }
    }
}
