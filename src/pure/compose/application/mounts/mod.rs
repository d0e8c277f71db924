//! The mounts of a project.
//!
//! The nodes do not have the client's paths, so each mount of one is replaced here: `choice` decides with
//! what, and `shipped` turns files into secrets. `host` declares the directories of the nodes, and
//! `replaced` refuses a mount that would leave its data behind. `masks` go with a source mount, and
//! `nested` keeps overlapping directories together. `local_paths` has what the client has at each path.

mod choice;
mod host;
mod local_paths;
mod masks;
mod nested;
mod replaced;
mod shipped;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use self::choice::Replacement;
pub use self::local_paths::{LocalFile, LocalPath, LocalPaths};
use super::{
    Application, entries, is_true, items, items_mut, map, set, set_default, set_text, text,
};
use crate::file_set::Files;
use crate::finding::Findings;
use crate::load::{self, Request, Sources};
use crate::node::{Entry, Node, Place, Value};
use crate::{Outcome, finish};

/// A relative directory that a volume replaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDirectory {
    /// Its path from the project's directory.
    pub path: String,
    /// The volume's full name.
    pub volume: String,
}

/// A bind mount in the files.
struct LocalMount {
    service: String,
    /// The service's position among all.
    position: usize,
    place: Place,
    source: String,
    target: String,
    is_read_only: bool,
    /// Whether the service's image is built from the source.
    is_build_context: bool,
}

/// Adds volumes, secrets and configs to the top level of a tree.
struct Definitions {
    /// The sections and keys that it has.
    present: BTreeSet<(&'static str, String)>,
}

impl Definitions {
    fn of(tree: &Node) -> Self {
        let mut present = BTreeSet::new();
        for section in ["volumes", "secrets", "configs"] {
            let keys = entries(tree, section).iter().map(|it| it.key.clone());
            present.extend(keys.map(|key| (section, key)));
        }
        Self { present }
    }

    /// Keeps a definition that is there already.
    fn add(
        &mut self,
        tree: &mut Node,
        section: &'static str,
        key: &str,
        definition: impl FnOnce() -> Node,
    ) {
        if self.present.insert((section, key.to_owned())) {
            set_default(tree, section, Value::Map(Vec::new()));
            if let Some(entries) = tree.get_mut(section).and_then(Node::as_map_mut) {
                entries.push(Entry::new(key, definition()));
            }
        }
    }
}

impl Application {
    /// Lists the data directories, despite mistakes in the files.
    /// [`Self::convert`] refuses one that has files, except for an import.
    pub fn data_directories(
        &self,
        request: &Request,
        files: &Files,
    ) -> Outcome<Vec<DataDirectory>> {
        finish(files, |file_set, _| {
            let (project, sources) =
                load::load_with_sources(request, file_set, &Findings::default());
            let planned = self.plan_local_mounts(&project.tree, &sources, request);
            let paths: BTreeSet<String> = planned
                .into_iter()
                .filter(|(_, it)| matches!(it, Replacement::Volume { .. }))
                .map(|(mount, _)| mount.source)
                .collect();
            let directories = paths.into_iter().map(|path| DataDirectory {
                volume: full_name(&path, request),
                path: relative(&path, &request.folder.path),
            });
            directories.collect()
        })
    }

    pub(super) fn replace_local_mounts(
        &self,
        tree: &mut Node,
        sources: &Sources,
        request: &Request,
        findings: &Findings,
    ) {
        let mut planned = self.plan_local_mounts(tree, sources, request);
        let mut refused = BTreeSet::new();
        for (mount, replacement) in &planned {
            if matches!(replacement, Replacement::Volume { has_files: true })
                && !self.is_import
                && !self.uses_volume(&mount.source, tree, request)
                && refused.insert(mount.source.clone())
            {
                let message = self.describe_unused_files(&mount.source, request);
                findings.error(&mount.place, &mount.at(), message);
            }
        }
        // Inner mounts go first, so that their files hide those of an outer directory.
        planned.sort_by_key(|(mount, _)| std::cmp::Reverse(mount.target.len()));
        let mut definitions = Definitions::of(tree);
        for (mount, replacement) in planned {
            if !refused.contains(&mount.source) {
                mount.report(&replacement, request, findings);
            }
            if matches!(replacement, Replacement::Image) {
                mount.drop_masks(tree, findings);
            }
            self.replace(&mount, replacement, tree, &mut definitions, request);
        }
    }

