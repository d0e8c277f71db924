//! Plans the import of overlay networks.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmr_spec::NetworkSpec;
use swarmr_spec::network::Subnet;

use super::plan::{EXISTS, ImportAction, ImportOptions, Item, Kind, Note, join_abbreviated};
use super::swarm::{IpamConfig, Network, Swarm};

const SWARM: &str = "swarm";
const OVERLAY: &str = "overlay";
/// The option in which Docker stores a network's VXLAN ID. Each cluster assigns its own.
const VXLAN_ID_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

pub(super) fn items(
    docker_swarm: &Swarm,
    destination: &Swarm,
    import_options: &ImportOptions,
    is_alongside: bool,
) -> Vec<Item> {
    let can_keep_subnet = |subnet: &str| -> Result<(), &'static str> {
        if is_alongside {
            return Err("which Docker Swarm uses on these hosts");
        }
        if !import_options.keeps_subnets && docker_swarm.pools.is_from_default_pools(subnet) {
            return Err("which is from Docker's default address pool (--keep-subnets keeps it)");
        }
        match overlapping(subnet, destination) {
            Some(_) => Err("which overlaps a network of this cluster"),
            None => Ok(()),
        }
    };
    let is_user_network = |network: &&Network| network.scope == SWARM && !network.ingress;
    let mut networks: Vec<&Network> = docker_swarm
        .networks
        .iter()
        .filter(is_user_network)
        .collect();
    networks.sort_by(|left, right| left.name.cmp(&right.name));
    let exists = |name: &str| {
        let mut destination = destination.networks.iter().filter(is_user_network);
        destination.any(|it| it.name == name)
    };
    let item = |network: &Network| {
        let mut notes = Vec::new();
        let fate = match unsupported_reason(network) {
            _ if exists(&network.name) => ImportAction::Stays(EXISTS.to_owned()),
            Some(reason) => ImportAction::LeftOut(reason),
            None => ImportAction::Made(body(network, can_keep_subnet, &mut notes)),
        };
        Item {
            kind: Kind::Network,
            name: network.name.clone(),
            fate,
            notes,
        }
    };
    networks.into_iter().map(item).collect()
}

fn unsupported_reason(network: &Network) -> Option<String> {
    let driver = &network.driver;
    (driver != OVERLAY).then(|| {
        format!(
            "its driver is {driver}, and an engine cannot have two copies of it: stop its services in Docker \
             Swarm, create it with \"swarmr network create --scope swarm\", and import again"
        )
    })
}

/// Builds the request body that creates the network. `can_keep_subnet` checks whether a subnet can be kept,
/// and returns the reason as an error if not.
fn body(
    network: &Network,
    can_keep_subnet: impl Fn(&str) -> Result<(), &'static str>,
    notes: &mut Vec<Note>,
) -> Value {
    let mut options = network.options.clone();
    options.remove(VXLAN_ID_OPTION);
    match options.get_mut(NetworkSpec::ENCRYPTED) {
        // Docker encrypts if the option is present, whatever its value.
        Some(value) => *value = "true".to_owned(),
        None => notes.push(Note::Changed(
            "traffic between nodes is encrypted, which is the default unless encrypted=false is set"
                .to_owned(),
        )),
    }
    if !matches!(network.ipam.driver.as_str(), "" | "default") {
        let driver = &network.ipam.driver;
        notes.push(Note::Dropped(format!(
            "the IPAM driver {driver}: swarmr assigns addresses itself"
        )));
    }
    let config = network.ipam.config.iter();
    let config: Vec<Value> = config
        .filter_map(|config| match can_keep_subnet(&config.subnet) {
            Ok(()) => Some(subnet(config, notes)),
            Err(reason) => {
                let subnet = &config.subnet;
                notes.push(Note::Dropped(format!(
                    "the subnet {subnet}, {reason}: swarmr chooses one"
                )));
                None
            }
        })
        .collect();
    json!({
        "Name": network.name, "Driver": OVERLAY, "CheckDuplicate": true,
        "EnableIPv6": network.enable_ipv6, "Internal": network.internal,
        "Attachable": network.attachable, "Options": options, "Labels": network.labels,
        "IPAM": {"Driver": "default", "Config": config},
    })
}

fn subnet(config: &IpamConfig, notes: &mut Vec<Note>) -> Value {
    if !config.auxiliary_addresses.is_empty() {
        let names: Vec<&String> = config.auxiliary_addresses.keys().collect();
        notes.push(Note::Dropped(format!(
            "the auxiliary addresses for {}: swarmr does not reserve addresses",
            join_abbreviated(&names)
        )));
    }
    json!({"Subnet": config.subnet, "Gateway": config.gateway, "IPRange": config.ip_range})
}

/// Returns the name and subnet of the first cluster network that overlaps `subnet`.
fn overlapping<'a>(subnet: &str, destination: &'a Swarm) -> Option<(&'a str, &'a str)> {
    let subnet: Subnet = subnet.parse().ok()?;
    let networks = destination.networks.iter().filter(|it| it.scope == SWARM);
    let mut subnets = networks.flat_map(|network| {
        let configs = network.ipam.config.iter();
        configs.map(|config| (network.name.as_str(), config.subnet.as_str()))
    });
    subnets.find(|(_, other)| {
        let other = other.parse::<Subnet>();
        other.is_ok_and(|other| other.overlaps(&subnet))
    })
}

/// Describes a subnet overlap that prevents a shared engine from running tasks of both clusters.
pub(super) fn overlap(docker_swarm: &Swarm, destination: &Swarm) -> Option<String> {
    let networks = docker_swarm.networks.iter().filter(|it| it.scope == SWARM);
    let mut subnets = networks.flat_map(|network| {
        let configs = network.ipam.config.iter();
        configs.map(|config| (&network.name, &config.subnet))
    });
    subnets.find_map(|(name, subnet)| {
        let (other, taken) = overlapping(subnet, destination)?;
        Some(format!(
            "subnet {taken} of network {other} overlaps {subnet} of Docker's network {name}, and an engine \
             can run tasks on only one of them"
        ))
    })
}

/// Maps the network IDs that services may refer to onto the names that the new cluster uses.
pub(super) fn names(swarm: &Swarm) -> BTreeMap<&str, &str> {
    let networks = swarm.networks.iter();
    networks
        .map(|network| (network.id.as_str(), network.name.as_str()))
        .collect()
}
