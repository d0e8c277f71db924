//! The inputs that a release keeps, so that its files can be converted again without the project.
//!
//! - Assignments are kept as written, so that a value that is made of others follows them.
//! - Of the shell and the files for interpolation, only the assignments that reach a used variable are
//!   kept. The rest may be anything, such as production's passwords below those of another environment.
//! - A service's env file is kept whole, so that another service can be given it. In an environment other
//!   than production, the assignments that are overridden are left out, for the reason above.
//! - A build secret is never kept.

mod project;

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::release::ReleaseInputs;
use swarmr_spec::text_file;

pub use self::project::{KeptProject, KeptVariable};
use crate::dotenv::{Assignment, assignments};
use crate::file_set::{Content, FileSet, Files};
use crate::finding::Findings;
use crate::load::{self, Project, Request, Sources};
use crate::node::{Entry, Node, Value};
use crate::release::{add_variables, is_one_variable, is_redacted};
use crate::{Outcome, finish, yaml};

/// Returns the inputs that a release keeps of a request.
pub fn release_inputs(request: &Request, files: &Files) -> Outcome<ReleaseInputs> {
    finish(files, |file_set, findings| {
        let (project, sources) = load::load_with_sources(request, file_set, findings);
        for service in entries(&project.tree, "services") {
            for path in ["env_file", "label_file"]
                .map(|key| paths_of(&service.node, key))
                .concat()
            {
                // The conversion reports a file that cannot be read.
                file_set.optional_file(path, &service.place, "", &Findings::default());
            }
        }
        kept_inputs(request, files, &project, &sources, false)
    })
}

/// `is_derived` is set for an environment other than production.
pub(crate) fn kept_inputs(
    request: &Request,
    files: &Files,
    project: &Project,
    sources: &Sources,
    is_derived: bool,
) -> ReleaseInputs {
    let mut inputs = ReleaseInputs::default();
    let mut kept = KeptAssignments {
        files,
        used: BTreeSet::new(),
        by_file: BTreeMap::new(),
    };
    let of_builds = build_secrets(&project.tree);
    for path in BTreeSet::from_iter(&sources.compose_files) {
        let Some(Content::Bytes(bytes)) = files.get(path) else {
            continue;
        };
        for mut document in yaml::documents(path, bytes, &Findings::default()).unwrap_or_default() {
            if let Some(secrets) = document.get_mut("secrets").and_then(Node::as_map_mut) {
                secrets.retain(|secret| !of_builds.contains(secret.key.as_str()));
            }
            add_variables(&document, &mut kept.used);
            add_templates(path, &document, files, &mut inputs.secrets);
        }
    }
    for service in entries(&project.tree, "services") {
        for (key, inline_key) in [("env_file", "environment"), ("label_file", "labels")] {
            let paths = paths_of(&service.node, key);
            if is_derived {
                let inline = entries(&service.node, inline_key);
                let all = paths.iter().flat_map(|path| assignments_in(files, path));
                let mut wanted = BTreeSet::from_iter(all.map(|it| it.name));
                wanted.retain(|name| inline.iter().all(|it| it.key != *name));
                kept.keep_reaching(&paths, wanted, |_| false);
            } else {
                paths.into_iter().for_each(|path| kept.keep_all(path));
            }
        }
    }
    for path in sources.included_variable_files.iter().rev() {
        let is_outer = |name: &str| project.variables.get(name).is_some();
        kept.keep_reaching(&[path.as_str()], kept.used.clone(), is_outer);
    }
    for (path, positions) in std::mem::take(&mut kept.by_file) {
        let text = match files.get(path) {
            Some(Content::Bytes(_)) => Some(written(files, path, &positions)),
            Some(Content::Missing) => None,
            Some(Content::Unreadable(_)) | None => continue,
        };
        inputs.files.insert(path.to_owned(), text);
    }
    let own = Vec::from_iter(sources.variable_files.iter().map(String::as_str));
    let shell = &request.environment;
    kept.keep_reaching(&own, kept.used.clone(), |name| shell.get(name).is_some());
    for path in own {
        if let Some(positions) = kept.by_file.get(path) {
            inputs.definitions += &written(files, path, positions);
            inputs.definitions.push('\n');
        }
    }
    for name in kept.used {
        if let Some(value) = shell.get(&name) {
            inputs.variables.insert(name, value.to_owned());
        }
    }
    inputs
}

struct KeptAssignments<'a> {
    files: &'a Files,
    /// The variables that the Compose files and the kept assignments refer to.
    used: BTreeSet<String>,
    /// The positions of the kept assignments.
    by_file: BTreeMap<&'a str, BTreeSet<usize>>,
}

