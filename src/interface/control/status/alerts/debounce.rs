//! Debounces current findings into alerts. Performs no I/O.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use swarmr_api_types::alert_kind::Kind;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::alert::{Alert, AlertKey, Severity};
use swarmr_state::{Op, State};

use super::{causes, subject};

/// Maximum number of firing alerts. More would add no useful information.
const MAX_ALERTS: usize = 500;

/// When the leader first and last saw each recent finding. A new leader starts with an empty map,
/// and takes start times from the replicated state where it records them.
#[derive(Debug, Default)]
pub(super) struct Debouncer(BTreeMap<AlertKey, Observation>);

#[derive(Debug, Clone, Copy)]
struct Observation {
    /// Both times are steady times, so that a jump of the clock raises and resolves nothing.
    since: Timestamp,
    last: Timestamp,
}

impl Debouncer {
    /// Records the current findings and returns the operation that raises and resolves alerts, if
    /// one is needed.
    pub(super) fn update(
        &mut self,
        state: &State,
        found: Vec<Alert>,
        now: Timestamp,
    ) -> Option<Op> {
        let now = state.to_steady_time(now);
        let mut current: BTreeMap<AlertKey, Alert> = BTreeMap::new();
        for alert in found {
            let seen = self.0.entry(alert.key()).or_insert(Observation {
                since: now,
                last: now,
            });
            *seen = Observation {
                since: seen.since.min(state.to_steady_time(alert.since)),
                last: now,
            };
            // If one alert has two causes, report the first.
            current.entry(alert.key()).or_insert(alert);
        }
        for alert in state.alerts() {
            // If a previous leader raised the alert, the delay before resolving it starts now.
            self.0.entry(alert.key()).or_insert(Observation {
                since: state.to_steady_time(alert.since),
                last: now,
            });
        }
        let is_resolved = |key: &AlertKey, seen: &Observation| {
            let kind = Kind::of(&key.0);
            let time_limit = kind.map_or(Nanos::ZERO, |kind| kind.ends_after);
            let is_removed = || match state.alert(key) {
                Some(alert) => subject::is_obsolete(state, alert),
                None => !subject::existed(state, &key.0, &key.1, state.to_cluster_time(seen.last)),
            };
            !current.contains_key(key) && (now - seen.last >= time_limit || is_removed())
        };
        let ended = state.alerts().map(|alert| alert.key());
        let ended = ended.filter(|key| self.0.get(key).is_some_and(|seen| is_resolved(key, seen)));
        let ended: Vec<AlertKey> = ended.collect();
        self.0.retain(|key, seen| !is_resolved(key, seen));

        let free_slots = MAX_ALERTS.saturating_sub(state.alerts().len());
        let is_due = |alert: &Alert, since: Timestamp| {
            let kind = Kind::of(&alert.id);
            let is_new = state.alert(&alert.key()).is_none();
            is_new
                && !subject::awaits_verdict(state, alert)
                && kind.is_some_and(|kind| now - since >= kind.begins_after)
        };
        let mut found = Vec::new();
        let mut raised = Vec::new();
        for (key, mut alert) in current {
            let Some(seen) = self.0.get(&key) else {
                continue;
            };
            alert.since = state.to_cluster_time(seen.since);
            if is_due(&alert, seen.since) {
                raised.push(alert.clone());
            }
            found.push(alert);
        }
        causes::retain_uncovered(state, &mut raised, &found);
        // Critical alerts may exceed `MAX_ALERTS`. They stay few, because there are few critical
        // kinds and none applies to many objects.
        raised.sort_by_key(|alert| Reverse(alert.severity));
        let urgent = raised.partition_point(|alert| alert.severity == Severity::Critical);
        raised.truncate(free_slots.max(urgent));
        (!raised.is_empty() || !ended.is_empty()).then_some(Op::ChangeAlerts { raised, ended })
    }
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::alert_kind::{CLOCK_OFF, CRASH_LOOP, NODE_DOWN, QUORUM_AT_RISK};
    use swarmr_spec::{NodeId, Role, ServiceId};
    use swarmr_state::Command;
    use swarmr_state::command::ServiceAction;
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;

    struct Fixture {
        state: State,
        debouncer: Debouncer,
    }

    impl Fixture {
        /// Runs one check at `second` and returns the alerts that are firing afterwards.
        fn at(&mut self, second: i64, found: &[(&Kind, &str, i64)]) -> Vec<(String, i64)> {
            let now = Timestamp(second * 1_000_000_000);
            let found = found.iter().map(|(kind, about, since)| Alert {
                id: kind.id.to_owned(),
                severity: kind.severity,
                about: (*about).to_owned(),
                since: Timestamp(since * 1_000_000_000),
                raised_at: Timestamp::default(),
                what: String::new(),
                next: String::new(),
            });
            if let Some(op) = self.debouncer.update(&self.state, found.collect(), now) {
                let index = self.state.index() + 1;
                self.state
                    .apply(index, Command::new(self.state.to_steady_time(now), op));
            }
            let firing = self.state.alerts();
            let summaries = firing.map(|it| (it.about.clone(), it.since.0 / 1_000_000_000));
            summaries.collect()
        }
    }

