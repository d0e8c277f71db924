//! The networks of a stack. Missing ones are created; existing ones are never updated. The manager
//! refuses a release that would have to change their isolation or encryption.

use swarmr_api_types::Network;
use swarmr_api_types::network::IpamConfig;
use swarmr_compose::StackNetwork;
use swarmr_spec::NetworkSpec;
use swarmr_spec::network::is_nodes_own;

use super::DeployError;
use crate::{Client, api};

/// Checks the external networks, which the manager is not sent. Returns warnings about the others.
pub(super) async fn check(
    client: &Client,
    networks: &[StackNetwork],
) -> Result<Vec<String>, DeployError> {
    let known = client.call(api::networks::list()).await?;
    let mut warnings = Vec::new();
    for network in networks.iter().filter(|it| !is_nodes_own(&it.spec.name)) {
        let name = &network.spec.name;
        let existing = known
            .iter()
            .find(|it| it.name == *name && it.scope == "swarm");
        match existing {
            Some(existing) if network.external => {
                if let Some(protection) = missing_protection(&network.spec, existing) {
                    return Err(DeployError::UnprotectedNetwork {
                        name: name.clone(),
                        protection,
                    });
                }
            }
            Some(existing) => warnings.extend(difference(network, existing).map(|what| {
                format!(
                    "network {name} already exists and is not updated, although its {what} setting \
                     differs from the Compose file; give it another \"name\" to move the services to a new one"
                )
            })),
            None if network.external => {
                return Err(DeployError::Missing {
                    noun: "network",
                    name: name.clone(),
                });
            }
            None => {}
        }
    }
    Ok(warnings)
}

/// Returns what the file explicitly expects of an external network, if that lacks it.
fn missing_protection(desired: &NetworkSpec, existing: &Network) -> Option<&'static str> {
    let actual = NetworkSpec {
        options: existing.options.clone(),
        ..NetworkSpec::default()
    };
    let needs_encryption =
        desired.options.contains_key(NetworkSpec::ENCRYPTED) && desired.is_encrypted();
    if desired.internal && !existing.internal {
        Some("internal")
    } else {
        (needs_encryption && !actual.is_encrypted()).then_some("encrypted")
    }
}

/// Returns the first setting in which the Compose file differs from the existing network.
fn difference(desired: &StackNetwork, existing: &Network) -> Option<&'static str> {
    let options = |key: &String| desired.spec.options.get(key) != existing.options.get(key);
    let subnets = desired.spec.ipam.config.iter().any(|config| {
        let same = |it: &IpamConfig| it.subnet == config.subnet;
        !config.subnet.is_empty() && !existing.ipam.config.iter().any(same)
    });
    [
        ("internal", desired.spec.internal != existing.internal),
        ("attachable", desired.spec.attachable != existing.attachable),
        (
            "enable_ipv6",
            desired.spec.enable_ipv6 != existing.enable_ipv6,
        ),
        ("driver_opts", desired.spec.options.keys().any(options)),
        ("ipam", subnets),
    ]
    .into_iter()
    .find_map(|(what, differs)| differs.then_some(what))
}