impl<'a> KeptAssignments<'a> {
    fn keep_all(&mut self, path: &'a str) {
        // Many services may name the same file.
        if self.by_file.contains_key(path) {
            return;
        }
        let positions = self.by_file.entry(path).or_default();
        for (position, assignment) in assignments_in(self.files, path).into_iter().enumerate() {
            positions.insert(position);
            self.used.extend(assignment.references);
        }
    }

    /// Keeps the assignments that decide the values of `wanted` when `paths` are read in order.
    fn keep_reaching(
        &mut self,
        paths: &[&'a str],
        mut wanted: BTreeSet<String>,
        is_overridden: impl Fn(&str) -> bool,
    ) {
        for path in paths.iter().rev().copied() {
            let positions = self.by_file.entry(path).or_default();
            let all = assignments_in(self.files, path).into_iter().enumerate();
            for (position, assignment) in all.rev() {
                // A name alone assigns nothing if that variable is not set.
                let is_wanted = if assignment.has_value {
                    wanted.remove(&assignment.name)
                } else {
                    wanted.contains(&assignment.name)
                };
                if is_wanted && !is_overridden(&assignment.name) {
                    positions.insert(position);
                    wanted.extend(assignment.references.iter().cloned());
                    self.used.extend(assignment.references);
                }
            }
        }
    }
}

fn assignments_in(files: &Files, path: &str) -> Vec<Assignment> {
    match files.get(path) {
        Some(Content::Bytes(bytes)) => assignments(&text_file::decode(bytes).unwrap_or_default()),
        _ => Vec::new(),
    }
}

fn written(files: &Files, path: &str, positions: &BTreeSet<usize>) -> String {
    let all = assignments_in(files, path).into_iter().enumerate();
    all.filter(|(position, _)| positions.contains(position))
        .map(|(_, assignment)| assignment.written)
        .collect()
}

pub(crate) fn entries<'a>(node: &'a Node, key: &str) -> &'a [Entry] {
    node.get(key)
        .and_then(Node::as_map)
        .map_or(&[], Vec::as_slice)
}

/// Returns the items of a list, each by its text, or by its `field` if it is a map.
pub(crate) fn named_items<'a>(node: &'a Node, key: &str, field: &str) -> Vec<&'a str> {
    let Some(Value::List(items)) = node.get(key).map(|list| &list.value) else {
        return Vec::new();
    };
    items
        .iter()
        .filter_map(|item| item.get(field).unwrap_or(item).as_text())
        .collect()
}

/// Returns the paths in a service's `env_file` or `label_file`.
pub(crate) fn paths_of<'a>(service: &'a Node, key: &str) -> Vec<&'a str> {
    let single = service.get(key).and_then(Node::as_text);
    single.map_or_else(|| named_items(service, key, "path"), |path| vec![path])
}

fn build_secrets(tree: &Node) -> BTreeSet<&str> {
    entries(tree, "services")
        .iter()
        .filter_map(|service| service.node.get("build"))
        .flat_map(|build| named_items(build, "secrets", "source"))
        .collect()
}

/// Names the `content` of a secret among the files and in [`ReleaseInputs::secrets`].
fn template_path(file: &str, secret: &str) -> String {
    format!("{file}#secrets.{secret}")
}

/// Adds the inline content of secrets that the release's files lack and that depends on variables.
fn add_templates(
    path: &str,
    document: &Node,
    files: &Files,
    templates: &mut BTreeMap<String, String>,
) {
    for secret in entries(document, "secrets") {
        let Some(content) = secret.node.get("content").and_then(Node::as_text) else {
            continue;
        };
        let key = template_path(path, &secret.key);
        if is_redacted(content) {
            if let Some(Content::Bytes(bytes)) = files.get(&key) {
                templates.insert(key, String::from_utf8_lossy(bytes).into_owned());
            }
        } else if content.contains('$') && !is_one_variable(content) {
            templates.insert(key, content.to_owned());
        }
    }
}

/// Puts the kept content of secrets back into a document of a release, before it is interpolated.
pub(crate) fn restore_templates(document: &mut Node, path: &str, file_set: &FileSet<'_>) {
    let secrets = document.get_mut("secrets").and_then(Node::as_map_mut);
    for secret in secrets.into_iter().flatten() {
        let key = template_path(path, &secret.key);
        if let Some(content) = secret.node.get_mut("content")
            && content.as_text().is_some_and(is_redacted)
            && let Some(Content::Bytes(bytes)) = file_set.known(&key)
        {
            let template = String::from_utf8_lossy(bytes).into_owned();
            content.value = Node::text(&content.place, template).value;
        }
    }
}
