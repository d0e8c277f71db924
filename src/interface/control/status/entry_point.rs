//! Findings of `status` about floating IP addresses and the readiness endpoint.

use std::collections::BTreeMap;
use std::net::IpAddr;

use swarmr_api_types::status::{StatusFloatingIp, StatusReport};
use swarmr_spec::entry_point::{CANDIDATE_LABEL, CANDIDATES_MAX};
use swarmr_state::{Node, State};

use super::alerts::{
    FLOATING_IP_DUPLICATE, FLOATING_IP_FAILING, FLOATING_IP_UNHELD, KEEPALIVED_MISSING,
};
use super::{name, summarize_excess};

pub(super) fn describe(state: &State, report: &mut StatusReport) {
    let Some(cluster) = state.cluster() else {
        return;
    };
    let settings = cluster.spec.entry_point();
    let mut unequipped = BTreeMap::new();
    for (address, router_id) in settings.router_ids(cluster.id) {
        describe_address(state, address, router_id, report);
        // With a full set of candidates, the other nodes do not need keepalived.
        if state.candidates(address).len() < CANDIDATES_MAX {
            let eligible = state.eligible_nodes(address).into_iter();
            let lacking = eligible.filter(|it| !it.is_equipped() && !it.node.is_down());
            unequipped.extend(lacking.map(|it| (it.node.id, it.node)));
        }
    }
    let first = report.problems.len();
    for node in unequipped.into_values() {
        let name = name(node);
        let what =
            format!("node {name} cannot hold a floating IP address: keepalived is not installed");
        let next = format!(
            "run apt-get install keepalived there, or give it the label {CANDIDATE_LABEL}=false"
        );
        report.problem(KEEPALIVED_MISSING, (name, None), what, next);
    }
    summarize_excess(
        report,
        first,
        "nodes cannot hold a floating IP address",
        "install keepalived and the current swarmr on them",
    );
    for node in state.nodes().filter(|it| !it.is_down()) {
        let name = name(node);
        if let Some(error) = &node.description.condition.floating_ips.error {
            let what = format!("node {name}: {error}");
            let next = "see the daemon's log on that node: journalctl -u swarmr".to_owned();
            report.problem(FLOATING_IP_FAILING, (name, None), what, next);
        }
        let label = node.spec.labels.get(CANDIDATE_LABEL);
        let unknown = label.filter(|it| !matches!(it.as_str(), "true" | "false"));
        if let Some(value) = unknown.filter(|_| !settings.floating_ips.is_empty()) {
            report.warnings.push(format!(
                "node {name}: its label {CANDIDATE_LABEL}={value} has no effect: expected true or false"
            ));
        }
    }
}

fn describe_address(state: &State, address: IpAddr, router_id: u8, report: &mut StatusReport) {
    let holds = |node: &Node| {
        node.description
            .condition
            .floating_ips
            .held
            .contains(&address)
    };
    let mut holders = Vec::from_iter(state.nodes().filter(|it| !it.is_down() && holds(it)));
    // The report of a stopped daemon may be outdated, so it counts only if there is no other.
    if holders.iter().any(|it| it.responds()) {
        holders.retain(|it| it.responds());
    }
    let candidates = state.candidates(address).into_iter();
    let status = StatusFloatingIp {
        address,
        router_id,
        holders: holders.iter().map(|it| name(it).to_owned()).collect(),
        candidates: candidates.map(|it| name(it.node).to_owned()).collect(),
    };
    let about = address.to_string();
    if status.holders.is_empty() {
        let what = format!("no node reports that it holds the floating IP address {address}");
        let next = if status.candidates.is_empty() {
            format!(
                "it has no candidate: that needs a node on its subnet with keepalived, and with the \
                 label {CANDIDATE_LABEL}=true if any node has it"
            )
        } else {
            let candidates = status.candidates.join(", ");
            format!("see the daemon's log on its candidates ({candidates}): journalctl -u swarmr")
        };
        report.problem(FLOATING_IP_UNHELD, (&about, None), what, next);
    } else if status.holders.len() > 1 {
        let holders = status.holders.join(", ");
        let what = format!("several nodes hold the floating IP address {address}: {holders}");
        let program = if address.is_ipv4() {
            "iptables"
        } else {
            "ip6tables"
        };
        let next = format!(
            "allow VRRP (IP protocol 112) between them in every firewall, for example with {program} \
             -I INPUT -p 112 -j ACCEPT"
        );
        report.problem(FLOATING_IP_DUPLICATE, (&about, None), what, next);
    }
    report.floating_ips.push(status);
}

