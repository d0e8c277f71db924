//! Builds the request for the engine network that carries an overlay.
//!
//! The network is a plain bridge. The engine attaches containers to it, and swarmr's data path
//! connects the bridges of all nodes.
//!
//! Internal overlays are not created with `--internal`, because the engine's isolation would drop
//! the packets that the data path forwards, and newer engines do not forward DNS queries on such
//! networks. Instead, source NAT is disabled for internal overlays, and the data path blocks
//! traffic into and out of them.
//!
//! The managers allocate all addresses. The engine's own allocation range contains only the gateway
//! address, which is already in use. A request for an automatic address therefore fails, instead of
//! taking an address that a task will need.
//!
//! An engine with the nftables backend drops traffic to its bridges unless it published the port
//! itself, and offers no chain for other rules. On such an engine, the network is configured to
//! leave filtering to the data path, whose nftables table admits only load-balanced and published
//! traffic.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::net::IpAddr;

use bollard::models::{ConfigReference, Ipam, IpamConfig, NetworkCreateRequest, NetworkInspect};
use swarmr_runtime::{DesiredEngineNetwork, LABEL_CLUSTER, LABEL_NETWORK};
use swarmr_spec::service::Labels;
use swarmr_state::LocalNetwork;

const BRIDGE: &str = "com.docker.network.bridge.name";
const MTU: &str = "com.docker.network.driver.mtu";
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
const GATEWAY_MODES: [&str; 2] = [
    "com.docker.network.bridge.gateway_mode_ipv4",
    "com.docker.network.bridge.gateway_mode_ipv6",
];
/// The gateway mode that masquerades outgoing traffic and does not filter incoming traffic.
const NAT_UNPROTECTED: &str = "nat-unprotected";

/// Builds the create request. `isolates_bridges` is set if the engine drops traffic that it did not
/// publish.
pub(crate) fn network_request(
    desired: &DesiredEngineNetwork,
    isolates_bridges: bool,
) -> NetworkCreateRequest {
    NetworkCreateRequest {
        name: desired.name.clone(),
        driver: Some("bridge".to_owned()),
        enable_ipv6: desired.ipv6.map(|_| true),
        ipam: Some(Ipam {
            driver: Some("default".to_owned()),
            config: Some(configs(desired)),
            options: None,
        }),
        options: Some(options(desired, isolates_bridges)),
        labels: Some(HashMap::from([
            (LABEL_CLUSTER.to_owned(), desired.cluster.to_string()),
            (LABEL_NETWORK.to_owned(), desired.network.to_string()),
        ])),
        ..NetworkCreateRequest::default()
    }
}

/// Builds the request for this node's instance of a node-local network.
pub(crate) fn local_network_request(network: &LocalNetwork) -> NetworkCreateRequest {
    let spec = &network.spec;
    let text = |text: &String| (!text.is_empty()).then(|| text.clone());
    let map = |map: &Labels| (!map.is_empty()).then(|| map.clone().into_iter().collect());
    let request = NetworkCreateRequest {
        name: network.engine_name(),
        driver: Some(spec.driver.clone()),
        internal: Some(spec.internal),
        ..NetworkCreateRequest::default()
    };
    // With `ConfigFrom`, the engine refuses every other setting.
    if let Some(config) = text(&spec.config_from) {
        return NetworkCreateRequest {
            config_from: Some(ConfigReference {
                network: Some(config),
            }),
            ..request
        };
    }
    let pools = spec.pools.iter().map(|pool| IpamConfig {
        subnet: text(&pool.subnet),
        gateway: text(&pool.gateway),
        ip_range: text(&pool.ip_range),
        auxiliary_addresses: map(&pool.auxiliary_addresses),
    });
    NetworkCreateRequest {
        enable_ipv6: Some(spec.enable_ipv6),
        ipam: Some(Ipam {
            driver: text(&spec.ipam_driver),
            config: Some(pools.collect()),
            options: map(&spec.ipam_options),
        }),
        options: map(&spec.options),
        ..request
    }
}

