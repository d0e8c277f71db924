//! What backups and replicas cover, on the pages of volumes and of a stack.

use std::collections::BTreeSet;

use maud::{Html, html};
use swarmr_api_types::coverage::{Coverage, DataKind};
use swarmr_state::Service;

use crate::context::ViewContext;
use crate::parts::{Part, Tone, ago, head, links, short_digests, state, volume_link};

const ROWS: usize = 100;

pub(super) fn render(ctx: &ViewContext) -> Part {
    section(ctx, "Coverage", |_| true)
}

pub(super) fn of_services(ctx: &ViewContext, services: &[&Service]) -> Part {
    let members: BTreeSet<&str> = services.iter().map(|service| service.name()).collect();
    let is_member = |name: &String| members.contains(name.as_str());
    section(ctx, "Volumes and other data", |row| {
        row.services.iter().any(is_member)
    })
}

fn section(ctx: &ViewContext, heading: &str, is_shown: impl Fn(&Coverage) -> bool) -> Part {
    let body = match ctx.data.coverage.as_deref() {
        Some(Ok(rows)) => {
            let rows: Vec<&Coverage> = rows.iter().filter(|row| is_shown(row)).collect();
            (!rows.is_empty()).then(|| table(ctx, rows))
        }
        Some(Err(error)) => Some(html! { p { "The coverage is unknown: " (error) } }),
        None => None,
    };
    Part::section("coverage", heading, body)
}

fn table(ctx: &ViewContext, mut rows: Vec<&Coverage>) -> Html {
    rows.sort_by_key(|it| !it.lacks_backup());
    html! {
        table {
            (head(&["Name", "Kind", "Services", "Nodes", "Backup", "Replica"]))
            tbody { @for coverage in rows.iter().take(ROWS) { (row(ctx, coverage)) } }
        }
        @if rows.len() > ROWS { p.next { code { "swarmr backup coverage" } " lists all " (rows.len()) "." } }
    }
}

fn row(ctx: &ViewContext, coverage: &Coverage) -> Html {
    let is_volume = matches!(coverage.kind, DataKind::Volume | DataKind::UnboundVolume);
    html! {
        tr {
            th scope="row" { @if is_volume { (volume_link(&coverage.name)) } @else { (short_digests(&coverage.name)) } }
            td { (coverage.kind) }
            td { (links(coverage.services.iter().map(String::as_str), "services")) }
            td { (coverage.nodes.join(", ")) }
            td {
                @if let Some(time) = coverage.last_backup { (ago(time, ctx.now)) }
                @else if coverage.disposable { "disposable" }
                @else { (state(Tone::Bad, "not covered")) p.next { (coverage.advice()) } }
                @if coverage.backups.as_ref().is_some_and(|backups| backups.state.is_failing()) { " " (state(Tone::Bad, "failing")) }
                @if coverage.awaits_restore { " " (state(Tone::Bad, "not restored yet")) }
            }
            td { @if let Some(time) = coverage.last_replica { (ago(time, ctx.now)) } }
        }
    }
}