#[cfg(test)]
mod tests {
    use swarmr_spec::entry_point::EntryPoint;
    use swarmr_spec::{Role, Timestamp};
    use swarmr_state::objects::floating_ip::FloatingIpReport;
    use swarmr_state::objects::host_network::HostAddress;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    const ADDRESS: [u8; 4] = [203, 0, 113, 9];

    fn report(nodes: impl IntoIterator<Item = FloatingIpReport>) -> StatusReport {
        let mut state = State::default();
        for (id, reported) in (1..).zip(nodes) {
            let mut node = add_node(id.into(), Role::Manager);
            node.description.condition.floating_ips = reported;
            node.description.host_network.addresses = vec![HostAddress {
                address: node.data_path_addr.into(),
                device: "eth0".to_owned(),
            }];
            let op = if id == 1 {
                let mut init = begun_by(node);
                init.subnet_prefix = 26;
                init.spec.swarmr.get_or_insert_default().entry_point = Some(EntryPoint {
                    floating_ips: vec![ADDRESS.into()],
                    command: Some("/bin/move".to_owned()),
                    ..EntryPoint::default()
                });
                Op::InitCluster(Box::new(init))
            } else {
                Op::AddNode(Box::new(node))
            };
            state.apply(id, Command::new(Timestamp(1), op));
        }
        let mut report = StatusReport::default();
        describe(&state, &mut report);
        report
    }

    fn alerts(report: &StatusReport) -> Vec<String> {
        let alerts = report.alerts.iter();
        alerts.map(|it| format!("{} {}", it.id, it.about)).collect()
    }

    fn holding() -> FloatingIpReport {
        FloatingIpReport {
            held: vec![ADDRESS.into()],
            ..FloatingIpReport::default()
        }
    }

    #[test]
    fn only_one_holder_is_no_problem() {
        let idle = FloatingIpReport::default;
        let one = report([idle(), holding()]);
        assert_eq!(one.problems, []);
        assert_eq!(one.floating_ips[0].holders, ["n2"]);
        assert_eq!(one.floating_ips[0].candidates, ["n1", "n2"]);
        assert_eq!(
            alerts(&report([idle(), idle()])),
            ["floating-ip-unheld 203.0.113.9"]
        );
        let two = report([holding(), holding()]);
        assert_eq!(alerts(&two), ["floating-ip-duplicate 203.0.113.9"]);
        assert!(two.problems[0].next.ends_with("-p 112 -j ACCEPT"));
    }

    #[test]
    fn nodes_without_keepalived_have_alerts_beyond_those_that_are_listed() {
        let lacking = (0..23).map(|_| FloatingIpReport {
            lacks_keepalived: true,
            ..FloatingIpReport::default()
        });
        let report = report(lacking.chain([holding()]));
        assert_eq!((report.alerts.len(), report.problems.len()), (23, 21));
        assert!(report.problems[20].what.starts_with("3 more nodes"));
    }

    #[test]
    fn a_node_without_keepalived_and_a_failing_command_are_named() {
        let lacking = FloatingIpReport {
            lacks_keepalived: true,
            ..FloatingIpReport::default()
        };
        let failing = FloatingIpReport {
            error: Some("the command failed".to_owned()),
            ..holding()
        };
        let report = report([lacking, failing]);
        assert_eq!(
            alerts(&report),
            ["keepalived-missing n1", "floating-ip-failing n2"]
        );
        assert_eq!(report.floating_ips[0].candidates, ["n2"]);
    }
}
