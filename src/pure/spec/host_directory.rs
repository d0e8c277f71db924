//! The directories of hosts in which services keep data, and data that is shared with containers outside
//! the cluster.
//!
//! Both are declared in a service's labels. Changing those restarts no task, Docker's clients keep them,
//! and earlier releases ignore them.

use std::fmt;
use std::path::Path;

use crate::container::Mount;
use crate::{Constraint, NodeId, ServiceSpec};

/// The prefix of the label with a [`HostDirectory`]. The mount's source follows it.
pub const DIRECTORY_LABEL: &str = "io.swarmr.directory:";
/// Lets tasks and a container outside the cluster write to the same data. It is `true` on that
/// container, or on the service with a colon and the mount's target after it.
pub const SHARED_LABEL: &str = "io.swarmr.shared";

/// Paths that every host has for itself, with all that is below them.
const SYSTEM_TREES: &str = "/bin /boot /dev /etc/group /etc/hostname /etc/hosts /etc/localtime \
    /etc/machine-id /etc/os-release /etc/passwd /etc/resolv.conf /etc/ssl/certs /etc/timezone /lib \
    /lib64 /proc /run /sbin /sys /tmp/.X11-unix /usr/bin /usr/lib /usr/local/bin /usr/sbin \
    /usr/share/zoneinfo /var/lib/containerd /var/lib/docker /var/run";
/// Directories of the system in which an application may have one of its own.
const SYSTEM_DIRECTORIES: &str = "/ /etc /tmp /usr /var /var/lib /var/log";

/// The settings of a bind mount's source that holds data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HostDirectory {
    /// Whether a node creates it if it is missing.
    pub create: bool,
    /// Whether it binds the service to a node. `None` means that the default applies.
    pub pin: Option<bool>,
}

impl HostDirectory {
    /// Ignores the settings of later releases.
    fn parse(text: &str) -> Self {
        let setting = |name: &str| -> Option<bool> {
            let mut pairs = text.split(',').filter_map(|pair| pair.split_once('='));
            pairs.find(|(key, _)| *key == name)?.1.parse().ok()
        };
        Self {
            create: setting("create") == Some(true),
            pin: setting("pin"),
        }
    }
}

impl fmt::Display for HostDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "create={}", self.create)?;
        self.pin.map_or(Ok(()), |pin| write!(f, ",pin={pin}"))
    }
}

/// Returns whether a path is a socket, a device or another part of the host's system, and so no data.
pub fn is_system_path(path: &str) -> bool {
    let is_socket = path.ends_with(".sock") || path.ends_with(".socket");
    let path = Path::new(path);
    is_socket
        || SYSTEM_TREES.split(' ').any(|tree| path.starts_with(tree))
        || SYSTEM_DIRECTORIES
            .split(' ')
            .any(|directory| path == Path::new(directory))
}

/// Returns whether two paths are equal, or one is within the other.
pub fn overlap(left: &str, right: &str) -> bool {
    Path::new(left).starts_with(right) || Path::new(right).starts_with(left)
}

/// Returns the service's label that shares the mount at `target`.
pub fn shared_label(target: &str) -> String {
    format!("{SHARED_LABEL}:{target}")
}

impl ServiceSpec {
    pub fn host_directory(&self, mount: &Mount) -> Option<HostDirectory> {
        if !mount.is_bind() {
            return None;
        }
        let label = format!("{DIRECTORY_LABEL}{}", mount.source);
        self.labels.get(&label).map(|it| HostDirectory::parse(it))
    }

    /// Returns the mounts of the host directories that are not on a shared file system.
    pub fn local_directories(&self) -> impl Iterator<Item = &Mount> {
        self.mounts().filter(|mount| {
            self.host_directory(mount)
                .is_some_and(|directory| directory.pin != Some(false))
        })
    }

    /// Returns whether a constraint names the service's node.
    pub fn selects_node(&self) -> bool {
        let mut constraints = self.task_template.constraints().iter();
        constraints.any(|text| text.parse::<Constraint>().is_ok_and(|it| it.names_node()))
    }

    /// Returns the node that the service's host directories have bound it to.
    pub fn directory_node(&self) -> Option<NodeId> {
        self.local_directories().next()?;
        let mut constraints = self.task_template.constraints().iter();
        constraints.find_map(|text| text.strip_prefix("node.id==")?.parse().ok())
    }

    pub fn bind_to_node(&mut self, node: NodeId) {
        let placement = self.task_template.placement.get_or_insert_default();
        placement.constraints.push(format!("node.id=={node}"));
    }

    /// Returns whether containers outside the cluster may write to a mount's data too.
    pub fn shares_with_outside(&self, mount: &Mount) -> bool {
        let labels = self.one_off().map_or(&self.labels, |it| &it.labels);
        let value = labels.get(&shared_label(&mount.target));
        value.is_some_and(|it| it == "true")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_survive_their_label() {
        for (create, pin) in [(true, None), (false, Some(false)), (true, Some(true))] {
            let directory = HostDirectory { create, pin };
            assert_eq!(HostDirectory::parse(&directory.to_string()), directory);
        }
        assert_eq!(HostDirectory::parse("later=1,"), HostDirectory::default());
    }

    #[test]
    fn the_hosts_system_is_no_data() {
        for path in [
            "/",
            "/var/run/docker.sock",
            "/home/a/agent.sock",
            "/etc/localtime",
            "/dev/dri",
            "/var/log/",
            "/var/lib/docker/volumes",
        ] {
            assert!(is_system_path(path), "{path}");
        }
        for path in [
            "/srv/pg",
            "/var/lib/postgresql",
            "/etc/letsencrypt",
            "/tmp/a",
            "/library",
        ] {
            assert!(!is_system_path(path), "{path}");
        }
    }
}
