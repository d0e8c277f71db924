//! A node's copies and replicas as persistent maps, and the differences between two versions of them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Assignment;
use super::map_delta::MapDelta;
use crate::Table;
use crate::objects::protection::VolumeDuties;
use crate::objects::volume::AssignedVolume;

/// Keyed by the volume's name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct VolumeTables {
    pub(super) copies: Table<String, AssignedVolume>,
    pub(super) duties: Table<String, VolumeDuties>,
}

impl VolumeTables {
    /// Appends the entries to the lists of `assignment`.
    pub(super) fn append_to(&self, assignment: &mut Assignment) {
        let copies = self.copies.values().map(|it| (**it).clone());
        assignment.volumes.extend(copies);
        let protection = &mut assignment.protection;
        for duties in self.duties.values() {
            protection.replicas.extend(duties.replica.clone());
            protection
                .replications
                .extend_from_slice(&duties.replications);
            if duties.is_backed_up {
                protection.backed_up.insert(duties.volume.clone());
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct VolumeDelta {
    copies: MapDelta<String, Arc<AssignedVolume>>,
    duties: MapDelta<String, Arc<VolumeDuties>>,
}

impl VolumeDelta {
    pub(super) fn between(old: &VolumeTables, new: &VolumeTables) -> Self {
        Self {
            copies: MapDelta::between(&old.copies, &new.copies, |_, it| it.clone()),
            duties: MapDelta::between(&old.duties, &new.duties, |_, it| it.clone()),
        }
    }

    pub(super) fn patch(self, old: &VolumeTables) -> Option<VolumeTables> {
        let copy = |it: Arc<AssignedVolume>| Some((it.name.clone(), it));
        let duties = |it: Arc<VolumeDuties>| Some((it.volume.clone(), it));
        Some(VolumeTables {
            copies: self.copies.patch(&old.copies, copy)?,
            duties: self.duties.patch(&old.duties, duties)?,
        })
    }
}