    fn plan_local_mounts(
        &self,
        tree: &Node,
        sources: &Sources,
        request: &Request,
    ) -> Vec<(LocalMount, Replacement)> {
        let mut planned = Vec::new();
        for mount in LocalMount::all(tree) {
            let is_relative = sources.relative_mounts.contains(&mount.source);
            let is_in_project = mount
                .source
                .starts_with(&format!("{}/", request.folder.path));
            if !is_relative && !is_in_project {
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
        // A directory's readers must see what its writer writes.
        let mut volumes: BTreeMap<String, bool> = BTreeMap::new();
        for (mount, replacement) in &planned {
            if let Replacement::Volume { has_files } = replacement {
                *volumes.entry(mount.source.clone()).or_insert(true) &= *has_files;
            }
        }
        for (mount, replacement) in &mut planned {
            if let Some(&has_files) = volumes.get(&mount.source)
                && !matches!(replacement, Replacement::NodePath(_))
            {
                *replacement = Replacement::Volume { has_files };
            }
        }
        self.join_nested(&mut planned, request);
        planned
    }

    /// A volume from an earlier stack may be older or newer than the files.
    fn describe_unused_files(&self, source: &str, request: &Request) -> String {
        let shown = relative(source, &request.folder.path);
        let line = format!(
            "add \"{}: {{}}\" to the top-level \"volumes\"",
            key(source, request)
        );
        let volume = full_name(source, request);
        if self.existing_volumes.contains(&volume) {
            format!(
                "{shown} has files, and the volume that replaces it exists already; {line} to use that \
                 volume, or run \"swarmr volume rm {volume}\" and \"swarmr import\" to use the files"
            )
        } else {
            format!(
                "{shown} has files, but the volume that replaces it would start empty; copy them with \
                 \"swarmr import\", or {line} to start without them. If the service only reads them, add :ro"
            )
        }
    }

    /// Returns whether the volume for a directory is deployed, or the files declare it.
    fn uses_volume(&self, source: &str, tree: &Node, request: &Request) -> bool {
        let name = full_name(source, request);
        let key = key(source, request);
        let mut deployed = self.deployed.mounts_of(&name);
        deployed.any(|(_, mount)| mount.is_named_volume())
            || entries(tree, "volumes").iter().any(|it| it.key == key)
    }

    fn replace(
        &self,
        mount: &LocalMount,
        replacement: Replacement,
        tree: &mut Node,
        definitions: &mut Definitions,
        request: &Request,
    ) {
        let place = &mount.place;
        let target = mount.target.as_str();
        let Some(mounts) = mount
            .service_mut(tree)
            .and_then(|service| items_mut(service, "volumes"))
        else {
            return;
        };
        let Some(index) = mounts
            .iter()
            .position(|other| text(other, "target") == Some(target))
        else {
            return;
        };
        match replacement {
            Replacement::File(file) => {
                mounts.remove(index);
                self.ship(mount, &[file], tree, definitions, request);
            }
            Replacement::Directory(files) => {
                mounts[index] = empty_directory(place, target);
                self.ship(mount, &files, tree, definitions, request);
            }
            Replacement::Empty => mounts[index] = empty_directory(place, target),
            Replacement::Volume { .. } => {
                let key = key(&mount.source, request);
                use_volume(&mut mounts[index], &key);
                definitions.add(tree, "volumes", &key, || map(place, &[]));
            }
            Replacement::SubPath { root, path } => {
                use_volume(&mut mounts[index], &key(&root, request));
                set(
                    &mut mounts[index],
                    "volume",
                    map(place, &[("subpath", &path)]),
                );
            }
            Replacement::NodePath(path) => set_text(&mut mounts[index], "source", &path),
            // A refused mount goes too, so that it causes no further errors.
            Replacement::Image | Replacement::Refusal(_) => {
                mounts.remove(index);
            }
        }
    }
}

impl LocalMount {
    fn all(tree: &Node) -> Vec<Self> {
        let services = entries(tree, "services");
        let built: BTreeSet<(&str, &str)> = services
            .iter()
            .filter_map(|it| build_context(&it.node).zip(text(&it.node, "image")))
            .collect();
        let mut mounts = Vec::new();
        for (position, service) in services.iter().enumerate() {
            let image = text(&service.node, "image");
            for node in items(&service.node, "volumes") {
                if text(node, "type") == Some("bind")
                    && let Some(source) = text(node, "source")
                    && let Some(target) = text(node, "target")
                {
                    mounts.push(Self {
                        service: service.key.clone(),
                        position,
                        place: node.place.clone(),
                        source: source.to_owned(),
                        target: target.to_owned(),
                        is_read_only: is_true(node, "read_only"),
                        is_build_context: build_context(&service.node) == Some(source)
                            || image.is_some_and(|image| built.contains(&(source, image))),
                    });
                }
            }
        }
        mounts
    }

    fn at(&self) -> String {
        format!("services.{}.volumes", self.service)
    }

    fn service_mut<'a>(&self, tree: &'a mut Node) -> Option<&'a mut Node> {
        let services = tree.get_mut("services")?.as_map_mut()?;
        Some(&mut services.get_mut(self.position)?.node)
    }

