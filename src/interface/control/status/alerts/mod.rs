//! Alerts: problems that have lasted long enough to need attention.
//!
//! The status report detects current problems, each in one place. [`KINDS`] lists the kinds of alert,
//! `debounce` waits until a problem has lasted, and the leader commits the alert to the state. It
//! then appears in the status of every manager, in `/metrics` and in events, and is sent to
//! webhooks.

pub(super) mod causes;
mod debounce;
mod disks;
mod objects;
mod subject;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::tick;
use tokio::time::{MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

pub(crate) use swarmr_api_types::alert_kind::*;
pub use swarmr_api_types::alert_kind::{KINDS, Kind};
use swarmr_state::State;
use swarmr_state::objects::alert::Alert;

use self::debounce::Debouncer;
use self::objects::ObjectFindings;
use super::ingresses::IngressFindings;
use super::{Scope, build_report};
use crate::compute;
use crate::daemon::{Control, is_leader};

/// Interval between the leader's checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Number of checks between two disk checks. Disks are checked less often, because that takes a
/// request to every node.
const CHECKS_PER_DISK_CHECK: u32 = 12;

/// Returns the firing alerts, updated from the current findings, most severe first.
pub(crate) fn firing(state: &State, found: &[Alert]) -> Vec<Alert> {
    let lost = found.iter().filter(|alert| alert.id == QUORUM_LOST.id);
    let mut firing: Vec<Alert> = lost.cloned().collect();
    // Reversed, so that the first finding about an object wins.
    let found = found.iter().rev();
    let found: BTreeMap<_, _> = found.map(|it| ((&it.id, &it.about), it)).collect();
    firing.extend(state.alerts().filter_map(|alert| {
        // Prefer the current text, because the durations in the stored one are out of date.
        let now = found.get(&(&alert.id, &alert.about)).copied();
        // Hide an alert whose object was removed. The leader resolves it at its next check.
        if now.is_none() && subject::is_obsolete(state, alert) {
            return None;
        }
        Some(Alert {
            since: alert.since,
            raised_at: alert.raised_at,
            ..now.map_or_else(|| Alert::clone(alert), Alert::clone)
        })
    }));
    firing.sort_by_key(|alert| std::cmp::Reverse(alert.severity));
    firing
}

/// Raises and resolves alerts while this manager is the leader. Runs until the server shuts down.
pub(crate) async fn follow(control: Arc<dyn Control>, shutdown: CancellationToken) {
    let mut debouncer = Debouncer::default();
    let mut objects = ObjectFindings::default();
    let mut ingresses = IngressFindings::default();
    let mut full_disks = Vec::new();
    let mut count = 0_u32;
    let mut ticks = interval_at(tick::after(CHECK_INTERVAL), CHECK_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            _ = ticks.tick() => {}
        }
        let consensus = control.consensus();
        let node_state = control.standing();
        if !is_leader(&consensus, &node_state) {
            debouncer = Debouncer::default();
            objects = ObjectFindings::default();
            ingresses = IngressFindings::default();
            count = 0;
            continue;
        }
        if count.is_multiple_of(CHECKS_PER_DISK_CHECK) {
            full_disks = tokio::select! {
                () = shutdown.cancelled() => return,
                found = disks::nearly_full(&*control) => found,
            };
        }
        count = count.wrapping_add(1);
        let state = control.local_state();
        let now = control.cluster_time(&state);
        let mut report = compute::in_place(|| {
            build_report(
                Scope::Cluster,
                &state,
                &consensus,
                &node_state,
                now,
                |state, report| {
                    objects.add_to(state, report);
                    ingresses.add_to(state, report);
                },
            )
        });
        if !report.has_quorum {
            // A proposal would only be committed after the outage has ended.
            continue;
        }
        super::loops::describe(&state, &control.failing_loops(), &mut report);
        let mut found = report.alerts;
        full_disks.retain(|alert| subject::existed(&state, &alert.id, &alert.about, now));
        // The findings are up to a minute old, and the clock may have jumped since.
        found.extend(full_disks.iter().map(|alert| Alert {
            since: now,
            ..alert.clone()
        }));
        let Some(change) = debouncer.update(&state, found, now) else {
            continue;
        };
        let proposed = tokio::select! {
            () = shutdown.cancelled() => return,
            proposed = control.propose(change, None) => proposed,
        };
        if let Err(error) = proposed {
            tracing::debug!(%error, "failed to commit alert changes");
        }
    }
}
