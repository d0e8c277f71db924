//! Tests of the network policies that are passed to the data path.

use swarmr_net::balance::{AddressBlock as NetAddressBlock, DesiredPolicies};
use swarmr_state::assignment::{AddressBlock, AssignedPolicy, AssignedRule, PortRange};

use super::super::policies::unprotected;
use super::*;

fn isolated(lasts: &[u8]) -> Assignment {
    let block = |cidr: &str| AddressBlock {
        cidr: cidr.to_owned(),
        except: Vec::new(),
    };
    let rule = AssignedRule {
        any_peer: false,
        addresses: vec![ip(1, 22)],
        blocks: vec![block("192.0.2.0/24"), block("invalid")],
        nodes: true,
        blocks_match_nodes: false,
        ports: vec![PortRange {
            protocol: Protocol::Udp,
            first: 53,
            last: 54,
        }],
    };
    let mut assignment = assignment();
    assignment.node_addresses = vec![Ipv4Addr::new(192, 0, 2, 1)];
    assignment.node_addresses6 = vec!["2001:db8::1".parse().unwrap()];
    assignment.policies = vec![Arc::new(AssignedPolicy {
        name: "web".to_owned(),
        addresses: lasts.iter().map(|last| ip(1, *last)).collect(),
        ingress: Some(vec![rule]),
        egress: None,
    })];
    assignment
}

#[test]
fn rules_keep_their_peers_and_ports() {
    assert_eq!(default_desired_state().policies, DesiredPolicies::default());
    let desired = desired_state_of(&isolated(&[21])).policies;
    assert_eq!(desired.multihomed, [[ip(1, 21), ip(2, 21)]]);
    assert_eq!(desired.node_addresses.len(), 2);
    let policy = &desired.policies[0];
    assert_eq!(policy.egress, None);
    let rule = &policy.ingress.as_ref().unwrap()[0];
    assert!(rule.nodes && !rule.any_peer);
    assert_eq!(rule.addresses, [ip(1, 22)]);
    assert_eq!(
        rule.blocks,
        [NetAddressBlock::parse("192.0.2.0/24", &[]).unwrap()]
    );
    let port = rule.ports[0];
    assert_eq!(
        (port.protocol, port.first, port.last),
        (NetProtocol::Udp, 53, 54)
    );
}

#[test]
fn a_task_is_unprotected_until_its_policy_is_in_force() {
    let before = isolated(&[21]);
    let now = isolated(&[21, 23]);
    let with = |applied: &Assignment| unprotected(&now, Some(&desired_state_of(applied).policies));
    assert_eq!(unprotected(&now, None), [ip(1, 21), ip(1, 23)].into());
    assert_eq!(with(&before), [ip(1, 23)].into());
    assert_eq!(with(&now), BTreeSet::new());
}
