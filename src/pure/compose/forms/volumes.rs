//! Expands a service's `volumes`, whose entries are strings or maps.

use super::Folder;
use super::lists::pairs_to_map;
use crate::finding::Findings;
use crate::node::{Entry, Node, Value};

const PROPAGATIONS: [&str; 6] = [
    "rprivate", "private", "rshared", "shared", "rslave", "slave",
];
/// Volume options that are ignored with a warning. `nocopy` is ignored only on bind mounts.
const IGNORED: [&str; 3] = ["z", "Z", "nocopy"];

pub(super) fn normalize(node: &mut Node, at: &str, folder: &Folder, findings: &Findings) {
    let Value::List(items) = &mut node.value else {
        return;
    };
    items.retain_mut(|item| {
        let expanded = match item
            .as_text()
            .map(|text| short(text, item, at, folder, findings))
        {
            Some(value) => value.map(|value| item.value = value),
            None => long(item, at, folder, findings),
        };
        expanded
            .map_err(|message| findings.error(&item.place, at, message))
            .is_ok()
    });
}

/// Returns the mounts of all services in a file that is not normalized yet.
fn written_mounts(file: &Node) -> impl Iterator<Item = &Node> {
    let services = file
        .get("services")
        .and_then(Node::as_map)
        .into_iter()
        .flatten();
    let lists = services.filter_map(|service| match &service.node.get("volumes")?.value {
        Value::List(mounts) => Some(mounts),
        _ => None,
    });
    lists.flatten()
}

/// Returns the sources of the bind mounts that have the long syntax.
pub(crate) fn long_mounts(file: &Node) -> impl Iterator<Item = &str> {
    written_mounts(file)
        .filter(|mount| mount.get("type").and_then(Node::as_text) == Some("bind"))
        .filter_map(|mount| mount.get("source")?.as_text())
}

/// Returns the relative sources of the bind mounts.
pub(crate) fn relative_mounts(file: &Node) -> impl Iterator<Item = &str> {
    written_mounts(file).filter_map(|mount| match mount.as_text() {
        Some(text) => text
            .split(':')
            .next()
            .filter(|source| source.starts_with('.')),
        None if mount.get("type")?.as_text() != Some("bind") => None,
        None => mount
            .get("source")?
            .as_text()
            .filter(|source| !source.starts_with(['/', '~'])),
    })
}

fn long(node: &mut Node, at: &str, folder: &Folder, findings: &Findings) -> Result<(), String> {
    if node.get("type").and_then(Node::as_text) == Some("bind") {
        refuse_windows_path(
            node.get("source")
                .and_then(Node::as_text)
                .unwrap_or_default(),
        )?;
        folder.resolve(node.get_mut("source"));
    }
    if let Some(labels) = node.get_mut("volume").and_then(|it| it.get_mut("labels")) {
        pairs_to_map(labels, at, findings);
    }
    Ok(())
}

/// Rejects a Windows path such as `C:\data`, `C:/data` or `\\server\share`.
fn refuse_windows_path(text: &str) -> Result<(), String> {
    match text.as_bytes() {
        [b'a'..=b'z' | b'A'..=b'Z', b':', b'\\' | b'/', ..] | [b'\\', b'\\', ..] => Err(format!(
            "{text:?} has a Windows path, but nodes run Linux: use the path on the node"
        )),
        _ => Ok(()),
    }
}

/// Expands `[SOURCE:]TARGET[:OPTION,…]`. A source that starts with a slash, a dot or a tilde is a
/// host path.
fn short(
    text: &str,
    node: &Node,
    at: &str,
    folder: &Folder,
    findings: &Findings,
) -> Result<Value, String> {
    let entry = |key: &str, text: &str| Entry::new(key, Node::text(&node.place, text));
    let yes = |key: &str| Entry::new(key, Node::plain(&node.place, "true"));
    let group =
        |key: &str, inner: Entry| Entry::new(key, Node::new(&node.place, Value::Map(vec![inner])));
    let parts: Vec<&str> = text.split(':').collect();
    // `c:/data` without a further path is not a Windows path: it mounts the volume `c` at `/data`.
    if text.contains('\\') || parts.get(2).is_some_and(|it| it.starts_with('/')) {
        refuse_windows_path(text)?;
    }
    let (source, target, options) = match parts.as_slice() {
        [target] => ("", *target, ""),
        ["", ..] => {
            return Err(format!(
                "the volume {text:?} has an empty source; is a variable not set?"
            ));
        }
        [source, target] => (*source, *target, ""),
        [source, target, options] => (*source, *target, *options),
        _ => {
            return Err(format!(
                "invalid volume {text:?}: expected [SOURCE:]TARGET[:OPTION,...]"
            ));
        }
    };
    let is_path = source.starts_with(['/', '.', '~']);
    let mut entries = vec![entry("type", if is_path { "bind" } else { "volume" })];
    if is_path {
        entries.push(entry("source", &folder.absolute(source)));
    } else if !source.is_empty() {
        entries.push(entry("source", source));
    }
    entries.push(entry("target", target));
    // If options conflict, the last one wins.
    let mut read_only = false;
    let mut settings = None;
    for option in options.split(',').filter(|option| !option.is_empty()) {
        let is_propagation = PROPAGATIONS.contains(&option);
        match option {
            "ro" | "rw" => read_only = option == "ro",
            "nocopy" if !is_path => settings = Some(group("volume", yes("nocopy"))),
            _ if is_propagation && is_path => {
                settings = Some(group("bind", entry("propagation", option)))
            }
            // These are for macOS.
            "cached" | "delegated" | "consistent" => {}
            // The engine labels its own volumes for SELinux.
            "z" | "Z" if !is_path => {}
            _ if is_propagation || IGNORED.contains(&option) => {
                let message = format!("option {option} of volume {text:?} is ignored");
                let kind = format!("volume option {}", option.to_ascii_lowercase());
                findings.warn_of_kind(&node.place, at, &kind, None, message);
            }
            _ => {
                return Err(format!(
                    "volume {text:?} has the unknown option {option:?}: expected ro, rw, nocopy or one of {}",
                    PROPAGATIONS.join(", ")
                ));
            }
        }
    }
    entries.extend(read_only.then(|| yes("read_only")));
    entries.extend(settings);
    Ok(Value::Map(entries))
}
