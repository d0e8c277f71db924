//! The events that a webhook receives: those of its types, and one for each cause. Performs no I/O.
//!
//! An event is left out only if the webhook receives the one that tells the same:
//!
//! | Left out | In favour of |
//! |---|---|
//! | A job or an operation with `partOf` | That release or operation |
//! | The alert `job-failed` | The job |
//! | An alert about a stack's service that began with a failed release, and its end | The release |

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::Event;
use swarmr_api_types::alert_kind::*;
use swarmr_spec::{Nanos, Timestamp};

use crate::events::changes::{ALERT, JOB, OPERATION, RELEASE};
use crate::events::outcomes::{FAILED, PART_OF, ROLLED_BACK};

/// How much later than a release's end the leader may notice what the release has left behind.
const NOTICED_WITHIN: Nanos = Nanos::from_secs(60);
/// These describe failures of the past, so they outlast a rollback. Any other alert after a rollback
/// means that the restored release does not work either.
const OF_THE_PAST: &[&Kind] = &[SERVICE_FLAPPING, JOB_FAILED];
const OF_A_BROKEN_SERVICE: &[&Kind] = &[
    CRASH_LOOP,
    ROLLOUT_STUCK,
    ROUTE_ERRORS,
    ROUTE_WITHOUT_BACKENDS,
    TASKS_FAILED,
    TASKS_NOT_READY,
    TASKS_PENDING,
];

/// It must see all events in order, including those that an earlier leader has delivered.
#[derive(Debug)]
pub(super) struct Selection {
    kinds: Vec<String>,
    /// The stacks whose newest release has failed.
    failures: BTreeMap<String, Failure>,
    /// The kinds and subjects of the firing alerts that were left out.
    omitted: BTreeSet<(String, String)>,
}

#[derive(Debug)]
struct Failure {
    at: Timestamp,
    was_rolled_back: bool,
}

impl Selection {
    pub(super) const fn new(kinds: Vec<String>) -> Self {
        Self {
            kinds,
            failures: BTreeMap::new(),
            omitted: BTreeSet::new(),
        }
    }

    pub(super) fn admits(&mut self, event: &Event) -> bool {
        if !self.has(&event.kind) || self.has(attribute(event, PART_OF)) {
            return false;
        }
        match event.kind.as_str() {
            ALERT => self.admits_alert(event),
            // Moves and backups are routine.
            OPERATION => {
                matches!(event.action.as_str(), "restore" | "failover")
                    || attribute(event, "outcome") == FAILED
            }
            RELEASE => {
                self.note_release(event);
                true
            }
            _ => true,
        }
    }

    fn has(&self, kind: &str) -> bool {
        self.kinds.iter().any(|it| it == kind)
    }

    fn note_release(&mut self, event: &Event) {
        let at = Timestamp(event.time_nano);
        let stack = attribute(event, "name");
        let day = Nanos::from_secs(24 * 3600);
        self.failures
            .retain(|name, it| name != stack && at - it.at < day);
        if attribute(event, "outcome") == FAILED {
            let failure = Failure {
                at,
                was_rolled_back: attribute(event, ROLLED_BACK) == "true",
            };
            self.failures.insert(stack.to_owned(), failure);
        }
    }

    fn admits_alert(&mut self, event: &Event) -> bool {
        let kind = event.actor.id.as_str();
        if kind == JOB_FAILED.id && self.has(JOB) {
            return false;
        }
        let key = (kind.to_owned(), attribute(event, "about").to_owned());
        if event.action == "end" {
            return !self.omitted.remove(&key);
        }
        let is_among = |kinds: &[&Kind]| kinds.iter().any(|it| it.id == kind);
        let since = attribute(event, "since").parse::<Timestamp>();
        let failure = self.failures.get(attribute(event, "stack"));
        let is_explained = failure.is_some_and(|failure| {
            since.is_ok_and(|since| since <= failure.at + NOTICED_WITHIN)
                && (is_among(OF_THE_PAST)
                    || (!failure.was_rolled_back && is_among(OF_A_BROKEN_SERVICE)))
        });
        if is_explained {
            self.omitted.insert(key);
        }
        !is_explained
    }
}

fn attribute<'a>(event: &'a Event, key: &str) -> &'a str {
    event.actor.attributes.get(key).map_or("", String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::changes::{DEFAULT_TYPES, new_event};

    fn event(kind: &str, action: &str, id: &str, attributes: &[(&str, &str)]) -> Event {
        let attributes = attributes
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        new_event(
            kind,
            action,
            id.to_owned(),
            Timestamp(0),
            attributes.collect(),
        )
    }

    fn alert(kind: &Kind, action: &str, second: i64) -> Event {
        let since = Timestamp(second * 1_000_000_000).to_string();
        event(
            ALERT,
            action,
            kind.id,
            &[("about", "shop_web"), ("stack", "shop"), ("since", &since)],
        )
    }

    fn after_failed_release(kinds: &[&str], rolled_back: &str) -> Selection {
        let mut selection = Selection::new(kinds.iter().map(|it| (*it).to_owned()).collect());
        let attributes = [
            ("name", "shop"),
            ("outcome", FAILED),
            (ROLLED_BACK, rolled_back),
        ];
        let is_admitted = selection.admits(&event(RELEASE, "deploy", "shop", &attributes));
        assert_eq!(is_admitted, kinds.contains(&RELEASE));
        selection
    }

    #[test]
    fn a_failed_release_stands_for_its_alerts_but_not_for_later_ones() {
        let mut selection = after_failed_release(&DEFAULT_TYPES, "false");
        assert!(!selection.admits(&alert(CRASH_LOOP, "begin", 5)));
        assert!(!selection.admits(&alert(CRASH_LOOP, "end", 5)));
        assert!(selection.admits(&alert(VOLUME_LEFT_BEHIND, "begin", 5)));
        assert!(selection.admits(&alert(CRASH_LOOP, "begin", 600)));
        assert!(selection.admits(&alert(CRASH_LOOP, "end", 600)));
    }

    #[test]
    fn a_service_that_is_broken_after_its_rollback_is_reported() {
        let mut selection = after_failed_release(&DEFAULT_TYPES, "true");
        assert!(!selection.admits(&alert(SERVICE_FLAPPING, "begin", 5)));
        assert!(selection.admits(&alert(CRASH_LOOP, "begin", 5)));
    }

    #[test]
    fn nothing_is_left_out_for_an_event_that_is_not_received() {
        let migration = event(JOB, "fail", "id", &[(PART_OF, RELEASE)]);
        assert!(!after_failed_release(&DEFAULT_TYPES, "true").admits(&migration));
        assert!(after_failed_release(&[JOB], "true").admits(&migration));
        let mut alerts = after_failed_release(&[ALERT], "false");
        assert!(alerts.admits(&alert(CRASH_LOOP, "begin", 5)));
        assert!(alerts.admits(&alert(JOB_FAILED, "begin", 5)));
    }

    #[test]
    fn a_move_is_sent_only_if_it_has_failed() {
        let mut selection = Selection::new(vec![OPERATION.to_owned()]);
        let mut admits = |action, outcome| {
            selection.admits(&event(OPERATION, action, "1", &[("outcome", outcome)]))
        };
        assert!(admits("restore", "succeeded") && admits("failover", "succeeded"));
        assert!(admits("move", FAILED) && !admits("move", "succeeded"));
    }
}
