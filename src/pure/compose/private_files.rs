//! The files in which a project keeps values that must not reach its images.

use std::collections::BTreeSet;

use crate::file_set::Files;
use crate::finding::Findings;
use crate::load::{self, Request};
use crate::node::{Node, Value};
use crate::{Outcome, finish};

/// The paths of a project's private files, which need not exist.
#[derive(Debug, Clone, Default)]
pub struct PrivateFiles {
    pub compose_files: BTreeSet<String>,
    /// Env files, the files of secrets, and SSH keys.
    pub secrets: BTreeSet<String>,
    /// The sources of bind mounts, which may have keys.
    pub mounted: BTreeSet<String>,
}

/// Finds the private files of all profiles, despite mistakes in the Compose files.
pub fn private_files(request: &Request, files: &Files) -> Outcome<PrivateFiles> {
    finish(files, |file_set, _| {
        let mut request = request.clone();
        request.profiles.insert("*".to_owned());
        let (project, sources) = load::load_with_sources(&request, file_set, &Findings::default());
        let secrets = children(project.tree.get("secrets")).into_iter();
        let mut named = Vec::from_iter(secrets.filter_map(|secret| secret.get("file")));
        let mut mounted = BTreeSet::new();
        for service in children(project.tree.get("services")) {
            let mounts = children(service.get("volumes")).into_iter();
            let sources = mounts.filter_map(|mount| mount.get("source")?.as_text());
            mounted.extend(sources.filter(|it| it.starts_with('/')).map(str::to_owned));
            let env_files = children(service.get("env_file")).into_iter();
            named.extend(env_files.filter_map(|file| file.get("path")));
            named.extend(children(service.get("build").and_then(|it| it.get("ssh"))));
        }
        let named = named
            .into_iter()
            .filter_map(Node::as_text)
            .map(str::to_owned);
        PrivateFiles {
            compose_files: sources.compose_files.into_iter().collect(),
            secrets: named.chain(sources.env_files).collect(),
            mounted,
        }
    })
}

/// Returns the items of a list, or the values of a map.
fn children(node: Option<&Node>) -> Vec<&Node> {
    match node.map(|node| &node.value) {
        Some(Value::List(items)) => items.iter().collect(),
        Some(Value::Map(entries)) => entries.iter().map(|entry| &entry.node).collect(),
        _ => Vec::new(),
    }
}
