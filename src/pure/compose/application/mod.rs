//! The defaults of `swarmr deploy`, as changes to the merged Compose file.
//!
//! `mounts` replaces the mounts of the client's paths, and `environment` separates an environment from
//! production. A release keeps the changes as one more Compose file, so that its files describe it fully.
//! The defaults and refusals that need no file of the client apply again whenever those files are edited.

mod access;
mod credentials;
mod defaults;
mod env_files;
mod environment;
mod life_cycle;
mod mounts;
mod ports;
mod readiness;
mod unsupported;

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::release::{ReleaseFile, ReleaseSource};

pub use self::access::is_credential_name;
pub use self::environment::Environment;
pub use self::mounts::{DataDirectory, LocalFile, LocalPath, LocalPaths};
use crate::convert::{self, Stack};
use crate::fields::boolean;
use crate::file_set::Files;
use crate::finding::Findings;
use crate::inputs::{entries, kept_inputs};
use crate::load::{self, Request, Sources};
use crate::node::{Entry, Node, Place, Value};
use crate::{Deployed, IndexedServices, Outcome, finish, release, variables, yaml};

/// The name of the file that a release keeps the changes in.
pub const GENERATED_FILE: &str = "swarmr.generated.yaml";

/// The key of the generated file that marks an environment other than production.
const ENVIRONMENT_KEY: &str = "x-swarmr-environment";

/// Returns whether `swarmr deploy` has made a release.
pub fn is_project(source: &ReleaseSource) -> bool {
    source.files.iter().any(|file| file.path == GENERATED_FILE)
}

/// Returns whether a release is that of an environment other than production.
pub fn is_environment(source: &ReleaseSource) -> bool {
    let mut generated = source.files.iter().filter(|it| it.path == GENERATED_FILE);
    generated.any(|file| {
        let parsed = yaml::documents(&file.path, file.content.as_bytes(), &Findings::default());
        let documents = parsed.unwrap_or_default();
        documents.iter().any(|it| it.get(ENVIRONMENT_KEY).is_some())
    })
}

/// What the changes depend on, besides the Compose files.
#[derive(Debug)]
pub struct Application {
    pub local_paths: LocalPaths,
    /// The stack's present services.
    pub deployed: IndexedServices<'static>,
    pub environment: Option<Environment>,
    /// The names of the cluster's volumes. A data directory whose volume is among them is not refused.
    pub existing_volumes: BTreeSet<String>,
    /// Whether the stack replaces a Compose project, whose data directories are copied.
    pub is_import: bool,
    /// The argument of [`Stack::qualify`]. It may be empty.
    pub namespace: String,
}

impl Application {
    fn inspect(&self, path: &str, request: &Request) -> LocalPath {
        self.local_paths.inspect(path, &request.folder.path)
    }

    /// The files of secrets are rarely in Git, so another checkout deploys with the values in the cluster.
    fn keep_deployed_secrets(&self, tree: &mut Node, request: &Request, findings: &Findings) {
        for secret in entries_mut(tree, "secrets") {
            let base = format!("{}_{}", request.name, secret.key);
            if let Some(name) = self.deployed.newest_generation(&base)
                && let Some(file) = text(&secret.node, "file")
                && self.lacks(file, request)
            {
                let place = secret.node.place.clone();
                let message = format!("{file} does not exist, so it keeps its deployed value");
                findings.warn(&place, &format!("secrets.{}", secret.key), message);
                secret.node = map(&place, &[("external", "true"), ("name", name)]);
            }
        }
    }

    /// Returns whether the client has neither a file nor the environment's counterpart of it.
    fn lacks(&self, file: &str, request: &Request) -> bool {
        let is_missing = |file: &str| self.inspect(file, request) == LocalPath::Missing;
        let mut suffixes = self
            .environment
            .iter()
            .flat_map(|environment| &environment.suffixes);
        is_missing(file) && suffixes.all(|suffix| is_missing(&format!("{file}.{suffix}")))
    }

