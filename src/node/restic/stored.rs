//! Backups as a repository lists them, and the tags that describe them.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde::Deserialize;
use swarmr_spec::protection::BackupPolicy;
use swarmr_spec::{Digest, Timestamp};
use swarmr_state::objects::protection::{BackupSnapshot, ReleaseStamp, Timeline};
use swarmr_state::objects::volume::NamespaceIdentity;

use crate::lineage;

const IDENTITY: &str = "identity=";
const SIZE: &str = "size=";
const NAMESPACE: &str = "namespace=";
const NAMESPACE_CREATED: &str = "namespace-created=";
const CLUSTER: &str = "cluster=";
const EPOCH: &str = "epoch=";
const RUN: &str = "run=";
const PREVIOUS_RUN: &str = "previous-run=";
const ORDER: &str = "order=";
const NODE: &str = "node=";
const DESTINATION: &str = "destination=";
const COMPANION: &str = "with=";
const IMAGE: &str = "image=";
const POLICY: &str = "policy=";
const STACK: &str = "stack=";
const SNAPSHOT: &str = "snapshot=";
const MEMBER: &str = "member=";
const RELEASE: &str = "release=";
const RELEASE_CREATED: &str = "release-created=";
const PARTIAL: &str = "partial";
const MID_RELEASE: &str = "mid-release";
const ROUTINE: &str = "routine";
const EMPTY: &str = "empty";
const RESTORED: &str = "restored";
const BIND_MOUNT: &str = "bind-mount";

/// The place of a backup in the history of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    pub timeline: Timeline,
    pub epoch: u64,
    pub run: u64,
    /// The last run that had succeeded, or 0. All attempts up to the next success have the same.
    pub previous_run: u64,
}

/// The description of a new backup. [`StoredBackup`] explains the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupLabel {
    pub time: Timestamp,
    pub identity: String,
    pub namespace: Option<NamespaceIdentity>,
    pub size: u64,
    pub position: Option<Position>,
    pub order: Option<i64>,
    pub node: String,
    pub destination: Option<String>,
    pub companions: Vec<String>,
    pub images: BTreeSet<Digest>,
    pub policy: Option<BackupPolicy>,
    pub stack: Option<String>,
    pub snapshot: Option<BackupSnapshot>,
    pub is_routine: bool,
    pub is_empty: bool,
    pub is_restored: bool,
    pub is_bind_mount: bool,
}

impl BackupLabel {
    /// Places the backup after all that its repository has, whatever their times.
    #[must_use]
    pub fn after(self, earlier: &[StoredBackup]) -> Self {
        let orders = earlier.iter().map(|it| it.order.saturating_add(1));
        let is_restored = earlier
            .iter()
            .any(|it| it.is_restored && it.identity.as_ref() == Some(&self.identity));
        Self {
            order: orders.chain([self.time.0]).max(),
            is_restored: self.is_restored || is_restored,
            ..self
        }
    }

    pub(crate) fn tags(&self) -> Vec<String> {
        let mut tags = vec![
            format!("{IDENTITY}{}", self.identity),
            format!("{SIZE}{}", self.size),
        ];
        if let Some(namespace) = &self.namespace {
            tags.push(format!("{NAMESPACE}{}", namespace.name));
            let created_at = namespace.created_at;
            tags.extend(created_at.map(|time| format!("{NAMESPACE_CREATED}{time}")));
        }
        if let Some(position) = &self.position {
            tags.extend([
                format!("{CLUSTER}{}", position.timeline),
                format!("{EPOCH}{}", position.epoch),
                format!("{RUN}{}", position.run),
                format!("{PREVIOUS_RUN}{}", position.previous_run),
            ]);
        }
        tags.extend(self.order.map(|order| format!("{ORDER}{order}")));
        tags.extend(
            self.destination
                .iter()
                .map(|name| format!("{DESTINATION}{name}")),
        );
        if !self.node.is_empty() {
            // A comma would start another tag.
            tags.push(format!("{NODE}{}", self.node.replace(',', "-")));
        }
        tags.extend(
            self.companions
                .iter()
                .map(|name| format!("{COMPANION}{name}")),
        );
        tags.extend(self.images.iter().map(|id| format!("{IMAGE}{id}")));
        if let Some(policy) = &self.policy {
            tags.push(format!("{POLICY}{policy}").replace(',', ";"));
        }
        tags.extend(self.stack.iter().map(|name| format!("{STACK}{name}")));
        if let Some(snapshot) = &self.snapshot {
            tags.push(format!("{SNAPSHOT}{}", snapshot.id));
            let members = snapshot.volumes.iter();
            tags.extend(members.map(|name| format!("{MEMBER}{name}")));
            tags.extend(snapshot.is_partial.then(|| PARTIAL.to_owned()));
            tags.extend(snapshot.is_mid_release.then(|| MID_RELEASE.to_owned()));
            if let Some(release) = snapshot.release {
                tags.push(format!("{RELEASE}{}", release.number));
                tags.push(format!("{RELEASE_CREATED}{}", release.created_at));
            }
        }
        for (flag, is_set) in [
            (ROUTINE, self.is_routine),
            (EMPTY, self.is_empty),
            (RESTORED, self.is_restored),
            (BIND_MOUNT, self.is_bind_mount),
        ] {
            tags.extend(is_set.then(|| flag.to_owned()));
        }
        tags
    }

