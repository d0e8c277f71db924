//! Alerts: what has been wrong for long enough that somebody should know.
//!
//! The status report finds what is wrong at this moment, and says it in one place each. `kind` is the list of what
//! there is, `memory` waits until it has lasted, and the manager that leads writes that down: so it shows in the
//! status of all managers, in `/metrics`, among the events, and reaches webhooks.

mod disks;
mod kind;
mod memory;
mod subject;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

pub(super) use self::kind::*;
pub use self::kind::{KINDS, Kind};
use self::memory::Memory;
use super::control::{Consensus, Control, Standing, StatusProblem, StatusReport};
use super::status;
use crate::spec::Timestamp;
use crate::state::State;
use crate::state::alert::Alert;

/// Between two looks of the manager that leads.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Looks at the state for one at the disks of all nodes, which takes a question to each.
const DISKS_EVERY: u32 = 12;

impl StatusReport {
    /// Something that is wrong, and an alert if it lasts. `about` names what it is about, `since` when it began, if
    /// that is known.
    pub(super) fn problem(
        &mut self,
        kind: &Kind,
        (about, since): (&str, Option<Timestamp>),
        what: String,
        next: String,
    ) {
        self.alert(kind, (about, since), &what, &next);
        self.problems.push(StatusProblem { what, next });
    }

    /// The same for what is not wrong yet.
    pub(super) fn warning(&mut self, kind: &Kind, about: &str, what: &str, next: &str) {
        self.alert(kind, (about, None), what, next);
        self.warnings.push(format!("{what}: {next}"));
    }

    /// An alert of what the report tells in other words.
    pub(super) fn alert(
        &mut self,
        kind: &Kind,
        (about, since): (&str, Option<Timestamp>),
        what: &str,
        next: &str,
    ) {
        self.alerts.push(Alert {
            id: kind.id.to_owned(),
            severity: kind.severity,
            about: about.to_owned(),
            since: since.unwrap_or(self.at),
            raised_at: Timestamp::default(),
            what: what.to_owned(),
            next: next.to_owned(),
        });
    }
}

/// The alerts that stand, of all that was found now. Most urgent first.
pub(super) fn standing(state: &State, found: &[Alert]) -> Vec<Alert> {
    let lost = found.iter().filter(|alert| alert.id == QUORUM_LOST.id);
    let mut standing: Vec<Alert> = lost.cloned().collect();
    standing.extend(state.alerts().filter_map(|alert| {
        // Lengths of time in it have changed since it was written down.
        let is_same = |it: &&Alert| it.id == alert.id && it.about == alert.about;
        let now = found.iter().find(is_same);
        // The leader ends it at its next check.
        if now.is_none() && subject::is_obsolete(state, alert) {
            return None;
        }
        Some(Alert {
            since: alert.since,
            raised_at: alert.raised_at,
            ..now.map_or_else(|| Alert::clone(alert), Alert::clone)
        })
    }));
    standing.sort_by_key(|alert| std::cmp::Reverse(alert.severity));
    standing
}

/// Has the managers agree on what stands, whenever this one leads. Ends with the server.
pub(super) async fn follow(control: Arc<dyn Control>, shutdown: CancellationToken) {
    let (mut memory, mut full_disks, mut count) = (Memory::default(), Vec::new(), 0_u32);
    let mut looks = interval_at(Instant::now() + LOOK_EVERY, LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            _ = looks.tick() => {}
        }
        let (consensus, standing) = (control.consensus(), control.standing());
        if !leads(&consensus, &standing) {
            (memory, count) = (Memory::default(), 0);
            continue;
        }
        if count.is_multiple_of(DISKS_EVERY) {
            full_disks = tokio::select! {
                () = shutdown.cancelled() => return,
                found = disks::nearly_full(&*control) => found,
            };
        }
        count = count.wrapping_add(1);
        let (state, now) = (control.local_state(), control.now());
        let report = status::examine(&state, &consensus, &standing, now);
        if !report.has_quorum {
            // What is proposed now would be written down when it is over.
            continue;
        }
        let mut found = report.alerts;
        full_disks.retain(|alert| subject::existed(&state, &alert.id, &alert.about, now));
        found.extend_from_slice(&full_disks);
        let Some(change) = memory.look(&state, found, now) else {
            continue;
        };
        let proposed = tokio::select! {
            () = shutdown.cancelled() => return,
            proposed = control.propose(change, None) => proposed,
        };
        if let Err(error) = proposed {
            tracing::debug!(%error, "alerts were not written down");
        }
    }
}

/// Whether this node is the manager that leads.
pub(super) fn leads(consensus: &Consensus, standing: &Standing) -> bool {
    matches!(standing, Standing::Member { node, .. } if consensus.leader == Some(*node))
}
