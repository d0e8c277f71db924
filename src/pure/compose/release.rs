//! The source that a release keeps: the Compose files as written, and the names of their variables.

use std::collections::BTreeSet;

use swarmr_spec::release::{ReleaseFile, ReleaseSource};
use swarmr_spec::text_file;

use crate::file_set::{Content, Files};
use crate::finding::Findings;
use crate::load::{self, Project, Request, Sources};
use crate::node::{Merging, Node, Value, is_foreign_extension};
use crate::variables::name_of;
use crate::{Outcome, finish, yaml};

/// The variable that replaces the inline `content` of a secret in the files of a release. It is
/// required, so that such a file cannot be deployed by mistake.
pub const REDACTED_VARIABLE: &str = "SWARMR_REDACTED_SECRET";

/// Returns what a release keeps of a request. Env files and the content of secrets are left out.
pub fn release_source(request: &Request, files: &Files) -> Outcome<ReleaseSource> {
    finish(files, |file_set, findings| {
        let (project, sources) = load::load_with_sources(request, file_set, findings);
        kept_source(request, files, &project, &sources)
    })
}

pub(crate) fn kept_source(
    request: &Request,
    files: &Files,
    project: &Project,
    sources: &Sources,
) -> ReleaseSource {
    let mut seen = BTreeSet::new();
    let paths = request.files.iter().chain(&sources.compose_files);
    let mut used = BTreeSet::new();
    let mut kept = Vec::new();
    for path in paths.filter(|path| seen.insert(*path)) {
        let Some(Content::Bytes(bytes)) = files.get(path) else {
            continue;
        };
        let mut documents = yaml::documents(path, bytes, &Findings::default()).unwrap_or_default();
        let content = without_secrets(bytes, &mut documents);
        for document in &documents {
            add_variables(document, &mut used);
        }
        kept.push(content.map(|content| ReleaseFile {
            path: path.clone(),
            content,
            included: !request.files.contains(path),
        }));
    }
    used.retain(|name| request.environment.get(name).is_some() || sources.env_names.contains(name));
    let mut profiles = Vec::from_iter(request.profiles.iter().cloned());
    if profiles.is_empty() {
        profiles.extend(project.variables.list("COMPOSE_PROFILES", ","));
    }
    let kept: Option<Vec<ReleaseFile>> = kept.into_iter().collect();
    ReleaseSource {
        files: kept.unwrap_or_default(),
        directory: request.folder.path.clone(),
        home: request.folder.home.clone(),
        profiles,
        variables: used.into_iter().collect(),
        git: None,
    }
}

/// Returns the variables that the files of `next` use without a value, although `previous` had one.
pub fn lost_variables(previous: &ReleaseSource, next: &ReleaseSource) -> Vec<String> {
    let mut used = BTreeSet::new();
    for file in &next.files {
        let documents = yaml::documents(&file.path, file.content.as_bytes(), &Findings::default());
        for document in documents.unwrap_or_default() {
            add_variables(&document, &mut used);
        }
    }
    used.retain(|name| previous.variables.contains(name) && !next.variables.contains(name));
    Vec::from_iter(used)
}

/// Returns the text of a file. One with inline secrets is regenerated from its `documents`, which loses
/// its comments. Returns `None` if the file cannot be reproduced.
fn without_secrets(bytes: &[u8], documents: &mut [Node]) -> Option<String> {
    let mut has_secrets = false;
    for document in documents.iter_mut() {
        has_secrets |= redact(document);
    }
    if !has_secrets {
        return text_file::decode(bytes).ok();
    }
    if documents.iter().any(has_tag) {
        return None;
    }
    for entries in documents.iter_mut().filter_map(Node::as_map_mut) {
        // Aliases have been expanded, and their anchors may hold the content too.
        entries.retain(|entry| !is_foreign_extension(&entry.key));
    }
    let texts: Vec<String> = documents.iter().map(yaml::write).collect();
    Some(texts.join("---\n"))
}

