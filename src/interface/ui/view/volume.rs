//! The view of one volume: its binding, a move in progress, its copies, replicas and backups.

use maud::{Html, html};
use swarmr_api_types::format::load::bytes;
use swarmr_api_types::format::word;
use swarmr_api_types::volume::{self, MovePhase, MoveProgress, Volume, VolumeCopy};

use super::volumes::{node_of, size};
use super::{drills, protection};
use crate::change::{VolumeChange, buttons};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, facts, head, is_empty, links, paginate, short_list, state,
};
use crate::stored_backups;

/// Copies per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext, name: &str) -> RenderedView {
    let volume = volume::render(name, &ctx.state);
    let moving = volume.moving.as_ref().map(|it| progress(ctx, it));
    RenderedView::new(
        format!("Volume {name}"),
        vec![
            summary(ctx, &volume),
            Part::section("move", "Move in progress", moving),
            copies(ctx, &volume),
            protection::replicas(ctx, &volume),
            protection::backups(ctx, &volume),
            drills::of_volume(ctx, name),
            stored_backups::render(ctx, &volume),
        ],
    )
}

fn summary(ctx: &ViewContext, volume: &Volume) -> Part {
    let mut copies = volume.copies.iter();
    let bound = copies.find(|copy| Some(copy.node_id) == volume.node_id);
    let last_move = html! {
        @if let Some(last) = &volume.last_move {
            @if last.error.is_empty() { (state(Tone::Good, "completed")) } @else { (state(Tone::Bad, &last.error)) }
            " " (ago(last.ended_at, ctx.now))
        }
    };
    let actions = buttons(
        ctx.role_for(&volume.name),
        &VolumeChange::applicable(volume),
        &volume.name,
    );
    let body = html! {
        (facts(&[
            ("Bound to", bound.map_or_else(|| html! { "no node" }, |copy| node_of(ctx, copy))),
            ("Services", links(volume.services.iter().map(String::as_str), "services")),
            ("Last move", last_move),
            ("Last failover", protection::last_failover(ctx, volume)),
        ]))
        @if !is_empty(&actions) { p.buttons { (actions) } }
    };
    Part::section("summary", "Summary", Some(body))
}

fn progress(ctx: &ViewContext, moving: &MoveProgress) -> Html {
    let phase = match moving.phase {
        MovePhase::Copying => "copying while the tasks run",
        MovePhase::Stopping => "waiting for the tasks to stop",
        MovePhase::Verifying => "copying the last changes and verifying",
    };
    html! {
        p { (state(Tone::Busy, &format!("From {} to {}: {phase}", moving.from, moving.to))) }
        @if moving.total > 0 {
            p {
                progress max=(moving.total) value=(moving.copied) aria-label="Copied" {}
                " " (bytes(Some(moving.copied))) " of " (bytes(Some(moving.total)))
            }
        }
        @if !moving.message.is_empty() { p { (moving.message) } }
        p.next {
            "Started " (ago(moving.started_at, ctx.now))
            @if moving.volumes.len() > 1 { ", for " (links(moving.volumes.iter().map(String::as_str), "volumes")) }
        }
    }
}

fn copies(ctx: &ViewContext, volume: &Volume) -> Part {
    let (shown, pages) = paginate(&volume.copies, ROWS, ctx);
    let body = html! {
        table {
            (head(&["Node", "Status", "Driver", "Size", "Tasks"]))
            tbody { @for copy in shown { (row(ctx, volume, copy)) } }
        }
        (pages)
    };
    Part::section("copies", "Copies", (!shown.is_empty()).then_some(body))
}

fn row(ctx: &ViewContext, volume: &Volume, copy: &VolumeCopy) -> Html {
    html! {
        tr {
            th scope="row" { (node_of(ctx, copy)) }
            td { (word(&copy.status)) }
            td { (copy.driver) }
            td { (bytes(size(ctx, volume, copy))) }
            td { @if let Some(tasks) = short_list(&copy.tasks, |task| html! { (task) }) { (tasks) } }
        }
    }
}
