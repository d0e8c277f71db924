//! Replaces the local volumes of a pod's claims with the sources of their PersistentVolumes.

use serde_json::json;
use swarmr_spec::container::Mount;
use swarmr_spec::kubernetes::hash;
use swarmr_spec::mount_options::{MountOption, OptionGroup};
use swarmr_state::objects::volume::{ClaimSources, VolumeSource};

/// A claim without a source loses its mounts, so that the sandbox creates no empty volume for it. The
/// other containers are not created meanwhile.
pub(super) fn replace_volumes(mounts: &mut Vec<Mount>, sources: &ClaimSources) {
    mounts.retain_mut(|mount| {
        let source = sources.get(&mount.source);
        match source.filter(|_| mount.is_named_volume()) {
            Some(Some(source)) => replace(mount, source),
            Some(None) => return false,
            None => {}
        }
        true
    });
}

/// The subpath stays an option, because only the agent keeps it from leading out of the volume.
fn replace(mount: &mut Mount, source: &VolumeSource) {
    let sub_path = mount.remove_option(MountOption::VolumeSubpath);
    mount.remove_options(OptionGroup::Volume);
    if let Some(sub_path) = sub_path {
        mount.set_option(MountOption::VolumeSubpath, sub_path);
    }
    match source {
        VolumeSource::HostPath { path, .. } | VolumeSource::Local { path } => {
            mount.kind = Some("bind".to_owned());
            mount.source.clone_from(path);
            if matches!(source, VolumeSource::HostPath { creates: true, .. }) {
                mount.set_option(MountOption::CreateMountpoint, true);
            }
        }
        VolumeSource::Nfs {
            server,
            path,
            options,
            read_only,
        } => {
            let options = nfs_options(server, options);
            let device = format!(":{path}");
            // The name looks anonymous, so it is not listed and no namespace can mount it. Other
            // options need another name, because the engine keeps those of an existing volume.
            let low = hash(&[&options, &device]);
            let high = hash(&[&device, &options]);
            mount.source = format!("{high:032x}{low:032x}");
            mount.read_only |= read_only;
            mount.set_option(MountOption::NoCopy, true);
            mount.set_option(MountOption::DriverName, "local");
            mount.set_option(
                MountOption::DriverOptions,
                json!({"type": "nfs", "o": options, "device": device}),
            );
        }
        VolumeSource::Provisioned { volume } => mount.source.clone_from(volume),
    }
}

/// The engine does not use `mount.nfs`, which would negotiate the version.
fn nfs_options(server: &str, options: &[String]) -> String {
    let mut all = vec![format!("addr={server}")];
    all.extend_from_slice(options);
    let mut single = options.iter().flat_map(|it| it.split(','));
    if !single.any(|it| it.starts_with("vers=") || it.starts_with("nfsvers=")) {
        all.push("nfsvers=4".to_owned());
    }
    all.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replaced(source: Option<VolumeSource>) -> Vec<Mount> {
        let mut mount = Mount {
            source: "pvc-data".to_owned(),
            target: "/data".to_owned(),
            ..Mount::default()
        };
        mount.set_pin(true);
        mount.set_option(MountOption::VolumeSubpath, "rows");
        let mut mounts = vec![mount];
        replace_volumes(&mut mounts, &[("pvc-data".to_owned(), source)].into());
        mounts
    }

    fn export(option: &str) -> Mount {
        let source = VolumeSource::Nfs {
            server: "192.0.2.10".to_owned(),
            path: "/export".to_owned(),
            options: vec![option.to_owned()],
            read_only: true,
        };
        replaced(Some(source)).remove(0)
    }

    #[test]
    fn a_claim_without_a_source_is_not_mounted() {
        assert_eq!(replaced(None), []);
    }

    #[test]
    fn a_subpath_is_not_appended_to_a_host_path() {
        let path = "/srv/disk".to_owned();
        let mount = replaced(Some(VolumeSource::Local { path })).remove(0);
        assert_eq!(mount.kind.as_deref(), Some("bind"));
        assert_eq!(mount.source, "/srv/disk");
        assert_eq!(mount.sub_path(), Some("rows"));
        assert!(!mount.is_enabled(MountOption::CreateMountpoint));
    }

    #[test]
    fn nfs_mount_options_reach_the_engine_under_a_name_of_their_own() {
        let hard = export("hard");
        let old = export("nfsvers=3");
        let options = |mount: &Mount| mount.option_map(MountOption::DriverOptions)["o"].clone();
        assert_eq!(options(&hard), "addr=192.0.2.10,hard,nfsvers=4");
        assert_eq!(options(&old), "addr=192.0.2.10,nfsvers=3");
        assert_ne!(hard.source, old.source);
        assert!(hard.read_only && hard.source.len() == 64);
    }
}
