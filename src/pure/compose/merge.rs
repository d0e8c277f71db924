//! The merge rules of the Compose Specification: maps are merged by key, lists are appended without
//! duplicates, and commands and health check tests are replaced.
//!
//! A layer is one file's version of a value. All layers are merged in one pass, so the cost is not
//! proportional to their number times their size.

use std::collections::BTreeMap;

use swarmr_spec::routing::parse_address;

use crate::finding::Findings;
use crate::node::{Entry, Merging, Node, Value, path};
use crate::yaml;

/// The position of a whole file. A position is a key path in which `*` stands for user-defined
/// names.
pub(crate) const FILE: &str = "";
/// The position of a service.
pub(crate) const SERVICE: &str = "services.*";

/// Lists whose later version replaces the earlier one.
const REPLACED: [&str; 4] = ["command", "entrypoint", "snapshot_command", "test"];
/// Maps in which a name without a value replaces an earlier value.
const PAIRS: [&str; 5] = ["annotations", "args", "environment", "labels", "sysctls"];

/// Merges layers whose short syntax is already expanded. Later layers take precedence. Returns
/// `None` if there are no layers.
pub(crate) fn merge(layers: Vec<Node>, position: &str) -> Option<Node> {
    let is_tagged = layers.iter().any(|it| it.merging != Merging::Usual);
    let mut layers = effective(layers, position);
    let mut merged = if layers.len() == 1 {
        layers.pop()?
    } else {
        let place = layers.first()?.place.clone();
        let mut entries = Vec::new();
        let mut items = Vec::new();
        let mut is_map = false;
        for layer in layers {
            is_map = layer.as_map().is_some();
            match layer.value {
                Value::Map(own) => entries.extend(own),
                Value::List(own) => items.extend(own),
                Value::Null | Value::Text { .. } => {}
            }
        }
        let value = if is_map {
            Value::Map(merge_entries(entries, position))
        } else {
            Value::List(merge_items(items, position))
        };
        Node::new(&place, value)
    };
    // The result may be merged again as a layer. A `!reset` or `!override` tag must then also
    // discard the earlier layers of that merge.
    if is_tagged && merged.merging == Merging::Usual {
        merged.merging = Merging::Override;
    }
    Some(merged)
}

/// Removes the keys whose merged value is tagged `!reset`.
pub(crate) fn remove_reset_keys(node: &mut Node) {
    match &mut node.value {
        Value::Map(entries) => {
            entries.retain(|entry| entry.node.merging != Merging::Reset);
            entries
                .iter_mut()
                .for_each(|entry| remove_reset_keys(&mut entry.node));
        }
        Value::List(items) => items.iter_mut().for_each(remove_reset_keys),
        Value::Null | Value::Text { .. } => {}
    }
}

/// Removes duplicates from a service's list `key` within a single file, keeping the last, as
/// merging does. Warns if the duplicates differ, because that is probably a mistake.
pub(crate) fn remove_duplicates(list: &mut Node, key: &str, at: &str, findings: &Findings) {
    let Value::List(items) = &mut list.value else {
        return;
    };
    for mut same in grouped(std::mem::take(items), |item| identity(item, key)) {
        let Some(last) = same.pop() else { continue };
        for earlier in same {
            if yaml::write(&earlier) != yaml::write(&last) {
                let message = format!("it replaces the entry on line {}", earlier.place.line);
                findings.warn(&last.place, at, message);
            }
        }
        items.push(last);
    }
}

/// Returns the layers that are not replaced by a later layer. If several remain, they are all maps
/// or all lists.
fn effective(layers: Vec<Node>, position: &str) -> Vec<Node> {
    let mut parts = position.rsplit('.');
    let key = parts.next().unwrap_or_default();
    let parent = parts.next();
    let is_replaced = REPLACED.contains(&key);
    let null_counts = is_replaced || parent.is_some_and(|it| PAIRS.contains(&it));
    let mut kept: Vec<Node> = Vec::new();
    for layer in layers {
        if let Some(below) = kept.last() {
            let adds = match (&below.value, &layer.value) {
                _ if layer.merging != Merging::Usual => false,
                // A key without a value, as in `networks: {a: }`, leaves the earlier value
                // unchanged.
                (_, Value::Null) if !null_counts => continue,
                _ if below.merging == Merging::Reset => false,
                (Value::Map(_), Value::Map(_)) => {
                    position != "services.*.logging" || keeps_driver(&kept, &layer)
                }
                (Value::List(_), Value::List(_)) => !is_replaced,
                _ => false,
            };
            if !adds {
                kept.clear();
            }
        }
        kept.push(layer);
    }
    kept
}

/// Returns whether `layer` keeps the log driver of the earlier layers. If it does not, their
/// options are discarded, because options are specific to a driver.
fn keeps_driver(below: &[Node], layer: &Node) -> bool {
    fn driver(logging: &Node) -> Option<&str> {
        logging.get("driver")?.as_text()
    }
    driver(layer).is_none_or(|new| {
        below
            .iter()
            .rev()
            .find_map(driver)
            .is_none_or(|old| old == new)
    })
}

fn merge_entries(entries: Vec<Entry>, position: &str) -> Vec<Entry> {
    let is_section = !position.is_empty() && !position.contains('.');
    let has_names = is_section || PAIRS.iter().any(|key| position.ends_with(key));
    let groups = grouped(entries, |entry| entry.key.clone()).into_iter();
    let merged = groups.filter_map(|same| {
        let (key, place) = same.first().map(|it| (it.key.clone(), it.place.clone()))?;
        let position = path(position, if has_names { "*" } else { &key });
        let node = merge(same.into_iter().map(|it| it.node).collect(), &position)?;
        Some(Entry { key, place, node })
    });
    merged.collect()
}

