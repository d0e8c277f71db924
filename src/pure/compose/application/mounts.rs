//! Replaces the mounts of the client's paths, which the nodes do not have.

use std::collections::BTreeSet;
use std::path::Path;

use swarmr_spec::file::target_in;

use super::{
    Application, entries, entries_mut, is_true, items, items_mut, map, set, set_default, set_text,
    text,
};
use crate::finding::Findings;
use crate::load::{Request, Sources};
use crate::node::{Node, Place, Value};
use crate::redeploy::container_of;
use crate::references::files_of;

/// The names of directories that programs write to.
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

/// A path on the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalPath {
    Missing,
    File(LocalFile),
    Directory(Vec<LocalFile>),
    /// It exists, but cannot be shipped for this reason.
    Unfit {
        is_directory: bool,
        reason: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalFile {
    /// The rest of its path after the mount's source: empty, or with a leading slash.
    pub suffix: String,
    pub content: Vec<u8>,
    pub is_executable: bool,
}

impl LocalFile {
    /// Viewers can read configs, so keys and passwords become secrets.
    fn is_secret(&self, path: &str) -> bool {
        let name = path.rsplit('/').next().unwrap_or_default();
        let words = [
            "env", "htpasswd", "jks", "key", "p12", "password", "pfx", "secret", "secrets",
        ];
        !self.content.is_empty()
            && (name.split('.').any(|word| words.contains(&word))
                || String::from_utf8_lossy(&self.content).contains("PRIVATE KEY-----"))
    }
}

/// A bind mount of a path on the client.
struct LocalMount {
    service: String,
    place: Place,
    source: String,
    target: String,
    is_read_only: bool,
}

enum Replacement {
    File(LocalFile),
    Directory(Vec<LocalFile>),
    /// A missing directory for configuration. A volume would keep later files from being shipped.
    Empty,
    Volume,
    /// The service's image is built from the directory.
    Image,
    /// The path on the node that the deployed service keeps its data in.
    NodePath(String),
    Refusal(String),
}

impl Application {
    pub(super) fn replace_local_mounts(
        &self,
        tree: &mut Node,
        sources: &Sources,
        request: &Request,
        findings: &Findings,
    ) {
        let mut planned = Vec::new();
        for service in entries(tree, "services") {
            for node in items(&service.node, "volumes") {
                let Some(mount) = LocalMount::read(&service.key, node) else {
                    continue;
                };
                let is_relative = sources.relative_mounts.contains(&mount.source);
                if !is_relative
                    && !mount
                        .source
                        .starts_with(&format!("{}/", request.folder.path))
                {
                    continue;
                }
                let replacement = self.choose(&mount, tree, request);
                // An absolute path, as from `${PWD}`, may just as well mean the node's.
                let is_configuration = match replacement {
                    Replacement::File(_) => true,
                    Replacement::Directory(_) => mount.is_read_only || mount.is_in_etc(),
                    _ => false,
                };
                if is_relative || is_configuration {
                    planned.push((mount, replacement));
                }
            }
        }
        let volumes = planned
            .iter()
            .filter(|(_, replacement)| matches!(replacement, Replacement::Volume));
        let volumes: BTreeSet<String> = volumes.map(|(mount, _)| mount.source.clone()).collect();
        // Inner mounts go first, so that their files hide those of an outer directory.
        planned.sort_by_key(|(mount, _)| std::cmp::Reverse(mount.target.len()));
        for (mount, mut replacement) in planned {
            // Its readers must see what its writer writes.
            if volumes.contains(&mount.source) && !matches!(replacement, Replacement::NodePath(_)) {
                replacement = Replacement::Volume;
            }
            mount.replace(tree, replacement, request, findings);
        }
    }

    /// Refuses mounts that would leave their deployed volume, and so its data, for another.
    pub(super) fn check_replaced_volumes(
        &self,
        tree: &Node,
        request: &Request,
        findings: &Findings,
    ) {
        for service in entries(tree, "services") {
            for mount in items(&service.node, "volumes") {
                let Some(old) = self.replaced_volume(tree, &service.key, mount, request) else {
                    continue;
                };
                let at = format!("services.{}.volumes", service.key);
                let target = text(mount, "target").unwrap_or_default();
                let message = format!(
                    "{target} gets another volume, without the data in {}_{old}; list {old} in the \
                     top-level \"volumes\" to confirm that, and also mount {old}:{target} to keep the data",
                    request.name
                );
                findings.error(&mount.place, &at, message);
            }
        }
    }

    /// Returns the key of the volume that is deployed at a mount's target, if the files no longer have it.
    fn replaced_volume(
        &self,
        tree: &Node,
        service: &str,
        mount: &Node,
        request: &Request,
    ) -> Option<&str> {
        let volumes = tree.get("volumes")?;
        let new = volumes.get(text(mount, "source")?)?;
        let target = Path::new(text(mount, "target")?);
        let container = container_of(&self.deployed, &request.name, service)?;
        let deployed = container
            .mounts
            .iter()
            .find(|deployed| Path::new(&deployed.target) == target)?;
        let old = deployed
            .source
            .strip_prefix(request.name.as_str())?
            .strip_prefix('_')?;
        let names_its_data = ["name", "external", "driver_opts"]
            .iter()
            .any(|key| new.get(key).is_some());
        let is_listed = entries(tree, "volumes")
            .iter()
            .any(|volume| volume.key == old);
        (!names_its_data && !is_listed).then_some(old)
    }

    /// Returns whether the deployed service has files from the mount's source.
    fn has_shipped(&self, mount: &LocalMount, request: &Request) -> bool {
        let Some(container) = container_of(&self.deployed, &request.name, &mount.service) else {
            return false;
        };
        let names = Vec::from_iter(self.deployed.iter().flat_map(files_of));
        container.written_files().any(|(_, file)| {
            target_in(file)
                .strip_prefix(mount.target.trim_end_matches('/'))
                .is_some_and(|suffix| {
                    let key = key(&format!("{}{suffix}", mount.source), request);
                    names.iter().any(|name| name.contains(&key))
                })
        })
    }

    fn choose(&self, mount: &LocalMount, tree: &Node, request: &Request) -> Replacement {
        let container = container_of(&self.deployed, &request.name, &mount.service);
        let mut deployed = container
            .into_iter()
            .flat_map(|container| &container.mounts);
        let deployed =
            deployed.find(|deployed| Path::new(&deployed.target) == Path::new(&mount.target));
        // Data stays where it is, whatever this client has at the path.
        if deployed.is_some_and(|deployed| deployed.source.ends_with(&key(&mount.source, request)))
        {
            return Replacement::Volume;
        }
        let replacement = if mount.is_build_context(tree) && !mount.is_in_etc() {
            Replacement::Image
        } else {
            match (self.inspect)(&mount.source, &request.folder.path) {
                LocalPath::Missing if self.has_shipped(mount, request) => Replacement::Refusal(
                    "it is deployed, but does not exist here; restore it".to_owned(),
                ),
                local => mount.replacement(local),
            }
        };
        let Some(bind) = deployed.filter(|deployed| deployed.source.starts_with('/')) else {
            return replacement;
        };
        let mut mounts = self.deployed.iter().flat_map(|spec| spec.mounts());
        let has_writer = mounts.any(|other| other.source == bind.source && !other.read_only);
        match replacement {
            Replacement::File(_) => replacement,
            Replacement::Directory(_) if !has_writer || mount.is_in_etc() => replacement,
            _ => Replacement::NodePath(bind.source.clone()),
        }
    }
}

impl LocalMount {
    fn read(service: &str, node: &Node) -> Option<Self> {
        let mount = Self {
            service: service.to_owned(),
            place: node.place.clone(),
            source: text(node, "source")?.to_owned(),
            target: text(node, "target")?.to_owned(),
            is_read_only: is_true(node, "read_only"),
        };
        (text(node, "type") == Some("bind")).then_some(mount)
    }

    fn is_in_etc(&self) -> bool {
        self.target.contains("/etc/") || self.target.starts_with("/docker-entrypoint")
    }

    fn is_data(&self) -> bool {
        let is_data = |name: &str| name.ends_with("data") || DATA_DIRECTORIES.contains(&name);
        let target = Path::new(&self.target);
        !self.is_read_only
            && (target.parent() == Some(Path::new("/var/lib"))
                || target == Path::new("/etc/letsencrypt")
                || (!self.is_in_etc() && self.target.split('/').any(is_data)))
    }

    fn is_build_context(&self, tree: &Node) -> bool {
        let services = entries(tree, "services");
        let own = services.iter().find(|service| service.key == self.service);
        let image = own.and_then(|service| text(&service.node, "image"));
        services.iter().any(|service| {
            let context = service
                .node
                .get("build")
                .and_then(|build| text(build, "context"));
            context == Some(self.source.as_str())
                && (service.key == self.service
                    || (image.is_some() && text(&service.node, "image") == image))
        })
    }

    fn replacement(&self, local: LocalPath) -> Replacement {
        let name = self.source.rsplit('/').next().unwrap_or_default();
        let looks_like_file = name.contains('.') && !(name.starts_with('.') && self.is_data());
        let is_placeholder = |file: &LocalFile| {
            ["/.gitignore", "/.gitkeep", "/.keep"]
                .iter()
                .any(|name| file.suffix.ends_with(name))
        };
        let may_be_written = self.is_data() || !(self.is_read_only || self.is_in_etc());
        // Such as `nginx.conf`, `conf.d` or `Caddyfile`.
        let is_required = self.is_read_only
            || looks_like_file
            || Path::new(&self.target).extension().is_some()
            || self.target.ends_with("file");
        match local {
            LocalPath::Missing if may_be_written && !looks_like_file => Replacement::Volume,
            LocalPath::Missing if !is_required => Replacement::Empty,
            LocalPath::Missing => Replacement::Refusal("it does not exist; create it".to_owned()),
            LocalPath::File(file)
                if may_be_written && (file.content.is_empty() || file.content.contains(&0)) =>
            {
                Replacement::Refusal(
                    "it is writable and holds no text; add :ro if it is only read".to_owned(),
                )
            }
            LocalPath::File(file) => Replacement::File(file),
            LocalPath::Directory(_)
            | LocalPath::Unfit {
                is_directory: true, ..
            } if self.is_data() => Replacement::Volume,
            LocalPath::Directory(files) if may_be_written && files.iter().all(is_placeholder) => {
                Replacement::Volume
            }
            LocalPath::Directory(files) => Replacement::Directory(files),
            LocalPath::Unfit { reason, .. } => {
                Replacement::Refusal(format!("{reason}; copy it into an image with \"build\""))
            }
        }
    }

    fn replace(
        &self,
        tree: &mut Node,
        replacement: Replacement,
        request: &Request,
        findings: &Findings,
    ) {
        let at = format!("services.{}.volumes", self.service);
        let shown = relative(&self.source, &request.folder.path);
        let warn = |message: &str| findings.warn(&self.place, &at, format!("{shown} {message}"));
        let target = self.target.as_str();
        let Some(mounts) = self
            .service_mut(tree)
            .and_then(|service| items_mut(service, "volumes"))
        else {
            return;
        };
        let Some(index) = mounts
            .iter()
            .position(|mount| text(mount, "target") == Some(target))
        else {
            return;
        };
        match replacement {
            Replacement::File(file) => {
                mounts.remove(index);
                self.ship(tree, &file, request);
            }
            Replacement::Directory(files) => {
                // Like the bind mount, it hides the image's own files, such as a default site.
                mounts[index] = map(
                    &self.place,
                    &[("type", "tmpfs"), ("target", target), ("read_only", "true")],
                );
                set(
                    &mut mounts[index],
                    "tmpfs",
                    map(&self.place, &[("mode", "0755")]),
                );
                for file in &files {
                    self.ship(tree, file, request);
                }
                if !self.is_read_only && !self.is_in_etc() {
                    warn(
                        "is shipped read-only; add :ro, or use a named volume if the service writes there",
                    );
                }
            }
            Replacement::Empty => {
                warn(&format!(
                    "does not exist, so {target} is empty and read-only; use a named volume if the service writes there"
                ));
                self.replace(tree, Replacement::Directory(Vec::new()), request, findings);
            }
            Replacement::Volume => {
                let key = key(&self.source, request);
                drop(mounts[index].take("bind"));
                set_text(&mut mounts[index], "type", "volume");
                set_text(&mut mounts[index], "source", &key);
                define(tree, "volumes", &key, map(&self.place, &[]));
                warn(&format!(
                    "is replaced by the volume {}_{key}; local files are not copied to it",
                    request.name
                ));
            }
            Replacement::Image => {
                mounts.remove(index);
                warn(&format!(
                    "is not mounted, because the image is built from it; what a task writes to {target} is lost with it"
                ));
            }
            Replacement::NodePath(path) => {
                set_text(&mut mounts[index], "source", &path);
                warn(&format!(
                    "is not shipped, because the deployed service may have data in {path} on its node; write that path instead"
                ));
            }
            Replacement::Refusal(reason) => {
                let others = "or mount a named volume for data, or an absolute path of the node";
                findings.error(
                    &self.place,
                    &at,
                    format!("cannot ship {shown}: {reason}, {others}"),
                );
            }
        }
    }

    /// Defines a config or secret for the file, and adds it to the service.
    fn ship(&self, tree: &mut Node, file: &LocalFile, request: &Request) {
        let path = format!("{}{}", self.source, file.suffix);
        let target = format!("{}{}", self.target.trim_end_matches('/'), file.suffix);
        let Some(service) = self.service_mut(tree) else {
            return;
        };
        let others = ["volumes", "configs", "secrets"].map(|key| items(service, key));
        let mut others = others
            .iter()
            .copied()
            .flatten()
            .filter_map(|other| text(other, "target"));
        if others
            .any(|other| other.len() > self.target.len() && Path::new(&target).starts_with(other))
        {
            return;
        }
        let key = key(&path, request);
        let section = if file.is_secret(&path) {
            "secrets"
        } else {
            "configs"
        };
        let mode = if file.is_executable { "0555" } else { "0444" };
        set_default(service, section, Value::List(Vec::new()));
        if let Some(references) = items_mut(service, section) {
            references.push(map(
                &self.place,
                &[("source", &key), ("target", &target), ("mode", mode)],
            ));
        }
        let definition = if file.content.is_empty() {
            // A config cannot be empty, but its expansion can.
            map(
                &self.place,
                &[("content", "{{\"\"}}"), ("template_driver", "golang")],
            )
        } else {
            map(&self.place, &[("file", &path)])
        };
        define(tree, section, &key, definition);
    }

    fn service_mut<'a>(&self, tree: &'a mut Node) -> Option<&'a mut Node> {
        let service = entries_mut(tree, "services").find(|service| service.key == self.service)?;
        Some(&mut service.node)
    }
}