    /// Creates a cluster with the workers h2 and h3.
    fn fixture() -> Fixture {
        let mut state = State::default();
        let first = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        state.apply(1, Command::new(Timestamp(1), first));
        for number in [2, 3] {
            let mut node = add_node(number, Role::Worker);
            node.description.hostname = format!("h{number}");
            let add = Command::new(Timestamp(1), Op::AddNode(Box::new(node)));
            state.apply(state.index() + 1, add);
        }
        Fixture {
            state,
            debouncer: Debouncer::default(),
        }
    }

    #[test]
    fn a_jump_of_the_clock_neither_raises_nor_resolves_an_alert() {
        let mut fixture = fixture();
        let jump = |fixture: &mut Fixture, second: i64, offset| {
            let op = Op::SetClockOffset(Nanos::from_secs(offset));
            let command = Command::new(Timestamp(second * 1_000_000_000), op);
            fixture.state.apply(fixture.state.index() + 1, command);
        };
        let off = |second| [(CLOCK_OFF, "h2", second)];
        assert_eq!(fixture.at(10, &off(10)), []);
        jump(&mut fixture, 20, 3_600);
        assert_eq!(fixture.at(3_669, &off(3_669)), []);
        assert_eq!(fixture.at(3_670, &off(3_670)), [("h2".to_owned(), 3_610)]);
        jump(&mut fixture, 80, -3_600);
        assert_eq!(fixture.at(-3_471, &[]), [("h2".to_owned(), -3_590)]);
        assert_eq!(fixture.at(-3_470, &[]), []);
    }

    #[test]
    fn brief_conditions_do_not_alert_but_flapping_ones_do() {
        let mut fixture = fixture();
        let off = |second| (CLOCK_OFF, "h2", second);
        assert_eq!(fixture.at(0, &[off(0)]), []);
        assert_eq!(fixture.at(30, &[]), []);
        assert_eq!(fixture.at(90, &[]), [], "it was healthy for long enough");
        assert_eq!(fixture.at(100, &[off(100)]), []);
        assert_eq!(fixture.at(130, &[]), []);
        let raised = [("h2".to_owned(), 100)];
        assert_eq!(fixture.at(160, &[off(160)]), raised);
        assert_eq!(fixture.at(200, &[]), raised);
        assert_eq!(fixture.at(210, &[off(210)]), raised);
        assert_eq!(fixture.at(269, &[]), raised);
        assert_eq!(fixture.at(270, &[]), []);
    }

    #[test]
    fn an_alert_ends_with_its_object() {
        let mut fixture = fixture();
        let down = [(NODE_DOWN, "h2", 0), (NODE_DOWN, "h3", 0)];
        assert_eq!(fixture.at(60, &down).len(), 2);
        let remove = Op::RemoveNode {
            id: NodeId::from_bits(3),
            force: true,
        };
        let index = fixture.state.index() + 1;
        fixture
            .state
            .apply(index, Command::new(Timestamp(1), remove));
        assert_eq!(crate::status::alerts::firing(&fixture.state, &[]).len(), 1);
        assert_eq!(fixture.at(61, &[]), [("h2".to_owned(), 0)]);
    }

    #[test]
    fn a_crash_loop_ends_when_its_service_is_stopped() {
        let mut fixture = fixture();
        let apply = |state: &mut State, op| {
            state.apply(state.index() + 1, Command::new(Timestamp(1), op));
        };
        let id = ServiceId::from_bits(7);
        let spec = r#"{"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}}}"#;
        let spec = serde_json::from_str(spec).unwrap();
        let login = None;
        apply(&mut fixture.state, Op::CreateService { id, spec, login });
        assert_eq!(fixture.at(100, &[(CRASH_LOOP, "web", 1)]).len(), 1);
        assert_eq!(fixture.at(101, &[]).len(), 1);
        let steer = ServiceAction::Stop;
        apply(&mut fixture.state, Op::SteerService { id, steer });
        assert_eq!(fixture.at(102, &[]), []);
    }

    #[test]
    fn urgent_alert_fits_among_many_others() {
        let mut fixture = fixture();
        let names: Vec<String> = (0..2 * MAX_ALERTS).map(|node| format!("h{node}")).collect();
        let down = names.iter().map(|name| (NODE_DOWN, name.as_str(), 0_i64));
        let mut found: Vec<(&Kind, &str, i64)> = down.collect();
        assert_eq!(fixture.at(60, &found).len(), MAX_ALERTS);
        found.push((QUORUM_AT_RISK, "", 0));
        let firing = fixture.at(65, &found);
        assert_eq!(firing.len(), MAX_ALERTS + 1);
        assert!(firing.iter().any(|(about, _)| about.is_empty()));
    }

    #[test]
    fn timestamped_conditions_need_no_debouncer_state() {
        let mut fixture = fixture();
        let down = [(NODE_DOWN, "h3", 0)];
        assert_eq!(fixture.at(59, &down), []);
        fixture.debouncer = Debouncer::default();
        let raised = [("h3".to_owned(), 0)];
        assert_eq!(fixture.at(60, &down), raised);
        // A new leader resolves the previous leader's alert, but only after the usual delay.
        fixture.debouncer = Debouncer::default();
        assert_eq!(fixture.at(70, &[]), raised);
        assert_eq!(fixture.at(100, &[]), []);
    }
}