fn configs(desired: &DesiredEngineNetwork) -> Vec<IpamConfig> {
    let config = |subnet: &dyn fmt::Display, gateway: IpAddr| {
        let prefix_len = if gateway.is_ipv4() { 32 } else { 128 };
        IpamConfig {
            subnet: Some(subnet.to_string()),
            gateway: Some(gateway.to_string()),
            ip_range: Some(format!("{gateway}/{prefix_len}")),
            ..IpamConfig::default()
        }
    };
    let ipv6_config = desired.ipv6.as_ref();
    let ipv6_config = ipv6_config.map(|(subnet, gateway)| config(subnet, (*gateway).into()));
    let ipv4_config = config(&desired.subnet, desired.gateway.into());
    std::iter::once(ipv4_config).chain(ipv6_config).collect()
}

fn options(desired: &DesiredEngineNetwork, isolates_bridges: bool) -> HashMap<String, String> {
    let mut options = HashMap::from([
        (BRIDGE.to_owned(), desired.bridge.clone()),
        (MTU.to_owned(), desired.mtu.to_string()),
        (MASQUERADE.to_owned(), (!desired.internal).to_string()),
    ]);
    let families = if desired.ipv6.is_some() { 2 } else { 1 };
    if isolates_bridges {
        let modes = GATEWAY_MODES.iter().take(families);
        options.extend(modes.map(|mode| ((*mode).to_owned(), NAT_UNPROTECTED.to_owned())));
    }
    options
}

/// The result of comparing an existing engine network with the desired one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NetworkMatch {
    Same,
    /// The network belongs to this cluster, but has different settings.
    Outdated,
    /// The network has the same name, but does not belong to this cluster.
    Foreign,
}

