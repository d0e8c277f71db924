//! The rules by which a PersistentVolume matches a claim.

use std::fmt;

use serde_json::{Value, json};

use crate::k8s::{PersistentVolume, PersistentVolumeClaim};
use crate::names::PROVISIONER;
use crate::selector;

/// The older way to name a class. It takes precedence over the field.
pub const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
/// The annotation of a claim that has been bound.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
pub const VOLUME_PROTECTION: &str = "kubernetes.io/pv-protection";
/// The provisioner of the classes whose volumes an admin creates.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// The provisioner of k3s, which also keeps a directory on the node of the first pod.
pub const LOCAL_PATH_PROVISIONER: &str = "rancher.io/local-path";

pub fn provisions_local_volumes(provisioner: &str) -> bool {
    matches!(provisioner, PROVISIONER | LOCAL_PATH_PROVISIONER)
}

/// Returns whether access modes include one for several nodes.
pub fn is_shared<'a>(mut modes: impl Iterator<Item = &'a str>) -> bool {
    modes.any(|it| matches!(it, "ReadWriteMany" | "ReadOnlyMany"))
}

/// The reason why a volume does not satisfy a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mismatch {
    Deleting,
    Taken,
    Capacity,
    Class,
    AccessModes,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Deleting => "the volume is marked for deletion",
            Self::Taken => "its claimRef names another claim",
            Self::Capacity => "requested PV is too small",
            Self::Class => "storageClassName does not match",
            Self::AccessModes => "incompatible accessMode",
        })
    }
}

impl<'a> PersistentVolumeClaim<'a> {
    /// Returns its class. `None` in a template means the default one.
    pub fn class_name(self) -> Option<&'a str> {
        let annotated = self.metadata().annotations().find(CLASS_ANNOTATION);
        annotated.or(self.spec().storage_class_name())
    }

    /// Returns the `claimRef` of a volume that is bound to it.
    pub fn reference(self) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "namespace": self.metadata().namespace(),
            "name": self.metadata().name(),
            "uid": self.metadata().uid(),
        })
    }
}

impl<'a> PersistentVolume<'a> {
    pub fn class_name(self) -> &'a str {
        let annotated = self.metadata().annotations().find(CLASS_ANNOTATION);
        annotated.unwrap_or(self.spec().storage_class_name())
    }

    pub fn size(self) -> Option<i64> {
        self.spec().capacity().get("storage").whole()
    }

    pub fn is_reserved_for(self, claim: PersistentVolumeClaim<'_>) -> bool {
        let reserved = self.spec().claim_ref();
        let claim = claim.metadata();
        reserved.name() == claim.name()
            && reserved.namespace() == claim.namespace()
            && (reserved.uid().is_empty() || reserved.uid() == claim.uid())
    }

    /// Returns why a claim cannot get the volume, apart from its selector.
    pub fn mismatch(self, claim: PersistentVolumeClaim<'_>) -> Option<Mismatch> {
        let is_reserved = self.is_reserved_for(claim);
        let requested = claim.spec().resources().requests().get("storage").whole();
        let is_offered = |mode| self.spec().access_modes().any(|it| it == mode);
        if self.metadata().is_deleting() {
            Some(Mismatch::Deleting)
        } else if is_reserved && claim.spec().volume_name() == self.metadata().name() {
            None
        } else if !is_reserved && self.spec().claim_ref().is_set() {
            Some(Mismatch::Taken)
        } else if self.size() < requested {
            Some(Mismatch::Capacity)
        } else if !is_reserved && self.class_name() != claim.class_name().unwrap_or_default() {
            Some(Mismatch::Class)
        } else if !claim.spec().access_modes().all(is_offered) {
            Some(Mismatch::AccessModes)
        } else {
            None
        }
    }

    /// Returns whether a claim can get the volume.
    pub fn matches(self, claim: PersistentVolumeClaim<'_>) -> bool {
        let is_chosen = match claim.spec().volume_name() {
            "" => self.is_reserved_for(claim) || self.is_selected_by(claim),
            name => name == self.metadata().name(),
        };
        is_chosen && self.mismatch(claim).is_none()
    }

    fn is_selected_by(self, claim: PersistentVolumeClaim<'_>) -> bool {
        let labels = self.metadata().labels();
        claim.spec().selector().if_set().is_none_or(|written| {
            selector::from_json(written).is_ok_and(|it| it.matches(|key| labels.find(key)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume() -> Value {
        json!({
            "metadata": {"name": "disk", "labels": {"tier": "fast"}},
            "spec": {"capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce", "ReadOnlyMany"], "storageClassName": "manual"},
        })
    }

    fn claim() -> Value {
        json!({
            "metadata": {"namespace": "shop", "name": "data", "uid": "1"},
            "spec": {"resources": {"requests": {"storage": "2048Mi"}}, "accessModes": ["ReadWriteOnce"], "storageClassName": "manual"},
        })
    }

    fn matches(volume: &Value, claim: &Value) -> bool {
        PersistentVolume::new(volume).matches(PersistentVolumeClaim::new(claim))
    }

    #[test]
    fn a_volume_must_satisfy_every_field_of_a_claim() {
        for (field, value, expected) in [
            ("accessModes", json!(["ReadOnlyMany"]), true),
            ("accessModes", json!(["ReadWriteMany"]), false),
            ("resources", json!({"requests": {"storage": "3Gi"}}), false),
            ("storageClassName", json!(""), false),
            ("selector", json!({"matchLabels": {"tier": "fast"}}), true),
            ("selector", json!({"matchLabels": {"tier": "slow"}}), false),
            ("volumeName", json!("disk"), true),
            ("volumeName", json!("other"), false),
        ] {
            let mut claim = claim();
            claim["spec"][field] = value;
            assert_eq!(matches(&volume(), &claim), expected, "{claim}");
        }
    }

    #[test]
    fn the_class_annotation_takes_precedence() {
        let mut volume = volume();
        let mut claim = claim();
        volume["metadata"]["annotations"] = json!({CLASS_ANNOTATION: "old"});
        assert!(!matches(&volume, &claim));
        claim["metadata"]["annotations"] = json!({CLASS_ANNOTATION: "old"});
        assert!(matches(&volume, &claim));
    }

    #[test]
    fn a_claim_ref_overrides_the_class_and_excludes_other_claims() {
        let mut volume = volume();
        volume["spec"]["storageClassName"] = json!("other");
        for (reference, expected) in [
            (json!({"namespace": "shop", "name": "data"}), true),
            (json!({"namespace": "other", "name": "data"}), false),
            (
                json!({"namespace": "shop", "name": "data", "uid": "0"}),
                false,
            ),
        ] {
            volume["spec"]["claimRef"] = reference;
            assert_eq!(matches(&volume, &claim()), expected, "{volume}");
        }
    }
}
