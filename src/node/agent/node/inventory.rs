//! Host resources that the engine does not report: generic resources that the operator declared,
//! and discovered devices.

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use swarmr_spec::device::{Device, DeviceKind};
use swarmr_spec::generic::GenericResource;
use swarmr_state::objects::node::NodeDescription;

/// Devices searched for on every host: (kind, pattern, driver, whether tasks can share them).
const BUILT_IN_KINDS: [(&str, &str, &str, bool); 11] = [
    ("gpu", "/dev/nvidia*", "nvidia", false),
    ("dri", "/dev/dri/*", "", true),
    ("kfd", "/dev/kfd", "", true),
    ("kvm", "/dev/kvm", "", true),
    ("fuse", "/dev/fuse", "", true),
    ("tun", "/dev/net/tun", "", true),
    ("snd", "/dev/snd/*", "", true),
    ("video", "/dev/video*", "", false),
    ("tty-usb", "/dev/ttyUSB*", "", false),
    ("tty-acm", "/dev/ttyACM*", "", false),
    ("vfio", "/dev/vfio/*", "", false),
];

/// A node's configured generic resources and device kinds, used to list the resources of its host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inventory {
    generic_resources: Vec<GenericResource>,
    /// Searched before the built-in kinds. A device belongs to the first kind that matches.
    kinds: Vec<DeviceKind>,
}

impl Inventory {
    pub const fn new(generic_resources: Vec<GenericResource>, kinds: Vec<DeviceKind>) -> Self {
        Self {
            generic_resources,
            kinds,
        }
    }

    /// Adds the host's resources to the engine's description. A declared resource replaces what the
    /// engine reports for the same kind.
    pub fn complete(&self, mut description: NodeDescription) -> NodeDescription {
        let declared = |kind: &str| self.generic_resources.iter().any(|it| it.kind() == kind);
        let resources = &mut description.generic_resources;
        resources.retain(|resource| !declared(resource.kind()));
        resources.extend(self.generic_resources.iter().cloned());
        resources.sort();
        resources.dedup();
        description.devices = self.devices();
        description
    }

    fn devices(&self) -> Vec<Device> {
        let built_in = BUILT_IN_KINDS.map(|(kind, pattern, driver, shared)| DeviceKind {
            kind: kind.to_owned(),
            pattern: pattern.to_owned(),
            driver: driver.to_owned(),
            shared,
        });
        let mut devices: Vec<Device> = Vec::new();
        for kind in self.kinds.iter().chain(&built_in) {
            let mut of_kind = matching_devices(kind);
            of_kind.retain(|device| devices.iter().all(|known| known.path != device.path));
            // Sort numerically, so that 2 comes before 10.
            of_kind.sort_by_key(|device| (device.id.len(), device.id.clone()));
            devices.append(&mut of_kind);
        }
        devices
    }
}

/// Returns the device files that match a kind's pattern.
fn matching_devices(kind: &DeviceKind) -> Vec<Device> {
    let path = Path::new(&kind.pattern);
    let (Some(dir), Some(name)) = (path.parent(), path.file_name()) else {
        return Vec::new();
    };
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };
    let (start, end) = {
        let name = name.to_string_lossy().into_owned();
        match name.split_once('*') {
            Some((start, end)) => (start.to_owned(), Some(end.to_owned())),
            None => (name, None),
        }
    };
    let mut devices = Vec::new();
    for entry in entries.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(id) = id_of(&name, &start, end.as_deref()) else {
            continue;
        };
        // Skip NVIDIA's control devices, which match the same pattern as the GPUs.
        if kind.driver == "nvidia" && !id.bytes().all(|byte| byte.is_ascii_digit()) {
            continue;
        }
        let is_device = fs::metadata(entry.path()).is_ok_and(|metadata| {
            metadata.file_type().is_char_device() || metadata.file_type().is_block_device()
        });
        if is_device {
            devices.push(Device {
                kind: kind.kind.clone(),
                id,
                path: entry.path().to_string_lossy().into_owned(),
                driver: kind.driver.clone(),
                shared: kind.shared,
            });
        }
    }
    devices
}

/// Returns the part of `name` that `*` matches, or the whole name if the pattern has no `*`.
fn id_of(name: &str, start: &str, end: Option<&str>) -> Option<String> {
    let Some(end) = end else {
        return (name == start).then(|| name.to_owned());
    };
    let id = name.strip_prefix(start)?.strip_suffix(end)?;
    (!id.is_empty()).then(|| id.to_owned())
}

#[cfg(test)]
mod tests {
    use nix::sys::stat::{Mode, SFlag, makedev, mknod};

    use super::*;

    fn create_fake_devices(dir: &Path, names: &[&str]) {
        for name in names {
            // The device numbers of /dev/null.
            let mode = Mode::from_bits_truncate(0o600);
            mknod(&dir.join(name), SFlag::S_IFCHR, mode, makedev(1, 3)).expect("a device node");
        }
    }

    #[test]
    fn devices_are_discovered_from_device_files() {
        let dir = tempfile::tempdir().expect("a folder");
        create_fake_devices(dir.path(), &["fake0", "fake10", "fake2", "other"]);
        fs::write(dir.path().join("fake3"), "no device").expect("a file");
        let kind = |kind: &str, pattern: &str, shared| DeviceKind {
            kind: kind.to_owned(),
            pattern: format!("{}/{pattern}", dir.path().display()),
            driver: String::new(),
            shared,
        };
        let inventory = Inventory::new(
            vec![GenericResource::discrete("ssd", 2)],
            vec![kind("gpu", "fake*", false), kind("all", "*", true)],
        );
        let described = inventory.complete(NodeDescription {
            generic_resources: vec![
                GenericResource::discrete("ssd", 9),
                GenericResource::named("card", "a"),
            ],
            ..NodeDescription::default()
        });
        assert_eq!(
            described.generic_resources,
            [
                GenericResource::named("card", "a"),
                GenericResource::discrete("ssd", 2)
            ]
        );
        let ours: Vec<_> = described
            .devices
            .iter()
            .filter(|device| {
                device
                    .path
                    .starts_with(dir.path().to_str().expect("a path"))
            })
            .map(|device| (device.kind.as_str(), device.id.as_str(), device.shared))
            .collect();
        assert_eq!(
            ours,
            [
                ("gpu", "0", false),
                ("gpu", "2", false),
                ("gpu", "10", false),
                ("all", "other", true),
            ]
        );
    }
}
