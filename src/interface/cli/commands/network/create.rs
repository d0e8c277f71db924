//! `swarmr network create`.

use clap::Args;
use swarmr_api_types::NetworkCreate;
use swarmr_api_types::network::{ConfigFrom, IpamConfig, NetworkIpam};
use swarmr_client::api;
use swarmr_spec::parse;
use swarmr_spec::service::Labels;

use crate::connect::context::Context;
use crate::output::failure::Failure;

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Network name
    #[arg(value_name = "NETWORK")]
    name: String,
    /// Network driver: overlay spans all nodes; any other driver creates the network on this node
    /// only, or on each node with --scope swarm
    #[arg(short, long, default_value = "bridge")]
    driver: String,
    /// Allow standalone containers to attach
    #[arg(long)]
    attachable: bool,
    /// Make this the ingress network, which carries traffic from published ports to tasks
    #[arg(long)]
    ingress: bool,
    /// Give containers on this network no access to outside networks
    #[arg(long)]
    internal: bool,
    /// Where the network exists: swarm (all nodes) or local (this node) [default: swarm for
    /// overlay, otherwise local]
    #[arg(long, default_value = "", hide_default_value = true)]
    scope: String,
    /// Subnet in CIDR notation [default: allocated from the address pools]
    #[arg(long, value_name = "SUBNET")]
    subnet: Vec<String>,
    /// Gateway address for the --subnet that contains it
    #[arg(long, value_name = "ADDRESS")]
    gateway: Vec<String>,
    /// Range within a subnet to allocate container addresses from
    #[arg(long, value_name = "SUBNET")]
    ip_range: Vec<String>,
    /// Keep an address of the subnet from being given to containers, such as router=10.1.0.2
    #[arg(long, value_name = "NAME=ADDRESS", value_parser = parse::driver_opt)]
    aux_address: Vec<(String, String)>,
    /// Enable or disable IPv4
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ipv4: Option<bool>,
    /// Enable or disable IPv6
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    ipv6: Option<bool>,
    /// IP address management (IPAM) driver
    #[arg(long, value_name = "DRIVER", default_value = "default")]
    ipam_driver: String,
    /// Set an IPAM driver option
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::driver_opt)]
    ipam_opt: Vec<(String, String)>,
    /// Set a network driver option
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = parse::driver_opt)]
    opt: Vec<(String, String)>,
    /// Create a network that only holds settings, for use with --config-from
    #[arg(long)]
    config_only: bool,
    /// Network to copy the configuration from
    #[arg(long, value_name = "NETWORK")]
    config_from: Option<String>,
    /// Set a label
    #[arg(long, value_name = "KEY[=VALUE]", value_parser = parse::key_value)]
    label: Vec<(String, String)>,
}

pub(super) async fn run(context: &Context, mut args: CreateArgs) -> Result<(), Failure> {
    args.name = context.scope.qualify_checked(&args.name)?;
    context
        .resolve_all("networks", &mut args.config_from)
        .await?;
    let request = api::networks::create().json(&request(args)?);
    let created = context.client.call(request).await?;
    for line in created.warning.lines() {
        context.say(&format!("warning: {line}"));
    }
    context.print(&format!("{}\n", created.id))
}

fn request(args: CreateArgs) -> Result<NetworkCreate, Failure> {
    Ok(NetworkCreate {
        ipam: Some(ipam(&args)?),
        name: args.name,
        check_duplicate: true,
        driver: args.driver,
        scope: args.scope,
        enable_ipv4: args.ipv4,
        enable_ipv6: args.ipv6.unwrap_or(false),
        internal: args.internal,
        attachable: args.attachable,
        ingress: args.ingress,
        config_only: args.config_only,
        config_from: args.config_from.map(|network| ConfigFrom { network }),
        options: args.opt.into_iter().collect(),
        labels: args.label.into_iter().collect(),
    })
}

