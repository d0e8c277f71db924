//! A stack's releases, snapshots, operations and alerts in one list, newest first.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use maud::{Html, html};
use swarmr_api_types::format::capitalised;
use swarmr_api_types::operation::Operation;
use swarmr_api_types::release::StackRelease;
use swarmr_spec::Timestamp;
use swarmr_state::Service;
use swarmr_state::objects::stack_snapshot::{SnapshotCause, StackSnapshot};

use super::releases;
use crate::context::ViewContext;
use crate::outcome::Subject;
use crate::parts::{Part, Tone, ago, head, links, release_link, restore_path, stack_path, state};

/// The most that is shown of the alerts that have ended. The cluster keeps few of the other entries.
const ENDED_ALERTS: usize = 20;

struct Entry {
    at: Timestamp,
    what: Html,
    status: Html,
    action: Html,
}

pub(super) fn render(
    ctx: &ViewContext,
    stack: &str,
    members: &[&Service],
    history: &[StackRelease],
) -> Part {
    let data = &ctx.data.history;
    let mut entries = Vec::from_iter(history.iter().map(|it| release(ctx, stack, it)));
    entries.extend(
        ctx.state
            .stack_snapshots(stack)
            .iter()
            .map(|it| snapshot(ctx, it)),
    );
    entries.extend(data.operations.iter().map(|it| operation(stack, it)));
    entries.extend(alerts(ctx, stack, members));
    entries.sort_by_key(|it| Reverse(it.at));
    let may_restore_backup = releases::may_change(ctx, stack)
        && ctx.state.destinations().next().is_some()
        && !ctx.state.stack_volumes(stack).is_empty();
    let body = html! {
        @if let Some(error) = &data.error { p.refusal { "Its restores and moves cannot be read: " (error) } }
        table {
            (head(&["Event", "Status", "Time", "Actions"]))
            tbody {
                @for entry in &entries {
                    tr {
                        th scope="row" { (entry.what) }
                        td { (entry.status) }
                        td { (ago(entry.at, ctx.now)) }
                        td { (entry.action) }
                    }
                }
            }
        }
        @if may_restore_backup { p { a href=(restore_path(stack, "")) { "Restore from a backup" } } }
    };
    Part::section(
        "timeline",
        "Timeline",
        (!entries.is_empty()).then_some(body),
    )
}

fn release(ctx: &ViewContext, stack: &str, release: &StackRelease) -> Entry {
    let number = release.release;
    Entry {
        at: release.created_at,
        what: html! {
            (release_link(stack, number, &format!("Release {number}")))
            p.detail { (release.cause()) " by " (release.author) @if let Some(git) = &release.git { ", " code { (git.short()) } } }
        },
        status: releases::status_with_reason(release),
        action: releases::rollback_button(ctx, stack, release),
    }
}

fn snapshot(ctx: &ViewContext, snapshot: &StackSnapshot) -> Entry {
    let missing = ctx.state.missing_snapshot_volumes(snapshot);
    let cause = match snapshot.cause {
        SnapshotCause::BeforeRelease => "before a release",
        SnapshotCause::Replaced => "replaced by a restore",
        SnapshotCause::Requested => "requested",
        SnapshotCause::Copied => "for a copy",
    };
    Entry {
        at: snapshot.taken_at,
        what: html! {
            "Snapshot " code { (snapshot.id) }
            p.detail { (cause) @if let Some(number) = snapshot.release { ", with release " (number) } }
        },
        status: html! {
            @if missing.is_empty() {
                (state(Tone::Good, "kept"))
                p.next { (links(snapshot.volumes.keys().map(String::as_str), "volumes")) }
            } @else {
                (state(Tone::Idle, "incomplete"))
                p.next { "No node has its part of " (missing.join(", ")) "." }
            }
        },
        action: html! {
            @if missing.is_empty() && releases::may_change(ctx, &snapshot.stack) {
                a.button href=(restore_path(&snapshot.stack, &snapshot.id)) { "Restore" }
            }
        },
    }
}

fn operation(stack: &str, operation: &Operation) -> Entry {
    let (tone, reason) = match (operation.error.as_str(), operation.has_ended()) {
        ("", true) => (Tone::Good, ""),
        ("", false) => (Tone::Busy, operation.message.as_str()),
        (error, _) => (Tone::Bad, error),
    };
    Entry {
        at: operation.requested_at,
        what: html! {
            a href=(Subject::Operation(operation.id).on(&stack_path(stack))) { (capitalised(operation.kind.word())) " " (operation.id) }
            p.detail { (operation.volume_names()) @if !operation.author.is_empty() { " by " (operation.author) } }
        },
        status: html! { (state(tone, &operation.status())) @if !reason.is_empty() { p.next { (reason) } } },
        action: Html::default(),
    }
}

/// Returns the alerts about the stack, its services and its volumes.
fn alerts(ctx: &ViewContext, stack: &str, members: &[&Service]) -> Vec<Entry> {
    let volumes = ctx.state.stack_volumes(stack);
    let mut names = BTreeSet::from_iter(members.iter().map(|it| it.name()));
    names.extend(volumes.keys().map(String::as_str));
    names.insert(stack);
    let entry = |at: Timestamp, kind: &str, status: Html, what: &str| Entry {
        at,
        what: html! { "Alert" p.detail { (kind) } },
        status: html! { (status) p.next { (what) } },
        action: Html::default(),
    };
    let data = &ctx.data.history;
    let firing = data
        .alerts
        .iter()
        .filter(|it| names.contains(it.about.as_str()));
    let mut entries = Vec::from_iter(
        firing.map(|it| entry(it.since, &it.id, state(Tone::Bad, "firing"), &it.what)),
    );
    let ended = data.alert_events.iter().rev().filter_map(|event| {
        let attribute = |key: &str| event.actor.attributes.get(key).map(String::as_str);
        if event.action != "end" || !names.contains(attribute("about")?) {
            return None;
        }
        let status =
            html! { (state(Tone::Idle, "ended")) " " (ago(Timestamp(event.time_nano), ctx.now)) };
        Some(entry(
            attribute("since")?.parse().ok()?,
            attribute("name")?,
            status,
            attribute("what")?,
        ))
    });
    entries.extend(ended.take(ENDED_ALERTS));
    entries
}
