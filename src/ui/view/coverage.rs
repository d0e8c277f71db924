//! What backups and replicas cover, on the page of volumes.

use maud::{Markup, html};
use swarmr_api_types::coverage::{Coverage, DataKind};

use crate::context::ViewContext;
use crate::parts::{Part, Tone, ago, head, links, state, volume_link};

const ROWS: usize = 100;

pub(super) fn render(ctx: &ViewContext) -> Part {
    let body = match ctx.data.coverage.as_deref() {
        Some(Ok(rows)) => (!rows.is_empty()).then(|| table(ctx, rows)),
        Some(Err(error)) => Some(html! { p { "The coverage is unknown: " (error) } }),
        None => None,
    };
    Part::section("coverage", "Coverage", body)
}

fn table(ctx: &ViewContext, rows: &[Coverage]) -> Markup {
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|it| !it.lacks_backup());
    html! {
        table {
            (head(&["Name", "Kind", "Services", "Nodes", "Backup", "Replica"]))
            tbody { @for coverage in rows.iter().take(ROWS) { (row(ctx, coverage)) } }
        }
        @if rows.len() > ROWS { p.next { code { "swarmr backup coverage" } " lists all " (rows.len()) "." } }
    }
}

fn row(ctx: &ViewContext, coverage: &Coverage) -> Markup {
    let is_volume = matches!(coverage.kind, DataKind::Volume | DataKind::UnboundVolume);
    html! {
        tr {
            th scope="row" { @if is_volume { (volume_link(&coverage.name)) } @else { (coverage.name) } }
            td { (coverage.kind) }
            td { (links(coverage.services.iter().map(String::as_str), "services")) }
            td { (coverage.nodes.join(", ")) }
            td {
                @if let Some(time) = coverage.last_backup { (ago(time, ctx.now)) }
                @else if coverage.disposable { "disposable" }
                @else { (state(Tone::Bad, "not covered")) p.next { (coverage.advice()) } }
                @if coverage.awaits_restore { " " (state(Tone::Bad, "not restored yet")) }
            }
            td { @if let Some(time) = coverage.last_replica { (ago(time, ctx.now)) } }
        }
    }
}
