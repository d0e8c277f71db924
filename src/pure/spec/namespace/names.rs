//! The namespace prefix of object names.

use super::DEFAULT;
use crate::network::is_nodes_own;
use crate::{NetworkId, ServiceSpec};

/// Returns whether the names in `namespace` have no prefix. Assignments write `default` as the empty
/// string.
fn is_default(namespace: &str) -> bool {
    namespace.is_empty() || namespace == DEFAULT
}

fn strip<'a>(namespace: &str, name: &'a str) -> Option<&'a str> {
    let (prefix, rest) = name.split_once('_')?;
    (!is_default(namespace) && prefix.eq_ignore_ascii_case(namespace)).then_some(rest)
}

/// Returns whether `name` starts with `NAMESPACE_`, ignoring ASCII case. Never true for `default`.
pub fn has_prefix(namespace: &str, name: &str) -> bool {
    strip(namespace, name).is_some()
}

/// Returns the full name of the object `name` of a namespace. A full name stays as it is.
pub fn qualify(namespace: &str, name: &str) -> String {
    if is_default(namespace) || has_prefix(namespace, name) {
        name.to_owned()
    } else {
        format!("{namespace}_{name}")
    }
}

/// Like [`qualify`], for a stack. The stack that is named as its namespace needs no prefix, because
/// the names of its objects get one anyway.
pub fn qualify_stack(namespace: &str, name: &str) -> String {
    if name.eq_ignore_ascii_case(namespace) {
        name.to_owned()
    } else {
        qualify(namespace, name)
    }
}

/// Like [`qualify`], for a reference to a network. IDs, built-in networks and those in `shared` stay
/// as they are.
pub fn qualify_network(namespace: &str, name: &str, shared: &[String]) -> String {
    let is_kept = is_nodes_own(name)
        || name == "ingress"
        || name.parse::<NetworkId>().is_ok()
        || shared.iter().any(|it| it.eq_ignore_ascii_case(name));
    if is_kept {
        name.to_owned()
    } else {
        qualify(namespace, name)
    }
}

/// Returns `name` without the namespace's prefix.
pub fn short_name<'a>(namespace: &str, name: &'a str) -> &'a str {
    strip(namespace, name).unwrap_or(name)
}

impl ServiceSpec {
    /// Qualifies the names of the volumes, secrets, configs, services and networks that the spec
    /// refers to, except `keep_networks`. The service's own name must already be qualified.
    pub fn qualify_references(&mut self, namespace: &str, keep_networks: &[String]) {
        if is_default(namespace) || self.is_workload() {
            return;
        }
        let qualified = |name: &str| qualify(namespace, name);
        for container in self.container_specs_mut() {
            container.rename_unresolved_files(qualified);
            for mount in &mut container.mounts {
                if mount.is_named_volume() && !starts_with_service_name(&mount.source) {
                    mount.source = qualified(&mount.source);
                }
            }
        }
        for reference in self.value_refs_mut() {
            reference.name = qualified(&reference.name);
        }
        for dependency in self.swarmr.iter_mut().flat_map(|it| &mut it.depends_on) {
            dependency.service = qualified(&dependency.service);
        }
        self.rename_route_secrets(|name| Some(qualified(name)));
        self.rename_auth_services(|name| Some(qualified(name)));
        for network in self
            .task_template
            .networks
            .iter_mut()
            .chain(&mut self.networks)
        {
            network.target = qualify_network(namespace, &network.target, keep_networks);
        }
    }
}

/// Returns whether a template's output starts with the service's name, and so with its prefix.
fn starts_with_service_name(template: &str) -> bool {
    let action = template
        .strip_prefix("{{")
        .and_then(|it| it.split_once("}}"));
    action.is_some_and(|(action, _)| action.trim() == ".Service.Name")
}
