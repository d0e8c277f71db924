//! Validates networks and nodes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{Findings, MAX_LABEL_LENGTH, Problem, is_name_char, name_limit, quoted};
use crate::image::COLLECTION_LABEL;
use crate::local_network::LocalNetworkSpec;
use crate::network::{IpamConfig, Subnet, is_nodes_own};
use crate::service::Labels;
use crate::subnet6::Subnet6;
use crate::taint::{self, Taint};
use crate::{NetworkSpec, NodeSpec};

const MTU: &str = "com.docker.network.driver.mtu";
/// Minimum link MTUs, from RFC 791 and RFC 8200, section 5.
const MIN_MTU: u16 = 68;
const MIN_IPV6_MTU: u16 = 1280;

/// Returns all validation errors of a network.
pub fn validate_network(spec: &NetworkSpec) -> Vec<Problem> {
    check_network(spec).problems
}

/// Returns warnings for network settings that do not work as written.
pub fn network_warnings(spec: &NetworkSpec) -> Vec<Problem> {
    check_network(spec).warnings
}

fn check_network(spec: &NetworkSpec) -> Findings {
    let mut findings = Findings::default();
    check_network_name(&spec.name, &spec.labels, &mut findings);
    if spec.ingress && (spec.attachable || spec.internal) {
        findings.add(
            "Ingress",
            "true".to_owned(),
            "the ingress network cannot be attachable or internal",
            "remove --attachable and --internal",
        );
    }
    if let Some(value) = spec.options.get(NetworkSpec::ENCRYPTED)
        && !matches!(value.as_str(), "" | "true" | "1" | "false" | "0")
    {
        findings.warn(
            "Options.encrypted",
            format!("{value:?}"),
            "the network is encrypted, because only \"false\" and \"0\" turn that off",
            "remove --opt encrypted, or use --opt encrypted=false",
        );
    }
    if !matches!(spec.ipam.driver.as_str(), "" | "default") {
        findings.add(
            "IPAM.Driver",
            format!("{:?}", spec.ipam.driver),
            "only the default IPAM driver is supported",
            "remove --ipam-driver",
        );
    }
    let (ipv6_configs, ipv4_configs): (Vec<_>, Vec<_>) =
        spec.ipam.config.iter().partition(|it| it.is_ipv6());
    for (family, configs) in [("IPv4", &ipv4_configs), ("IPv6", &ipv6_configs)] {
        if configs.len() > 1 {
            findings.add(
                "IPAM.Config",
                format!("{} {family} subnets", configs.len()),
                "a network can have one IPv4 subnet and, with IPv6 enabled, one IPv6 subnet",
                "use at most one --subnet per address family",
            );
        }
    }
    if !ipv6_configs.is_empty() && !spec.enable_ipv6 {
        findings.add(
            "EnableIPv6",
            "false with an IPv6 subnet".to_owned(),
            "an IPv6 subnet requires IPv6 to be enabled",
            "add --ipv6, or remove that --subnet",
        );
    }
    if let Some(value) = spec.options.get(MTU) {
        check_mtu(value, spec.enable_ipv6, &mut findings);
    }
    for config in ipv4_configs {
        check_ipam(config, &mut findings);
    }
    for config in ipv6_configs {
        check_ipam6(config, &mut findings);
    }
    for name in spec.options.keys() {
        if name != MTU && name != NetworkSpec::ENCRYPTED {
            findings.warn(
                "Options",
                quoted(name),
                &format!("it has no effect; overlays have the options encrypted and {MTU}"),
                "",
            );
        }
    }
    findings
}

/// Returns all validation errors of a node-local network. Each node's engine checks the driver
/// options when a task needs the network.
pub fn validate_local_network(spec: &LocalNetworkSpec) -> Vec<Problem> {
    let mut findings = Findings::default();
    check_network_name(&spec.name, &spec.labels, &mut findings);
    if matches!(spec.driver.as_str(), "host" | "null") {
        findings.add(
            "Driver",
            quoted(&spec.driver),
            "every node has exactly one network of this driver",
            "use --network host or --network none",
        );
    }
    let has_settings = spec.enable_ipv6
        || !(spec.options.is_empty() && spec.ipam_options.is_empty() && spec.pools.is_empty())
        || !matches!(spec.ipam_driver.as_str(), "" | "default");
    if has_settings && !spec.config_from.is_empty() {
        findings.add(
            "ConfigFrom",
            quoted(&spec.config_from),
            "a network with --config-from takes its options and addresses from that network",
            "set them when you create the --config-only network on each node",
        );
    }
    let is_address = |text: &str| text.parse::<IpAddr>().is_ok();
    let is_range = |text: &str| {
        text.split_once('/').is_some_and(|(address, length)| {
            let max = if address.contains(':') { 128 } else { 32 };
            is_address(address) && length.parse::<u8>().is_ok_and(|length| length <= max)
        })
    };
    for pool in &spec.pools {
        for (field, text, is_valid, example) in [
            (
                "Subnet",
                &pool.subnet,
                is_range(&pool.subnet),
                "192.168.1.0/24",
            ),
            (
                "IPRange",
                &pool.ip_range,
                is_range(&pool.ip_range),
                "192.168.1.64/26",
            ),
            (
                "Gateway",
                &pool.gateway,
                is_address(&pool.gateway),
                "192.168.1.1",
            ),
        ] {
            if !is_valid && !text.is_empty() {
                findings.add(
                    format!("IPAM.Config.{field}"),
                    quoted(text),
                    "invalid format",
                    &format!("use a value such as {example}"),
                );
            }
        }
    }
    findings.problems
}

