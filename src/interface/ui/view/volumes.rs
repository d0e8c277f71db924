//! The named volumes of all nodes.

use maud::{Html, html};
use swarmr_api_types::format::load::bytes;
use swarmr_api_types::format::{natural, word};
use swarmr_api_types::volume::{self, CopyStatus, Volume, VolumeCopy};

use super::protection::{backup_cell, replica_cell};
use super::{backups, coverage};
use crate::context::ViewContext;
use crate::parts::{Part, RenderedView, count, node_link, paginate, service_link, volume_link};

/// Volumes per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let mut names: Vec<&str> = ctx.state.volume_names().into_iter().collect();
    names.sort_by(|one, other| natural::compare(one, other));
    let (shown, pages) = paginate(&names, ROWS, ctx);
    let volumes: Vec<Volume> = shown
        .iter()
        .map(|name| volume::render(name, &ctx.state))
        .collect();
    let body = html! {
        @if volumes.is_empty() {
            p { "None yet. A node creates a volume when a task mounts it, for example after " code { "swarmr service create" } " with " code { "--mount" } "." }
        } @else {
            table {
                thead { tr { @for name in ["Name", "Node", "Status", "Size", "Replica", "Backup", "Services"] { th scope="col" { (name) } } } }
                tbody { @for volume in &volumes { @for copy in &volume.copies { (row(ctx, volume, copy)) } } }
            }
        }
        (pages)
    };
    let list = Part::section("list", &count(names.len(), "volume"), Some(body));
    RenderedView {
        tools: backups::button(ctx),
        ..RenderedView::new("Volumes", vec![list, coverage::render(ctx)])
    }
}

fn row(ctx: &ViewContext, volume: &Volume, copy: &VolumeCopy) -> Html {
    let moving = volume
        .moving
        .as_ref()
        .filter(|_| copy.status == CopyStatus::Moving);
    // The first copy is the bound one, which is the one that is replicated and backed up.
    let is_first = volume.copies.first() == Some(copy);
    html! {
        tr {
            th scope="row" { (volume_link(&volume.name)) }
            td { (node_of(ctx, copy)) }
            td {
                (word(&copy.status))
                @if copy.driver != "local" { " (" (copy.driver) ")" }
                @if let Some(moving) = moving {
                    " to " (moving.to) ": " (word(&moving.phase))
                    @if moving.total > 0 { ", " (bytes(Some(moving.copied))) " of " (bytes(Some(moving.total))) }
                    @if !moving.message.is_empty() { ", " (moving.message) }
                }
            }
            td { (bytes(size(ctx, volume, copy))) }
            td { @if is_first { (replica_cell(ctx, volume)) } }
            td { @if is_first { (backup_cell(ctx, volume)) } }
            td { @for (index, service) in volume.services.iter().enumerate() { @if index > 0 { ", " } (service_link(service)) } }
        }
    }
}

/// Renders a copy's node, as a link if it is still in the cluster.
pub(super) fn node_of(ctx: &ViewContext, copy: &VolumeCopy) -> Html {
    let node = ctx.state.node(copy.node_id);
    node.map_or_else(|| html! { (copy.node) }, |node| node_link(node))
}

/// Returns the size of one copy of a volume in bytes. Sizes are queried from the nodes, and are
/// refreshed less often than the replicated state.
pub(super) fn size(ctx: &ViewContext, volume: &Volume, copy: &VolumeCopy) -> Option<u64> {
    let measured = ctx.data.volumes.as_deref()?.as_ref().ok()?;
    let measured = measured.volumes.iter().find(|it| it.name == volume.name)?;
    measured
        .copies
        .iter()
        .find(|it| it.node_id == copy.node_id)?
        .size
}
