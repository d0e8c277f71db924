//! Converts networks and the services' attachments to them.

use std::collections::BTreeSet;

use swarmr_spec::network::{Ipam, IpamConfig, is_nodes_own};
use swarmr_spec::service::NetworkAttachmentConfig;
use swarmr_spec::{NetworkSpec, ServiceSpec};

use super::{Scope, StackNetwork, ignored};
use crate::fields::Fields;

/// The network of services that list none.
pub(super) const DEFAULT: &str = "default";
const OVERLAY: &str = "overlay";

/// One entry of the top-level `networks`.
pub(super) fn definition(scope: &Scope<'_>, name: &str, mut fields: Fields<'_>) -> StackNetwork {
    let external = fields.boolean("external").unwrap_or(false);
    let explicit_name = fields.text("name");
    let mut driver = fields.text("driver").unwrap_or_else(|| OVERLAY.to_owned());
    if driver == "bridge" {
        // It is Compose's default, and an overlay is the same across hosts.
        OVERLAY.clone_into(&mut driver);
    }
    let network = StackNetwork {
        spec: NetworkSpec {
            name: explicit_name.unwrap_or_else(|| {
                if external {
                    name.to_owned()
                } else {
                    scope.scoped(name)
                }
            }),
            labels: scope.with_stack_label(fields.pairs("labels")),
            internal: fields.boolean("internal").unwrap_or(false),
            attachable: fields.boolean("attachable").unwrap_or(false),
            enable_ipv6: fields.boolean("enable_ipv6").unwrap_or(false),
            ingress: false,
            ipam: fields.inner("ipam").map(ipam).unwrap_or_default(),
            options: fields.pairs("driver_opts"),
        },
        driver,
        external,
    };
    if fields.boolean("enable_ipv4") == Some(false) {
        fields.error("IPv4 cannot be disabled: remove enable_ipv4");
    }
    fields.end();
    network
}

fn ipam(mut fields: Fields<'_>) -> Ipam {
    let driver = fields.text("driver").unwrap_or_default();
    let mut config = Vec::new();
    for mut subnet in fields.maps("config") {
        config.push(IpamConfig {
            subnet: subnet.text("subnet").unwrap_or_default(),
            gateway: subnet.text("gateway").unwrap_or_default(),
            ip_range: subnet.text("ip_range").unwrap_or_default(),
        });
        subnet.warn_ignored(ignored::SUBNET);
        subnet.end();
    }
    fields.warn_ignored(ignored::IPAM);
    fields.end();
    Ipam { driver, config }
}

/// Converts a service's network attachments and adds the networks' names in the file to `used`.
pub(super) fn attachments(
    scope: &Scope<'_>,
    service: &str,
    fields: &mut Fields<'_>,
    used: &mut BTreeSet<String>,
) -> Vec<NetworkAttachmentConfig> {
    let mut attachments = Vec::new();
    for (name, mut network) in fields.named("networks") {
        if !is_defined(scope, &name) {
            network
                .error("the network is not defined in the top-level \"networks\": define it there");
            continue;
        }
        let mut aliases = network.strings("aliases");
        aliases.push(service.to_owned());
        attachments.push(NetworkAttachmentConfig {
            target: target(scope, &name),
            aliases,
            driver_opts: network.pairs("driver_opts"),
        });
        used.insert(name);
        network.warn_ignored(ignored::ATTACHMENT);
        network.end();
    }
    if let Some(target) = mode(scope, fields, attachments.is_empty()) {
        attachments.push(NetworkAttachmentConfig {
            target,
            ..NetworkAttachmentConfig::default()
        });
    }
    if attachments.is_empty() {
        used.insert(DEFAULT.to_owned());
        attachments.push(NetworkAttachmentConfig {
            target: target(scope, DEFAULT),
            aliases: vec![service.to_owned()],
            ..NetworkAttachmentConfig::default()
        });
    }
    attachments.sort_by(|left, right| left.target.cmp(&right.target));
    attachments
}

/// Makes the `container_name` in `fields` an alias of `spec`, because applications connect to it.
/// External networks are left out: there, a second stack from the same file would get the first
/// one's traffic.
pub(super) fn add_container_name(
    scope: &Scope<'_>,
    spec: &mut ServiceSpec,
    fields: &mut Fields<'_>,
) {
    let Some(name) = fields.text("container_name") else {
        return;
    };
    if name.is_empty() || name == spec.name {
        return;
    }
    for attachment in &mut spec.task_template.networks {
        let target = &attachment.target;
        if is_nodes_own(target) || attachment.aliases.contains(&name) {
            continue;
        }
        let mut defined = scope.networks.values();
        if scope.services.contains(&name) {
            fields.warn(format!(
                "container_name: ignored, because {name} is another service"
            ));
            return;
        } else if defined.any(|network| network.external && network.spec.name == *target) {
            let message = format!(
                "container_name: ignored on the external network {target}: add {name} to the \
                 service's aliases there"
            );
            fields.warn_of_kind("container_name on an external network", message);
        } else {
            attachment.aliases.push(name.clone());
        }
    }
}

/// Returns `network_mode` if it is `host` or `none`. Warns about modes that work only on a single
/// host.
fn mode(scope: &Scope<'_>, fields: &mut Fields<'_>, is_alone: bool) -> Option<String> {
    let mode = fields.unless_empty("network_mode").text("network_mode")?;
    if !matches!(mode.as_str(), "host" | "none") {
        let mut message = format!(
            "network_mode {mode} is limited to one host: using the stack's networks instead"
        );
        if mode.starts_with("container:") {
            message.push_str(
                ", so its traffic bypasses that container; to join a service of this stack, use service:NAME",
            );
        }
        scope.findings.warn(fields.place(), fields.at(), message);
        return None;
    }
    if !is_alone {
        fields
            .error("\"network_mode\" and \"networks\" are mutually exclusive: remove one of them");
    }
    is_alone.then_some(mode)
}

pub(super) fn is_defined(scope: &Scope<'_>, name: &str) -> bool {
    name == DEFAULT || scope.networks.contains_key(name)
}

pub(super) fn target(scope: &Scope<'_>, name: &str) -> String {
    let known = scope.networks.get(name);
    known.map_or_else(|| scope.scoped(name), |network| network.spec.name.clone())
}

/// Returns a network that services use. The default network needs no definition.
pub(super) fn used(scope: &Scope<'_>, name: &str) -> StackNetwork {
    let known = scope.networks.get(name).cloned();
    known.unwrap_or_else(|| StackNetwork {
        spec: NetworkSpec {
            name: scope.scoped(name),
            labels: scope.with_stack_label(Default::default()),
            ..NetworkSpec::default()
        },
        driver: OVERLAY.to_owned(),
        external: false,
    })
}
