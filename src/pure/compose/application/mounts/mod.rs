//! The mounts of a project.
//!
//! The nodes do not have the client's paths, so each mount of one is replaced here: `choice` decides with
//! what, and `shipped` turns files into secrets. `host` declares the directories of the nodes, and
//! `replaced` refuses a mount that would leave its data behind. `masks` go with a source mount, and
//! `nested` keeps overlapping directories together.

mod choice;
mod host;
mod masks;
mod nested;
mod replaced;
mod shipped;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use self::choice::Replacement;
use super::{
    Application, entries, entries_mut, is_true, items, items_mut, map, set, set_default, set_text,
    text,
};
use crate::file_set::Files;
use crate::finding::Findings;
use crate::load::{self, Request, Sources};
use crate::node::{Node, Place, Value};
use crate::{Outcome, finish};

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

impl LocalPath {
    /// Placeholders, which only keep a directory in Git, do not count.
    fn has_files(&self) -> bool {
        let is_placeholder = |file: &LocalFile| {
            let name = file_name(&file.suffix);
            [".gitignore", ".gitkeep", ".keep"].contains(&name)
                || (name.starts_with('.') && file.content.is_empty())
        };
        match self {
            Self::Missing => false,
            Self::Directory(files) => !files.iter().all(is_placeholder),
            Self::File(_) | Self::Unfit { .. } => true,
        }
    }
}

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
    place: Place,
    source: String,
    target: String,
    is_read_only: bool,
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
        for (mount, replacement) in planned {
            if !refused.contains(&mount.source) {
                mount.report(&replacement, request, findings);
            }
            if matches!(replacement, Replacement::Image) {
                mount.drop_masks(tree, findings);
            }
            self.replace(&mount, replacement, tree, request);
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
        let mut deployed = self.deployed.iter().flat_map(|spec| spec.named_volumes());
        deployed.any(|mount| mount.source == name)
            || entries(tree, "volumes").iter().any(|it| it.key == key)
    }

    fn replace(
        &self,
        mount: &LocalMount,
        replacement: Replacement,
        tree: &mut Node,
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
                self.ship(mount, &file, tree, request);
            }
            Replacement::Directory(files) => {
                mounts[index] = empty_directory(place, target);
                for file in &files {
                    self.ship(mount, file, tree, request);
                }
            }
            Replacement::Empty => mounts[index] = empty_directory(place, target),
            Replacement::Volume { .. } => {
                let key = key(&mount.source, request);
                use_volume(&mut mounts[index], &key);
                define(tree, "volumes", &key, map(place, &[]));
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
        let services = entries(tree, "services").iter();
        let mounts = services.flat_map(|service| {
            let nodes = items(&service.node, "volumes").iter();
            nodes.filter_map(move |node| Self::read(&service.key, node))
        });
        mounts.collect()
    }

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

    fn at(&self) -> String {
        format!("services.{}.volumes", self.service)
    }

    fn service_mut<'a>(&self, tree: &'a mut Node) -> Option<&'a mut Node> {
        let service = entries_mut(tree, "services").find(|service| service.key == self.service)?;
        Some(&mut service.node)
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
