//! The index of the services that use a rare feature, so that its background work does not scan the
//! others.

use std::sync::Arc;

use imbl::OrdSet;
use swarmr_spec::drill::is_drill_object;
use swarmr_spec::{ServiceId, ServiceSpec};

use crate::State;
use crate::objects::service::Service;

/// A property of a service's current spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServiceFeature {
    Autoscaled,
    BackupTest,
    CreatedByDrill,
    MaxErrorRate,
    NamedVolumes,
    OneOff,
    Orphaned,
    /// A mount declares replicas or backups.
    Protection,
    SnapshotCommand,
}

impl ServiceFeature {
    const ALL: [Self; 9] = [
        Self::Autoscaled,
        Self::BackupTest,
        Self::CreatedByDrill,
        Self::MaxErrorRate,
        Self::NamedVolumes,
        Self::OneOff,
        Self::Orphaned,
        Self::Protection,
        Self::SnapshotCommand,
    ];

    fn is_in(self, spec: &ServiceSpec) -> bool {
        match self {
            Self::Autoscaled => spec.autoscale().is_some(),
            Self::BackupTest => spec.backup_test().is_some(),
            Self::CreatedByDrill => is_drill_object(&spec.name),
            Self::MaxErrorRate => spec.max_error_rate().is_some(),
            Self::NamedVolumes => spec.has_named_volumes(),
            Self::OneOff => spec.one_off().is_some(),
            Self::Orphaned => spec.is_orphaned(),
            Self::Protection => {
                spec.named_volumes()
                    .any(|mount| mount.has_protection_labels())
                    || spec.backed_up_binds().next().is_some()
            }
            Self::SnapshotCommand => spec.snapshot_command().is_some(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct FeatureIndex(OrdSet<(ServiceFeature, ServiceId)>);

impl FeatureIndex {
    /// `service` is `None` if it was removed.
    pub(super) fn update(&mut self, id: ServiceId, service: Option<&Service>) {
        for feature in ServiceFeature::ALL {
            let entry = (feature, id);
            if service.is_some_and(|service| feature.is_in(&service.spec)) {
                self.0.insert(entry);
            } else if self.0.contains(&entry) {
                self.0.remove(&entry);
            }
        }
    }
}

impl State {
    /// Returns the services that have a feature, ordered by ID.
    pub fn services_with(&self, feature: ServiceFeature) -> impl Iterator<Item = &Arc<Service>> {
        self.service_index
            .features
            .0
            .range((feature, ServiceId::from_bits(0))..)
            .take_while(move |entry| entry.0 == feature)
            .filter_map(|entry| self.service(entry.1))
    }
}
