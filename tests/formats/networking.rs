//! Samples of what format level 3 added: host networks, node-local networks, standalone containers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use golden::{Form, Group};
use serde_json::json;
use swarmr_spec::local_network::{AddressPool, LocalNetworkSpec};
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, RequestId, Role, ServiceId, Timestamp};
use swarmr_state::assignment::Stamp;
use swarmr_state::command::{NodeObservation, RaiseLevel, TaskReport};
use swarmr_state::objects::host_network::{HostAddress, HostNetwork, HostRoute, Prefix};
use swarmr_state::objects::level::{ClusterVersion, Release};
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::standalone::{AttachRequest, AttachedContainer, AttachmentChanges};
use swarmr_state::objects::task::{ContainerStatus, TaskState};
use swarmr_state::{Command, Op, Reply, State};

use super::check_sample;
use super::samples::{add_node, description, network, node, setup_ops, spec, task};

const LAN: NetworkId = NetworkId::from_bits(30);
const RANGED: NetworkId = NetworkId::from_bits(31);

pub(super) fn attach_request(id: u128) -> AttachRequest {
    AttachRequest {
        id: RequestId::from_bits(id),
        network: "app".to_owned(),
        address: Some(Ipv4Addr::new(10, 7, 0, 99)),
        address6: None,
    }
}

pub(super) fn attachment_changes() -> AttachmentChanges {
    AttachmentChanges {
        updated: vec![AttachedContainer {
            id: "ab".repeat(32),
            network: network(),
            address: Some(Ipv4Addr::new(10, 7, 0, 99)),
            mac: Some([2, 0, 0, 0, 0, 1]),
            names: vec!["debug".to_owned(), "alias".to_owned()],
            running: true,
        }],
        removed: vec![(network(), "cd".repeat(32))],
        released: vec![RequestId::from_bits(1)],
    }
}

pub(super) fn operations() -> Vec<Op> {
    let lan = LocalNetworkSpec {
        name: "lan".to_owned(),
        driver: "macvlan".to_owned(),
        options: [("parent".to_owned(), "eth0".to_owned())].into(),
        pools: vec![AddressPool {
            subnet: "192.168.1.0/24".to_owned(),
            auxiliary_addresses: [("router".to_owned(), "192.168.1.2".to_owned())].into(),
            ..AddressPool::default()
        }],
        ..LocalNetworkSpec::default()
    };
    vec![
        Op::CreateLocalNetwork {
            id: LAN,
            spec: Box::new(lan),
        },
        Op::ReserveAttachment {
            node: node(2),
            request: Box::new(attach_request(1)),
        },
        Op::ChangeAttachments {
            node: node(2),
            changes: Box::new(attachment_changes()),
        },
    ]
}

/// A node behind a NAT.
fn host(number: u8, resolver: &str) -> NodeDescription {
    let mut description = description(&format!("n{number}"));
    description.release = Some(Release {
        level: ClusterVersion::THIRD,
        version: "1.3.0".to_owned(),
    });
    description.host_network = HostNetwork {
        addresses: vec![HostAddress {
            address: Ipv4Addr::new(172, 31, 0, number).into(),
            device: "eth0".to_owned(),
        }],
        routes: vec![HostRoute {
            destination: Prefix {
                length: 16,
                address: "172.31.0.0".parse().unwrap(),
            },
            device: "eth0".to_owned(),
        }],
        gateways: vec!["172.31.255.254".parse().unwrap()],
        resolvers: vec![resolver.parse().unwrap()],
        data_path_addr: Some(Ipv4Addr::new(192, 0, 2, number)),
    };
    description.engine_dns = vec!["2001:db8::53".parse().unwrap()];
    description.condition.network_faults = vec!["no reply from a peer".to_owned()];
    description
}

