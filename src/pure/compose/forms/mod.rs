//! Expands the short syntax of the Compose Specification, so that merging and conversion see one
//! form of each key. Paths become absolute here, because later stages do not know their source
//! file.

mod build;
mod lists;
mod paths;
mod ports;
mod volumes;

use swarmr_spec::parse;

use crate::finding::Findings;
use crate::merge::remove_duplicates;
use crate::node::{Entry, Merging, Node, Value, path};
use lists::{hosts_to_list, list_to_map, names_to_map, pairs_to_map, words_to_list};

pub(crate) use build::add_default_contexts;
pub use build::is_remote_context;
pub(crate) use lists::one_to_list;
pub use paths::Folder;
pub(crate) use volumes::{long_mounts, relative_mounts};

/// Keys whose short syntax cannot be parsed before interpolation.
const PARSED: [&str; 11] = [
    "command",
    "devices",
    "entrypoint",
    "env_file",
    "label_file",
    "ports",
    "post_start",
    "pre_start",
    "pre_stop",
    "security_opt",
    "volumes",
];
/// Keys of lists from which duplicates are removed.
const UNIQUE: [&str; 10] = [
    "configs",
    "devices",
    "dns",
    "dns_opt",
    "dns_search",
    "env_file",
    "ports",
    "secrets",
    "tmpfs",
    "volumes",
];

/// The context for expanding one file.
struct Context<'a> {
    /// The base directory of relative paths.
    folder: &'a Folder,
    is_interpolated: bool,
    findings: &'a Findings,
    /// How many more ports the ranges may expand to.
    ports_left: usize,
}

/// Expands the short syntax in a whole file. `folder` is the base of its relative paths.
pub(crate) fn normalize(
    file: &mut Node,
    folder: &Folder,
    is_interpolated: bool,
    findings: &Findings,
) {
    let mut context = Context {
        folder,
        is_interpolated,
        findings,
        ports_left: ports::MAX_PORTS,
    };
    for section in ["services", "networks", "volumes", "secrets", "configs"] {
        let entries = file.get_mut(section).and_then(Node::as_map_mut);
        for entry in entries.into_iter().flatten() {
            let at = path(section, &entry.key);
            match section {
                "services" => service(&mut entry.node, &at, &mut context),
                _ => resource(&mut entry.node, &at, &context),
            }
        }
    }
}

fn service(service: &mut Node, at: &str, context: &mut Context<'_>) {
    let folder = context.folder;
    let findings = context.findings;
    for entry in service.as_map_mut().into_iter().flatten() {
        let at = path(at, &entry.key);
        let key = entry.key.as_str();
        let node = &mut entry.node;
        if ["env_file", "label_file"].contains(&key) {
            one_to_list(node);
        }
        if !context.is_interpolated && PARSED.contains(&key) && node.has_dollar() {
            continue;
        }
        match key {
            "environment" | "labels" | "annotations" | "sysctls" => {
                pairs_to_map(node, &at, findings)
            }
            "build" => build::normalize(node, &at, context),
            "extra_hosts" => hosts_to_list(node),
            "dns" | "dns_search" | "dns_opt" | "tmpfs" | "profiles" => one_to_list(node),
            "label_file" => each(node, |item| folder.resolve(Some(item))),
            "command" | "entrypoint" => words_to_list(node, &at, findings),
            "pre_start" | "post_start" | "pre_stop" => each(node, |hook| {
                if let Some(command) = hook.get_mut("command") {
                    words_to_list(command, &at, findings);
                }
                if let Some(environment) = hook.get_mut("environment") {
                    pairs_to_map(environment, &at, findings);
                }
            }),
            "networks" => names_to_map(node, &at, findings),
            "depends_on" => list_to_map(node, &at, findings, |place| {
                // Both replace what an earlier file says about this dependency.
                let condition = Entry::new("condition", Node::text(place, "service_started"));
                let required = Entry::new("required", Node::plain(place, "true"));
                Node::new(place, Value::Map(vec![condition, required]))
            }),
            "env_file" => {
                each(node, |item| text_to_map(item, "path"));
                each(node, |item| folder.resolve(item.get_mut("path")));
            }
            "security_opt" => each(node, |item| profile(item, folder)),
            "secrets" | "configs" => each(node, |item| text_to_map(item, "source")),
            "ports" => ports::normalize(node, &at, &mut context.ports_left, findings),
            "volumes" => volumes::normalize(node, &at, folder, findings),
            "devices" => each(node, |item| device(item, &at, findings)),
            "ulimits" => {
                for entry in node.as_map_mut().into_iter().flatten() {
                    if entry.node.as_text().is_some() {
                        let limit = Node::new(&entry.node.place, entry.node.value.clone());
                        let both = ["soft", "hard"].map(|key| Entry::new(key, limit.clone()));
                        entry.node.value = Value::Map(both.into());
                    }
                }
            }
            "gpus" => device_options(node, &at, findings),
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
                let mut keys = ["resources", "reservations", "devices"].into_iter();
                if let Some(devices) = keys.try_fold(&mut *node, |it, key| it.get_mut(key)) {
                    device_options(devices, &at, findings);
                }
            }
            _ => {}
        }
        if UNIQUE.contains(&key) {
            remove_duplicates(node, key, &at, findings);
        }
    }
}

