//! The overview's figures from the nodes: their resource usage, and the requests to routes.

use std::collections::BTreeMap;

use maud::{Html, html};
use swarmr_api_types::format::load::{HISTORY_METRICS, bytes, number, unknown};
use swarmr_api_types::format::natural;
use swarmr_api_types::load::{LoadReport, NodeLoad};
use swarmr_protocol::load::Traffic;
use swarmr_spec::NodeId;
use swarmr_state::{Named as _, Node};

use crate::context::ViewContext;
use crate::parts::{Part, Tone, head, node_link, paginate, path, route_link, state};
use crate::view::{load, traffic};

/// Nodes per page.
const NODES: usize = 12;
/// Number of routes listed.
const ROUTES: usize = 5;

fn report(ctx: &ViewContext) -> Option<&LoadReport> {
    ctx.data.load.as_deref()?.as_ref().ok()
}

pub(super) fn nodes(ctx: &ViewContext) -> Part {
    let mut nodes: Vec<&Node> = ctx.state.nodes().map(|node| &**node).collect();
    nodes.sort_by(|one, other| natural::compare(one.name_text(), other.name_text()));
    let (shown, pages) = paginate(&nodes, NODES, ctx);
    let loads = report(ctx).into_iter().flat_map(|report| &report.nodes);
    let loads: BTreeMap<NodeId, &NodeLoad> = loads.map(|node| (node.id, &node.load)).collect();
    let body = html! {
        table {
            (head(&["Node", "CPU", "Memory", "Disk"]))
            tbody { @for node in shown { (row(node, loads.get(&node.id).copied())) } }
        }
        (pages)
        @if let Some(charts) = load::usage(ctx, &HISTORY_METRICS[..2]) { (charts) }
    };
    Part::section("usage", "Resource usage", Some(body))
}

fn row(node: &Node, load: Option<&NodeLoad>) -> Html {
    let cpu = load.and_then(|load| {
        let used = load.usage.cores?;
        let total = load.cores_total?;
        let text = format!("{} of {total} cores", number(Some(used)));
        Some((used / total as f64, text))
    });
    let space = |used: u64, total: u64| {
        let text = format!("{} of {}", bytes(Some(used)), bytes(Some(total)));
        (used as f64 / total as f64, text)
    };
    let memory = load.and_then(|it| Some(space(it.usage.memory_bytes?, it.memory_total_bytes?)));
    // Either file system stops the node when it is full, so show the fuller one.
    let disks = load
        .into_iter()
        .flat_map(|it| [it.engine_disk, it.state_disk]);
    let disks = disks.flatten().filter(|disk| disk.total_bytes > 0);
    let disk = disks
        .map(|disk| space(disk.used_bytes, disk.total_bytes))
        .max_by(|one, other| one.0.total_cmp(&other.0));
    html! {
        tr {
            th scope="row" {
                div { (node_link(node)) }
                @if node.is_down() || node.is_engine_down() { p.detail { (state(Tone::Bad, "down")) } }
            }
            @for value in [cpu, memory, disk] { td { (gauge(value)) } }
        }
    }
}

/// Renders the used fraction as a bar and a percentage, followed by the amounts.
fn gauge(measurement: Option<(f64, String)>) -> Html {
    let Some((fraction, text)) = measurement.filter(|(fraction, _)| fraction.is_finite()) else {
        return html! { (unknown()) };
    };
    let percent = format!("{:.0}", fraction * 100.0);
    html! {
        meter max="100" low="75" high="90" optimum="0" value=(percent) aria-hidden="true" {}
        " " (percent) "% " span.next.unbroken { "(" (text) ")" }
    }
}

pub(super) fn requests(ctx: &ViewContext) -> Part {
    let mut routes: BTreeMap<(&str, &str), Traffic> = BTreeMap::new();
    let nodes = report(ctx).into_iter().flat_map(|report| &report.nodes);
    for route in nodes.flat_map(|node| &node.load.routes) {
        let key = (route.host.as_str(), route.path.as_str());
        routes.entry(key).or_default().add(&route.traffic);
    }
    let mut busiest = Vec::from_iter(routes);
    busiest.sort_by(|(_, one), (_, other)| other.requests_per_s.total_cmp(&one.requests_per_s));
    busiest.truncate(ROUTES);
    let columns = [&["Busiest routes"][..], &traffic::COLUMNS].concat();
    let body = html! {
        @if !busiest.is_empty() {
            table {
                (head(&columns))
                tbody {
                    @for ((host, prefix), metrics) in &busiest {
                        tr { th scope="row" { (route_link(host, prefix)) } (traffic::cells(Some(metrics))) }
                    }
                }
            }
        }
        (load::requests(ctx))
        p { a href=(path(&["routes"])) { "Show all routes" } }
    };
    let has_routes = ctx.state.has_routes();
    Part::section("requests", "Requests", has_routes.then_some(body))
}