    /// Returns the stack, and what its release keeps of the files.
    pub fn convert(&self, request: &Request, files: &Files) -> Outcome<(Stack, ReleaseSource)> {
        finish(files, |file_set, findings| {
            let (mut project, sources) = load::load_with_sources(request, file_set, findings);
            if file_set.has_pending_reads() {
                return Default::default();
            }
            let mut source = release::kept_source(request, files, &project, &sources);
            let written = project.tree.clone();
            self.keep_deployed_secrets(&mut project.tree, request, findings);
            self.replace_local_mounts(&mut project.tree, &sources, request, findings);
            if let Some(environment) = &self.environment {
                // Production's variables and files may be missing here.
                let ignored = Findings::default();
                let (mut production, sources) =
                    load::load_with_sources(&environment.production, file_set, &ignored);
                self.replace_local_mounts(&mut production.tree, &sources, request, &ignored);
                self.share_shipped_files(&mut production.tree, environment, request);
                let separation = environment::Separation {
                    environment,
                    request,
                    production: &production,
                    file_set,
                    findings,
                };
                separation.apply(&mut project, &source.variables);
            }
            env_files::require_present(&mut project.tree, file_set);
            self.set_defaults(&mut project.tree, &sources, request, findings);
            let mut changes = difference(&written, &project.tree);
            if changes.is_empty() {
                // The file also records that the stack is a project.
                changes.push_str("x-swarmr: {}\n");
            }
            if self.environment.is_some() {
                changes.push_str(ENVIRONMENT_KEY);
                changes.push_str(": true\n");
            }
            if !source.files.is_empty() {
                let file = ReleaseFile {
                    path: GENERATED_FILE.to_owned(),
                    content: format!("# The changes that \"swarmr deploy\" made.\n{changes}"),
                    included: false,
                };
                let position = source.files.iter().filter(|file| !file.included).count();
                source.files.insert(position, file);
            }
            let is_derived = self.environment.is_some();
            let inputs = kept_inputs(request, files, &project, &sources, is_derived);
            file_set.provide(self.local_paths.contents());
            let mut stack = convert::convert(&request.name, project, file_set, findings);
            stack.inputs = Some(inputs);
            self.check(&stack, &written, findings);
            (stack, source)
        })
    }

    /// Returns the rules for the files of a release, if `swarmr deploy` has made it.
    pub(crate) fn of_release(request: &Request, deployed: &Deployed) -> Option<Self> {
        let is_project = request.files.iter().any(|file| file == GENERATED_FILE);
        is_project.then(|| Self {
            local_paths: LocalPaths::new(|_, _| LocalPath::Missing),
            deployed: IndexedServices::new(deployed.services.clone()),
            environment: None,
            existing_volumes: BTreeSet::new(),
            is_import: false,
            namespace: deployed.namespace.clone(),
        })
    }

    /// Changes nothing in a tree that has them already.
    pub(crate) fn set_defaults(
        &self,
        tree: &mut Node,
        sources: &Sources,
        request: &Request,
        findings: &Findings,
    ) {
        ports::bind_databases_to_loopback(tree, findings);
        unsupported::refuse(tree, findings);
        self.declare_host_directories(tree, sources, request);
        self.pin_shared_volumes(tree, request, findings);
        self.set_life_cycle(tree, request);
        readiness::enable(tree);
    }

    /// Refuses a stack that would expose data or leave it behind. It must not be in its namespace yet.
    pub(crate) fn check(&self, stack: &Stack, written: &Node, findings: &Findings) {
        ports::check_protected_routes(stack, written, findings);
        self.check_replaced_mounts(stack, written, findings);
    }
}

/// The names in a project's files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outline {
    /// The project's name, as Docker Compose chooses it. It may be empty.
    pub name: String,
    /// Whether the name was set, rather than taken from the directory.
    pub is_named: bool,
    /// The services of all profiles.
    pub services: BTreeSet<String>,
    /// The keys of the volumes, each with its name if that is explicit or external.
    pub volumes: BTreeMap<String, Option<String>>,
}

/// Reads the names, despite mistakes elsewhere in the files. Only with an empty `request.name` is
/// the name that of the project.
pub fn outline(request: &Request, files: &Files) -> Outcome<Outline> {
    finish(files, |file_set, findings| {
        let mistakes = Findings::default();
        let project = load::load(request, file_set, &mistakes);
        for mistake in mistakes.into_sorted() {
            let is_unreadable = project.tree.get("services").is_none();
            if mistake.is_error && (is_unreadable || mistake.key == "name") {
                findings.error(&mistake.place, &mistake.key, mistake.message);
            }
        }
        let names = [
            project.variables.get(load::PROJECT_NAME),
            text(&project.tree, "name"),
            request.folder.path.rsplit('/').next(),
        ];
        let name = names.into_iter().flatten().find(|name| !name.is_empty());
        let mut name = name.unwrap_or_default().to_lowercase();
        name.retain(|char| char.is_ascii_alphanumeric() || "-_".contains(char));
        let enabled = entries(&project.tree, "services")
            .iter()
            .flat_map(load::with_pre_start_jobs);
        let volumes = entries(&project.tree, "volumes").iter().map(|volume| {
            let external = is_true(&volume.node, "external").then_some(volume.key.as_str());
            let name = text(&volume.node, "name").or(external);
            (volume.key.clone(), name.map(str::to_owned))
        });
        Outline {
            volumes: volumes.collect(),
            is_named: names[..2].iter().flatten().any(|name| !name.is_empty()),
            name: name.trim_start_matches(['-', '_']).to_owned(),
            services: enabled.chain(project.left_out).collect(),
        }
    })
}

