//! Status findings about slow routes, containers at their limits, and nodes that lack CPU.

use std::collections::BTreeMap;

use swarmr_api_types::status::StatusReport;
use swarmr_spec::ServiceId;
use swarmr_spec::shell::quote;
use swarmr_state::objects::strain::{LimitKind, SlowRoute, StrainedTask};
use swarmr_state::{State, Task};

use super::alerts::{CPU_LIMIT, CPU_PRESSURE, MEMORY_LIMIT, ROUTE_SLOW, causes};
use super::{name, summarize_excess};

pub(super) fn describe(state: &State, report: &mut StatusReport) {
    let first = report.problems.len();
    let mut slow: BTreeMap<ServiceId, Vec<&SlowRoute>> = BTreeMap::new();
    let mut strained: BTreeMap<_, Vec<(&Task, &StrainedTask)>> = BTreeMap::new();
    for node in state.nodes().filter(|node| node.responds()) {
        let strain = &node.description.condition.strain;
        if strain.lacks_cpu {
            let name = name(node);
            let what =
                format!("node {name} lacks CPU: its cores are busy, and its tasks wait for them");
            let next = "swarmr top shows the busiest tasks; give their services CPU reservations and \
                        limits, or add a node";
            report.problem(CPU_PRESSURE, (name, None), what, next.to_owned());
        }
        for route in &strain.slow_routes {
            slow.entry(route.service).or_default().push(route);
        }
        for finding in &strain.tasks {
            let task = state.task(finding.task);
            if let Some(task) = task.filter(|it| it.node == Some(node.id) && !it.has_ended()) {
                let findings = strained.entry((task.service, finding.limit)).or_default();
                findings.push((&**task, finding));
            }
        }
    }
    for findings in strained.values_mut() {
        findings.sort_by_key(|(_, it)| !it.has_oom_kill);
        describe_limit(state, findings, report);
    }
    if !slow.is_empty() {
        describe_routes(state, slow, report);
    }
    let what = "findings of slow routes or exhausted resources";
    summarize_excess(report, first, what, "see swarmr top --services");
}

/// Reports the tasks of one service that have reached the same kind of limit.
fn describe_limit(state: &State, findings: &[(&Task, &StrainedTask)], report: &mut StatusReport) {
    let [(task, finding), others @ ..] = findings else {
        return;
    };
    let Some(service) = state
        .service(task.service)
        .filter(|it| !it.spec.is_temporary())
    else {
        return;
    };
    let name = service.name();
    let (kind, state_words, limit, remedy) = match finding.limit {
        LimitKind::Cpu => (
            CPU_LIMIT,
            "is starved of CPU",
            "CPU limit, or is often throttled by it",
            "raise the limit or add replicas",
        ),
        LimitKind::Memory => (
            MEMORY_LIMIT,
            "is about to run out of memory",
            "memory limit",
            "look for a leak, or raise the limit",
        ),
    };
    let container = if service.spec.needs_sandbox() {
        format!("container {} of ", finding.container)
    } else {
        String::new()
    };
    let more = match others.len() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    let subject = format!("{container}task {name}.{}", task.slot);
    let what = if finding.has_oom_kill {
        format!("service {name} has run out of memory: the kernel killed a process in {subject}")
    } else {
        format!(
            "service {name} {state_words}: {subject}{more} uses {}% or more of its {limit}",
            finding.percent
        )
    };
    let next = format!("swarmr service stats {name} --since 24h shows the trend; {remedy}");
    report.problem(kind, (name, None), what, next);
}

/// Reports one route of each service. A node may still report one that has been removed.
fn describe_routes(
    state: &State,
    mut slow: BTreeMap<ServiceId, Vec<&SlowRoute>>,
    report: &mut StatusReport,
) {
    for assigned in state.assigned_routes() {
        let (host, path) = (assigned.route.host(), assigned.route.pattern());
        let reports = slow.get(&assigned.service).into_iter().flatten();
        let reports = reports.filter(|it| it.host == host && it.path == path);
        let Some(has_timeouts) = reports.map(|it| it.has_timeouts).max() else {
            continue;
        };
        slow.remove(&assigned.service);
        let name = &assigned.service_name;
        let how = match assigned.alerts.and_then(|it| it.latency) {
            _ if has_timeouts => "time out".to_owned(),
            Some(latency) => format!("take longer than {latency}"),
            None => "take far longer than usual".to_owned(),
        };
        let what = format!("route {host}{path} of {name} is slow: requests {how}");
        let next = format!(
            "{} shows its slowest paths, releases and logs",
            stats_command(&host, &path)
        );
        report.problem(ROUTE_SLOW, (name, None), what, next);
    }
}

pub(super) fn stats_command(host: &str, path: &str) -> String {
    format!("swarmr route stats {}", quote(&format!("{host}{path}")))
}

/// Returns what is slow or overloaded among these services, their stacks and their nodes.
pub(crate) fn problems_near(state: &State, services: &[&str]) -> Vec<String> {
    let mut report = StatusReport::default();
    describe(state, &mut report);
    let alerts = report.alerts.into_iter();
    let near = alerts.filter(|it| {
        services
            .iter()
            .any(|name| causes::concerns(state, it, name))
    });
    near.map(|it| it.what).collect()
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Role;
    use swarmr_state::Op;
    use swarmr_state::command::NodeObservation;
    use swarmr_state::objects::node::NodeState;
    use swarmr_state::testing::add_node;

    use super::*;
    use crate::certificates::testing::{apply, cluster, set_routes};

    #[test]
    fn a_route_that_is_slow_on_several_nodes_is_one_problem_that_names_a_command() {
        let mut state = cluster();
        set_routes(&mut state, &["*.a.test=80,tls=off", "b.test=80"]);
        let service = state.find_service_named("web").unwrap().id;
        for (number, host) in [(2, "*.a.test"), (3, "*.a.test"), (4, "removed.test")] {
            let mut node = add_node(number, Role::Worker);
            apply(&mut state, Op::AddNode(Box::new(node.clone())));
            node.description.condition.strain.slow_routes = vec![SlowRoute {
                host: host.to_owned(),
                path: "/".to_owned(),
                service,
                has_timeouts: number == 3,
            }];
            let observation = NodeObservation {
                node: node.id,
                state: Some((NodeState::Ready, String::new())),
                description: Some(node.description),
                addr: None,
            };
            apply(&mut state, Op::ObserveNodes(vec![observation]));
        }
        let mut report = StatusReport::default();
        describe(&state, &mut report);
        let [alert] = &report.alerts[..] else {
            panic!("{:?}", report.alerts)
        };
        assert_eq!(
            alert.what,
            "route *.a.test/ of web is slow: requests time out"
        );
        assert!(alert.next.starts_with("swarmr route stats '*.a.test/' "));
        assert_eq!(problems_near(&state, &["web"]), [alert.what.as_str()]);
        assert_eq!(problems_near(&state, &["db"]), [""; 0]);
    }
}
