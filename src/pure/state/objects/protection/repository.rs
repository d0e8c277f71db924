//! The restic repositories of volumes, and the passwords with which nodes open them.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use swarmr_spec::protection::DestinationSpec;
use swarmr_spec::secret::SecretPayload;

use super::{Destination, VolumeProtection};
use crate::State;
use crate::objects::volume::NamespaceIdentity;

/// What a node needs to use the repository of one volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryAccess {
    pub volume: String,
    pub destination: String,
    /// The destination's spec, with a password that opens only this volume's repository.
    pub spec: DestinationSpec,
    pub namespace: NamespaceIdentity,
}

impl Destination {
    /// Like [`RepositoryAccess::conceal`].
    pub fn conceal(&self, error: &str) -> String {
        self.spec
            .location
            .conceal(error, &format!("[{}]", self.name))
    }
}

impl RepositoryAccess {
    /// Removes the destination's address from an error, because only admins may see it.
    pub fn conceal(&self, error: &str) -> String {
        self.spec
            .location
            .conceal(error, &format!("[{}]", self.destination))
    }
}

/// A repository that the leader must initialize, or to which it must add the volume's key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnpreparedRepository {
    pub destination: String,
    pub destination_version: u64,
    pub volume: String,
}

impl State {
    /// Returns the access to the repository of a volume, which need not exist.
    pub fn repository_access(&self, destination: &str, volume: &str) -> Option<RepositoryAccess> {
        let spec = &self.destination(destination)?.spec;
        Some(RepositoryAccess {
            volume: volume.to_owned(),
            destination: destination.to_owned(),
            spec: DestinationSpec {
                password: volume_password(&spec.password, volume),
                ..spec.clone()
            },
            namespace: self.volume_namespace(volume),
        })
    }

    /// Returns the repositories of backed-up volumes that have not been prepared with their
    /// destination's current credentials.
    pub fn unprepared_repositories(&self) -> Vec<UnpreparedRepository> {
        let records = self.protections();
        let unprepared = records.filter(|it| it.backup.since.is_some() && !self.is_prepared(it));
        unprepared
            .filter_map(|record| {
                let destination = self.destination(record.destination.as_deref()?)?;
                destination.is_writable().then(|| UnpreparedRepository {
                    destination: destination.name.clone(),
                    destination_version: destination.meta.version,
                    volume: record.name.clone(),
                })
            })
            .collect()
    }

    pub(super) fn is_prepared(&self, record: &VolumeProtection) -> bool {
        let destination = record
            .destination
            .as_deref()
            .and_then(|it| self.destination(it));
        destination.is_some_and(|it| record.prepared_version == Some(it.meta.version))
    }
}

/// Derives the password of a volume's repository. Repositories store keys for it, so the derivation
/// must never change.
fn volume_password(password: &SecretPayload, volume: &str) -> SecretPayload {
    let key = hmac::Key::new(hmac::HMAC_SHA256, password.expose());
    let tag = hmac::sign(&key, format!("swarmr volume {volume}").as_bytes());
    SecretPayload::new(URL_SAFE_NO_PAD.encode(tag))
}