/// Expands the short syntax in a top-level network, volume, secret or config.
fn resource(resource: &mut Node, at: &str, context: &Context<'_>) {
    let findings = context.findings;
    if matches!(resource.value, Value::Null) && resource.merging == Merging::Usual {
        resource.value = Value::Map(Vec::new());
    }
    if let Some(labels) = resource.get_mut("labels") {
        pairs_to_map(labels, &path(at, "labels"), findings);
    }
    let file = resource.get_mut("file");
    context
        .folder
        .resolve(file.filter(|it| context.is_interpolated || !it.has_dollar()));
    // `external: {name: x}` is the legacy form of `external: true` with `name: x`.
    let name = resource.get_mut("external").and_then(|external| {
        let name = external.take("name")?;
        external.value = Node::plain(&external.place, "true").value;
        Some(name)
    });
    let Some(name) = name else { return };
    if let Some(own) = resource.get("name") {
        if own.as_text() != name.as_text() {
            let message = "external.name is ignored, because \"name\" differs from it";
            findings.warn(&name.place, at, message);
        }
    } else if let Some(entries) = resource.as_map_mut() {
        entries.push(Entry::new("name", name));
    }
}

fn device_options(requests: &mut Node, at: &str, findings: &Findings) {
    each(requests, |request| {
        if let Some(options) = request.get_mut("options") {
            pairs_to_map(options, at, findings);
        }
    });
}

fn each(node: &mut Node, change: impl Fn(&mut Node)) {
    if let Value::List(items) = &mut node.value {
        items.iter_mut().for_each(change);
    }
}

/// Wraps a string in a map, as the value of `key`.
pub(crate) fn text_to_map(node: &mut Node, key: &str) {
    if node.as_text().is_some() {
        let text = node.clone();
        node.value = Value::Map(vec![Entry::new(key, text)]);
    }
}

/// Expands a device string such as `/dev/a:/dev/b:rwm`, or a CDI name, to a map.
fn device(node: &mut Node, at: &str, findings: &Findings) {
    let Some(text) = node.as_text() else { return };
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match parts.as_slice() {
        _ if is_cdi_name(text) => (text, text, "rwm"),
        [source] => (*source, *source, "rwm"),
        [source, target] if target.starts_with('/') => (*source, *target, "rwm"),
        [source, permissions] => (*source, *source, *permissions),
        [source, target, permissions] => (*source, *target, *permissions),
        _ => {
            let message = format!("invalid device {text:?}: expected PATH[:TARGET][:PERMISSIONS]");
            findings.error(&node.place, at, message);
            (parts[0], parts[0], "rwm")
        }
    };
    let entry = |key: &str, text: &str| Entry::new(key, Node::text(&node.place, text));
    node.value = Value::Map(vec![
        entry("source", source),
        entry("target", target),
        entry("permissions", permissions),
    ]);
}

/// Returns whether `text` is a CDI (Container Device Interface) name: `VENDOR/CLASS=NAME`, as in
/// `nvidia.com/gpu=all`.
pub(crate) fn is_cdi_name(text: &str) -> bool {
    let kind = text.split_once('=').filter(|(_, name)| !name.is_empty());
    let parts = kind.and_then(|(kind, _)| kind.split_once('/'));
    parts.is_some_and(|(vendor, class)| !vendor.is_empty() && !class.is_empty())
}

/// Makes the path of a seccomp profile absolute.
fn profile(option: &mut Node, folder: &Folder) {
    if let Value::Text { text, .. } = &mut option.value
        && let Some(file) = parse::seccomp_file(text)
    {
        *text = format!("seccomp={}", folder.absolute(file));
    }
}
