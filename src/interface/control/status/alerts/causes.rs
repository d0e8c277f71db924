//! Keeps one cause from raising several alerts. Performs no I/O.
//!
//! Two findings share a cause if they began within five minutes, and concern one service. Those about
//! waiting also do if they concern one stack, or a node and a service with a task on it. While one of
//! them fires, the other is only a problem. If neither does yet, the likelier cause goes first.
//!
//! Only a failure stands in for a failure, so that a harmless warning never hides an outage.

use swarmr_api_types::alert_kind::*;
use swarmr_spec::Nanos;
use swarmr_state::State;
use swarmr_state::objects::alert::Alert;

use super::subject::awaits_verdict;
use crate::status::name;

/// Causes come before their effects.
const ORDER: [&Kind; 9] = [
    MEMORY_PRESSURE,
    CPU_PRESSURE,
    MEMORY_LIMIT,
    CPU_LIMIT,
    ROUTE_SLOW,
    CRASH_LOOP,
    ROUTE_WITHOUT_BACKENDS,
    ROUTE_ERRORS,
    SERVICE_FLAPPING,
];
const FAILURES: [&Kind; 3] = [CRASH_LOOP, ROUTE_WITHOUT_BACKENDS, ROUTE_ERRORS];
/// These spread to the services that call the affected one, or that share its node.
const WAITING: [&Kind; 4] = [MEMORY_PRESSURE, CPU_PRESSURE, CPU_LIMIT, ROUTE_SLOW];
/// A lack of memory gets processes killed, so it is always announced.
const MEMORY: [&Kind; 2] = [MEMORY_PRESSURE, MEMORY_LIMIT];
const TOGETHER: Nanos = Nanos::from_secs(300);

/// Removes the alerts from `due` that another one covers. `found` has all current findings.
pub(super) fn retain_uncovered(state: &State, due: &mut Vec<Alert>, found: &[Alert]) {
    let is_covered = |alert: &Alert| state.alerts().any(|it| covers(state, it, alert));
    due.retain(|it| !is_covered(it));
    if due.iter().all(|it| rank(it).is_none()) {
        return;
    }
    let may_fire = |alert: &Alert| !is_covered(alert) && !awaits_verdict(state, alert);
    let waiting = Vec::from_iter(found.iter().filter(|it| may_fire(it)));
    due.retain(|alert| {
        let is_earlier =
            |it: &Alert| (rank(it), it.since, &it.about) < (rank(alert), alert.since, &alert.about);
        !waiting
            .iter()
            .any(|it| is_earlier(it) && covers(state, it, alert))
    });
}

fn rank(alert: &Alert) -> Option<usize> {
    ORDER.iter().position(|kind| kind.id == alert.id)
}

fn is_about_node(alert: &Alert) -> bool {
    alert.id == MEMORY_PRESSURE.id || alert.id == CPU_PRESSURE.id
}

fn covers(state: &State, one: &Alert, other: &Alert) -> bool {
    let is_among = |kinds: &[&Kind], alert: &Alert| kinds.iter().any(|kind| kind.id == alert.id);
    if rank(one).is_none()
        || rank(other).is_none()
        || is_among(&MEMORY, other)
        || (is_among(&FAILURES, other) && !is_among(&FAILURES, one))
        || (one.since - other.since).max(other.since - one.since) > TOGETHER
    {
        return false;
    }
    if !is_among(&WAITING, one) || !is_among(&WAITING, other) {
        return one.about == other.about && !is_about_node(one) && !is_about_node(other);
    }
    match (is_about_node(one), is_about_node(other)) {
        (true, true) => one.about == other.about,
        (_, false) => concerns(state, one, &other.about),
        (false, true) => concerns(state, other, &one.about),
    }
}

/// Returns whether an alert is about a service, about its stack, or about one of its nodes.
pub(crate) fn concerns(state: &State, alert: &Alert, service: &str) -> bool {
    if is_about_node(alert) {
        let found = state.find_service_named(service).into_iter();
        let tasks = found.flat_map(|it| state.tasks_of(it.id));
        let mut nodes = tasks
            .filter(|task| !task.has_ended())
            .filter_map(|task| state.node(task.node?));
        return nodes.any(|node| name(node) == alert.about);
    }
    let stack_of = |name: &str| state.find_service_named(name)?.spec.stack();
    alert.about == service || stack_of(service).is_some_and(|it| stack_of(&alert.about) == Some(it))
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Timestamp;
    use swarmr_spec::service::STACK_LABEL;
    use swarmr_state::Op;

    use super::*;
    use crate::certificates::testing::{apply, cluster, create_service};

    type Finding = (&'static Kind, &'static str, i64);

    fn alert((kind, about, since): Finding) -> Alert {
        Alert {
            id: kind.id.to_owned(),
            severity: kind.severity,
            about: about.to_owned(),
            since: Timestamp(0) + Nanos::from_secs(since),
            raised_at: Timestamp::default(),
            what: String::new(),
            next: String::new(),
        }
    }

    #[test]
    fn one_cause_raises_one_alert() {
        let slow: Finding = (ROUTE_SLOW, "shop_web", 1000);
        let errors: Finding = (ROUTE_ERRORS, "shop_web", 1000);
        let crashes: Finding = (CRASH_LOOP, "shop_web", 1030);
        let no_backends: Finding = (ROUTE_WITHOUT_BACKENDS, "shop_web", 1000);
        // The other finding, whether it fires already, the one that is due, and whether that is raised.
        for (other, is_firing, due, expected) in [
            ((CPU_LIMIT, "shop_web", 990), true, slow, false),
            ((CPU_LIMIT, "shop_db", 1010), false, slow, false),
            ((MEMORY_LIMIT, "shop_web", 990), true, slow, false),
            ((MEMORY_LIMIT, "shop_db", 990), true, slow, true),
            ((MEMORY_LIMIT, "shop_db", 990), true, errors, true),
            ((MEMORY_LIMIT, "shop_web", 990), true, errors, true),
            ((ROUTE_ERRORS, "shop_db", 990), true, errors, true),
            (errors, true, (MEMORY_LIMIT, "shop_web", 1010), true),
            (crashes, true, errors, false),
            (crashes, false, no_backends, false),
            (no_backends, true, errors, false),
            (no_backends, false, crashes, true),
            ((ROUTE_SLOW, "shop_db", 990), false, slow, false),
            ((ROUTE_SLOW, "shop_db", 1010), false, slow, true),
            ((CPU_LIMIT, "blog", 990), true, slow, true),
            ((MEMORY_LIMIT, "shop_web", 600), true, slow, true),
            ((CPU_PRESSURE, "elsewhere", 990), true, slow, true),
            (errors, false, slow, true),
            (errors, true, slow, false),
            (slow, true, errors, true),
            (slow, true, crashes, true),
            ((SERVICE_FLAPPING, "shop_web", 990), true, errors, true),
        ] {
            let mut state = cluster();
            for name in ["shop_web", "shop_db", "blog"] {
                let mut op = create_service(&state, name, &[]);
                if let (Op::CreateService { spec, .. }, Some((stack, _))) =
                    (&mut op, name.split_once('_'))
                {
                    spec.labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
                }
                apply(&mut state, op);
            }
            if is_firing {
                let (raised, ended) = (vec![alert(other)], Vec::new());
                apply(&mut state, Op::ChangeAlerts { raised, ended });
            }
            let mut raised = vec![alert(due)];
            retain_uncovered(&state, &mut raised, &[alert(other), alert(due)]);
            assert_eq!(
                !raised.is_empty(),
                expected,
                "{other:?} {is_firing} {due:?}"
            );
        }
    }
}