/// Replaces the inline content of secrets. Returns whether there was any.
fn redact(document: &mut Node) -> bool {
    let secrets = document.get_mut("secrets").and_then(Node::as_map_mut);
    let secrets = secrets.into_iter().flatten();
    let mut has_secrets = false;
    for content in secrets.filter_map(|secret| secret.node.get_mut("content")) {
        if content.as_text().is_some_and(|text| !is_one_variable(text)) {
            let marker =
                format!("${{{REDACTED_VARIABLE}:?a release does not keep the content of secrets}}");
            content.value = Node::text(&content.place, marker).value;
            has_secrets = true;
        }
    }
    has_secrets
}

/// Returns whether a text is one variable without a default, and so reveals nothing.
pub(crate) fn is_one_variable(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('$') else {
        return false;
    };
    let Some(inside) = rest.strip_prefix('{').and_then(|it| it.strip_suffix('}')) else {
        return name_of(rest) == rest;
    };
    let modifier = &inside[name_of(inside).len()..];
    let is_required = modifier.starts_with('?') || modifier.starts_with(":?");
    modifier.is_empty() || (is_required && !modifier.contains('}'))
}

/// Returns whether the content of a secret is the marker that [`redact`] has put in its place.
pub(crate) fn is_redacted(content: &str) -> bool {
    is_one_variable(content) && references(content).any(|name| name == REDACTED_VARIABLE)
}

/// Returns the names of the variables that a text interpolates.
pub(crate) fn references(text: &str) -> impl Iterator<Item = String> {
    let parts = text.split("$$").flat_map(|part| part.split('$').skip(1));
    parts.map(|rest| name_of(rest.strip_prefix('{').unwrap_or(rest)).to_owned())
}

fn has_tag(node: &Node) -> bool {
    node.merging != Merging::Usual
        || match &node.value {
            Value::Null | Value::Text { .. } => false,
            Value::List(items) => items.iter().any(has_tag),
            Value::Map(entries) => entries.iter().any(|entry| has_tag(&entry.node)),
        }
}

/// Adds the variables that a document interpolates, or refers to by name alone.
pub(crate) fn add_variables(document: &Node, names: &mut BTreeSet<String>) {
    for section in document.as_map().into_iter().flatten() {
        if is_foreign_extension(&section.key) {
            continue;
        }
        add_interpolated(&section.node, names);
        for object in section.node.as_map().into_iter().flatten() {
            let build_args = object.node.get("build").and_then(|it| it.get("args"));
            for node in object.node.get("environment").into_iter().chain(build_args) {
                add_bare_names(node, names);
            }
        }
    }
}

fn add_interpolated(node: &Node, names: &mut BTreeSet<String>) {
    match &node.value {
        Value::Null => {}
        Value::Text { text, .. } => names.extend(references(text)),
        Value::List(items) => {
            for item in items {
                add_interpolated(item, names);
            }
        }
        Value::Map(entries) => {
            for entry in entries {
                add_interpolated(&entry.node, names);
            }
        }
    }
}

