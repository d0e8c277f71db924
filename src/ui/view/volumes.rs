//! The named volumes of all nodes.

use maud::{Markup, html};
use swarmr_api_types::format::load::bytes;
use swarmr_api_types::format::{natural, word};
use swarmr_api_types::volume::{CopyStatus, Volume, VolumeCopy, render};

use crate::parts::{Drawing, Part, count, leaf, node_link, service_link};
use crate::scene::Scene;

/// Volumes per page.
const ROWS: usize = 50;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let mut names: Vec<&str> = scene.state.volume_names().into_iter().collect();
    names.sort_by(|one, other| natural::compare(one, other));
    let (shown, pages) = leaf(&names, ROWS, scene);
    let volumes: Vec<Volume> = shown
        .iter()
        .map(|name| render(name, &scene.state))
        .collect();
    let body = html! {
        @if volumes.is_empty() {
            p { "There are none. A node creates one when a task mounts it, as after " code { "swarmr service create" } " with " code { "--mount" } "." }
        } @else {
            table {
                thead { tr { @for name in ["Name", "Node", "Status", "Size", "Services"] { th scope="col" { (name) } } } }
                tbody { @for volume in &volumes { @for copy in &volume.copies { (row(scene, volume, copy)) } } }
            }
        }
        (pages)
    };
    Drawing::new(
        "Volumes",
        vec![Part::section(
            "list",
            &count(names.len(), "volume"),
            Some(body),
        )],
    )
}

fn row(scene: &Scene, volume: &Volume, copy: &VolumeCopy) -> Markup {
    let moving = volume
        .moving
        .as_ref()
        .filter(|_| copy.status == CopyStatus::Moving);
    html! {
        tr {
            th scope="row" { (volume.name) }
            td { @match scene.state.node(copy.node_id) { Some(node) => (node_link(node)), None => (copy.node) } }
            td {
                (word(&copy.status))
                @if copy.driver != "local" { " (" (copy.driver) ")" }
                @if let Some(moving) = moving {
                    " to " (moving.to) ": " (word(&moving.phase))
                    @if moving.total > 0 { ", " (bytes(Some(moving.copied))) " of " (bytes(Some(moving.total))) }
                    @if !moving.message.is_empty() { ", " (moving.message) }
                }
            }
            td { (bytes(size(scene, volume, copy))) }
            td { @for (place, service) in volume.services.iter().enumerate() { @if place > 0 { ", " } (service_link(service)) } }
        }
    }
}

/// Sizes come from the nodes, and are refreshed less often than the replicated state.
fn size(scene: &Scene, volume: &Volume, copy: &VolumeCopy) -> Option<u64> {
    let measured = scene.told.volumes.as_deref()?.as_ref().ok()?;
    let measured = measured.volumes.iter().find(|it| it.name == volume.name)?;
    measured
        .copies
        .iter()
        .find(|it| it.node_id == copy.node_id)?
        .size
}