    /// The warnings of one kind share a line, which names each source once.
    fn report(&self, replacement: &Replacement, request: &Request, findings: &Findings) {
        let shown = relative(&self.source, &request.folder.path);
        let warn = |kind: &str, subject: &str, message: &str| {
            let message = format!("{shown} {message}");
            findings.warn_of_kind(&self.place, &self.at(), kind, Some(subject), message);
        };
        match replacement {
            Replacement::Directory(_) if !self.is_read_only && !self.is_in_etc() => warn(
                "shipped directory",
                &shown,
                "is shipped read-only; add :ro, or use a named volume if the service writes there",
            ),
            Replacement::File(_)
            | Replacement::Directory(_)
            | Replacement::SubPath { .. }
            | Replacement::Image => {}
            Replacement::Empty => warn(
                "missing directory",
                &shown,
                "does not exist, so it is mounted empty and read-only; use a named volume if the service writes there",
            ),
            Replacement::Volume { .. } => {
                let volume = full_name(&self.source, request);
                warn(
                    "data directory",
                    &format!("{shown} by {volume}"),
                    &format!("is replaced by the volume {volume}"),
                );
            }
            Replacement::NodePath(path) => warn(
                "directory of the node",
                &format!("{shown} in {path}"),
                &format!(
                    "is not shipped, because the deployed service may have data in {path} on its node; write that path instead"
                ),
            ),
            Replacement::Refusal(message) => findings.error(&self.place, &self.at(), message),
        }
    }
}

fn build_context(service: &Node) -> Option<&str> {
    text(service.get("build")?, "context")
}

fn use_volume(mount: &mut Node, key: &str) {
    drop(mount.take("bind"));
    set_text(mount, "type", "volume");
    set_text(mount, "source", key);
}

/// Like a bind mount, it hides the image's own files, such as a default site.
fn empty_directory(place: &Place, target: &str) -> Node {
    let pairs = [("type", "tmpfs"), ("target", target), ("read_only", "true")];
    let mut mount = map(place, &pairs);
    set(&mut mount, "tmpfs", map(place, &[("mode", "0755")]));
    mount
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

fn full_name(path: &str, request: &Request) -> String {
    format!("{}_{}", request.name, key(path, request))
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
    let name = file_name(&path).chars();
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
