//! Host problems that nodes report, for the status report and for inspecting a node.

use swarmr_api_types::host_problem::{
    HostProblem, clock_skew, failing_activities, impairments, network_remarks, others,
};
use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_protocol::status::Consensus;
use swarmr_state::State;
use swarmr_state::objects::condition::Condition;

use super::alerts::{CLOCK_OFF, DISK_FULL};
use super::name;

pub(crate) fn describe(state: &State, consensus: &Consensus, report: &mut StatusReport) {
    if let Some(reason) = state.no_room() {
        let problem = StatusProblem {
            what: reason.to_string(),
            next: "free up disk space, or move the manager role to other nodes: swarmr node promote, swarmr node demote".to_owned(),
        };
        report.alert(DISK_FULL, ("", None), &problem.what, &problem.next);
        report.problems.insert(0, problem);
    }
    let leader = consensus.leader.and_then(|id| state.node(id));
    let skewed_leader = leader.filter(|_| is_leader_clock_skewed(state));
    for node in state.nodes().filter(|node| !node.is_down()) {
        let condition = &node.description.condition;
        let clock = condition.clock_ahead.filter(|_| skewed_leader.is_none());
        let name = name(node);
        for HostProblem { kind, what, next } in
            clock.map(clock_skew).into_iter().chain(others(node))
        {
            report.warning(kind, name, &format!("node {name}: {what}"), next);
        }
        for HostProblem { kind, what, next } in impairments(node)
            .into_iter()
            .chain(failing_activities(condition))
            .chain(network_remarks(node))
        {
            let what = format!("node {name}: {}", with_host_names(&what, state));
            report.problem(kind, (name, None), what, next.to_owned());
        }
    }
    if let Some(leader) = skewed_leader {
        let name = name(leader);
        let what = format!("the clocks of most nodes differ from that of the leader {name}");
        let next = "check the leader's clock first; job schedules and certificates depend on it";
        report.warning(CLOCK_OFF, name, &what, next);
    }
}

/// Adds the failures of this node that `recorded` lacks. A manager with a broken disk cannot record
/// them, and a worker has no state.
pub(super) fn describe_unrecorded(
    mut own: Condition,
    recorded: Option<&Condition>,
    report: &mut StatusReport,
) {
    own.failing_loops.retain(|activity, _| {
        recorded.is_none_or(|recorded| !recorded.failing_loops.contains_key(activity))
    });
    report
        .problems
        .extend(failing_activities(&own).map(|problem| StatusProblem {
            what: format!("this node: {}", problem.what),
            next: problem.next.to_owned(),
        }));
}

/// Replaces node IDs with host names, which agents do not know.
pub fn with_host_names(text: &str, state: &State) -> String {
    let words = text.split_inclusive(|c: char| !c.is_ascii_alphanumeric());
    let words = words.map(|word| {
        let id = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        let node = id.parse().ok().and_then(|id| state.node(id));
        match node.filter(|node| node.id.to_string() == id) {
            Some(node) => word.replacen(id, name(node), 1),
            None => word.to_owned(),
        }
    });
    words.collect()
}

/// Returns whether the leader's clock is probably wrong. Each node compares its clock with the
/// leader's, so the leader is blamed if most nodes report an offset.
fn is_leader_clock_skewed(state: &State) -> bool {
    let differ = state.nodes().filter(|node| {
        let clock = node.description.condition.clock_ahead;
        clock.is_some() && !node.is_down()
    });
    let differ = differ.count();
    differ > 1 && 2 * differ > state.nodes().len()
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Nanos;
    use swarmr_spec::{NodeId, Role, Timestamp};
    use swarmr_state::command::NodeObservation;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    /// Builds the report of a cluster led by node 1, with each node's clock offset in seconds.
    fn report(ahead: [Option<i64>; 4]) -> StatusReport {
        let mut state = State::default();
        let mut apply = |op| {
            let index = state.index() + 1;
            state.apply(index, Command::new(Timestamp(1), op));
        };
        let first = begun_by(add_node(1, Role::Manager));
        apply(Op::InitCluster(Box::new(first)));
        for (id, ahead) in (1..).zip(ahead) {
            let mut node = add_node(id, Role::Worker);
            node.description.condition = Condition {
                clock_ahead: ahead.map(Nanos::from_secs),
                exposed_keys: vec!["/k".to_owned(); usize::from(id == 2)],
                ..Condition::default()
            };
            apply(Op::AddNode(Box::new(node.clone())));
            apply(Op::ObserveNodes(vec![NodeObservation {
                node: node.id,
                state: None,
                description: Some(node.description),
                addr: None,
            }]));
        }
        let consensus = Consensus {
            leader: Some(NodeId::from_bits(1)),
            ..Consensus::default()
        };
        let mut report = StatusReport::default();
        describe(&state, &consensus, &mut report);
        report
    }

    #[test]
    fn a_network_fault_is_a_problem_that_names_both_hosts() {
        let mut node = add_node(1, Role::Manager);
        let fault = format!("no reply from {} (10.57.0.3)", node.id);
        node.description.condition.network_faults = vec![fault];
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(node)));
        state.apply(1, Command::new(Timestamp(1), init));
        let mut report = StatusReport::default();
        describe(&state, &Consensus::default(), &mut report);
        assert_eq!(
            report.problems[0].what,
            "node n1: no reply from n1 (10.57.0.3)"
        );
        assert_eq!(report.alerts[0].id, "network-fault");
    }

    #[test]
    fn the_failing_loops_of_a_node_are_one_alert_with_their_first_errors() {
        let mut node = add_node(1, Role::Manager);
        let attempts = [
            ("saving", Some("no space")),
            ("saving", Some("still no space")),
            ("reading", Some("too large")),
            ("locking", Some("busy")),
            ("locking", None),
        ];
        let condition = &mut node.description.condition;
        let changed = attempts.map(|(it, error)| condition.record_attempt(it, error));
        assert_eq!(changed, [true, false, true, true, true]);
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(node)));
        state.apply(1, Command::new(Timestamp(1), init));
        let mut report = StatusReport::default();
        describe(&state, &Consensus::default(), &mut report);
        let [alert] = report.alerts.as_slice() else {
            panic!("{:?}", report.alerts);
        };
        assert_eq!([&alert.id, &alert.about], ["loop-failing", "n1"]);
        assert_eq!(
            alert.what,
            "node n1: it keeps failing at reading (too large), and at saving (no space)"
        );
    }

    #[test]
    fn clock_skew_is_reported_with_its_size() {
        let warnings = report([None, None, Some(-3_601), None]).warnings;
        let [key, clock] = warnings.as_slice() else {
            panic!("{warnings:?}");
        };
        assert!(
            key.starts_with("node n2: /k contains an encryption key"),
            "{key}"
        );
        assert!(
            clock.starts_with("node n3: its clock is 1h1s behind the leader's"),
            "{clock}"
        );
    }

    #[test]
    fn clock_skew_against_most_nodes_is_attributed_to_the_leader() {
        let warnings = report([None, Some(9), Some(9), Some(9)]).warnings;
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings[1].contains("that of the leader n1"),
            "{warnings:?}"
        );
    }
}