fn define(tree: &mut Node, section: &str, key: &str, definition: Node) {
    set_default(tree, section, Value::Map(Vec::new()));
    if let Some(section) = tree
        .get_mut(section)
        .filter(|section| section.get(key).is_none())
    {
        set(section, key, definition);
    }
}

/// Names the object for a path, the same in every checkout. Volumes are found by this name, so it must
/// never change.
fn key(path: &str, request: &Request) -> String {
    // A name has 64 characters, less the separators, the hash and a generation.
    const AVAILABLE: usize = 49;
    let path = relative(path, &request.folder.path);
    let fnv1a = path.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    let name = path.rsplit('/').next().unwrap_or_default().chars();
    let name = name.filter(|char| char.is_ascii_alphanumeric() || "._-".contains(*char));
    let name: String = name
        .take(AVAILABLE.saturating_sub(request.name.len()))
        .collect();
    format!("{name}-{fnv1a:08x}")
}

/// Returns `path` as it is written in a file in `directory`.
pub(super) fn relative(path: &str, directory: &str) -> String {
    let mut ancestors = Path::new(directory).ancestors().enumerate();
    match ancestors
        .find_map(|(levels, ancestor)| Some((levels, Path::new(path).strip_prefix(ancestor).ok()?)))
    {
        Some((0, rest)) => format!("./{}", rest.display()),
        Some((levels, rest)) => format!("{}{}", "../".repeat(levels), rest.display()),
        None => path.to_owned(),
    }
}