/// Adds the entries of an `environment` that have no value. That of a secret or config is one name.
fn add_bare_names(node: &Node, names: &mut BTreeSet<String>) {
    match &node.value {
        Value::Text { text, .. } if !text.contains('=') => {
            names.insert(text.clone());
        }
        Value::Null | Value::Text { .. } => {}
        Value::List(items) => {
            for item in items {
                add_bare_names(item, names);
            }
        }
        Value::Map(entries) => {
            let bare = entries.iter().filter(|it| it.node.value == Value::Null);
            names.extend(bare.map(|it| it.key.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Folder, Variables};

    /// The first file is the one that is deployed.
    fn source_of(written: &[(&str, impl AsRef<[u8]>)]) -> ReleaseSource {
        let environment = [("TAG", "v7"), ("UNUSED", "1"), ("BARE", "bare-value")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let request = Request {
            name: "shop".to_owned(),
            files: vec![written[0].0.to_owned()],
            folder: Folder {
                path: "/app".to_owned(),
                home: None,
            },
            env_files: Vec::new(),
            environment: Variables(environment.into()),
            profiles: BTreeSet::new(),
            expands: true,
        };
        let mut files = Files::new();
        for (path, text) in written {
            files.insert((*path).to_owned(), Content::Bytes(text.as_ref().to_vec()));
        }
        loop {
            match release_source(&request, &files) {
                Outcome::Wants(paths) => {
                    files.extend(paths.into_iter().map(|path| (path, Content::Missing)));
                }
                Outcome::Made(source, _) => return source,
                Outcome::Refused(findings) => panic!("{findings:?}"),
            }
        }
    }

    #[test]
    fn compose_files_are_kept_as_written_and_variables_only_by_name() {
        let main = "# The shop.\ninclude: [db/db.yml]\nservices:\n  web:\n    \
                    extends: {file: base.yml, service: base}\n    image: web:${TAG}${NOT_SET:-}\n    \
                    command: echo $$UNUSED\n    env_file: web.env\n    environment: [BARE]\n\
                    secrets:\n  key: {file: key.txt}\n  token: {environment: TOKEN}\n  \
                    inline: {content: '${TOKEN:?}'}\n";
        let source = source_of(&[
            ("compose.yaml", main),
            ("/app/.env", "TOKEN=hidden\nCOMPOSE_PROFILES=debug\n"),
            ("/app/web.env", "A=hidden\n"),
            ("/app/key.txt", "hidden"),
            ("/app/base.yml", "services: {base: {user: app}}\n"),
            ("/app/db/db.yml", "services: {db: {image: $DB}}\n"),
            ("/app/db/.env", "DB=hidden\n"),
        ]);
        let paths = source
            .files
            .iter()
            .map(|it| (it.path.as_str(), it.included));
        assert_eq!(
            Vec::from_iter(paths),
            [
                ("compose.yaml", false),
                ("/app/db/db.yml", true),
                ("/app/base.yml", true)
            ]
        );
        assert_eq!(source.files[0].content, main);
        assert_eq!(source.variables, ["BARE", "DB", "TAG", "TOKEN"]);
        assert_eq!(source.profiles, ["debug"]);
        let stored = format!("{source:?}");
        for value in ["hidden", "v7", "bare-value"] {
            assert!(!stored.contains(value), "{stored}");
        }
    }

    #[test]
    fn a_file_is_kept_as_the_same_text_in_every_encoding() {
        let text = "# Café\nservices: {web: {image: 'web:${TAG}'}}\n";
        let clean = source_of(&[("compose.yaml", text)]);
        assert_eq!(clean.files[0].content, text);
        let marked = format!("\u{feff}{text}");
        let little = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
        for bytes in [marked.as_bytes(), &little, &big] {
            assert_eq!(source_of(&[("compose.yaml", bytes)]), clean);
        }
    }

    #[test]
    fn inline_content_of_secrets_is_not_kept() {
        for secrets in [
            "secrets: {key: {content: hunter2}}",
            "secrets:\n  key:\n    content: |\n      first\n      hunter2\n",
            "secrets: {key: {content: '${NOT_SET:-hunter2}'}}",
            "secrets: {key: {content: '${TAG:?}hunter2${TAG}'}}",
            "x-key: &key hunter2\nsecrets: {key: {content: *key}}",
            "x-key: &key {content: hunter2}\nsecrets: {key: {<<: *key}}",
            "---\nsecrets: {key: {content: hunter2}}",
        ] {
            let file = format!("services: {{web: {{image: 'web:${{TAG}}'}}}}\n{secrets}");
            let source = source_of(&[("compose.yaml", &file)]);
            let kept = &source.files[0].content;
            assert!(!kept.contains("hunter2"), "{kept}");
            assert!(kept.contains(REDACTED_VARIABLE), "{kept}");
            assert!(kept.contains("web:${TAG}"), "{kept}");
        }
    }

    #[test]
    fn file_with_a_secret_and_a_merge_tag_is_dropped() {
        let file = "services: {web: {image: web, ports: !reset []}}\nsecrets: {key: {content: a}}";
        assert_eq!(source_of(&[("compose.yaml", file)]).files, []);
    }
}
