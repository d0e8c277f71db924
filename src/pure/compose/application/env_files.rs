//! Notices that a checkout lacks an optional env file that the deployed release had.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::release::ReleaseSource;

use super::mounts::relative;
use super::{Application, GENERATED_FILE, entries, entries_mut, items, items_mut, set_text, text};
use crate::convert::Stack;
use crate::fields::boolean;
use crate::file_set::{FileSet, Files};
use crate::finding::Findings;
use crate::load::{self, Request};
use crate::node::Node;
use crate::{IndexedServices, Outcome, finish, yaml};

/// Marks the optional env files that have content as required, so that the release records them.
pub(super) fn require_present(tree: &mut Node, file_set: &FileSet<'_>) {
    let services = entries_mut(tree, "services");
    let files = services.filter_map(|service| items_mut(&mut service.node, "env_file"));
    for file in files.flatten().filter(|file| is_optional(file)) {
        let path = text(file, "path").unwrap_or_default();
        // The conversion reports a file that cannot be read.
        let content = file_set.optional_file(path, &file.place, "", &Findings::default());
        if content.is_some_and(|bytes| !bytes.is_empty()) {
            set_text(file, "required", "true");
        }
    }
}

impl Application {
    /// Returns each optional env file that `previous` had and this checkout lacks, with the variables
    /// whose values `stack` loses with it.
    pub fn lost_env_files(
        &self,
        request: &Request,
        files: &Files,
        stack: &Stack,
        previous: &ReleaseSource,
    ) -> Outcome<BTreeMap<String, BTreeSet<String>>> {
        let directory = &request.folder.path;
        finish(files, |file_set, _| {
            let mut lost: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
            let ignored = Findings::default();
            let project = load::load(request, file_set, &ignored);
            let services = LazyCell::new(|| IndexedServices::new(&stack.services));
            let recorded = LazyCell::new(|| recorded_files(previous));
            let written = LazyCell::new(|| written_words(previous));
            let may_set = |name: &str| previous.files.is_empty() || written.contains(name);
            for service in entries(&project.tree, "services") {
                let paths = items(&service.node, "env_file")
                    .iter()
                    .filter_map(|file| text(file, "path"));
                let (missing, present): (Vec<&str>, Vec<&str>) =
                    paths.partition(|path| self.lacks(path, request));
                let Some(first_missing) = missing.first() else {
                    continue;
                };
                let old = variables(&self.deployed, &request.name, &service.key);
                let new = variables(&services, &request.name, &service.key);
                let recorded = recorded.get(&service.key);
                let was_read = missing.iter().find(|path| {
                    recorded.is_some_and(|it| self.is_among(&relative(path, directory), it))
                });
                for (name, value) in old {
                    let is_lost = if was_read.is_some() {
                        new.get(name) != Some(&value)
                    } else {
                        // `stack deploy` records no env files. In the same checkout, the variable was
                        // more likely deleted from another file.
                        !new.contains_key(name)
                            && (present.is_empty() || previous.directory != *directory)
                    };
                    if is_lost && !may_set(name) {
                        let shown = relative(was_read.unwrap_or(first_missing), directory);
                        lost.entry(shown).or_default().insert(name.to_owned());
                    }
                }
            }
            lost
        })
    }

    /// Returns whether `files` has `file`, or the environment's counterpart of it.
    fn is_among(&self, file: &str, files: &BTreeSet<String>) -> bool {
        let mut suffixes = self.environment.iter().flat_map(|it| &it.suffixes);
        files.contains(file) || suffixes.any(|suffix| files.contains(&format!("{file}.{suffix}")))
    }
}

fn is_optional(file: &Node) -> bool {
    text(file, "required").and_then(boolean) == Some(false)
}

/// Returns the env files that a release's generated file requires for each service, as relative paths.
fn recorded_files(source: &ReleaseSource) -> BTreeMap<String, BTreeSet<String>> {
    let generated = source.files.iter().filter(|it| it.path == GENERATED_FILE);
    let documents = Vec::from_iter(generated.flat_map(|file| {
        yaml::documents(&file.path, file.content.as_bytes(), &Findings::default())
            .unwrap_or_default()
    }));
    let mut recorded: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for service in documents.iter().flat_map(|it| entries(it, "services")) {
        let paths = items(&service.node, "env_file")
            .iter()
            .filter(|file| !is_optional(file))
            .filter_map(|file| text(file, "path"))
            .map(|path| relative(&path.replace("$$", "$"), &source.directory));
        recorded
            .entry(service.key.clone())
            .or_default()
            .extend(paths);
    }
    recorded
}

fn variables<'a>(
    services: &'a IndexedServices<'_>,
    stack: &str,
    service: &str,
) -> BTreeMap<&'a str, &'a str> {
    services
        .container(stack, service)
        .into_iter()
        .flat_map(|container| &container.env)
        .filter_map(|pair| pair.split_once('='))
        .collect()
}

/// Returns the words of a release's Compose files. They have each variable that those name outside an
/// interpolation.
fn written_words(source: &ReleaseSource) -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    for file in &source.files {
        let content = file.content.replace("${", "$");
        let split = content.split(|char: char| !char.is_alphanumeric() && !"$_.-".contains(char));
        words.extend(split.map(str::to_owned));
    }
    words
}