fn state() -> State {
    let mut state = State::default();
    let mut apply = |op: Op| {
        let index = state.index() + 1;
        let op_text = format!("{op:?}");
        let reply = state.apply(index, Command::new(Timestamp(1_000), op));
        assert!(!matches!(reply, Reply::Rejected(_)), "{op_text}: {reply:?}");
        index
    };
    let seen = setup_ops().into_iter().map(&mut apply).last().unwrap();
    let nodes = (1..=3).map(|number| (node(number.into()), host(number, "172.31.0.53")));
    apply(Op::RaiseLevel(Box::new(RaiseLevel {
        level: ClusterVersion::THIRD,
        seen,
        nodes: nodes.collect(),
    })));
    operations().into_iter().map(&mut apply).last();
    // Its resolver is inside the overlay's subnet.
    apply(Op::AddNode(Box::new(add_node(4, Role::Worker))));
    apply(Op::ObserveNodes(vec![NodeObservation {
        node: node(4),
        state: None,
        description: Some(host(4, "10.7.0.53")),
        addr: None,
    }]));
    apply(Op::ReserveAttachment {
        node: node(2),
        request: Box::new(attach_request(2)),
    });
    apply(Op::CreateService {
        id: ServiceId::from_bits(3 << 64 | 3),
        spec: Box::new(spec(json!({
            "Name": "shop_dns",
            "Labels": {"com.docker.stack.namespace": "shop"},
            "TaskTemplate": {
                "ContainerSpec": {"Image": "dns:1"},
                "Networks": [{"Target": network().to_string()}, {"Target": LAN.to_string()}]
            },
            "EndpointSpec": {"Ports": [{"Protocol": "udp", "TargetPort": 53, "PublishedPort": 53}]}
        }))),
        login: None,
    });
    apply(Op::Report(vec![TaskReport {
        node: node(2),
        task: task(2),
        state: TaskState::Starting,
        at: Timestamp(5_000),
        message: String::new(),
        err: String::new(),
        container: Some(ContainerStatus {
            id: "12".repeat(32).as_str().into(),
            pid: 78,
            exit_code: 0,
            takes_ipv6: false,
            open_ports: vec![(Protocol::Tcp, 80)],
            detail: None,
        }),
    }]));
    state
}

#[test]
fn networking_state_format_is_compatible_with_releases() {
    let state = state();
    let mut group = Group::open("networking", Form::Named);
    assert_eq!(state.level(), ClusterVersion::THIRD);
    assert!(state.has_blocked_networks());
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        Ok(State::from_snapshot(bytes)?.to_snapshot()?)
    };
    group.check_sample("snapshot", state.to_snapshot().unwrap(), reencode);
    let assignment = state.assignment(node(2), Stamp::default(), &BTreeSet::new());
    let assignment = assignment.unwrap();
    check_sample(&mut group, "assignment", &assignment);
    let mut services = assignment.networks.iter().flat_map(|it| &it.services);
    let mut service = (**services.next().unwrap()).clone();
    service.auth_ports = vec![4180];
    check_sample(&mut group, "service-with-auth-ports", &service);
    let mut network = (**with_range().network(RANGED).unwrap()).clone();
    check_sample(&mut group, "network-with-range", &network);
    network.former_services.insert(130, "web".to_owned());
    check_sample(&mut group, "network-with-former-service", &network);
    let inherited = [172, 30, 0, 130].into();
    service.inherited_addresses = vec![inherited];
    check_sample(&mut group, "service-with-inherited-address", &service);
    let mut endpoint = state.service(service.service).unwrap().endpoint.clone();
    endpoint.inherited_addresses = vec![(RANGED, inherited)];
    check_sample(&mut group, "endpoint-with-inherited-address", &endpoint);
    let mut spec = assignment.specs[0].clone();
    spec.is_awaited = true;
    check_sample(&mut group, "awaited-spec", &spec);
    service.reaches_starting = true;
    check_sample(&mut group, "service-that-reaches-starting-tasks", &service);
    let mut assigned = assignment.tasks[0].clone();
    assigned.may_recover = true;
    check_sample(&mut group, "task-that-may-recover", &assigned);
    group.finish();
}

fn with_range() -> State {
    let mut state = state();
    let config =
        json!({"Subnet": "172.30.0.0/24", "IPRange": "172.30.0.128/29", "Gateway": "172.30.0.254"});
    let op = Op::CreateNetwork {
        id: RANGED,
        spec: Box::new(spec(
            json!({"Name": "ranged", "IPAM": {"Config": [config]}}),
        )),
    };
    let reply = state.apply(state.index() + 1, Command::new(Timestamp(1_000), op));
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    state
}
