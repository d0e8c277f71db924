//! Loads files into one tree, applying variables, `include`, `extends`, overrides and profiles.

mod extends;
mod include;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use crate::fields::{Fields, boolean};
use crate::file_set::FileSet;
use crate::finding::Findings;
use crate::forms::{self, Folder};
use crate::merge::{FILE, merge, remove_reset_keys};
use crate::node::{Entry, Node, Place, Value, is_foreign_extension, path};
use crate::variables::{Lookup, Variables};
use crate::{dotenv, inputs, yaml};

/// Maximum total size of all files after interpolation. A file can be referenced repeatedly, even
/// recursively.
pub(crate) const MAX_BYTES: usize = 64 << 20;
/// Minimum number of bytes that each file counts towards `MAX_BYTES`, which also bounds the number
/// of files.
const MIN_BYTES: usize = 16 << 10;
pub(crate) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "secrets", "configs"];

/// The files to load, and the options for loading them.
#[derive(Debug, Clone)]
pub struct Request {
    /// The stack's name.
    pub name: String,
    /// Later files override earlier ones.
    pub files: Vec<String>,
    /// The base directory of relative paths.
    pub folder: Folder,
    /// Env files. If empty, `.env` is used if it exists.
    pub env_files: Vec<String>,
    /// The caller's environment, which overrides the env files.
    pub environment: Variables,
    pub profiles: BTreeSet<String>,
    /// Whether variables are interpolated.
    pub expands: bool,
}

/// The merged tree of all files.
#[derive(Debug)]
pub(crate) struct Project {
    pub tree: Node,
    /// The content of each secret and config that is read from an environment variable, keyed by
    /// its path, such as `secrets.key`.
    pub contents: BTreeMap<String, String>,
    pub variables: Variables,
    /// Services that are disabled by their profiles.
    pub left_out: BTreeSet<String>,
}

/// What a project was loaded from.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    /// The paths of the Compose files, once for each reference.
    pub compose_files: Vec<String>,
    /// The paths of the env files that were named for interpolation, including those of included files.
    pub env_files: Vec<String>,
    /// The env files that were read for the interpolation of the request's own files, also by default.
    pub variable_files: Vec<String>,
    /// Likewise those of included files.
    pub included_variable_files: Vec<String>,
    /// The variables that env files define, including those of included files.
    pub env_names: BTreeSet<String>,
    /// The sources of the bind mounts that are written as relative paths, made absolute.
    pub relative_mounts: BTreeSet<String>,
    /// Likewise those in the long syntax, which Compose does not create.
    pub long_mounts: BTreeSet<String>,
}

struct Loader<'a> {
    request: &'a Request,
    file_set: &'a FileSet<'a>,
    findings: &'a Findings,
    /// The unused part of `MAX_BYTES`.
    budget: Cell<usize>,
    contents: RefCell<BTreeMap<String, String>>,
    sources: RefCell<Sources>,
    /// The env files that were looked for.
    variable_files: RefCell<Vec<String>>,
}

/// The base directory and variables of files that are loaded together.
#[derive(Clone)]
struct LoadContext<'a> {
    folder: Folder,
    variables: Lookup<'a>,
    /// The chain of files that include or extend these files, used to detect cycles.
    include_chain: Vec<String>,
}

/// Loads the project. Problems go to `findings`, and `file_set` records the files that are still
/// needed.
pub(crate) fn load(request: &Request, file_set: &FileSet<'_>, findings: &Findings) -> Project {
    load_with_sources(request, file_set, findings).0
}

/// Like [`load`], and also returns what was read.
pub(crate) fn load_with_sources(
    request: &Request,
    file_set: &FileSet<'_>,
    findings: &Findings,
) -> (Project, Sources) {
    let loader = Loader::new(request, file_set, findings);
    let command_line = start_of("command line");
    let variables = loader.variables();
    let variable_files = loader.variable_files.take();
    let context = LoadContext {
        folder: request.folder.clone(),
        variables: variables.lookup(),
        include_chain: Vec::new(),
    };
    let mut tree = loader.files(&request.files, &context, &command_line);
    remove_reset_keys(&mut tree);
    let mut profiles = request.profiles.clone();
    if profiles.is_empty() {
        profiles.extend(variables.list("COMPOSE_PROFILES", ","));
    }
    let left_out = remove_disabled_services(&mut tree, &profiles, findings);
    let project = Project {
        tree,
        contents: loader.contents.into_inner(),
        variables,
        left_out,
    };
    let sources = Sources {
        variable_files,
        included_variable_files: loader.variable_files.into_inner(),
        ..loader.sources.into_inner()
    };
    (project, sources)
}

/// The variables that the request's Compose files are interpolated with.
pub(crate) fn variables(
    request: &Request,
    file_set: &FileSet<'_>,
    findings: &Findings,
) -> Variables {
    Loader::new(request, file_set, findings).variables()
}

