//! Expands the short syntax of `build`.

use super::lists::pairs_to_map;
use super::{Context, Folder, each, text_to_map};
use crate::node::{Entry, Merging, Node, Value};

/// Returns whether a build context is a URL instead of a directory.
pub fn is_remote_context(context: &str) -> bool {
    context.contains("://") || context.starts_with("git@") || context.starts_with("github.com/")
}

/// Leaves invalid values as they are, because they are an error only if the image is built.
pub(super) fn normalize(build: &mut Node, at: &str, context: &Context<'_>) {
    text_to_map(build, "context");
    let is_path = |node: &Node| {
        let is_known = context.is_interpolated || !node.has_dollar();
        is_known && !node.as_text().is_some_and(is_remote_context)
    };
    context
        .folder
        .resolve(build.get_mut("context").filter(|it| is_path(it)));
    for key in ["additional_contexts", "args", "labels", "ssh"] {
        if let Some(pairs) = build.get_mut(key).filter(|it| has_pairs(it)) {
            pairs_to_map(pairs, at, context.findings);
        }
    }
    for key in ["additional_contexts", "ssh"] {
        let entries = build.get_mut(key).and_then(Node::as_map_mut);
        for entry in entries.into_iter().flatten() {
            let text = entry.node.as_text().unwrap_or_default();
            if is_path(&entry.node) && !text.is_empty() && !text.starts_with("service:") {
                context.folder.resolve(Some(&mut entry.node));
            }
        }
    }
    if let Some(secrets) = build.get_mut("secrets") {
        each(secrets, |item| text_to_map(item, "source"));
    }
}

fn has_pairs(node: &Node) -> bool {
    match &node.value {
        Value::Map(_) => true,
        Value::List(items) => items.iter().all(|it| it.as_text().is_some()),
        Value::Null | Value::Text { .. } => false,
    }
}

/// Makes `folder` the context of the builds that have none. This must follow merging, or the default
/// of a later file would replace the context of an earlier one.
pub(crate) fn add_default_contexts(file: &mut Node, folder: &Folder) {
    let services = file.get_mut("services").and_then(Node::as_map_mut);
    for service in services.into_iter().flatten() {
        let Some(build) = service.node.get_mut("build") else {
            continue;
        };
        let is_set = |it: &Node| it.value != Value::Null && it.merging != Merging::Reset;
        if build.get("context").is_some_and(is_set) {
            continue;
        }
        build.take("context");
        let default = Node::text(&build.place, &folder.path);
        if let Some(entries) = build.as_map_mut() {
            entries.insert(0, Entry::new("context", default));
        }
    }
}
