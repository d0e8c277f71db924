//! Creates, updates and removes backup destinations.

use std::sync::Arc;

use swarmr_spec::Timestamp;
use swarmr_spec::protection::{DestinationSpec, validate_destination_name};

use crate::State;
use crate::apply::not_found;
use crate::objects::meta::Meta;
use crate::objects::protection::{BackupStatus, Destination, DestinationAccess};
use crate::objects::rejected::{Kind, Rejected};

/// Maximum number of destinations in a cluster.
const DESTINATIONS_MAX: usize = 32;

impl State {
    pub(super) fn create_destination(
        &mut self,
        index: u64,
        at: Timestamp,
        name: String,
        spec: DestinationSpec,
        access: DestinationAccess,
    ) -> Result<(), Rejected> {
        validate_destination_name(&name).map_err(|error| invalid(&error))?;
        spec.validate().map_err(|error| invalid(&error))?;
        if self.destinations.contains_key(&name) {
            let kind = Kind::Destination;
            return Err(Rejected::NameTaken { kind, name });
        }
        // The retention of each would remove the other's backups.
        if let Some(other) = self
            .destinations()
            .find(|it| it.spec.location == spec.location)
        {
            let problem = format!("destination {} already has this location", other.name);
            return Err(Rejected::Conflict { problem });
        }
        if self.destinations.len() >= DESTINATIONS_MAX {
            let problem =
                format!("a cluster has at most {DESTINATIONS_MAX} destinations; remove one first");
            return Err(Rejected::Conflict { problem });
        }
        let mut cluster_backup = BackupStatus::default();
        if access == DestinationAccess::Writable {
            cluster_backup.start(index, at, false);
        }
        let destination = Destination {
            name: name.clone(),
            meta: Meta::new(index, at),
            spec,
            cluster_backup,
            images: [].into(),
            access,
        };
        self.destinations.insert(name, Arc::new(destination));
        Ok(())
    }

    pub(super) fn take_over_destination(&mut self, name: &str) {
        if let Some(stored) = self.destinations.get_mut(name) {
            Arc::make_mut(stored).access = DestinationAccess::Writable;
        }
        for record in self
            .protections
            .clone()
            .values()
            .filter(|it| it.awaits_restore)
        {
            self.edit_protection(&record.name, |record| record.awaits_restore = false);
        }
    }

    /// Gives the destination that a state was read from the location and the credentials that have just
    /// worked. A backup of format level 4 does not record its `name`.
    pub fn relocate_destination(&mut self, name: Option<&str>, spec: &DestinationSpec) {
        let found = self
            .destinations()
            .find(|it| it.spec.location == spec.location)
            .or_else(|| self.destination(name?))
            .or_else(|| {
                self.destinations()
                    .next()
                    .filter(|_| self.destinations.len() == 1)
            });
        if let Some(mut destination) = found.cloned() {
            Arc::make_mut(&mut destination).spec = spec.clone();
            self.destinations
                .insert(destination.name.clone(), destination);
        }
    }

    /// Prepares a state that was read from a backup for its restore. The old cluster may be alive,
    /// so backups stop until a takeover.
    pub fn prepare_disaster_recovery(&mut self) {
        let Some(from) = self.timeline() else { return };
        for stored in self
            .destinations
            .clone()
            .values()
            .filter(|it| it.is_writable())
        {
            let mut destination = Destination::clone(stored);
            destination.access = DestinationAccess::Restored { from: from.clone() };
            destination.cluster_backup.run = None;
            self.destinations
                .insert(stored.name.clone(), Arc::new(destination));
        }
        for name in self.protections.clone().keys() {
            let awaits_restore =
                self.unbound_protection(name).is_some() && !self.bind_only_copy(name);
            self.edit_protection(name, |record| {
                record.backup.run = None;
                record.backup.error = None;
                record.awaits_restore = awaits_restore;
            });
        }
    }

    pub(super) fn update_destination(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        spec: DestinationSpec,
    ) -> Result<(), Rejected> {
        spec.validate().map_err(|error| invalid(&error))?;
        let stored = self.destinations.get_mut(name);
        let stored = stored.ok_or_else(|| not_found(Kind::Destination, &name))?;
        if stored.spec.location != spec.location {
            return Err(invalid(
                &"its location cannot change; create another destination",
            ));
        }
        let destination = Arc::make_mut(stored);
        destination.spec = spec;
        destination.meta.write(index, at);
        self.touched.mark_all_assignments(index);
        Ok(())
    }

    pub(super) fn remove_destination(&mut self, index: u64, name: &str) -> Result<(), Rejected> {
        if self.destination(name).is_none() {
            return Err(not_found(Kind::Destination, &name));
        }
        if let Some(by) = self.destination_user(name) {
            return Err(Rejected::InUse {
                kind: Kind::Destination,
                name: name.to_owned(),
                by,
            });
        }
        self.destinations.remove(name);
        let records = self.protections();
        let former = records.filter(|it| it.destination.as_deref() == Some(name));
        for volume in former.map(|it| it.name.clone()).collect::<Vec<_>>() {
            self.set_backup_destination(index, &volume, None);
        }
        Ok(())
    }

    /// Describes a policy that sends backups to a destination.
    fn destination_user(&self, name: &str) -> Option<String> {
        let policy = self.cluster().and_then(|it| it.spec.backup_policy());
        if policy.is_some_and(|it| it.destination == name) {
            return Some("the cluster's backup policy".to_owned());
        }
        let volume = self.protections().find(|record| {
            let policy = self.backup_policy(&record.name);
            policy.is_some_and(|it| it.destination == name)
        })?;
        Some(format!("the backup policy of volume {}", volume.name))
    }
}

fn invalid(problem: &impl ToString) -> Rejected {
    Rejected::Invalid {
        field: "destination".to_owned(),
        problem: problem.to_string(),
    }
}