fn start_of(file: &str) -> Place {
    Place {
        file: file.into(),
        line: 1,
    }
}

impl<'a> Loader<'a> {
    fn new(request: &'a Request, file_set: &'a FileSet<'a>, findings: &'a Findings) -> Self {
        Self {
            request,
            file_set,
            findings,
            budget: Cell::new(MAX_BYTES),
            contents: RefCell::new(BTreeMap::new()),
            sources: RefCell::default(),
            variable_files: RefCell::default(),
        }
    }

    fn variables(&self) -> Variables {
        let request = self.request;
        let mut variables = request.environment.clone();
        // Without a name, an env file may choose one.
        if !request.name.is_empty() {
            variables.fill_in(&[(PROJECT_NAME.to_owned(), request.name.clone())].into());
        }
        let found = self.env_files(
            &request.folder,
            &variables.lookup(),
            &request.env_files,
            &start_of("command line"),
        );
        variables.fill_in(&found);
        variables
    }

    /// Charges a file of this size against the limit, and returns whether it fits.
    fn has_capacity(&self, bytes: usize, place: &Place) -> bool {
        self.charge(bytes.max(MIN_BYTES), place)
    }

    /// Counts bytes towards the limit, and returns whether they fit.
    fn charge(&self, bytes: usize, place: &Place) -> bool {
        let left = self.budget.get().saturating_sub(bytes);
        self.budget.set(left);
        if left == 0 {
            let message = format!(
                "the files exceed {MAX_BYTES} bytes in total, counting each file once per reference"
            );
            self.findings.error(place, "", message);
        }
        left > 0
    }

    /// Reads the variables from `files`, or from `.env` if `files` is empty. Their values may refer
    /// to `variables`.
    fn env_files(
        &self,
        folder: &Folder,
        variables: &Lookup<'_>,
        files: &[String],
        place: &Place,
    ) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        let is_disabled = variables
            .get("COMPOSE_DISABLE_ENV_FILE")
            .is_some_and(|it| ["1", "t", "true"].contains(&it.to_ascii_lowercase().as_str()));
        if files.is_empty() && !is_disabled {
            let file = folder.absolute(".env");
            self.variable_files.borrow_mut().push(file.clone());
            if let Some(bytes) = self.file_set.optional_file(&file, place, "", self.findings)
                && self.has_capacity(bytes.len(), place)
            {
                dotenv::read(&file, bytes, variables, &mut found, self.findings);
            }
        }
        for file in files {
            let file = folder.absolute(file);
            self.variable_files.borrow_mut().push(file.clone());
            self.sources.borrow_mut().env_files.push(file.clone());
            if let Some(bytes) = self.file_set.file(&file, place, "", self.findings)
                && self.has_capacity(bytes.len(), place)
            {
                dotenv::read(&file, bytes, variables, &mut found, self.findings);
            }
        }
        let names = found.keys().cloned();
        self.sources.borrow_mut().env_names.extend(names);
        found
    }

    /// Loads and merges several files.
    fn files(&self, files: &[String], context: &LoadContext<'_>, place: &Place) -> Node {
        let mut layers = Vec::new();
        for file in files {
            let mut tree = self.file(file, context, place);
            self.extend_all(&mut tree, file, context, &layers);
            layers.push(tree);
        }
        let mut tree =
            merge(layers, FILE).unwrap_or_else(|| Node::new(place, Value::Map(Vec::new())));
        forms::add_default_contexts(&mut tree, &context.folder);
        tree
    }

    /// Loads and normalizes one file with its includes. `extends` is not resolved yet.
    fn file(&self, file: &str, context: &LoadContext<'_>, place: &Place) -> Node {
        let empty_map = || Node::new(&start_of(file), Value::Map(Vec::new()));
        let bytes = self.file_set.file(file, place, "", self.findings);
        let Some(bytes) = bytes.filter(|bytes| self.has_capacity(bytes.len(), place)) else {
            return empty_map();
        };
        self.sources
            .borrow_mut()
            .compose_files
            .push(file.to_owned());
        let documents = yaml::documents(file, bytes, self.findings).unwrap_or_else(|error| {
            self.findings.error(&error.place, "", error.message);
            Vec::new()
        });
        let documents = documents.into_iter().filter(|tree| self.is_compose(tree));
        let trees = documents.map(|tree| self.document(tree, file, context));
        merge(trees.collect(), FILE).unwrap_or_else(empty_map)
    }

    fn document(&self, mut tree: Node, file: &str, context: &LoadContext<'_>) -> Node {
        if self.request.expands {
            inputs::restore_templates(&mut tree, file, self.file_set);
            let mut budget = self.budget.get();
            for entry in tree.as_map_mut().into_iter().flatten() {
                if !is_foreign_extension(&entry.key) {
                    let variables = &context.variables;
                    variables.apply(&mut entry.node, &entry.key, self.findings, &mut budget);
                }
            }
            self.budget.set(budget);
        }
        let relative = forms::relative_mounts(&tree).map(|path| context.folder.absolute(path));
        self.sources.borrow_mut().relative_mounts.extend(relative);
        let long = forms::long_mounts(&tree).map(|path| context.folder.absolute(path));
        self.sources.borrow_mut().long_mounts.extend(long);
        forms::normalize(
            &mut tree,
            &context.folder,
            self.request.expands,
            self.findings,
        );
        if self.request.expands {
            self.resolve_variable_references(&mut tree, &context.variables);
        }
        match tree.take("include") {
            Some(include) => self.include(tree, include, file, context),
            None => tree,
        }
    }

    /// Resolves the variables that a file references by name alone: entries of `environment` and
    /// `build.args` without a value, and the `environment` source of secrets and configs. This is done
    /// per file, because an included file has its own variables.
    fn resolve_variable_references(&self, tree: &mut Node, variables: &Lookup<'_>) {
        let services = tree.get_mut("services").and_then(Node::as_map_mut);
        for service in services.into_iter().flatten() {
            let keys = service.node.as_map_mut().into_iter().flatten();
            let maps = keys.filter_map(|entry| match entry.key.as_str() {
                "environment" => entry.node.as_map_mut(),
                "build" => entry.node.get_mut("args")?.as_map_mut(),
                _ => None,
            });
            for entry in maps.flatten() {
                if entry.node.value == Value::Null
                    && let Some(value) = variables.get(&entry.key)
                    && self.charge(value.len(), &entry.place)
                {
                    entry.node.value = Node::text(&entry.place, value).value;
                }
            }
        }
        // Keep the content of secrets and configs out of the tree, because `stack config` prints
        // the tree.
        for section in ["secrets", "configs"] {
            for entry in tree
                .get(section)
                .and_then(Node::as_map)
                .into_iter()
                .flatten()
            {
                let Some(name) = entry.node.get("environment").and_then(Node::as_text) else {
                    continue;
                };
                let mut contents = self.contents.borrow_mut();
                let at = path(section, &entry.key);
                match variables.get(name) {
                    Some(value) if self.charge(value.len(), &entry.place) => {
                        contents.insert(at, value.to_owned())
                    }
                    _ => contents.remove(&at),
                };
            }
        }
    }

    fn is_compose(&self, tree: &Node) -> bool {
        let Some(entries) = tree.as_map() else {
            let message = format!("expected a map with \"services\", got {}", tree.kind());
            self.findings.error(&tree.place, "", message);
            return false;
        };
        let is_service = |entry: &&Entry| {
            !SECTIONS.contains(&entry.key.as_str())
                && !entry.key.starts_with("x-")
                && (entry.node.get("image").is_some() || entry.node.get("build").is_some())
        };
        if tree.get("services").is_none()
            && let Some(service) = entries.iter().find(is_service)
        {
            let message = "services must be under the \"services\" key; the Compose version 1 format is not supported";
            self.findings.error(&service.place, &service.key, message);
            return false;
        }
        true
    }
}

