//! Host problems that nodes report, for the status report and for inspecting a node.

use super::alerts::{
    CLOCK_OFF, DISK_FILLING, DISK_FULL, KEY_EXPOSED, Kind, NETWORK_CONFLICT, NETWORK_FAULT,
};
use super::control::{Consensus, StatusProblem, StatusReport};
use super::status::name;
use crate::spec::Nanos;
use crate::state::{Node, State};

pub(super) fn describe(state: &State, consensus: &Consensus, report: &mut StatusReport) {
    if let Some(why) = state.no_room() {
        let problem = StatusProblem {
            what: why.to_string(),
            next: "free some, or have other nodes be managers: swarmr node promote, swarmr node demote".to_owned(),
        };
        report.alert(DISK_FULL, ("", None), &problem.what, &problem.next);
        report.problems.insert(0, problem);
    }
    let leader = consensus.leader.and_then(|id| state.node(id));
    let blamed = leader.filter(|_| is_leader_off(state));
    for node in state.nodes().filter(|node| !node.is_down()) {
        let condition = &node.description.condition;
        let clock = condition.clock_ahead.filter(|_| blamed.is_none());
        let name = name(node);
        for Remark { kind, what, next } in clock.map(off).into_iter().chain(others(node)) {
            report.warning(kind, name, &format!("node {name}: {what}"), next);
        }
        for Remark { kind, what, next } in network_remarks(node) {
            let what = format!("node {name}: {}", with_host_names(&what, state));
            report.problem(kind, (name, None), what, next.to_owned());
        }
    }
    if let Some(leader) = blamed {
        let name = name(leader);
        let what = format!("the clocks of most nodes differ from that of the leader {name}");
        let next = "look at its own first. Schedules and certificates go by it";
        report.warning(CLOCK_OFF, name, &what, next);
    }
}

/// One problem of a host, and its remedy.
struct Remark {
    kind: &'static Kind,
    what: String,
    next: &'static str,
}

/// Returns one sentence for each of a node's problems. Returns none for a node that is down,
/// because its report is out of date.
pub(in crate::api) fn remarks(node: &Node) -> Vec<String> {
    if node.is_down() {
        return Vec::new();
    }
    let clock = node.description.condition.clock_ahead;
    let all = clock.map(off).into_iter().chain(others(node));
    let all = all.chain(network_remarks(node));
    all.map(|Remark { what, next, .. }| format!("{what}: {next}"))
        .collect()
}

fn others(node: &Node) -> Vec<Remark> {
    let condition = &node.description.condition;
    let shortage = condition.shortage.as_ref();
    let shortage = shortage.map(|it| Remark {
        kind: DISK_FILLING,
        what: format!("its disk is nearly full, {it}"),
        next: "free some there",
    });
    let keys = condition.exposed_keys.iter();
    let keys = keys.map(|file| Remark {
        kind: KEY_EXPOSED,
        what: format!("{file} has a key in it and lies beside what that opens"),
        next: "keep it elsewhere",
    });
    shortage.into_iter().chain(keys).collect()
}

/// Returns at most one remark of each kind, because an alert is identified by its kind and its
/// node.
fn network_remarks(node: &Node) -> Vec<Remark> {
    let blocked: Vec<_> = node
        .blocked_networks
        .values()
        .map(ToString::to_string)
        .collect();
    let conflict = Remark {
        kind: NETWORK_CONFLICT,
        what: blocked.join("; "),
        next: "it takes no new tasks on that network. Recreate the network with another --subnet, \
               or upgrade or readdress the node",
    };
    let fault = Remark {
        kind: NETWORK_FAULT,
        what: node.description.condition.network_faults.join("; "),
        next: "run \"swarmr network doctor\" for details",
    };
    let all = [conflict, fault].into_iter();
    all.filter(|remark| !remark.what.is_empty()).collect()
}

/// Replaces node IDs with host names, which agents do not know.
pub(super) fn with_host_names(text: &str, state: &State) -> String {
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

fn off(ahead: Nanos) -> Remark {
    const TENTH: i64 = 100_000_000;
    // Truncate to tenths of a second for readability.
    let length = Nanos(ahead.0.saturating_abs() / TENTH * TENTH);
    let way = if ahead < Nanos::ZERO {
        "behind"
    } else {
        "ahead of"
    };
    Remark {
        kind: CLOCK_OFF,
        what: format!("its clock is {length} {way} the leader's"),
        next: "set it, for example with chrony or systemd-timesyncd",
    }
}

/// Returns whether the leader's clock is the wrong one. Nodes compare their clocks with the
/// leader's, so that is assumed if most of them differ.
fn is_leader_off(state: &State) -> bool {
    let differ = state.nodes().filter(|node| {
        let clock = node.description.condition.clock_ahead;
        clock.is_some() && !node.is_down()
    });
    let differ = differ.count();
    differ > 1 && 2 * differ > state.nodes().len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{NodeId, Role, Timestamp};
    use crate::state::command::NodeObservation;
    use crate::state::condition::Condition;
    use crate::state::tests::{add_node, begun_by};
    use crate::state::{Command, Op};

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
    fn a_clock_that_is_off_is_told_by_how_much() {
        let warnings = report([None, None, Some(-3_601), None]).warnings;
        let [key, clock] = warnings.as_slice() else {
            panic!("{warnings:?}");
        };
        assert!(key.starts_with("node n2: /k has a key"), "{key}");
        assert!(
            clock.starts_with("node n3: its clock is 1h1s behind the leader's"),
            "{clock}"
        );
    }

    #[test]
    fn a_leader_from_which_most_differ_is_the_one_that_is_off() {
        let warnings = report([None, Some(9), Some(9), Some(9)]).warnings;
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings[1].contains("that of the leader n1"),
            "{warnings:?}"
        );
    }
}
