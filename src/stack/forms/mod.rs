//! The short forms of the Compose Specification written out, so that merging and reading know one
//! form of each key. Paths become absolute here, for only here is known whose file they stand in.

mod lists;
mod paths;
mod ports;
mod volumes;

use super::finding::Findings;
use super::node::{Entry, Merging, Node, Value, path};
use crate::spec::parse;
use lists::{hosts_to_list, list_to_map, names_to_map, one_to_list, pairs_to_map, words_to_list};

pub use paths::Folder;

/// Writes a whole file out; `folder` is where its relative paths begin.
pub(super) fn write_out(file: &mut Node, folder: &Folder, findings: &Findings) {
    for (section, written) in [
        (
            "services",
            service as fn(&mut Node, &str, &Folder, &Findings),
        ),
        ("networks", resource),
        ("volumes", resource),
        ("secrets", resource),
        ("configs", resource),
    ] {
        let Some(found) = file.get_mut(section) else {
            continue;
        };
        for entry in found.as_map_mut().into_iter().flatten() {
            written(
                &mut entry.node,
                &path(section, &entry.key),
                folder,
                findings,
            );
        }
    }
}

fn service(service: &mut Node, at: &str, folder: &Folder, findings: &Findings) {
    for entry in service.as_map_mut().into_iter().flatten() {
        let at = path(at, &entry.key);
        let node = &mut entry.node;
        match entry.key.as_str() {
            "environment" | "labels" | "annotations" | "sysctls" => {
                pairs_to_map(node, &at, findings)
            }
            "extra_hosts" => hosts_to_list(node),
            "dns" | "dns_search" | "dns_opt" | "tmpfs" | "profiles" => one_to_list(node),
            "label_file" => {
                one_to_list(node);
                each(node, |item| folder.resolve(Some(item)));
            }
            "command" | "entrypoint" => words_to_list(node, &at, findings),
            "networks" => names_to_map(node, &at, findings),
            "depends_on" => list_to_map(node, &at, findings, |place| {
                let condition = Node::text(place, "service_started");
                Node::new(place, Value::Map(vec![Entry::new("condition", condition)]))
            }),
            "env_file" => {
                one_to_list(node);
                each(node, |item| text_to_map(item, "path"));
                each(node, |item| folder.resolve(item.get_mut("path")));
            }
            "security_opt" => each(node, |item| profile(item, folder)),
            "secrets" | "configs" => each(node, |item| text_to_map(item, "source")),
            "ports" => ports::write_out(node, &at, findings),
            "volumes" => volumes::write_out(node, &at, folder, findings),
            "devices" => each(node, device),
            "healthcheck" => {
                if let Some(test) = node.get_mut("test").filter(|test| test.as_text().is_some()) {
                    one_to_list(test);
                    let place = test.place.clone();
                    if let Value::List(words) = &mut test.value {
                        words.insert(0, Node::text(&place, "CMD-SHELL"));
                    }
                }
            }
            "deploy" => {
                if let Some(labels) = node.get_mut("labels") {
                    pairs_to_map(labels, &path(&at, "labels"), findings);
                }
            }
            _ => {}
        }
    }
}

/// A network, volume, secret or config.
fn resource(resource: &mut Node, at: &str, folder: &Folder, findings: &Findings) {
    if matches!(resource.value, Value::Null) && resource.merging == Merging::Usual {
        resource.value = Value::Map(Vec::new());
    }
    if let Some(labels) = resource.get_mut("labels") {
        pairs_to_map(labels, &path(at, "labels"), findings);
    }
    folder.resolve(resource.get_mut("file"));
    // `external: {name: x}` is how former versions wrote `external: true` and `name: x`.
    let name = resource.get_mut("external").and_then(|external| {
        let name = external.take("name")?;
        external.value = Node::plain(&external.place, "true").value;
        Some(name)
    });
    if let (Some(name), Some(entries)) = (name, resource.as_map_mut()) {
        entries.push(Entry::new("name", name));
    }
}

fn each(node: &mut Node, change: impl Fn(&mut Node)) {
    if let Value::List(items) = &mut node.value {
        items.iter_mut().for_each(change);
    }
}

/// A text alone is the value of `key`.
fn text_to_map(node: &mut Node, key: &str) {
    if node.as_text().is_some() {
        let text = node.clone();
        node.value = Value::Map(vec![Entry::new(key, text)]);
    }
}

/// `/dev/a:/dev/b:rwm`.
fn device(node: &mut Node) {
    let Some(text) = node.as_text() else { return };
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match parts.as_slice() {
        [source] => (*source, *source, "rwm"),
        [source, target] if target.starts_with('/') => (*source, *target, "rwm"),
        [source, permissions] => (*source, *source, *permissions),
        [source, target, permissions, ..] => (*source, *target, *permissions),
        [] => return,
    };
    let entry = |key: &str, text: &str| Entry::new(key, Node::text(&node.place, text));
    node.value = Value::Map(vec![
        entry("source", source),
        entry("target", target),
        entry("permissions", permissions),
    ]);
}

/// Makes the path absolute that a profile of seccomp is read from.
fn profile(option: &mut Node, folder: &Folder) {
    if let Value::Text { text, .. } = &mut option.value
        && let Some(file) = parse::seccomp_file(text)
    {
        *text = format!("seccomp={}", folder.absolute(file));
    }
}
