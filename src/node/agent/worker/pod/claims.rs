//! Prepares the volumes of a pod's PersistentVolumeClaims.

use swarmr_spec::container::Mount;
use swarmr_state::objects::volume::VolumeSource;

use super::PodWorker;
use super::launch::LaunchError;

impl PodWorker {
    pub(super) fn claim_sources(&self) -> impl Iterator<Item = (&String, &Option<VolumeSource>)> {
        self.config.pod.iter().flat_map(|it| &it.assigned.volumes)
    }

    /// Fails while a claim of the pod has lost its volume.
    pub(super) fn check_claims(&self) -> Result<(), LaunchError> {
        match self.claim_sources().find(|(_, source)| source.is_none()) {
            Some((name, _)) => Err(LaunchError::Volume(format!(
                "the claim of volume {name} was deleted, or has lost its PersistentVolume; create it again"
            ))),
            None => Ok(()),
        }
    }

    /// Returns whether `fs_group` applies to a mount. Kubernetes changes neither host paths nor exports.
    pub(super) fn takes_group(&self, mount: &Mount) -> bool {
        if mount.is_named_volume() {
            return !self.config.spec.is_workload() || !mount.keeps_no_local_data();
        }
        self.claim_sources().any(
            |(_, source)| matches!(source, Some(VolumeSource::Local { path }) if *path == mount.source),
        )
    }

    /// Makes the new local volumes of a container's claims writable for every user.
    pub(super) async fn open_new_claims(&mut self, position: usize) -> Result<(), LaunchError> {
        if !self.config.spec.is_workload() || self.base.shared.storage.is_none() {
            return Ok(());
        }
        let used = self.used_sources()?;
        for mount in self.mounts_of(position)? {
            if !mount.is_named_volume() || used.contains(&mount.source) {
                continue;
            }
            let volume = self
                .base
                .shared
                .runtime
                .inspect_volume(&mount.source)
                .await?;
            let Some(volume) = volume.filter(|it| it.is_plain()) else {
                continue;
            };
            let (owner, _) = self.shared_confinement().await?.root;
            let action = format!("set the mode of volume {}", mount.source);
            let open = move || Ok(swarmr_volume::open_to_all(&volume.mountpoint, owner)?);
            self.blocking(&action, open).await?;
        }
        Ok(())
    }
}