/// Names the job for a step of a service's `pre_start`. `number` starts at 1.
pub(crate) fn pre_start_job(service: &str, number: usize) -> String {
    format!("{service}-pre-start-{number}")
}

/// Returns a service's name, and those of the jobs that its `pre_start` may become.
pub(crate) fn with_pre_start_jobs(service: &Entry) -> Vec<String> {
    let steps = match service.node.get("pre_start").map(|it| &it.value) {
        Some(Value::List(steps)) => steps.len(),
        _ => 0,
    };
    let jobs = (1..=steps).map(|number| pre_start_job(&service.key, number));
    jobs.chain([service.key.clone()]).collect()
}

/// Removes the services whose profiles are not enabled, and the optional dependencies on them.
fn remove_disabled_services(
    tree: &mut Node,
    profiles: &BTreeSet<String>,
    findings: &Findings,
) -> BTreeSet<String> {
    let mut left_out = BTreeSet::new();
    let Some(services) = tree.get_mut("services").and_then(Node::as_map_mut) else {
        return left_out;
    };
    services.retain_mut(|service| {
        let Some(own) = service.node.take("profiles") else {
            return true;
        };
        let own = Node::new(
            &service.place,
            Value::Map(vec![Entry::new("profiles", own)]),
        );
        let own = Fields::new(own, path("services", &service.key), findings).strings("profiles");
        let is_enabled = own.is_empty()
            || profiles.contains("*")
            || own.iter().any(|profile| profiles.contains(profile));
        if !is_enabled {
            left_out.extend(with_pre_start_jobs(service));
        }
        is_enabled
    });
    for service in services {
        if let Some(dependencies) = service
            .node
            .get_mut("depends_on")
            .and_then(Node::as_map_mut)
        {
            dependencies.retain(|dependency| {
                let required = dependency.node.get("required").and_then(Node::as_text);
                !left_out.contains(&dependency.key) || required.and_then(boolean) != Some(false)
            });
        }
    }
    left_out
}