/// Reads the addresses of the routes of all profiles, despite mistakes elsewhere in the files. Returns `None`
/// if a route is invalid, or depends on one of the `expected` variables that is not set.
pub fn route_addresses(
    request: &Request,
    files: &Files,
    expected: &[String],
) -> Outcome<Option<BTreeSet<String>>> {
    finish(files, |file_set, _| {
        let ignored = Findings::default();
        let addresses = |tree: &Node| -> Option<BTreeSet<String>> {
            entries(tree, "services")
                .iter()
                .flat_map(|service| environment::routes(&service.node))
                .map(|route| Some(environment::parse_address(route)?.address()))
                .collect()
        };
        let mut request = request.clone();
        request.profiles.insert("*".to_owned());
        let project = load::load(&request, file_set, &ignored);
        for name in expected {
            if project.variables.get(name).is_none() {
                // Any value shows the dependency. This one is also valid as a port.
                request.environment.0.insert(name.clone(), "1".to_owned());
            }
        }
        let with_values = addresses(&load::load(&request, file_set, &ignored).tree)?;
        addresses(&project.tree).filter(|found| *found == with_values)
    })
}

/// Returns the YAML that turns the map `before` into `after` when it is merged with it.
fn difference(before: &Node, after: &Node) -> String {
    let key_of = |entry: &Entry| {
        yaml::write(&Node::text(&entry.place, &entry.key))
            .trim_end()
            .to_owned()
    };
    let old_values = before.by_key();
    let new_values = after.by_key();
    let mut lines = String::new();
    for entry in before.as_map().into_iter().flatten() {
        if !new_values.contains_key(entry.key.as_str()) {
            lines.push_str(&format!("{}: !reset null\n", key_of(entry)));
        }
    }
    for entry in after.as_map().into_iter().flatten() {
        let (tag, body) = match old_values.get(entry.key.as_str()).copied() {
            Some(old) if *old == entry.node => continue,
            Some(old) if old.as_map().is_some() => ("", difference(old, &entry.node)),
            old => {
                let mut new = entry.node.clone();
                variables::escape_dollars(&mut new);
                (
                    if old.is_some() { " !override" } else { "" },
                    yaml::write(&new),
                )
            }
        };
        lines.push_str(&format!("{}:{tag}\n", key_of(entry)));
        lines.extend(body.lines().map(|line| format!("  {line}\n")));
    }
    lines
}

fn text<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.get(key)?.as_text()
}

fn is_true(node: &Node, key: &str) -> bool {
    text(node, key).and_then(boolean) == Some(true)
}

fn entries_mut<'a>(node: &'a mut Node, key: &str) -> impl Iterator<Item = &'a mut Entry> + use<'a> {
    node.get_mut(key)
        .and_then(Node::as_map_mut)
        .into_iter()
        .flatten()
}

fn items<'a>(node: &'a Node, key: &str) -> &'a [Node] {
    match node.get(key).map(|list| &list.value) {
        Some(Value::List(items)) => items,
        _ => &[],
    }
}

fn items_mut<'a>(node: &'a mut Node, key: &str) -> Option<&'a mut Vec<Node>> {
    match &mut node.get_mut(key)?.value {
        Value::List(items) => Some(items),
        _ => None,
    }
}

fn map(place: &Place, pairs: &[(&str, &str)]) -> Node {
    let entries = pairs
        .iter()
        .map(|(key, value)| Entry::new(*key, Node::text(place, *value)));
    Node::new(place, Value::Map(entries.collect()))
}

fn set(node: &mut Node, key: &str, value: Node) {
    drop(node.take(key));
    if let Some(entries) = node.as_map_mut() {
        entries.push(Entry::new(key, value));
    }
}

fn set_text(node: &mut Node, key: &str, text: &str) {
    let value = Node::text(&node.place, text);
    set(node, key, value);
}

/// Sets `key` to `empty`, unless it has a value.
fn set_default(node: &mut Node, key: &str, empty: Value) {
    if node.get(key).is_none_or(|old| old.value == Value::Null) {
        let value = Node::new(&node.place, empty);
        set(node, key, value);
    }
}
