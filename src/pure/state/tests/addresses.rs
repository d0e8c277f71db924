//! Addresses of networks: who gets which, and when there are none.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarmr_spec::NetworkSpec;
use swarmr_spec::network::IpamConfig;
use swarmr_spec::service::PublishMode;
use swarmr_spec::subnet6::Subnet6;

use super::rules::{create_network, create_spec, rejected};
use super::*;
use crate::assignment::Stamp;
use crate::command::{Change, TaskReport};
use crate::objects::network::{Holder, Layout};
use crate::objects::rejected::Rejected;
use crate::objects::task::{ContainerStatus, TaskState, Waiting};

#[test]
fn task_addresses_are_allocated_at_placement_and_released_on_exit() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "");
    log.create(1, on_network(named("web"), 2));
    log.running(1, 1, 1);
    let held = |log: &Log| log.state.network(network(2)).unwrap().held.len();
    assert_eq!(held(&log), 4, "reserved, service, task, node");
    let first = log.state.task(task(1)).unwrap().attachments[0].address;
    log.report(task(1), TaskState::Failed);
    assert_eq!(held(&log), 2, "the node no longer participates");
    log.running(2, 1, 1);
    let second = log.state.task(task(2)).unwrap().attachments[0].address;
    assert_ne!(
        first, second,
        "a released address is not reused immediately"
    );
}

/// Returns a cluster whose node has run one task on network 2, and the gateway that it had then.
fn after_one_task(mut log: Log, subnet: &str) -> (Log, Option<Ipv4Addr>) {
    create_network(&mut log, 2, "app", subnet);
    log.create(1, on_network(named("web"), 2));
    log.running(1, 1, 1);
    let first = gateway(&log);
    assert!(first.is_some());
    log.report(task(1), TaskState::Failed);
    (log, first)
}

fn gateway(log: &Log) -> Option<Ipv4Addr> {
    log.state.network(network(2)).unwrap().gateway(node(1))
}

fn former_networks(log: &Log) -> Vec<NetworkId> {
    let assignment = (log.state).assignment(node(1), Stamp::default(), &BTreeSet::new());
    assignment.unwrap().former_networks
}

#[test]
fn a_returning_node_gets_its_previous_gateway() {
    let (mut log, first) = after_one_task(Log::started(), "");
    assert_eq!(former_networks(&log), [network(2)]);
    log.running(2, 1, 1);
    assert_eq!(gateway(&log), first);
    assert_eq!(former_networks(&log), []);
}

#[test]
fn a_previous_gateway_is_not_remembered_below_the_third_level() {
    let (mut log, first) = after_one_task(level::older_managers(1), "");
    assert_eq!(former_networks(&log), []);
    log.running(2, 1, 1);
    assert_ne!(gateway(&log), first);
}

#[test]
fn a_previous_gateway_is_free_for_others() {
    let (mut log, first) = after_one_task(Log::started(), "10.9.0.0/29");
    for id in 2..=5 {
        log.create(id, on_network(named(&format!("web{id}")), 2));
    }
    let mut endpoints = log.state.services().map(|it| &it.endpoint);
    assert!(endpoints.any(|it| it.virtual_addresses.get(&network(2)).copied() == first));
    assert_eq!(former_networks(&log), []);
}

/// Creates a service on network 2, and returns its virtual IP.
fn create_with_address(log: &mut Log, id: u128, name: &str) -> Ipv4Addr {
    log.create(id, on_network(named(name), 2));
    let endpoint = &log.state.service(service(id)).unwrap().endpoint;
    endpoint.virtual_addresses[&network(2)]
}

#[test]
fn a_returning_service_gets_its_previous_virtual_address() {
    for (mut log, is_reused) in [(Log::started(), true), (level::older_managers(1), false)] {
        create_network(&mut log, 2, "app", "");
        let first = create_with_address(&mut log, 1, "web");
        log.apply(Op::RemoveService { id: service(1) });
        assert_ne!(create_with_address(&mut log, 2, "api"), first);
        assert_eq!(create_with_address(&mut log, 3, "web") == first, is_reused);
    }
}

#[test]
fn a_previous_virtual_address_is_free_for_others() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "10.9.0.0/29");
    let first = create_with_address(&mut log, 1, "web");
    log.apply(Op::RemoveService { id: service(1) });
    let others: Vec<Ipv4Addr> = (2..=6)
        .map(|id| create_with_address(&mut log, id, &format!("api{id}")))
        .collect();
    assert_eq!(others.last(), Some(&first));
    log.apply(Op::RemoveService { id: service(2) });
    assert_eq!(create_with_address(&mut log, 7, "web"), others[0]);
}

#[test]
fn exhausted_network_marks_task_waiting_once() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "10.9.0.0/29");
    log.create(1, on_network(named("web"), 2));
    for id in 1..4 {
        log.running(id, 1, u64::try_from(id).unwrap());
    }
    let new = new_task(&log.state, 4, 1, 4);
    let assign = Change::Assign {
        task: task(4),
        node: node(1),
    };
    assert_eq!(log.plan(vec![Change::CreateTask(new), assign.clone()]), 2);
    assert_eq!(
        log.state.task(task(4)).unwrap().waiting,
        Some(Box::new(Waiting::AddressesExhausted(network(2))))
    );
    assert_eq!(
        log.plan(vec![assign.clone()]),
        0,
        "a repeated assignment changes nothing"
    );
    log.report(task(1), TaskState::Complete);
    assert_eq!(log.plan(vec![assign]), 1);
    assert_eq!(log.state.task(task(4)).unwrap().node, Some(node(1)));
}

