//! Decides what replaces the mount of a client's path.
//!
//! No choice loses data unnoticed. Shipped files are read-only, so a wrong one makes a write fail. Data
//! that the deployed service has stays where it is, whatever this client has at the path.

use std::path::Path;
use std::sync::Arc;

use swarmr_spec::container::Mount;

use super::{LocalFile, LocalMount, LocalPath, file_name, full_name, key, relative};
use crate::application::Application;
use crate::load::Request;
use crate::node::Node;

/// The names of directories that programs write to, besides those that end in `data`.
const DATA_DIRECTORIES: [&str; 12] = [
    "backup",
    "backups",
    "bitnami",
    "cache",
    "letsencrypt",
    "log",
    "logs",
    "media",
    "staticfiles",
    "storage",
    "tmp",
    "uploads",
];

pub(super) enum Replacement {
    File(LocalFile),
    Directory(Arc<[LocalFile]>),
    /// A missing directory for configuration. A volume would keep later files from being shipped.
    Empty,
    Volume {
        /// Whether the client has files there, and the mount is not deployed with its volume.
        has_files: bool,
    },
    /// A directory within the data directory `root`.
    SubPath {
        root: String,
        path: String,
    },
    /// The service's image is built from the directory.
    Image,
    /// The path on the node that the deployed service keeps its data in.
    NodePath(String),
    Refusal(String),
}

impl Application {
    /// Returns what the deployed service has at a mount's target.
    pub(super) fn deployed_mount(&self, mount: &LocalMount, request: &Request) -> Option<&Mount> {
        let container = self.deployed.container(&request.name, &mount.service)?;
        let mut mounts = container.mounts.iter();
        mounts.find(|deployed| Path::new(&deployed.target) == Path::new(&mount.target))
    }

    pub(super) fn choose(&self, mount: &LocalMount, tree: &Node, request: &Request) -> Replacement {
        let deployed = self.deployed_mount(mount, request);
        if deployed.is_some_and(|deployed| deployed.source.ends_with(&key(&mount.source, request)))
        {
            return Replacement::Volume { has_files: false };
        }
        let replacement = if mount.is_in_etc() || !mount.is_build_context {
            self.choose_by_content(mount, tree, request)
        } else if mount.is_read_only {
            Replacement::Image
        } else {
            Replacement::Refusal(format!(
                "{} is the build's source, so what the service writes to {} would be lost with each task; \
                 add :ro and mount named volumes where it writes, or move the mount to compose.override.yaml",
                relative(&mount.source, &request.folder.path),
                mount.target
            ))
        };
        let Some(bind) = deployed.filter(|deployed| deployed.source.starts_with('/')) else {
            return replacement;
        };
        let mut mounts = self.deployed.mounts_of(&bind.source);
        let has_writer = mounts.any(|(_, other)| !other.read_only);
        match replacement {
            Replacement::File(_) => replacement,
            Replacement::Directory(_) if !has_writer || mount.is_in_etc() => replacement,
            _ => Replacement::NodePath(bind.source.clone()),
        }
    }

    fn choose_by_content(&self, mount: &LocalMount, tree: &Node, request: &Request) -> Replacement {
        let local = self.inspect(&mount.source, request);
        let has_files = local.has_files();
        let was_shipped = self.has_shipped(mount, request);
        let refusal = |reason: &str| {
            Replacement::Refusal(format!(
                "cannot ship {}: {reason}, or mount a named volume for data, or an absolute path of the node",
                relative(&mount.source, &request.folder.path)
            ))
        };
        let has_volume = !mount.is_read_only
            && !was_shipped
            && (self.uses_volume(&mount.source, tree, request)
                || (self.existing_volumes).contains(&full_name(&mount.source, request)));
        // What cannot be configuration is data, unless it is deployed as configuration or is the project.
        let may_be_data = mount.may_be_written()
            && !was_shipped
            && !Path::new(&request.folder.path).starts_with(&mount.source);
        let is_volume = match &local {
            LocalPath::Missing => {
                has_volume || (!was_shipped && mount.may_be_written() && !mount.is_named_as_file())
            }
            LocalPath::File(_) => false,
            LocalPath::Directory(files) => {
                has_volume
                    || mount.is_at_data_path()
                    || (mount.may_be_written() && !has_files)
                    || (may_be_data && files.iter().any(is_binary))
            }
            LocalPath::Unfit { is_directory, .. } => {
                *is_directory && (has_volume || mount.is_at_data_path() || may_be_data)
            }
        };
        match local {
            _ if is_volume => Replacement::Volume { has_files },
            LocalPath::Missing if was_shipped => {
                refusal("it is deployed, but does not exist here; restore it")
            }
            LocalPath::Missing if mount.must_exist() => refusal("it does not exist; create it"),
            LocalPath::Missing => Replacement::Empty,
            LocalPath::File(file)
                if mount.may_be_written() && (file.content.0.is_empty() || is_binary(&file)) =>
            {
                refusal("it is writable and holds no text; add :ro if it is only read")
            }
            // The application has been able to write there, and may rely on that.
            LocalPath::File(_) if self.is_import && mount.may_be_written() => {
                refusal("it would become read-only; add :ro if it is only read")
            }
            LocalPath::Directory(_) if self.is_import && mount.may_be_written() => {
                Replacement::Refusal(format!(
                    "{} would become read-only; add :ro if it is only read, or add \"{}: {{}}\" to the \
                     top-level \"volumes\" to import it as data",
                    relative(&mount.source, &request.folder.path),
                    key(&mount.source, request)
                ))
            }
            LocalPath::File(file) => Replacement::File(file),
            LocalPath::Directory(files) => Replacement::Directory(files),
            LocalPath::Unfit { reason, .. } => {
                refusal(&format!("{reason}; copy it into an image with \"build\""))
            }
        }
    }
}

fn is_binary(file: &LocalFile) -> bool {
    file.content.0.contains(&0)
}

impl LocalMount {
    pub(super) fn is_in_etc(&self) -> bool {
        self.target.contains("/etc/") || self.target.starts_with("/docker-entrypoint")
    }

    fn is_at_data_path(&self) -> bool {
        let is_data = |name: &str| name.ends_with("data") || DATA_DIRECTORIES.contains(&name);
        let target = Path::new(&self.target);
        !self.is_read_only
            && (target.parent() == Some(Path::new("/var/lib"))
                || target == Path::new("/etc/letsencrypt")
                || (!self.is_in_etc() && self.target.split('/').any(is_data)))
    }

    fn may_be_written(&self) -> bool {
        self.is_at_data_path() || !(self.is_read_only || self.is_in_etc())
    }

    pub(super) fn is_named_as_file(&self) -> bool {
        let name = file_name(&self.source);
        name.contains('.') && !(name.starts_with('.') && self.is_at_data_path())
    }

    /// Tells `nginx.conf`, `conf.d` or `Caddyfile` from an optional directory such as `ssl`.
    fn must_exist(&self) -> bool {
        self.is_read_only
            || self.is_named_as_file()
            || Path::new(&self.target).extension().is_some()
            || self.target.ends_with("file")
    }
}
