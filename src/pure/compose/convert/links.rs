//! Converts `links`. Docker shows a link's alias to one container, whereas here it is an alias on the
//! networks that both services share. So it must mean the same service in the whole stack.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::network::is_nodes_own;

use super::Scope;
use super::service::ConvertedService;
use crate::node::Node;

/// `from` and `to` are the positions of services.
struct Link {
    from: usize,
    to: usize,
    alias: String,
}

/// Consumes the `links` of all services, before those that share a task are merged.
pub(super) fn add_aliases(scope: &Scope<'_>, services: &mut [ConvertedService<'_>]) {
    let positions: BTreeMap<String, usize> =
        services.iter().map(|it| it.name.clone()).zip(0..).collect();
    // The networks of a task are those of its owner.
    let owner_of = |(position, service): (usize, &ConvertedService<'_>)| {
        let owner = scope.owners.get(&service.name);
        owner
            .and_then(|it| positions.get(it).copied())
            .unwrap_or(position)
    };
    let owners: Vec<usize> = services.iter().enumerate().map(owner_of).collect();
    let links = take_links(scope, services, &positions);
    let mut meanings: BTreeMap<String, BTreeSet<usize>> = BTreeMap::new();
    for (service, &owner) in services.iter().zip(&owners) {
        for name in names(service) {
            meanings.entry(name).or_default().insert(owner);
        }
    }
    for link in &links {
        meanings
            .entry(link.alias.clone())
            .or_default()
            .insert(owners[link.to]);
    }
    for Link { from, to, alias } in links {
        let networks = own_networks(scope, &services[owners[from]]);
        let reason = if meanings.get(&alias).is_some_and(|it| it.len() > 1) {
            "it also names another service: use a different name"
        } else if add_alias(&mut services[owners[to]], &networks, &alias) {
            continue;
        } else {
            "the services share none of the stack's own networks: add it to the linked service's aliases"
        };
        let message = format!("links: the alias {alias} is ignored, because {reason}");
        services[from].fields.warn(message);
    }
}

/// Returns the links that have an alias.
fn take_links(
    scope: &Scope<'_>,
    services: &mut [ConvertedService<'_>],
    positions: &BTreeMap<String, usize>,
) -> Vec<Link> {
    let mut links = Vec::new();
    for (from, service) in services.iter_mut().enumerate() {
        let dependencies = service.spec.swarmr.iter().flat_map(|it| &it.depends_on);
        let awaited: BTreeSet<String> = dependencies.map(|it| it.service.clone()).collect();
        let fields = &mut service.fields;
        for text in fields.strings("links") {
            let (name, alias) = text.split_once(':').unwrap_or((text.as_str(), ""));
            let Some(&to) = positions.get(name) else {
                fields.warn(format!(
                    "links: {name} is ignored: this stack has no such service"
                ));
                continue;
            };
            if !awaited.contains(&scope.scoped(name)) {
                let message = format!("links: {name} is not started first: add it to depends_on");
                fields.warn_of_kind("link without a dependency", message);
            }
            if !alias.is_empty() && alias != name {
                let alias = alias.to_owned();
                links.push(Link { from, to, alias });
            }
        }
    }
    links
}

/// Returns the names that a service has without links.
fn names(service: &ConvertedService<'_>) -> Vec<String> {
    let mut names = vec![service.name.clone(), service.spec.name.clone()];
    let container_name = service.fields.peek("container_name");
    names.extend(container_name.and_then(Node::as_text).map(str::to_owned));
    for attachment in &service.spec.task_template.networks {
        names.extend_from_slice(&attachment.aliases);
    }
    names
}

/// Leaves out external networks, where an alias could take the traffic of another stack.
fn own_networks(scope: &Scope<'_>, service: &ConvertedService<'_>) -> BTreeSet<String> {
    let attachments = service.spec.task_template.networks.iter();
    let mut networks: BTreeSet<String> = attachments.map(|it| it.target.clone()).collect();
    networks.retain(|it| !is_nodes_own(it));
    for external in scope.networks.values().filter(|it| it.external) {
        networks.remove(&external.spec.name);
    }
    networks
}

/// Returns whether the service is on one of the networks.
fn add_alias(service: &mut ConvertedService<'_>, networks: &BTreeSet<String>, alias: &str) -> bool {
    let mut is_attached = false;
    let attachments = service.spec.task_template.networks.iter_mut();
    for attachment in attachments.filter(|it| networks.contains(&it.target)) {
        is_attached = true;
        if attachment.aliases.iter().all(|it| it != alias) {
            attachment.aliases.push(alias.to_owned());
        }
    }
    is_attached
}