#[test]
fn a_thousand_tasks_fit_into_a_network_of_the_default_length() {
    let mut log = Log::started();
    let subnet = format!("10.16.0.0/{}", Subnet::prefix_in(&[], 0));
    create_network(&mut log, 2, "app", &subnet);
    log.create(1, on_network(named("web"), 2));
    for id in 1..=1000 {
        log.running(id, 1, u64::try_from(id).unwrap());
    }
    let addresses: BTreeSet<_> = log
        .state
        .tasks_of(service(1))
        .map(|task| task.attachments[0].address)
        .collect();
    assert_eq!(addresses.len(), 1000);
    let app = log.state.network(network(2)).unwrap();
    assert!(!app.is_nearly_full(), "{} left", app.free());
}

/// A network with IPv6, of that subnet or of any.
fn dual_stack(name: &str, subnets: &[&str]) -> NetworkSpec {
    let mut spec = NetworkSpec {
        name: name.to_owned(),
        enable_ipv6: true,
        ..NetworkSpec::default()
    };
    let configs = subnets.iter().map(|subnet| IpamConfig {
        subnet: (*subnet).to_owned(),
        ..IpamConfig::default()
    });
    spec.ipam.config = configs.collect();
    spec
}

#[test]
fn networks_with_ipv6_have_subnets_of_their_own() {
    let mut log = Log::started();
    create_spec(&mut log, 2, dual_stack("a", &[]));
    create_spec(&mut log, 3, dual_stack("b", &[]));
    create_spec(
        &mut log,
        4,
        dual_stack("c", &["10.9.0.0/24", "fd00:9::/64"]),
    );
    create_network(&mut log, 5, "plain", "");
    let subnet = |id| log.state.network(network(id)).unwrap().subnet6;
    let ingress = log.state.ingress().unwrap().subnet6;
    let [one, other] = [subnet(2), subnet(3)].map(Option::unwrap);
    let local: Subnet6 = "fd00::/8".parse().unwrap();
    for own in [one, other, ingress.unwrap()] {
        assert_eq!(own.prefix(), 64);
        assert!(local.contains(own.base()), "{own}");
    }
    assert!(!one.overlaps(&other));
    assert_eq!(subnet(4).unwrap().to_string(), "fd00:9::/64");
    assert_eq!(subnet(5), None);
    let twin = log.state.network(network(4)).unwrap();
    let twin = twin.twin([10, 9, 0, 17].into()).unwrap();
    assert_eq!(twin.to_string(), "fd00:9::11");

    let why = rejected(create_spec(&mut log, 6, dual_stack("d", &["fd00:9::/48"])));
    assert!(matches!(why, Rejected::Subnet6Overlaps { .. }), "{why}");
    let small = dual_stack("e", &["10.8.0.0/24", "fd00:8::/121"]);
    let why = rejected(create_spec(&mut log, 7, small));
    let message = "fd00:8::/121 has fewer addresses than 10.8.0.0/24";
    assert!(why.to_string().contains(message), "{why}");
}

#[test]
fn ipv6_connections_go_only_to_ipv6_capable_tasks() {
    let mut log = Log::started();
    log.create(1, publishing(named("web"), 80, PublishMode::Ingress));
    for id in 1..3 {
        log.placed(id, 1, u64::try_from(id).unwrap(), 1);
        let container = ContainerStatus {
            takes_ipv6: id == 2,
            ..ContainerStatus::default()
        };
        log.apply(Op::Report(vec![TaskReport {
            node: node(1),
            task: task_of(1, id),
            state: TaskState::Running,
            at: Timestamp(log.now),
            message: String::new(),
            err: String::new(),
            container: Some(container),
        }]));
    }
    let stamp = Stamp::default();
    let assignment = log.state.assignment(node(1), stamp, &BTreeSet::new());
    let port = &assignment.unwrap().published[0];
    assert_eq!(port.backends.len(), 2);
    let ipv6_attachment = &log.state.task(task_of(1, 2)).unwrap().attachments[0];
    assert_eq!(port.backends6, [ipv6_attachment.address]);
}

#[test]
fn allocation_uses_ip_range_and_skips_gateway() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "10.9.0.0/24");
    let mut app = (**log.state.network(network(2)).unwrap()).clone();
    app.spec.ipam.config[0].ip_range = "10.9.0.248/29".to_owned();
    app.spec.ipam.config[0].gateway = "10.9.0.250".to_owned();
    app.layout = Layout::of(&app.spec, app.subnet);
    app.held = [(app.gateway_offset(), Holder::Reserved)]
        .into_iter()
        .collect();
    assert_eq!((app.usable(), app.free()), (7, 6));
    let allocated = std::iter::from_fn(|| app.hold(Holder::Task(task(1))));
    let hosts: Vec<u8> = allocated.take(10).map(|it| it.octets()[3]).collect();
    assert_eq!((hosts, app.free()), (vec![248, 249, 251, 252, 253, 254], 0));
}
