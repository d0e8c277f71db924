//! The volumes that one pass plans.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::ServiceId;
use swarmr_spec::protection::ProtectionSpec;
use swarmr_state::objects::protection::VolumeProtection;
use swarmr_state::{Service, ServiceFeature, State};

#[derive(Debug)]
pub(super) enum Scope {
    All,
    /// Whole groups, and the services that may mount their volumes.
    Groups {
        volumes: BTreeSet<String>,
        services: BTreeSet<ServiceId>,
    },
}

impl Scope {
    /// Returns the volumes `names`, and all that are or may come to be in their groups.
    pub(super) fn around(state: &State, names: &BTreeSet<String>) -> Self {
        let mut volumes = BTreeSet::new();
        let mut services = BTreeSet::new();
        // For each bound volume of `services`, others that a slot mounts with it.
        let mut neighbours: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut pending = Vec::from_iter(names.iter().cloned());
        while let Some(name) = pending.pop() {
            if volumes.contains(&name) {
                continue;
            }
            for service in state.services_that_may_mount(&name) {
                if !services.insert(service.id) {
                    continue;
                }
                for mut slot in state.slot_volumes(service.id, &service.spec) {
                    slot.retain(|used| state.volume_node(&used.name).is_some());
                    for pair in slot.windows(2) {
                        for (one, other) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
                            let known = neighbours.entry(one.name.clone()).or_default();
                            known.push(other.name.clone());
                        }
                    }
                }
            }
            pending.extend(neighbours.remove(&name).into_iter().flatten());
            if let Some(record) = state.protection(&name) {
                pending.extend_from_slice(&record.companions);
            }
            volumes.insert(name);
        }
        Self::Groups { volumes, services }
    }

    pub(super) fn contains(&self, volume: &str) -> bool {
        match self {
            Self::All => true,
            Self::Groups { volumes, .. } => volumes.contains(volume),
        }
    }

    /// Returns the protected volumes, by name.
    pub(super) fn records<'a>(&self, state: &'a State) -> Vec<&'a Arc<VolumeProtection>> {
        match self {
            Self::All => state.protections().collect(),
            Self::Groups { volumes, .. } => {
                Vec::from_iter(volumes.iter().filter_map(|name| state.protection(name)))
            }
        }
    }

    /// Returns the services that may mount the volumes, by ID.
    pub(super) fn services<'a>(&self, state: &'a State) -> Vec<&'a Arc<Service>> {
        match self {
            Self::All => state.services_with(ServiceFeature::NamedVolumes).collect(),
            Self::Groups { services, .. } => {
                Vec::from_iter(services.iter().filter_map(|id| state.service(*id)))
            }
        }
    }

    /// Returns the volumes that belong to claims, each with its claim's settings.
    pub(super) fn claims<'a>(&self, state: &'a State) -> Vec<(String, &'a ProtectionSpec)> {
        match self {
            Self::All => state.claimed_settings().collect(),
            Self::Groups { volumes, .. } => volumes
                .iter()
                .filter_map(|it| Some((it.clone(), &state.local_claim(it)?.content.protection)))
                .collect(),
        }
    }

    pub(super) fn bound_volumes<'a>(&self, state: &'a State) -> Vec<&'a str> {
        let volumes: Vec<_> = match self {
            Self::All => state.volumes().collect(),
            Self::Groups { volumes, .. } => {
                Vec::from_iter(volumes.iter().filter_map(|name| state.volume(name)))
            }
        };
        let bound = volumes.into_iter().filter(|it| it.binding.is_some());
        bound.map(|it| it.name.as_str()).collect()
    }
}