pub(crate) fn compare_network(
    inspected: &NetworkInspect,
    desired: &DesiredEngineNetwork,
    isolates_bridges: bool,
) -> NetworkMatch {
    let label = |name: &str| {
        inspected
            .labels
            .as_ref()
            .and_then(|labels| labels.get(name))
    };
    if label(LABEL_CLUSTER) != Some(&desired.cluster.to_string()) {
        return NetworkMatch::Foreign;
    }
    let request = network_request(desired, isolates_bridges);
    let addresses = |ipam: &Option<Ipam>| {
        let configs = ipam.as_ref().and_then(|ipam| ipam.config.clone());
        let configs = configs.unwrap_or_default().into_iter();
        let addresses = configs.map(|it| (it.subnet, it.gateway, it.ip_range));
        // Engines list them in arbitrary order.
        addresses.collect::<BTreeSet<_>>()
    };
    let same_options = options(desired, isolates_bridges)
        .iter()
        .all(|(name, value)| {
            let options = inspected.options.as_ref();
            // A different MTU does not make the network outdated. The path MTU to other nodes may
            // change, and the bridge is then adjusted in place, so that containers keep running.
            name == MTU || options.and_then(|options| options.get(name)) == Some(value)
        });
    if same_options && addresses(&inspected.ipam) == addresses(&request.ipam) {
        NetworkMatch::Same
    } else {
        NetworkMatch::Outdated
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use serde_json::json;
    use swarmr_spec::{ClusterId, NetworkId};

    use super::*;

    fn desired() -> DesiredEngineNetwork {
        DesiredEngineNetwork {
            name: "swarmr-app-0".to_owned(),
            bridge: "swr-0".to_owned(),
            cluster: ClusterId::from_bits(1),
            network: NetworkId::from_bits(2),
            subnet: "10.0.1.0/24".parse().unwrap(),
            gateway: Ipv4Addr::new(10, 0, 1, 3),
            ipv6: None,
            mtu: 1450,
            internal: false,
        }
    }

    fn inspected(desired: &DesiredEngineNetwork) -> NetworkInspect {
        let mut body = serde_json::to_value(network_request(desired, false)).unwrap();
        body["Id"] = json!("0123");
        serde_json::from_value(body).unwrap()
    }

    #[test]
    fn a_network_is_a_bridge_with_our_gateway() {
        assert_eq!(
            serde_json::to_value(network_request(&desired(), false)).unwrap(),
            json!({
                "Name": "swarmr-app-0",
                "Driver": "bridge",
                "IPAM": {
                    "Driver": "default",
                    "Config": [{
                        "Subnet": "10.0.1.0/24",
                        "Gateway": "10.0.1.3",
                        "IPRange": "10.0.1.3/32",
                    }],
                },
                "Options": {
                    "com.docker.network.bridge.name": "swr-0",
                    "com.docker.network.driver.mtu": "1450",
                    "com.docker.network.bridge.enable_ip_masquerade": "true",
                },
                "Labels": {
                    "io.swarmr.cluster": ClusterId::from_bits(1).to_string(),
                    "io.swarmr.network": NetworkId::from_bits(2).to_string(),
                },
            })
        );
    }

    #[test]
    fn engine_bridge_isolation_is_disabled() {
        let modes = |desired: &DesiredEngineNetwork, isolates_bridges| {
            let options = network_request(desired, isolates_bridges).options.unwrap();
            let modes = GATEWAY_MODES.iter().filter_map(|mode| options.get(*mode));
            modes.cloned().collect::<Vec<_>>()
        };
        assert_eq!(modes(&desired(), false), [""; 0]);
        assert_eq!(modes(&desired(), true), ["nat-unprotected"]);
        let desired = DesiredEngineNetwork {
            ipv6: Some(("fd00:1::/64".parse().unwrap(), "fd00:1::3".parse().unwrap())),
            ..desired()
        };
        assert_eq!(
            modes(&desired, true),
            ["nat-unprotected", "nat-unprotected"]
        );
    }

    #[test]
    fn a_network_with_ipv6_has_two_subnets_in_any_order() {
        let desired = DesiredEngineNetwork {
            ipv6: Some(("fd00:1::/64".parse().unwrap(), "fd00:1::3".parse().unwrap())),
            ..desired()
        };
        let mut body = serde_json::to_value(network_request(&desired, false)).unwrap();
        assert_eq!(body["EnableIPv6"], true);
        let configs = body["IPAM"]["Config"].as_array_mut().unwrap();
        let ipv6_config = json!({
            "Subnet": "fd00:1::/64", "Gateway": "fd00:1::3", "IPRange": "fd00:1::3/128",
        });
        assert_eq!(configs[1], ipv6_config);
        configs.reverse();
        let inspected: NetworkInspect = serde_json::from_value(body).unwrap();
        assert_eq!(
            compare_network(&inspected, &desired, false),
            NetworkMatch::Same
        );
        let plain = DesiredEngineNetwork {
            ipv6: None,
            ..desired
        };
        assert_eq!(
            compare_network(&inspected, &plain, false),
            NetworkMatch::Outdated
        );
    }

    #[test]
    fn outdated_network_is_distinguished_from_a_foreign_one() {
        assert_eq!(
            compare_network(&inspected(&desired()), &desired(), false),
            NetworkMatch::Same
        );
        // The engine has switched to nftables.
        assert_eq!(
            compare_network(&inspected(&desired()), &desired(), true),
            NetworkMatch::Outdated
        );
        for other in [
            DesiredEngineNetwork {
                gateway: Ipv4Addr::new(10, 0, 1, 4),
                ..desired()
            },
            DesiredEngineNetwork {
                internal: true,
                ..desired()
            },
        ] {
            assert_eq!(
                compare_network(&inspected(&desired()), &other, false),
                NetworkMatch::Outdated
            );
        }
        let narrow = DesiredEngineNetwork {
            mtu: 1400,
            ..desired()
        };
        assert_eq!(
            compare_network(&inspected(&desired()), &narrow, false),
            NetworkMatch::Same
        );
        let other = DesiredEngineNetwork {
            cluster: ClusterId::from_bits(9),
            ..desired()
        };
        assert_eq!(
            compare_network(&inspected(&desired()), &other, false),
            NetworkMatch::Foreign
        );
    }
}