fn merge_items(items: Vec<Node>, position: &str) -> Vec<Node> {
    let key = position.rsplit('.').next().unwrap_or_default();
    let are_routes = position == "services.*.x-swarmr.routes"
        || (key == "routes" && position.starts_with("x-swarmr."));
    let groups = grouped(items, |item| {
        if are_routes {
            route_address(item).unwrap_or_else(|| yaml::write(item))
        } else {
            identity(item, key)
        }
    });
    let merged = groups.into_iter().filter_map(|mut same| match position {
        "networks.*.ipam.config" => merge(same, &path(position, "*")),
        _ => same.pop(),
    });
    merged.collect()
}

/// Groups items by key, in the order in which the keys first occur.
fn grouped<T>(items: Vec<T>, key: impl Fn(&T) -> String) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut index = BTreeMap::new();
    for item in items {
        let position = *index.entry(key(&item)).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}

/// Returns the host and path of a route in short or long form, if they are valid.
fn route_address(route: &Node) -> Option<String> {
    let part = |name: &str| route.get(name).and_then(Node::as_text);
    let address = match route.as_text() {
        Some(text) => text.split(['=', ',']).next()?.to_owned(),
        None => format!("{}{}", part("host")?, part("path").unwrap_or_default()),
    };
    parse_address(&address).ok()
}

/// Returns the identity by which items of the list `key` are deduplicated.
fn identity(item: &Node, key: &str) -> String {
    let part = |name: &str| {
        let text = item.get(name).and_then(Node::as_text);
        text.filter(|text| !text.is_empty())
    };
    let file = |directory: &str| {
        let target = part("target").or_else(|| part("source"))?;
        Some(match target.strip_prefix('/') {
            Some(_) => target.to_owned(),
            None => format!("{directory}/{target}"),
        })
    };
    let identity = match key {
        "ports" => part("target").map(|target| {
            let address = part("host_ip").unwrap_or("0.0.0.0");
            let published = part("published").unwrap_or_default();
            let protocol = part("protocol").unwrap_or("tcp");
            format!("{address} {published} {target} {protocol}")
        }),
        "volumes" => part("target").map(|it| it.trim_end_matches('/').to_owned()),
        "secrets" => file("/run/secrets"),
        "configs" | "devices" => file(""),
        "env_file" => part("path").map(str::to_owned),
        "config" => part("subnet").map(str::to_owned),
        "tmpfs" => item
            .as_text()
            .and_then(|it| it.split(':').next())
            .map(str::to_owned),
        "env_secrets" | "env_configs" | "named_ports" => item
            .as_text()
            .and_then(|it| it.split('=').next())
            .map(str::to_owned),
        _ => item.as_text().map(str::to_owned),
    };
    identity.unwrap_or_else(|| yaml::write(item))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::yaml::{read, write};

    fn merged(base: &str, overlay: &str) -> String {
        let layers = [base, overlay].map(|text| read("f", text.as_bytes()).unwrap());
        let mut tree = merge(layers.into(), "services").unwrap();
        remove_reset_keys(&mut tree);
        write(&tree)
    }

    #[test]
    fn maps_and_lists_are_merged_and_commands_are_replaced() {
        let base = "s:\n  command: [a, b]\n  dns: [x]\n  ports: [{target: 80, published: 1}]\n  e: {A: 1}\n";
        let overlay = "s:\n  command: [c]\n  dns: [y, x]\n  ports: [{target: 80, published: 1, mode: host}, \
                    {target: 81}]\n  e: {B: 2}\n  more:\n";
        let expected = "s:\n  command:\n    - c\n  dns:\n    - x\n    - y\n  ports:\n    - target: 80\n      \
                        published: 1\n      mode: host\n    - target: 81\n  e:\n    A: 1\n    B: 2\n  more: null\n";
        assert_eq!(merged(base, overlay), expected);
    }

    #[test]
    fn reset_and_override_tags_remove_and_replace_values() {
        let base = "s:\n  ports: [a, b]\n  dns: [x]\n  user: me\n";
        let overlay =
            "s:\n  ports: !reset []\n  dns: !override [y]\n  user: !reset\n  tty: !reset null\n";
        assert_eq!(merged(base, overlay), "s:\n  dns:\n    - y\n");
    }

    #[test]
    fn subnets_are_merged_by_address() {
        let layers = ["gateway: g", "ip_range: r"].map(|key| {
            let text = format!("n: {{ipam: {{config: [{{subnet: s, {key}}}]}}}}");
            read("f", text.as_bytes()).unwrap()
        });
        let merged = write(&merge(layers.into(), "networks").unwrap());
        assert!(
            merged.ends_with("- subnet: s\n        gateway: g\n        ip_range: r\n"),
            "{merged}"
        );
    }

    #[test]
    fn changing_the_log_driver_drops_its_options() {
        let base = "s:\n  logging: {driver: a, options: {x: 1}}\n";
        let other = merged(base, "s:\n  logging: {driver: b}\n");
        assert_eq!(other, "s:\n  logging:\n    driver: b\n");
        let same = merged(base, "s:\n  logging: {options: {z: 2}}\n");
        assert!(same.contains("x: 1") && same.contains("z: 2"), "{same}");
    }
}
