//! Samples of the readiness port and of floating IP addresses, from level 5 on.

use golden::{Form, Group};
use swarmr_spec::entry_point::EntryPoint;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ClusterSpec, NodeId};
use swarmr_state::Op;
use swarmr_state::assignment::{
    AssignedCommand, AssignedEntryPoint, AssignedFloatingIp, AssignedRouting, Candidate,
};
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::floating_ip::FloatingIpReport;

use super::check_sample;

const ADDRESS: [u8; 4] = [192, 0, 2, 10];

#[test]
fn entry_point_format_is_compatible_with_releases() {
    let mut spec = ClusterSpec::default();
    spec.swarmr.get_or_insert_default().entry_point = Some(EntryPoint {
        ready_port: Some(8099),
        floating_ips: vec![ADDRESS.into(), "2001:db8::10".parse().unwrap()],
        router_id: Some(51),
        command: Some("/usr/local/bin/move".to_owned()),
        secret: Some("token".to_owned()),
        ..EntryPoint::default()
    });
    let update = Op::UpdateCluster {
        version: 3,
        spec: Box::new(spec),
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    };
    let entry_point = AssignedEntryPoint {
        are_all_cut_off: false,
        are_enough_ready: false,
        missing_host_services: 0,
        blocked_nodes: [].into(),
        ready_port: Some(8099),
        floating_ips: vec![AssignedFloatingIp {
            address: ADDRESS.into(),
            router_id: 51,
            candidates: vec![Candidate {
                node: NodeId::from_bits(1),
                address: [192, 0, 2, 1].into(),
                device: "eth0".to_owned(),
                release_mark: 7,
            }],
        }],
        command: Some(AssignedCommand {
            path: "/usr/local/bin/move".to_owned(),
            variables: Some(SecretPayload::new("TOKEN=a".to_owned())),
        }),
    };
    let assigned = AssignedRouting {
        entry_point,
        ..AssignedRouting::default()
    };
    let condition = Condition {
        floating_ips: FloatingIpReport {
            held: vec![ADDRESS.into()],
            lacks_keepalived: true,
            error: Some("keepalived keeps exiting".to_owned()),
            release_mark: 7,
        },
        ..Condition::default()
    };
    let mut group = Group::open("entry-point", Form::Named);
    check_sample(&mut group, "update", &update);
    check_sample(&mut group, "assigned", &assigned);
    check_sample(&mut group, "report", &condition);
    let verdicts = AssignedEntryPoint {
        are_all_cut_off: true,
        are_enough_ready: true,
        ..AssignedEntryPoint::default()
    };
    check_sample(&mut group, "verdicts", &verdicts);
    let readiness = Condition {
        is_cut_off: true,
        is_fully_ready: true,
        ..Condition::default()
    };
    check_sample(&mut group, "readiness", &readiness);
    let missing = AssignedEntryPoint {
        missing_host_services: 2,
        ..AssignedEntryPoint::default()
    };
    check_sample(&mut group, "missing-host-services", &missing);
    let blocking = Condition {
        blocks_containers: true,
        ..Condition::default()
    };
    check_sample(&mut group, "blocks-containers", &blocking);
    let blocked = AssignedEntryPoint {
        blocked_nodes: [NodeId::from_bits(2)].into(),
        ..AssignedEntryPoint::default()
    };
    check_sample(&mut group, "blocked-nodes", &blocked);
    group.finish();
}
