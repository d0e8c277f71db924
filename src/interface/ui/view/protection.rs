//! The backups and replicas of a volume, on its page and in the list of volumes.

use maud::{Html, html};
use swarmr_api_types::format::age::go_duration;
use swarmr_api_types::format::load::bytes;
use swarmr_api_types::protection::{VolumeBackups, VolumeReplica, VolumeReplication};
use swarmr_api_types::volume::Volume;
use swarmr_spec::Timestamp;

use crate::context::ViewContext;
use crate::parts::{Part, Tone, ago, facts, head, node_link, state};

/// Renders the age of the last backup. It is empty if the volume has no backup policy.
pub(super) fn backup_cell(ctx: &ViewContext, volume: &Volume) -> Html {
    html! {
        @if let Some(backups) = &volume.backups {
            (age(ctx, last_backup(ctx, volume, backups)))
            @if backups.state.is_failing() { " " (state(Tone::Bad, "failing")) }
        }
    }
}

/// As in the coverage, a backup of content that a restore has replaced does not count.
fn last_backup(ctx: &ViewContext, volume: &Volume, backups: &VolumeBackups) -> Option<Timestamp> {
    match ctx.state.protection(&volume.name) {
        Some(record) if volume.node_id.is_some() => record.backed_up_at(),
        _ => backups.state.last_success,
    }
}

/// Renders the age of the newest replica. It is empty if the volume has no replication policy.
pub(super) fn replica_cell(ctx: &ViewContext, volume: &Volume) -> Html {
    html! {
        @if let Some(replication) = &volume.replication {
            (age(ctx, replication.newest()))
            @if replication.is_failing() { " " (state(Tone::Bad, "failing")) }
        }
    }
}

pub(super) fn last_failover(ctx: &ViewContext, volume: &Volume) -> Html {
    html! {
        @if let Some(failover) = &volume.last_failover {
            "from " (failover.from) " to " (failover.to) " " (ago(failover.at, ctx.now))
            ", with the data of " (ago(failover.snapshot_at, ctx.now))
        }
    }
}

pub(super) fn backups(ctx: &ViewContext, volume: &Volume) -> Part {
    let render = |backups: &VolumeBackups| {
        let progress = &backups.state;
        let due_since =
            html! { @if let Some(since) = progress.due_since { (ago(since, ctx.now)) } };
        facts(&[
            ("Policy", html! { code { (backups.policy) } }),
            ("Last backup", age(ctx, last_backup(ctx, volume, backups))),
            ("Last verified", age(ctx, progress.last_verified)),
            ("Due since", due_since),
            ("Error", error(&progress.error)),
            (
                "Warning",
                html! { @if !progress.warning.is_empty() { (state(Tone::Busy, &progress.warning)) } },
            ),
            ("Problem", error(&progress.problem)),
        ])
    };
    Part::section("backups", "Backups", volume.backups.as_ref().map(render))
}

pub(super) fn replicas(ctx: &ViewContext, volume: &Volume) -> Part {
    let render = |replication: &VolumeReplication| {
        html! {
            (facts(&[
                ("Policy", html! { code { (replication.policy) } }),
                ("Problem", error(&replication.problem)),
            ]))
            @if !replication.replicas.is_empty() {
                table {
                    (head(&["Node", "Snapshot", "Sent", "Pause", "Error"]))
                    tbody { @for replica in &replication.replicas { (row(ctx, replica)) } }
                }
            }
        }
    };
    let body = volume.replication.as_ref().map(render);
    Part::section("replicas", "Replicas", body)
}

fn row(ctx: &ViewContext, replica: &VolumeReplica) -> Html {
    let node = ctx.state.node(replica.node_id);
    let has_snapshot = replica.snapshot_at.is_some();
    html! {
        tr {
            th scope="row" { @if let Some(node) = node { (node_link(node)) } @else { (replica.node) } }
            td { (age(ctx, replica.snapshot_at)) }
            td { @if has_snapshot { (bytes(Some(replica.bytes_sent))) } }
            td { @if has_snapshot { (go_duration(replica.pause)) } }
            td { (error(replica.failure())) }
        }
    }
}

fn age(ctx: &ViewContext, time: Option<Timestamp>) -> Html {
    time.map_or_else(|| html! { "never" }, |time| ago(time, ctx.now))
}

fn error(text: &str) -> Html {
    html! { @if !text.is_empty() { (state(Tone::Bad, text)) } }
}
