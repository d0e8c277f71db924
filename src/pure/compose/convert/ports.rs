//! The ports that a service publishes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{PortExtension, overlap};
use swarmr_spec::parse::PortRequest;
use swarmr_spec::service::{PortConfig, Protocol, PublishMode};

use crate::fields::Fields;

/// Publishes the service's `ports`, in the order of Docker's client.
pub(super) fn publish(spec: &mut ServiceSpec, service: &mut Fields<'_>) {
    let mut ports = BTreeMap::new();
    for fields in service.maps("ports") {
        let request = port(fields);
        let PortConfig {
            published_port,
            target_port,
            protocol,
            publish_mode,
            ..
        } = request.port;
        let is_host = publish_mode == PublishMode::Host;
        match ports.entry((published_port, target_port, protocol, is_host)) {
            Entry::Vacant(entry) => drop(entry.insert(request)),
            Entry::Occupied(mut entry) => add_address(entry.get_mut(), request, service),
        }
    }
    let mut networks = spec
        .task_template
        .networks
        .iter()
        .map(|it| it.target.as_str());
    if let Some(network) = networks.find(|it| ["host", "none"].contains(it))
        && ports.keys().any(|(.., is_host)| !is_host)
    {
        service.warn(format!("ports: ignored on network {network}"));
        ports.retain(|(.., is_host), _| *is_host);
    }
    ports.values().for_each(|port| spec.publish_anew(port));
}

/// Merges another entry for the same port into `known`. If their host addresses overlap, the later
/// entry wins. Compose keeps both, and then fails to bind them.
fn add_address(known: &mut PortRequest, request: PortRequest, service: &Fields<'_>) {
    let addresses = &mut known.extension.host_ips;
    let new = request.extension.host_ips.first().copied();
    let before = addresses.len();
    let is_replaced = match new {
        // The port is already published on every address.
        _ if before == 0 && new.is_none_or(|it| it.is_unspecified()) => return,
        Some(new) => {
            addresses.retain(|old| !overlap(*old, new));
            before == 0 || addresses.len() < before
        }
        None => {
            addresses.clear();
            true
        }
    };
    addresses.extend(new);
    if is_replaced {
        let address = new.map_or_else(|| "all addresses".to_owned(), |it| it.to_string());
        let port = request.port.published_port;
        service.warn(format!(
            "ports: the entry for port {port} on {address} replaces an earlier one that overlaps with it"
        ));
    }
}

fn port(mut fields: Fields<'_>) -> PortRequest {
    let allowed = "a port from 1 to 65535";
    let protocols = [
        ("tcp", Protocol::Tcp),
        ("udp", Protocol::Udp),
        ("sctp", Protocol::Sctp),
    ];
    let modes = [
        ("ingress", PublishMode::Ingress),
        ("host", PublishMode::Host),
    ];
    let port = PortConfig {
        name: fields.text("name").unwrap_or_default(),
        protocol: fields.word("protocol", &protocols).unwrap_or_default(),
        target_port: fields.number("target", allowed).unwrap_or(0),
        published_port: fields.number("published", allowed).unwrap_or(0),
        publish_mode: fields.word("mode", &modes).unwrap_or_default(),
    };
    let host_ip = fields.unless_empty("host_ip").parsed("host_ip", |text| {
        let invalid = |_| format!("expected a node IP address, got {text:?}");
        text.parse::<IpAddr>().map_err(invalid)
    });
    let extension = PortExtension {
        host_ips: host_ip.into_iter().collect(),
        ..PortExtension::about(&port)
    };
    // It is only a hint for tools.
    drop(fields.take("app_protocol"));
    fields.end();
    PortRequest { port, extension }
}
