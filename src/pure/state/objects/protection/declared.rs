//! The settings that mounts and claims give their volumes.

use swarmr_spec::kubernetes::claim_volume;
use swarmr_spec::protection::ProtectionSpec;

use crate::State;
use crate::objects::document::CLAIMS;
use crate::objects::service::Service;
use crate::objects::volume::VolumeUse;

/// A volume that a slot mounts, with the settings in the labels of its mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredVolume {
    pub used: VolumeUse,
    pub settings: ProtectionSpec,
}

impl State {
    /// Returns the distinct sets of volumes that the slots of a service mount with its newest spec.
    pub fn declared_volumes(&self, service: &Service) -> Vec<Vec<DeclaredVolume>> {
        let spec = &*service.spec;
        let of_slot = |slot| {
            let uses = self.volume_uses(service.id, spec, spec, slot).into_iter();
            let declared = uses.map(|used| DeclaredVolume {
                settings: used.mount_settings(service, slot),
                used,
            });
            declared.collect::<Vec<_>>()
        };
        let slots = self.volume_slots(service.id, spec);
        slots.into_iter().map(of_slot).collect()
    }

    /// Returns whether the planner has recorded every service whose mounts give a volume settings.
    pub fn knows_declarers(&self, name: &str) -> bool {
        let record = self.protection(name);
        self.volume_users(name).into_iter().all(|(service, _)| {
            let mut volumes = self.declared_volumes(service).into_iter().flatten();
            record.is_some_and(|it| it.declarers.contains(service.name()))
                || !volumes.any(|it| it.used.name == name && !it.settings.is_empty())
        })
    }

    /// Returns the names of the local volumes of claims, each with its claim's settings.
    pub fn claimed_settings(&self) -> impl Iterator<Item = (String, &ProtectionSpec)> {
        let claims = self.documents(CLAIMS, None);
        let local = claims.filter(|it| it.content.storage.is_none());
        local.map(|claim| {
            let name = claim_volume(&claim.key.namespace, &claim.key.name);
            (name, &claim.content.protection)
        })
    }

    /// Returns whether a volume has data, or a service or a claim refers to it.
    pub(crate) fn is_volume_known(&self, name: &str) -> bool {
        self.has_volume_data(name)
            || self.local_claim(name).is_some()
            || !self.volume_users(name).is_empty()
    }
}
