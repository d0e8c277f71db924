//! Finds the services that `network_mode: service:NAME` makes containers of another service's tasks.

use std::collections::{BTreeMap, BTreeSet};

use super::Scope;
use crate::fields::Fields;
use crate::node::Node;

fn shared_with<'a>(service: &'a Fields<'_>, key: &str) -> Option<&'a str> {
    service
        .peek(key)
        .and_then(Node::as_text)?
        .strip_prefix("service:")
}

/// Returns, for each such service, the service at the end of its chain, which owns the tasks. Consumes
/// the keys that form the groups, and moves the members' ports to their owners.
pub(super) fn owners(
    scope: &Scope<'_>,
    services: &mut [(String, Fields<'_>)],
) -> BTreeMap<String, String> {
    let mut links = BTreeMap::new();
    for (name, fields) in services.iter_mut() {
        let Some(other) = shared_with(fields, "network_mode").map(str::to_owned) else {
            continue;
        };
        drop(fields.take("network_mode"));
        if scope.left_out.contains(&other) {
            fields.error(format!(
                "network_mode: service {other} is disabled by its profiles: add --profile"
            ));
        } else if !scope.services.contains(&other) {
            fields.error(format!("network_mode: there is no service {other:?}"));
        } else {
            links.insert(name.clone(), other);
        }
    }
    let roots = roots(&links);
    let mut ports: BTreeMap<&str, Vec<Node>> = BTreeMap::new();
    let task_of = |name: &str| roots.get(name).map_or(Some(name.to_owned()), Clone::clone);
    for (name, fields) in services.iter_mut().filter(|_| !links.is_empty()) {
        // The containers of a task share their IPC namespace anyway.
        if shared_with(fields, "ipc")
            .is_some_and(|other| other != name && task_of(other) == task_of(name))
        {
            drop(fields.take("ipc"));
        }
        match roots.get(name) {
            None => {}
            Some(None) => fields.error("network_mode: the services refer to each other in a cycle: remove it from one of them"),
            Some(Some(owner)) => {
                if !fields.named("networks").is_empty() {
                    fields.error(format!(
                        "\"network_mode\" and \"networks\" are mutually exclusive: list the networks in {owner}"
                    ));
                }
                if fields.peek("ipc").and_then(Node::as_text) == Some("shareable") {
                    drop(fields.take("ipc"));
                }
                ports.entry(owner).or_default().extend(fields.list("ports"));
            }
        }
    }
    for (name, fields) in services {
        fields.append("ports", ports.remove(name.as_str()).unwrap_or_default());
    }
    roots
        .into_iter()
        .filter_map(|(name, root)| Some((name, root?)))
        .collect()
}

/// Follows each chain of links to its end, which is `None` for a cycle. Each link is followed once,
/// because a chain may be as long as the file.
fn roots(links: &BTreeMap<String, String>) -> BTreeMap<String, Option<String>> {
    let mut roots: BTreeMap<String, Option<String>> = BTreeMap::new();
    for mut name in links.keys() {
        let mut chain = BTreeSet::new();
        let root = loop {
            match (roots.get(name), links.get(name)) {
                (Some(known), _) => break known.clone(),
                (None, None) => break Some(name.clone()),
                (None, Some(next)) if chain.insert(name) => name = next,
                (None, Some(_)) => break None,
            }
        };
        roots.extend(chain.into_iter().map(|name| (name.clone(), root.clone())));
    }
    roots
}