/// Builds one IPAM entry per subnet, and assigns each gateway, range and auxiliary address to the
/// subnet that contains it.
fn ipam(args: &CreateArgs) -> Result<NetworkIpam, Failure> {
    let mut config: Vec<IpamConfig> = args
        .subnet
        .iter()
        .map(|subnet| IpamConfig {
            subnet: subnet.clone(),
            ..IpamConfig::default()
        })
        .collect();
    let subnet_index = |what: &str, address: &str| -> Result<usize, Failure> {
        let base = address.split('/').next().unwrap_or(address);
        if let Some(index) = config
            .iter()
            .position(|it| subnet_contains(&it.subnet, base))
        {
            return Ok(index);
        }
        match config.len() {
            0 => Err(Failure::usage(format!("{what} {address} needs a --subnet"))),
            _ => Err(Failure::usage(format!(
                "{what} {address} is not in any --subnet: expected an address in {}",
                args.subnet.join(", ")
            ))),
        }
    };
    let mut assignments = Vec::new();
    for gateway in &args.gateway {
        assignments.push((
            subnet_index("--gateway", gateway)?,
            "gateway",
            gateway.clone(),
        ));
    }
    for range in &args.ip_range {
        assignments.push((subnet_index("--ip-range", range)?, "range", range.clone()));
    }
    let mut auxiliary = Vec::new();
    for (name, address) in &args.aux_address {
        auxiliary.push((subnet_index("--aux-address", address)?, name, address));
    }
    for (index, what, address) in assignments {
        match what {
            "gateway" => config[index].gateway = address,
            _ => config[index].ip_range = address,
        }
    }
    for (index, name, address) in auxiliary {
        config[index]
            .auxiliary_addresses
            .insert(name.clone(), address.clone());
    }
    let options: Labels = args.ipam_opt.iter().cloned().collect();
    Ok(NetworkIpam {
        driver: args.ipam_driver.clone(),
        options: (!options.is_empty()).then_some(options),
        config,
    })
}

/// Returns whether `subnet` contains `address`. For IPv6 it only compares the address family, and
/// leaves validation to the daemon.
fn subnet_contains(subnet: &str, address: &str) -> bool {
    use swarmr_spec::network::Subnet;
    match (subnet.parse::<Subnet>(), address.parse()) {
        (Ok(subnet), Ok(address)) => subnet.contains(address),
        _ => subnet.contains(':') == address.contains(':'),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::json;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: CreateArgs,
    }

    fn parse_request(words: &str) -> Result<NetworkCreate, Failure> {
        let words = std::iter::once("create").chain(words.split_whitespace());
        request(TestCli::try_parse_from(words).unwrap().args)
    }

    #[test]
    fn flags_of_create_reach_the_request() {
        let got = parse_request(
            "-d overlay --attachable --internal --subnet 10.9.0.0/24 --gateway 10.9.0.1 \
             --ip-range 10.9.0.128/25 --aux-address nas=10.9.0.5 --opt encrypted=false \
             --label a=b --ipv6 app",
        )
        .unwrap();
        assert_eq!(
            serde_json::to_value(&got).unwrap(),
            json!({
                "Name": "app", "CheckDuplicate": true, "Driver": "overlay", "Scope": "",
                "EnableIPv6": true, "Internal": true, "Attachable": true, "Ingress": false,
                "ConfigOnly": false,
                "IPAM": {"Driver": "default", "Options": null, "Config": [{
                    "Subnet": "10.9.0.0/24", "Gateway": "10.9.0.1", "IPRange": "10.9.0.128/25",
                    "AuxiliaryAddresses": {"nas": "10.9.0.5"}}]},
                "Options": {"encrypted": "false"}, "Labels": {"a": "b"}
            })
        );
    }

    #[test]
    fn gateway_requires_its_subnet() {
        let error = parse_request("--gateway 10.9.0.1 app").unwrap_err().message;
        assert!(error.contains("needs a --subnet"), "{error}");
        let failure = parse_request("--subnet 10.9.0.0/24 --gateway 10.8.0.1 app").unwrap_err();
        assert_eq!(
            failure.message,
            "--gateway 10.8.0.1 is not in any --subnet: expected an address in 10.9.0.0/24"
        );
    }
}
