//! The view of one network: its DNS names and their addresses.

use std::net::Ipv4Addr;

use maud::{Html, html};
use swarmr_api_types::format::natural;
use swarmr_state::Network;
use swarmr_state::assignment::{NetworkEndpoint, NetworkService};

use super::networks::{in_use, kind};
use crate::change::{Removal, button};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, ago, count, facts, node_link, paginate, service_link, short_list,
    task_link, unbroken,
};

/// Services per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext, network: &Network) -> RenderedView {
    RenderedView::new(
        format!("Network {}", network.name()),
        vec![summary(ctx, network), names(ctx, network)],
    )
}

fn summary(ctx: &ViewContext, network: &Network) -> Part {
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
            ("Created", ago(network.meta.created_at, ctx.now)),
        ]))
        p.buttons { (button(ctx.role_for(network.name()), &Removal::Network, network.name())) }
    };
    Part::section("summary", "Summary", Some(body))
}

/// Renders the names as they resolve for tasks on this network.
fn names(ctx: &ViewContext, network: &Network) -> Part {
    let mut services = ctx.state.services_on(network);
    services.sort_by(|one, other| natural::compare(&one.name, &other.name));
    let (shown, pages) = paginate(&services, ROWS, ctx);
    let body = html! {
        p.next { "Tasks on this network can resolve these DNS names. Each task also has its own name." }
        table {
            thead { tr { @for name in ["Name", "Resolves to", "Tasks and their addresses"] { th scope="col" { (name) } } } }
            tbody { @for service in shown { (row(ctx, service)) } }
        }
        (pages)
    };
    let heading = count(services.len(), "service");
    Part::section("names", &heading, (!services.is_empty()).then_some(body))
}

fn row(ctx: &ViewContext, service: &NetworkService) -> Html {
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
                    Some(address) => { (address) ", load-balanced across " (count(addresses.len(), "task")) }
                    None if addresses.is_empty() => "no address",
                    None => "all task addresses",
                }
            }
            td { @if let Some(tasks) = short_list(&service.endpoints, |it| endpoint(ctx, service, it)) { (tasks) } }
        }
    }
}

fn endpoint(ctx: &ViewContext, service: &NetworkService, endpoint: &NetworkEndpoint) -> Html {
    let name = format!("{}.{}", service.name, endpoint.slot);
    html! {
        @match ctx.state.task(endpoint.task) {
            Some(task) => (task_link(task, &name)),
            None => (name),
        }
        ": " (unbroken(&endpoint.address.to_string()))
        @if let Some(node) = ctx.state.node(endpoint.node) { " on " (node_link(node)) }
        @if !endpoint.serving { ", not receiving traffic" }
    }
}