fn check_network_name(name: &str, labels: &Labels, findings: &mut Findings) {
    let limit = name_limit(labels, MAX_LABEL_LENGTH);
    let is_valid_name = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.len() <= limit
        && name.chars().all(is_name_char);
    if !is_valid_name {
        findings.name(
            "Name",
            name,
            is_name_char,
            &format!("a network name must be 1 to {limit} letters, digits, '_', '.' and '-' and start with a letter or digit"),
        );
    }
    if is_nodes_own(name) {
        findings.add(
            "Name",
            quoted(name),
            "a network with this name already exists on every node",
            "choose another name",
        );
    }
}

/// Returns all validation errors of a node spec.
pub fn validate_node(spec: &NodeSpec) -> Vec<Problem> {
    let mut findings = Findings::default();
    findings.labels(&spec.labels);
    for (name, value) in &spec.labels {
        if name == COLLECTION_LABEL && !matches!(value.as_str(), "true" | "false") {
            findings.add(
                "Labels",
                quoted(&format!("{name}={value}")),
                "expected true or false",
                "use false to turn the collection of images off",
            );
        }
        if name.starts_with(taint::LABEL_PREFIX) && Taint::from_label(name, value).is_none() {
            findings.add(
                "Labels",
                quoted(&format!("{name}={value}")),
                &format!(
                    "expected a taint, {}EFFECT.KEY=VALUE, with the effect NoSchedule, PreferNoSchedule or \
                     NoExecute, {}",
                    taint::LABEL_PREFIX,
                    taint::CHARACTERS
                ),
                "use --taint-add KEY[=VALUE]:EFFECT",
            );
        }
    }
    findings.problems
}

fn check_mtu(value: &str, has_ipv6: bool, findings: &mut Findings) {
    let (min, family) = if has_ipv6 {
        (MIN_IPV6_MTU, "IPv6")
    } else {
        (MIN_MTU, "IPv4")
    };
    // Docker treats 0 as unset.
    let is_valid = |mtu| mtu == 0 || mtu >= min;
    if !value.parse::<u16>().is_ok_and(is_valid) {
        findings.add(
            format!("Options.{MTU}"),
            format!("{value:?}"),
            &format!(
                "expected a size from {min} to 65535 bytes; {min} is the minimum MTU of {family}"
            ),
            "omit it to detect the path MTU between nodes automatically",
        );
    }
}

fn check_ipam6(config: &IpamConfig, findings: &mut Findings) {
    let subnet = match config.subnet.parse::<Subnet6>() {
        Ok(subnet) => subnet,
        Err(error) => {
            findings.add(
                "IPAM.Config.Subnet",
                format!("{:?}", config.subnet),
                &format!("invalid subnet: {error}"),
                "",
            );
            return;
        }
    };
    let gateway = config.gateway.parse::<Ipv6Addr>();
    if !config.ip_range.is_empty() || gateway.as_ref().is_ok_and(|it| *it != subnet.host(1)) {
        findings.warn(
            "IPAM.Config",
            format!("a range or gateway in {subnet}"),
            "it has no effect, because IPv6 addresses are derived from IPv4 addresses",
            "",
        );
    }
    if !config.gateway.is_empty() && !gateway.is_ok_and(|it| subnet.contains(it)) {
        findings.add(
            "IPAM.Config.Gateway",
            format!("{:?}", config.gateway),
            "expected an IPv6 address inside the subnet",
            "",
        );
    }
    let range = config.ip_range.parse::<Subnet6>();
    if !config.ip_range.is_empty() && !range.is_ok_and(|it| subnet.overlaps(&it)) {
        findings.add(
            "IPAM.Config.IPRange",
            format!("{:?}", config.ip_range),
            "expected an IPv6 range inside the subnet",
            "",
        );
    }
}

fn check_ipam(config: &IpamConfig, findings: &mut Findings) {
    let subnet = match config.subnet.parse::<Subnet>() {
        Ok(subnet) => Some(subnet),
        Err(_) if config.subnet.is_empty() => None,
        Err(error) => {
            findings.add(
                "IPAM.Config.Subnet",
                format!("{:?}", config.subnet),
                &format!("invalid subnet: {error}"),
                "",
            );
            return;
        }
    };
    if !config.gateway.is_empty() {
        let is_valid = config
            .gateway
            .parse::<Ipv4Addr>()
            .is_ok_and(|gateway| subnet.is_some_and(|subnet| subnet.contains(gateway)));
        if !is_valid {
            findings.add(
                "IPAM.Config.Gateway",
                format!("{:?}", config.gateway),
                "expected an IPv4 address inside the subnet",
                "",
            );
        }
    }
    if !config.ip_range.is_empty() {
        let is_valid = config
            .ip_range
            .parse::<Subnet>()
            .is_ok_and(|range| subnet.is_some_and(|subnet| subnet.overlaps(&range)));
        if !is_valid {
            findings.add(
                "IPAM.Config.IPRange",
                format!("{:?}", config.ip_range),
                "expected an IPv4 range inside the subnet",
                "",
            );
        }
    }
}
