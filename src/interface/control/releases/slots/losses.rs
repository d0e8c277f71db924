//! Finds the changes after which a service would start on a new, empty volume although it has data.
//!
//! An anonymous volume in the file says that the user wants that.

use swarmr_spec::extension::RollingExtension;
use swarmr_spec::protection::PATH_BACKUP_LABEL;
use swarmr_spec::slot::ContainerPath;

use super::change::{SlotChange, is_data};

impl SlotChange<'_> {
    /// Returns the problems of a deployment that adds implicit volumes at these paths, with their remedies.
    pub(super) fn losses(self, added: &[ContainerPath], is_job: bool) -> Vec<String> {
        let unlisted = added.iter().filter(|at| self.spec.mount_at(at).is_none());
        let mut problems = Vec::from_iter(
            unlisted.filter_map(|at| self.unmounted_data(at).or_else(|| self.hidden_data(at))),
        );
        problems.extend(self.moved_data());
        let extension = self.spec.swarmr.as_ref();
        let surges = extension.and_then(|it| it.update.as_ref());
        if let Some(at) = added.first()
            && surges.is_some_and(RollingExtension::surges)
            && !is_job
        {
            problems.push(format!(
                "service {} gets a volume at {at}, which two tasks would write to during a surge; remove \
                 max_surge and max_unavailable, or add {PATH_BACKUP_LABEL}{}=off to its deploy.labels",
                self.spec.name, at.path
            ));
        }
        problems
    }

    fn unmounted_data(self, at: &ContainerPath) -> Option<String> {
        let mount = self.deployed?.mount_at(at).filter(|it| is_data(it))?;
        Some(format!(
            "service {} would start without its data: {} is no longer mounted at {at}; mount it there, or {}",
            self.spec.name,
            mount.source,
            start_empty(at)
        ))
    }

    /// A new `VOLUME` below a mount covers what the old image has written there.
    fn hidden_data(self, at: &ContainerPath) -> Option<String> {
        let deployed = self.deployed?;
        if !self.is_newly_declared(at) || deployed.mount_at(at).is_some() {
            return None;
        }
        let mut mounts = deployed.placed_mounts();
        let (outer, mount) = mounts.find(|(outer, mount)| at.is_below(outer) && is_data(mount))?;
        Some(format!(
            "the new image of service {} declares a volume at {at}, which would hide that part of {} at \
             {outer}; mount that part there with volume.subpath, or {}",
            self.spec.name,
            mount.source,
            start_empty(at)
        ))
    }

    /// The new image declares a path instead of one that has data, and the file does not follow it.
    fn moved_data(self) -> Option<String> {
        let deployed = self.deployed?;
        let declared = self.declared();
        let is_unchanged = |at: &ContainerPath| match self.spec.mount_at(at) {
            Some(mount) => {
                let old = deployed.mount_at(at);
                is_data(mount) && old.is_some_and(|it| it.source == mount.source)
            }
            None => !self.spec.covers(at) && deployed.mount_at(at).is_none(),
        };
        let mut new = declared.iter();
        let new = new
            .find(|at| self.is_newly_declared(at) && is_unchanged(at) && !self.spec.is_cache(at))?;
        let anonymous = self.anonymous_data();
        let old = self.old_declared().into_iter().find(|at| {
            at.container == new.container
                && !declared.contains(at)
                && !self.spec.is_cache(at)
                && (anonymous.contains(at) || deployed.mount_at(at).is_some_and(is_data))
        })?;
        let volume = match deployed.mount_at(&old).filter(|it| is_data(it)) {
            Some(mount) => mount.source.as_str(),
            None => "an anonymous volume",
        };
        Some(format!(
            "service {} would start without its data, which is in {volume} at {old}: its new image declares \
             {new} instead; keep the old image, or convert the data and mount a volume with it there, or \
             add {PATH_BACKUP_LABEL}{}=off to its deploy.labels to start without it",
            self.spec.name, old.path
        ))
    }

    fn is_newly_declared(self, at: &ContainerPath) -> bool {
        self.old_image(&at.container).is_some() && !self.old_declared().contains(at)
    }
}

fn start_empty(at: &ContainerPath) -> String {
    format!("add \"{}\" to its \"volumes\" to start empty", at.path)
}
