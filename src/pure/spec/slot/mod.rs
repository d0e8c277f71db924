//! What a slot keeps from one task to the next although its spec does not name it: the data of anonymous
//! volumes, and a host name.
//!
//! A release writes both into ordinary fields, so nodes need no knowledge of them. An *implicit volume* is
//! a named volume with [`IMPLICIT_LABEL`], mounted where the engine would create an anonymous one.
//!
//! The names are those of stored data, and `apply` calls [`ServiceSpec::with_slots_of`]. Neither may change.

mod hostname;
#[cfg(test)]
mod tests;
mod volumes;

use sha2::{Digest as _, Sha256};

pub use self::hostname::MAX_KEPT_HOSTNAMES;
pub use self::volumes::{ADOPTED_LABEL, ContainerPath, IMPLICIT_LABEL, Origin, clean_path};
use crate::ServiceSpec;

const SLOT: &str = "{{.Task.Slot}}";

impl ServiceSpec {
    /// Returns whether a release has given the spec an implicit volume or a host name.
    pub fn has_slot_defaults(&self) -> bool {
        self.has_slot_hostname() || self.implicit_volumes().next().is_some()
    }

    /// Returns this spec with the volumes and host names that `current` has taken over from its tasks, or
    /// `None` if it lacks none. A rollback to it would otherwise start without the data.
    pub fn with_slots_of(&self, current: &Self) -> Option<Self> {
        let mut spec = self.clone();
        for (at, mount) in current.placed_mounts() {
            let is_wanted = mount.is_adopted()
                || (mount.origin().is_some()
                    && (self.mount_at(&at).is_some()
                        || self.image_of(&at.container) == current.image_of(&at.container)));
            if is_wanted && mount.pin() != Some(false) && self.needs_volume(&at) {
                spec.put_volume(&at.container, mount.clone());
            }
        }
        if self.takes_slot_hostname() && current.has_kept_hostnames() {
            let hostname = &current.task_template.container_spec.hostname;
            spec.task_template.container_spec.hostname = hostname.clone();
        }
        (spec != *self).then_some(spec)
    }
}

/// Returns six hex digits that tell apart names that have been shortened or simplified.
fn short_hash(parts: &[&str]) -> String {
    hex::encode(&Sha256::digest(parts.join("\0").as_bytes())[..3])
}
