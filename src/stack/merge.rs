//! One file over another, by the rules of the Compose Specification: maps grow, lists grow but hold
//! each thing once, commands and tests are replaced whole.

use std::collections::BTreeMap;

use super::node::{Merging, Node, Value, path};

/// Lists whose later version takes the place of the former one.
const REPLACED: [&str; 3] = ["command", "entrypoint", "test"];

/// Puts `over` onto `under`; both are written out.
pub(super) fn merge(under: &mut Node, over: Node) {
    at(under, over, "");
}

/// Takes away what `!reset` asked to, where nothing was below it.
pub(super) fn clean(node: &mut Node) {
    match &mut node.value {
        Value::Map(entries) => {
            entries.retain(|entry| entry.node.merging != Merging::Reset);
            entries.iter_mut().for_each(|entry| clean(&mut entry.node));
        }
        Value::List(items) => items.iter_mut().for_each(clean),
        Value::Null | Value::Text { .. } => {}
    }
}

fn at(under: &mut Node, over: Node, place: &str) {
    if over.merging != Merging::Usual {
        *under = over;
        return;
    }
    match (&mut under.value, over.value) {
        (Value::Map(entries), Value::Map(others)) => {
            // Another driver has other options.
            if place.ends_with(".logging") && others.iter().any(|it| it.key == "driver") {
                let driver = |all: &[super::node::Entry]| {
                    let found = all.iter().find(|it| it.key == "driver");
                    found.and_then(|it| it.node.as_text().map(str::to_owned))
                };
                if driver(entries) != driver(&others) {
                    *entries = others;
                    return;
                }
            }
            let index: BTreeMap<String, usize> =
                entries.iter().map(|it| it.key.clone()).zip(0..).collect();
            for other in others {
                match index.get(&other.key) {
                    Some(found) => at(
                        &mut entries[*found].node,
                        other.node,
                        &path(place, &other.key),
                    ),
                    None => entries.push(other),
                }
            }
        }
        (Value::List(items), Value::List(others)) => {
            let key = place.rsplit('.').next().unwrap_or_default();
            if REPLACED.contains(&key) {
                *items = others;
                return;
            }
            let mut index: BTreeMap<String, usize> =
                items.iter().map(|it| identity(it, key)).zip(0..).collect();
            for other in others {
                let position = *index.entry(identity(&other, key)).or_insert(items.len());
                match items.get_mut(position) {
                    Some(item) => *item = other,
                    None => items.push(other),
                }
            }
        }
        // A key that is only named says nothing new: `networks: {a: }`.
        (_, Value::Null) => {}
        (value, other) => {
            *value = other;
            under.place = over.place;
        }
    }
}

/// What makes two items of a list the same thing.
fn identity(item: &Node, key: &str) -> String {
    let part = |name: &str| item.get(name).and_then(Node::as_text).unwrap_or_default();
    match key {
        "ports" => format!(
            "{} {} {}",
            part("target"),
            part("published"),
            if part("protocol").is_empty() {
                "tcp"
            } else {
                part("protocol")
            }
        ),
        "volumes" => part("target").trim_end_matches('/').to_owned(),
        "secrets" | "configs" if part("target").is_empty() => part("source").to_owned(),
        "secrets" | "configs" => part("target").to_owned(),
        "env_file" => part("path").to_owned(),
        "devices" if item.get("target").is_some() => part("target").to_owned(),
        _ => written(item),
    }
}

/// The whole of it, without its places.
fn written(item: &Node) -> String {
    super::yaml::write(item)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stack::yaml::{read, write};

    fn merged(under: &str, over: &str) -> String {
        let mut tree = read("a", under.as_bytes()).unwrap();
        merge(&mut tree, read("b", over.as_bytes()).unwrap());
        clean(&mut tree);
        write(&tree)
    }

    #[test]
    fn maps_and_lists_grow_and_commands_are_replaced() {
        let under = "s:\n  command: [a, b]\n  dns: [x]\n  ports: [{target: 80, published: 1}]\n  e: {A: 1}\n";
        let over = "s:\n  command: [c]\n  dns: [y, x]\n  ports: [{target: 80, published: 1, mode: host}, \
                    {target: 81}]\n  e: {B: 2}\n  more:\n";
        let expected = "s:\n  command:\n    - c\n  dns:\n    - x\n    - y\n  ports:\n    - target: 80\n      \
                        published: 1\n      mode: host\n    - target: 81\n  e:\n    A: 1\n    B: 2\n  more: null\n";
        assert_eq!(merged(under, over), expected);
    }

    #[test]
    fn tags_take_away_and_replace() {
        let under = "s:\n  ports: [a, b]\n  dns: [x]\n  user: me\n";
        let over =
            "s:\n  ports: !reset []\n  dns: !override [y]\n  user: !reset\n  tty: !reset null\n";
        assert_eq!(merged(under, over), "s:\n  dns:\n    - y\n");
    }

    #[test]
    fn another_log_driver_has_other_options() {
        let under = "s:\n  logging: {driver: a, options: {x: 1}}\n";
        let other = merged(under, "s:\n  logging: {driver: b}\n");
        assert_eq!(other, "s:\n  logging:\n    driver: b\n");
        let same = merged(under, "s:\n  logging: {options: {z: 2}}\n");
        assert!(same.contains("x: 1") && same.contains("z: 2"), "{same}");
    }
}
