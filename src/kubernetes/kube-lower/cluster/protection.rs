//! The replication and backup settings of claims, from their annotations and their classes.

use std::str::FromStr;
use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::names::PROVISIONER;
use swarmr_kube_model::{FieldError, Kind, Status, k8s};
use swarmr_spec::parse::ParseError;
use swarmr_spec::protection::{BackupPolicy, ProtectionSpec, ReplicationPolicy, Setting};
use swarmr_state::{Document, DocumentKey, State};

use super::storage::{class_of, field_that_needs_a_volume};
use crate::lowering::Lowering;

const ANNOTATIONS: Keys = Keys {
    replicate: "swarmr.io/replicate",
    backup: "swarmr.io/backup",
};
const PARAMETERS: Keys = Keys {
    replicate: "replicate",
    backup: "backup",
};

/// The keys under which a map has the two settings.
#[derive(Debug, Clone, Copy)]
struct Keys {
    replicate: &'static str,
    backup: &'static str,
}

impl Keys {
    /// Reads the valid settings. Admission has refused the others.
    fn read<'a>(self, map: k8s::Map<'a, &'a str>) -> ProtectionSpec {
        ProtectionSpec {
            replicate: map.find(self.replicate).and_then(|it| it.parse().ok()),
            backup: map.find(self.backup).and_then(|it| it.parse().ok()),
        }
    }
}

/// Returns whether a class of swarmr's provisioner may have this parameter.
pub(crate) fn is_known_parameter(key: &str) -> bool {
    key == PARAMETERS.replicate || key == PARAMETERS.backup
}

fn of_class(class: &Value) -> ProtectionSpec {
    let class = k8s::StorageClass::new(class);
    if class.provisioner() == PROVISIONER {
        PARAMETERS.read(class.parameters())
    } else {
        ProtectionSpec::default()
    }
}

/// Returns the settings to record with an object's document.
pub fn protection_of(state: &State, kind: Kind, object: &Value) -> ProtectionSpec {
    if kind != Kind::PersistentVolumeClaim {
        return ProtectionSpec::default();
    }
    let claim = k8s::PersistentVolumeClaim::new(object);
    let inherited = match class_of(state, claim) {
        Some(class) => of_class(&class),
        None => inherited_earlier(state, claim),
    };
    ANNOTATIONS
        .read(claim.metadata().annotations())
        .or(inherited)
}

/// Returns the settings that a claim has from a class that is gone. Deleting a class must not delete
/// the replicas of its volumes.
fn inherited_earlier(state: &State, claim: k8s::PersistentVolumeClaim<'_>) -> ProtectionSpec {
    let metadata = claim.metadata();
    let key = DocumentKey::new(
        Kind::PersistentVolumeClaim.key(),
        metadata.namespace(),
        metadata.name(),
    );
    let Some(stored) = state.document(&key) else {
        return ProtectionSpec::default();
    };
    let annotated = ANNOTATIONS.read(k8s::metadata(&stored.json()).annotations());
    let recorded = stored.content.protection.clone();
    ProtectionSpec {
        replicate: recorded.replicate.filter(|_| annotated.replicate.is_none()),
        backup: recorded.backup.filter(|_| annotated.backup.is_none()),
    }
}

/// Returns the claims whose class was created or replaced after them, with their new settings.
pub fn outdated_protection(state: &State) -> Vec<(&Arc<Document>, ProtectionSpec)> {
    let kind = Kind::PersistentVolumeClaim;
    if state.documents(kind.key(), None).next().is_none() {
        return Vec::new();
    }
    let mut classes = state.documents(Kind::StorageClass.key(), None);
    let has_class_settings = classes.any(|it| !of_class(&it.json()).is_empty());
    // This runs often, so in most clusters no claim is parsed.
    let claims = state.documents(kind.key(), None);
    let candidates = claims.filter(|it| has_class_settings || !it.content.protection.is_empty());
    let current = candidates.map(|it| (it, protection_of(state, kind, &it.json())));
    current
        .filter(|(claim, protection)| claim.content.protection != *protection)
        .collect()
}

pub(crate) fn admit_class(
    lowering: &Lowering<'_>,
    class: k8s::StorageClass<'_>,
) -> Result<(), Status> {
    // The parameters of a class never change.
    if class.provisioner() != PROVISIONER || lowering.stored().is_some() {
        return Ok(());
    }
    let source = Source {
        lowering,
        path: "parameters",
        keys: PARAMETERS,
        map: class.parameters(),
        previous: k8s::StorageClass::default().parameters(),
    };
    source.check()
}

/// Checks the annotations of a claim or a claim template. `path` leads to its metadata.
pub(crate) fn admit_claim(
    lowering: &Lowering<'_>,
    claim: k8s::PersistentVolumeClaim<'_>,
    previous: k8s::PersistentVolumeClaim<'_>,
    path: &str,
) -> Result<(), Status> {
    let source = Source {
        lowering,
        path: &format!("{path}.annotations"),
        keys: ANNOTATIONS,
        map: claim.metadata().annotations(),
        previous: previous.metadata().annotations(),
    };
    source.check()?;
    let settings = ANNOTATIONS.read(source.map);
    let is_on = settings.replication_policy().is_some() || settings.backup_policy().is_some();
    let has_persistent_volume = match lowering.stored().filter(|_| previous.is_set()) {
        Some(stored) => lowering.state.bound_volume(stored).is_some(),
        None => field_that_needs_a_volume(claim).is_some(),
    };
    if is_on && has_persistent_volume && settings != ANNOTATIONS.read(source.previous) {
        let why = "only a local volume can have replicas and backups, and this claim gets a PersistentVolume; \
            remove swarmr.io/replicate and swarmr.io/backup";
        return Err(lowering.refused(source.path, why));
    }
    Ok(())
}

/// A map of an object that is being written, and that may have the two settings.
struct Source<'a> {
    lowering: &'a Lowering<'a>,
    path: &'a str,
    keys: Keys,
    map: k8s::Map<'a, &'a str>,
    /// Unchanged settings are not checked, so that they never block another change.
    previous: k8s::Map<'a, &'a str>,
}

impl Source<'_> {
    fn check(&self) -> Result<(), Status> {
        let replication = self.new_policy::<ReplicationPolicy>(self.keys.replicate)?;
        if replication.is_some_and(|it| it.auto_failover.is_some()) {
            let why = "auto-failover needs fencing, which pods do not have; remove it, and use swarmr volume failover";
            return Err(self
                .lowering
                .refused(self.path_of(self.keys.replicate), why));
        }
        if let Some(policy) = self.new_policy::<BackupPolicy>(self.keys.backup)?
            && self
                .lowering
                .state
                .destination(&policy.destination)
                .is_none()
        {
            let why = format!(
                "there is no backup destination {:?}; an admin can add it with swarmr backup destination create",
                policy.destination
            );
            return Err(self.lowering.refused(self.path_of(self.keys.backup), why));
        }
        Ok(())
    }

    /// Parses a setting, unless it is unchanged.
    fn new_policy<T: FromStr<Err = ParseError>>(&self, key: &str) -> Result<Option<T>, Status> {
        let text = self.map.find(key);
        let Some(text) = text.filter(|_| text != self.previous.find(key)) else {
            return Ok(None);
        };
        let setting = text.parse::<Setting<T>>().map_err(|error| {
            let error =
                FieldError::invalid(self.path_of(key), &Value::from(text), error.to_string());
            self.lowering.invalid(vec![error])
        })?;
        Ok(setting.into_policy())
    }

    fn path_of(&self, key: &str) -> String {
        format!("{}[{key}]", self.path)
    }
}