    /// Returns the backup as the repository will list it, without its ID.
    pub fn to_stored(&self) -> StoredBackup {
        StoredBackup::from_listed(Listed {
            id: String::new(),
            time: self.time,
            tags: Some(self.tags()),
        })
    }

    /// Returns the time in the form of restic's `--time`, which also accepts fractions of a second.
    pub(crate) fn time_argument(&self) -> String {
        self.time.to_string().replace('T', " ").replace('Z', "")
    }
}

/// A backup in a repository, which restic calls a snapshot. One that was made with plain restic has
/// only an ID and a time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredBackup {
    pub id: String,
    pub time: Timestamp,
    /// The size of the files in bytes, without holes.
    pub size: Option<u64>,
    /// Distinguishes the volume or cluster from others that have used the same repository.
    pub identity: Option<String>,
    pub namespace: Option<NamespaceIdentity>,
    /// A backup of format level 4 takes it from a neighbour of the same identity, if one has it.
    pub position: Option<Position>,
    /// The order of uploads to the repository: a hybrid logical clock, which is the time at level 4.
    pub order: i64,
    /// The host name of the node that made it.
    pub node: Option<String>,
    /// The name of the destination in the state that it holds.
    pub destination: Option<String>,
    /// The other volumes of the same snapshot. `None` if they were not recorded.
    pub companions: Option<Vec<String>>,
    /// The built images that a backup of the state needs.
    pub images: BTreeSet<Digest>,
    /// The volume's policy when it was made.
    pub policy: Option<BackupPolicy>,
    /// The stack that mounted the volume. It is recorded from format level 6.
    pub stack: Option<String>,
    /// The snapshot of that stack of which it is a part.
    pub snapshot: Option<BackupSnapshot>,
    /// Whether a schedule or an operator started its run, and not an admin.
    pub is_routine: bool,
    pub is_empty: bool,
    /// Whether the volume's content goes back to a restored backup.
    pub is_restored: bool,
    pub is_bind_mount: bool,
}

/// An element of the output of `restic snapshots --json`.
#[derive(Deserialize)]
struct Listed {
    id: String,
    time: Timestamp,
    tags: Option<Vec<String>>,
}

struct Tags(Vec<String>);

impl Tags {
    fn all(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter_map(move |tag| tag.strip_prefix(prefix))
    }

    fn get<T: FromStr>(&self, prefix: &'static str) -> Option<T> {
        self.all(prefix).next()?.parse().ok()
    }

    fn has(&self, flag: &str) -> bool {
        self.0.iter().any(|tag| tag == flag)
    }

    fn policy(&self) -> Option<BackupPolicy> {
        self.all(POLICY).next()?.replace(';', ",").parse().ok()
    }

    fn snapshot(&self, time: Timestamp) -> Option<BackupSnapshot> {
        let release = self.get(RELEASE).zip(self.get(RELEASE_CREATED));
        Some(BackupSnapshot {
            id: self.get(SNAPSHOT)?,
            time,
            volumes: self.all(MEMBER).map(str::to_owned).collect(),
            is_partial: self.has(PARTIAL),
            is_mid_release: self.has(MID_RELEASE),
            release: release.map(|(number, created_at)| ReleaseStamp { number, created_at }),
        })
    }

    fn position(&self) -> Option<Position> {
        Some(Position {
            timeline: Timeline::parse(self.all(CLUSTER).next()?)?,
            epoch: self.get(EPOCH)?,
            run: self.get(RUN)?,
            previous_run: self.get(PREVIOUS_RUN)?,
        })
    }
}

impl StoredBackup {
    /// Whether the volume was in this namespace, and not in an earlier one of the same name.
    pub fn is_of(&self, namespace: &NamespaceIdentity) -> bool {
        self.namespace.as_ref() == Some(namespace)
    }

    /// Parses the output of `restic snapshots --json`, and sorts it by lineage, from oldest to newest.
    pub(crate) fn parse_list(json: &[u8]) -> serde_json::Result<Vec<Self>> {
        let listed: Option<Vec<Listed>> = serde_json::from_slice(json)?;
        Ok(lineage::arrange(
            listed
                .into_iter()
                .flatten()
                .map(Self::from_listed)
                .collect(),
        ))
    }

    fn from_listed(listed: Listed) -> Self {
        let tags = Tags(listed.tags.unwrap_or_default());
        let order: Option<i64> = tags.get(ORDER);
        Self {
            id: listed.id,
            time: listed.time,
            size: tags.get(SIZE),
            identity: tags.get(IDENTITY),
            namespace: tags.get(NAMESPACE).map(|name| NamespaceIdentity {
                name,
                created_at: tags.get(NAMESPACE_CREATED),
            }),
            position: tags.position(),
            order: order.unwrap_or(listed.time.0),
            node: tags.get(NODE),
            destination: tags.get(DESTINATION),
            companions: order.map(|_| tags.all(COMPANION).map(str::to_owned).collect()),
            images: tags.all(IMAGE).filter_map(|it| it.parse().ok()).collect(),
            policy: tags.policy(),
            stack: tags.get(STACK),
            snapshot: tags.snapshot(listed.time),
            is_routine: tags.has(ROUTINE),
            is_empty: tags.has(EMPTY),
            is_restored: tags.has(RESTORED),
            is_bind_mount: tags.has(BIND_MOUNT),
        }
    }
}
