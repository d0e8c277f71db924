//! The cluster's networks and their address usage.

use maud::{Html, html};
use swarmr_api_types::format::natural;
use swarmr_state::{Cluster, Network};

use crate::context::ViewContext;
use crate::parts::{Part, RenderedView, Tone, count, empty_state, network_link, paginate, state};

/// Rows per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let mut networks: Vec<&Network> = ctx.state.networks().map(|it| &**it).collect();
    networks.sort_by(|one, other| natural::compare(one.name(), other.name()));
    let (shown, pages) = paginate(&networks, ROWS, ctx);
    let body = html! {
        @if let Some(cluster) = ctx.state.cluster().filter(|_| ctx.namespaces.is_none()) { p { (pools(cluster, &networks)) } }
        @if shown.is_empty() { (empty_state(&["swarmr network create"])) } @else {
            table {
                thead { tr { @for name in ["Name", "Subnet", "Addresses in use", "Kind"] { th scope="col" { (name) } } } }
                tbody { @for network in shown { (row(network)) } }
            }
        }
        (pages)
    };
    let heading = count(networks.len(), "network");
    RenderedView::new(
        "Networks",
        vec![Part::section("list", &heading, Some(body))],
    )
}

/// Renders how many subnets of the address pools are in use.
fn pools(cluster: &Cluster, networks: &[&Network]) -> Html {
    let pools = &cluster.address_pools;
    let prefix = cluster.subnet_prefix;
    let subnets = pools.iter().map(|pool| {
        let bits = prefix.saturating_sub(pool.prefix());
        1_u64.checked_shl(bits.into()).unwrap_or(u64::MAX)
    });
    let of_pools = networks.iter().filter(|network| {
        let mut pools = pools.iter();
        pools.any(|pool| pool.overlaps(&network.subnet))
    });
    let names: Vec<String> = pools.iter().map(ToString::to_string).collect();
    html! {
        (of_pools.count()) " of " (subnets.sum::<u64>()) " subnets of the pool " (names.join(", ")) " are in use."
    }
}

fn row(network: &Network) -> Html {
    html! {
        tr {
            th scope="row" { (network_link(network)) }
            td { (network.subnet) }
            td { (in_use(network)) }
            td { (kind(network)) }
        }
    }
}

pub(super) fn in_use(network: &Network) -> Html {
    let free = network.free();
    let all = network.usable();
    let tone = if network.is_nearly_full() {
        Tone::Bad
    } else {
        Tone::Good
    };
    let used = all.saturating_sub(free);
    html! {
        progress max=(all) value=(used) aria-label={ "addresses of " (network.name()) } {}
        " " (state(tone, &format!("{used} of {all}")))
    }
}

pub(super) fn kind(network: &Network) -> String {
    let spec = &network.spec;
    let flags = [
        (spec.ingress, "ingress"),
        (spec.internal, "internal"),
        (spec.attachable, "attachable"),
        (spec.is_encrypted(), "encrypted"),
        (network.subnet6.is_some(), "IPv6"),
    ];
    let flags = flags
        .into_iter()
        .filter_map(|(is_set, label)| is_set.then_some(label));
    flags.collect::<Vec<_>>().join(", ")
}
