//! The volumes of an engine.

use std::collections::BTreeMap;
use std::path::PathBuf;

use swarmr_protocol::volume::VolumeUser;
use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::MountOption;

/// Label that marks an anonymous volume, whose name the engine generated. Engines before Docker 23
/// do not set it.
const LABEL_ANONYMOUS: &str = "com.docker.volume.anonymous";

/// The containers that mount each volume, by volume name.
pub type VolumeUsers = BTreeMap<String, Vec<VolumeUser>>;

/// A volume or a host path to which a running container can write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WritableMount {
    pub user: VolumeUser,
    /// The labels of the container.
    pub labels: BTreeMap<String, String>,
    /// `None` for a bind mount.
    pub volume: Option<String>,
    pub source: PathBuf,
    pub target: String,
}

/// A volume of an engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineVolume {
    pub name: String,
    pub driver: String,
    /// The mount point, which the engine chooses.
    pub mountpoint: PathBuf,
    pub labels: BTreeMap<String, String>,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
}

impl EngineVolume {
    /// Creates the description of a volume with the `local` driver and no labels or options.
    pub fn local(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            driver: "local".to_owned(),
            mountpoint: PathBuf::new(),
            labels: BTreeMap::new(),
            options: BTreeMap::new(),
        }
    }

    /// Returns the volume that the engine creates when `mount` names a volume that does not exist.
    pub fn of_mount(mount: &Mount) -> Self {
        let driver = Some(mount.volume_driver()).filter(|name| !name.is_empty());
        Self {
            driver: driver.unwrap_or("local").to_owned(),
            labels: mount.option_map(MountOption::VolumeLabels),
            options: mount.option_map(MountOption::DriverOptions),
            ..Self::local(&mount.source)
        }
    }

    pub fn is_anonymous(&self) -> bool {
        let is_hex = self.name.bytes().all(|byte| byte.is_ascii_hexdigit());
        self.labels.contains_key(LABEL_ANONYMOUS) || (self.name.len() == 64 && is_hex)
    }

    /// Returns whether the volume's data is stored directly in the directory at its mount point. If
    /// the volume has any option other than a size quota, the engine instead mounts a file system
    /// there, and only while a container that uses the volume runs.
    pub fn is_plain(&self) -> bool {
        self.driver == "local" && self.options.keys().all(|key| key == "size")
    }
}
