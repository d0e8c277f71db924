//! Copies of another stack's data that their `on_copy` jobs have not prepared yet. From format level 6.
//!
//! - A volume holds one from the request of the copy until all of those jobs have completed, a restore has
//!   replaced it, or it is gone.
//! - No snapshot and no backup is taken of it, so neither can bring it back. Nor can an undelete.
//! - No service outside its stack can begin to mount it.
//! - Its stack gets a release only from a restore, and a user can start only what the jobs depend on.
//! - The services that a failed copy has left stopped start with the restore that replaces it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmr_spec::ServiceId;

use super::{OperationPhase, RestoreSource, VolumeRestore};
use crate::State;
use crate::objects::rejected::Rejected;

/// What copies have left in one stack.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnpreparedCopy {
    pub stack: String,
    /// Only empty if `deleted` is not.
    pub volumes: BTreeSet<String>,
    /// The services that were left stopped because of it.
    pub stopped: BTreeSet<ServiceId>,
    /// The IDs under which nodes retain the data of its removed volumes.
    pub deleted: BTreeSet<String>,
}

impl State {
    /// Returns the record that a copy gets when its operation has finished replacing the data.
    pub fn unprepared_copy(&self, stack: &str) -> Option<&UnpreparedCopy> {
        let copy = self.unprepared_copies.get(stack).map(|it| &**it);
        copy.filter(|it| !it.volumes.is_empty())
    }

    /// Returns each volume that holds such a copy, or may get it at any moment, after its stack.
    fn unprepared_volumes(&self) -> impl Iterator<Item = (&String, &String)> {
        let recorded = self.unprepared_copies.values();
        let recorded = recorded.flat_map(|it| it.volumes.iter().map(move |name| (&it.stack, name)));
        let arriving = self.active_operations().filter_map(|it| {
            let restore = it.spec.work.restore()?;
            let stack = it.spec.stacks.first()?;
            let is_arriving = !restore.first.is_empty() && it.phase < OperationPhase::Starting;
            is_arriving.then(|| restore.volumes.iter().map(move |it| (stack, &it.volume)))
        });
        recorded.chain(arriving.flatten())
    }

    pub fn is_volume_unprepared(&self, name: &str) -> bool {
        self.unprepared_volumes().any(|(_, it)| it == name)
    }

    pub fn check_volume_prepared(&self, name: &str) -> Result<(), Rejected> {
        if self.is_volume_unprepared(name) {
            return Err(unprepared(name));
        }
        Ok(())
    }

    pub(crate) fn check_source_prepared(&self, restore: &VolumeRestore) -> Result<(), Rejected> {
        if let RestoreSource::Deleted { id } = &restore.source
            && self
                .unprepared_copies
                .values()
                .any(|it| it.deleted.contains(id))
        {
            let problem = "its deleted data is a copy that the on_copy jobs have not prepared, so it cannot be \
                           undeleted. Deploy with --data-from again";
            return Err(Rejected::Volume {
                name: restore.volume.clone(),
                problem: problem.to_owned(),
            });
        }
        Ok(())
    }

    /// The copy's own stack is exempt, because the copy's release writes its services.
    pub(crate) fn check_may_mount(&self, stack: Option<&str>, name: &str) -> Result<(), Rejected> {
        let mut all = self.unprepared_volumes();
        if all.any(|(owner, it)| it == name && stack != Some(owner.as_str())) {
            return Err(unprepared(name));
        }
        Ok(())
    }

    pub fn check_stack_prepared(&self, stack: &str) -> Result<(), Rejected> {
        let found = self.unprepared_volumes().find(|(it, _)| *it == stack);
        found.map_or(Ok(()), |(_, name)| Err(unprepared(name)))
    }
}

fn unprepared(name: &str) -> Rejected {
    let problem = "its data is a copy that the on_copy jobs have not prepared. If they have failed, fix them and \
                   deploy with --data-from again, or replace the data with `swarmr stack restore`";
    Rejected::Volume {
        name: name.to_owned(),
        problem: problem.to_owned(),
    }
}
