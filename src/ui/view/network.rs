//! The view of one network: its DNS names and their addresses.

use std::net::Ipv4Addr;

use maud::{Markup, html};
use swarmr_api_types::format::natural;
use swarmr_state::Network;
use swarmr_state::assignment::{NetworkEndpoint, NetworkService};

use super::networks::{in_use, kind};
use crate::change::{Removal, button};
use crate::parts::{
    Drawing, Part, ago, count, facts, few, leaf, node_link, service_link, task_link, unbroken,
};
use crate::scene::Scene;

/// Services per page.
const ROWS: usize = 50;

pub(super) fn draw(scene: &Scene, network: &Network) -> Drawing {
    Drawing::new(
        format!("Network {}", network.name()),
        vec![summary(scene, network), names(scene, network)],
    )
}

fn summary(scene: &Scene, network: &Network) -> Part {
    let options = network.spec.options.iter();
    let options: Vec<String> = options
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let subnet6 = network.subnet6.map(|subnet| subnet.to_string());
    let body = html! {
        (facts(&[
            ("Kind", html! { (kind(network)) }),
            ("Subnet", html! { (network.subnet) }),
            ("IPv6", html! { (subnet6.unwrap_or_default()) }),
            ("Addresses in use", in_use(network)),
            ("Nodes", html! { (network.gateways().count()) }),
            ("Options", html! { (options.join(", ")) }),
            ("Made", ago(network.meta.created_at, scene.now)),
        ]))
        p.buttons { (button(scene.role, &Removal::Network, network.name())) }
    };
    Part::section("summary", "What it is", Some(body))
}

/// Renders the names as they resolve for tasks on this network.
fn names(scene: &Scene, network: &Network) -> Part {
    let mut services = scene.state.services_on(network);
    services.sort_by(|one, other| natural::compare(&one.name, &other.name));
    let (shown, pages) = leaf(&services, ROWS, scene);
    let body = html! {
        p.next { "A task that asks for one of these names is led there. Each task has a name of its own besides." }
        table {
            thead { tr { @for name in ["Name", "Leads to", "Tasks and their addresses"] { th scope="col" { (name) } } } }
            tbody { @for service in shown { (row(scene, service)) } }
        }
        (pages)
    };
    let heading = count(services.len(), "service");
    Part::section("names", &heading, (!services.is_empty()).then_some(body))
}

fn row(scene: &Scene, service: &NetworkService) -> Markup {
    let serving = service.endpoints.iter().filter(|it| it.serving);
    let addresses: Vec<Ipv4Addr> = serving.map(|it| it.address).collect();
    html! {
        tr {
            th scope="row" {
                (service_link(&service.name))
                @for alias in &service.aliases { ", " (alias) }
            }
            td {
                @match service.virtual_address {
                    Some(address) => { (address) ", which is shared out to " (count(addresses.len(), "task")) }
                    None if addresses.is_empty() => "nowhere now",
                    None => "each of its tasks",
                }
            }
            td { @if let Some(tasks) = few(&service.endpoints, |it| endpoint(scene, service, it)) { (tasks) } }
        }
    }
}

fn endpoint(scene: &Scene, service: &NetworkService, endpoint: &NetworkEndpoint) -> Markup {
    let name = format!("{}.{}", service.name, endpoint.slot);
    html! {
        @match scene.state.task(endpoint.task) {
            Some(task) => (task_link(task, &name)),
            None => (name),
        }
        ": " (unbroken(&endpoint.address.to_string()))
        @if let Some(node) = scene.state.node(endpoint.node) { " on " (node_link(node)) }
        @if !endpoint.serving { ", takes no connections" }
    }
}
