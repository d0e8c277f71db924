//! Backup destinations and their contents: `/swarmr/v1/backup-destinations`.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::nullable::is_default;
use swarmr_state::State;
use swarmr_state::objects::protection;

use crate::protection::BackupState;

/// A place outside the cluster that stores backups. Its credentials are never returned.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "BackupDestination")]
pub struct Destination {
    pub name: String,
    pub location: String,
    /// The volumes that are backed up to it.
    pub volumes: Vec<String>,
    /// The backups of the cluster's state.
    pub cluster_backup: BackupState,
    pub created_at: Timestamp,
    /// Whether it has another cluster's backups, which can only be restored.
    #[serde(skip_serializing_if = "is_default")]
    pub read_only: bool,
}

/// The credentials of a destination. In an update, a field that is absent keeps its value.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct DestinationCredentials {
    /// The password that encrypts the backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// For S3.
    #[serde(rename = "AccessKeyID", skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<String>,
    /// For S3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_access_key: Option<String>,
    /// For S3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// For S3: the PEM certificate of the CA that signed the server's certificate.
    #[serde(rename = "CACertificate", skip_serializing_if = "Option::is_none")]
    pub ca_certificate: Option<String>,
    /// For SFTP: a private key without a passphrase.
    #[serde(rename = "SSHKey", skip_serializing_if = "Option::is_none")]
    pub ssh_key: Option<String>,
    /// For SFTP: the server's keys, in the format of a `known_hosts` file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_hosts: Option<String>,
}

impl fmt::Debug for DestinationCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DestinationCredentials")
            .finish_non_exhaustive()
    }
}

/// The body of `POST /swarmr/v1/backup-destinations`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct DestinationCreate {
    pub name: String,
    /// `s3:https://HOST/BUCKET[/PREFIX]`, `sftp://USER@HOST[:PORT]/PATH` or `/PATH`.
    pub location: String,
    pub credentials: DestinationCredentials,
}

/// The body of `POST /swarmr/v1/backup-destinations/NAME/update`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct DestinationUpdate {
    pub credentials: DestinationCredentials,
    /// Makes a read-only destination writable.
    #[serde(skip_serializing_if = "is_default")]
    pub take_over: bool,
}

/// A backup at a destination.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct StoredBackup {
    /// The ID of restic's snapshot.
    #[serde(rename = "ID")]
    pub id: String,
    pub destination: String,
    /// The backup has every write that was acknowledged before this time.
    pub time: Timestamp,
    /// The size of its files in bytes, if restic has recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The same for the backups that one cluster has made of one volume, or of its state.
    #[serde(skip_serializing_if = "is_default")]
    pub lineage: String,
    /// The node that made it.
    #[serde(skip_serializing_if = "is_default")]
    pub node: String,
    /// The ID of the stack's snapshot of which it is a part.
    #[serde(skip_serializing_if = "is_default")]
    pub snapshot: String,
}

/// The body of `POST /swarmr/v1/restore-backup`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ClusterRestore {
    /// The location of the destination, as it was given when the destination was created.
    pub location: String,
    pub credentials: DestinationCredentials,
    /// Restores the newest backup that is not after this time: a Unix timestamp, an RFC 3339 time,
    /// or a duration before now such as 10m. By default, the newest.
    #[serde(skip_serializing_if = "is_default")]
    pub time: String,
    /// The ID of the backup, or its beginning, instead of `Time`.
    #[serde(rename = "ID", skip_serializing_if = "is_default")]
    pub id: String,
    #[serde(skip_serializing_if = "is_default")]
    pub listen_addr: String,
    #[serde(skip_serializing_if = "is_default")]
    pub advertise_addr: String,
    #[serde(skip_serializing_if = "is_default")]
    pub data_path_addr: String,
    /// The manager in the backup that this node replaces.
    #[serde(skip_serializing_if = "is_default")]
    pub instead_of: String,
}

pub fn render(destination: &protection::Destination, state: &State) -> Destination {
    let uses_destination = |volume: &&str| {
        let policy = state.backup_policy(volume);
        policy.is_some_and(|it| it.destination == destination.name)
    };
    let unbound = state
        .protections()
        .filter_map(|it| state.unbound_protection(&it.name));
    let bound = state.volumes().map(|it| it.name.as_str());
    let volumes = BTreeSet::from_iter(bound.chain(unbound.map(|it| it.name.as_str()))).into_iter();
    Destination {
        name: destination.name.clone(),
        location: destination.spec.location.to_string(),
        volumes: volumes
            .filter(uses_destination)
            .map(str::to_owned)
            .collect(),
        cluster_backup: BackupState {
            problem: destination.why_read_only().unwrap_or_default(),
            ..BackupState::from(&destination.cluster_backup)
        },
        read_only: destination.access == protection::DestinationAccess::ReadOnly,
        created_at: destination.meta.created_at,
    }
}
