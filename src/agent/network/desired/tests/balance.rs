//! Tests of load-balancing backend selection.

use super::*;

#[test]
fn a_port_at_some_addresses_is_one_for_each() {
    let mut assignment = assignment();
    let ips: [IpAddr; 2] = ["192.0.2.5".parse().unwrap(), "::1".parse().unwrap()];
    assignment.published[0].host_ips = ips.to_vec();
    let wants = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    let published = &wants.balance.published;
    let at: Vec<_> = published.iter().map(|port| port.host_ip).collect();
    assert_eq!(at, ips.map(Some));
    assert_eq!(published[0].service, ip(1, 100));
}

#[test]
fn only_those_who_serve_are_balanced_to() {
    let wants = made();
    assert_eq!(wants.balance.vips.len(), 1);
    assert_eq!(wants.balance.vips[0].address, ip(1, 100));
    assert_eq!(wants.balance.vips[0].backends, [ip(1, 21), ip(1, 22)]);
    assert_eq!(wants.balance.published[0].port, 8080);
    assert_eq!(wants.balance.published[0].backends, [ip(1, 21), ip(1, 22)]);
}

#[test]
fn connections_stay_where_a_container_lives() {
    let dead = BTreeSet::from([TaskId::from_bits(1)]);
    let wants = desired_state(&assignment(), &out(&dead), &Underlay::default());
    let held = [ip(1, 22), ip(1, 23), ip(2, 24)].into_iter().collect();
    assert_eq!(wants.balance.held, held);
}

fn backends(wants: &NetworkWants) -> (Vec<u8>, Vec<u8>) {
    let last = |all: &[Ipv4Addr]| all.iter().map(|it| it.octets()[3]).collect();
    let vip = &wants.balance.vips[0];
    let port = &wants.balance.published[0];
    (last(&vip.backends), last(&port.backends))
}

/// Applies `change` to the first network's first service, and returns the backends of its VIP and
/// of its published port.
fn steered(change: impl Fn(&mut NetworkService)) -> (Vec<u8>, Vec<u8>) {
    let mut assignment = assignment();
    change(&mut assignment.networks[0].services[0]);
    backends(&desired_state(
        &assignment,
        &Exclusions::default(),
        &Underlay::default(),
    ))
}

#[test]
fn connections_stay_local_while_a_local_task_serves() {
    assert_eq!(steered(|_| {}), (vec![21, 22], vec![21, 22]));
    let local = |web: &mut NetworkService| web.prefer_local = true;
    assert_eq!(steered(local), (vec![21], vec![21]));
    let elsewhere = |web: &mut NetworkService| {
        web.prefer_local = true;
        web.endpoints[0].node = THERE;
    };
    assert_eq!(steered(elsewhere), (vec![21, 22], vec![21, 22]));
}

#[test]
fn heavier_tasks_get_more_and_names_lead_to_each_once() {
    let weigh = |first: u8, second: u8| {
        move |web: &mut NetworkService| {
            web.endpoints[0].weight = first;
            web.endpoints[1].weight = second;
        }
    };
    assert_eq!(steered(weigh(1, 3)).0, [21, 22, 22, 22]);
    assert_eq!(steered(weigh(1, 3)).1, [21, 22, 22, 22]);
    assert_eq!(steered(weigh(50, 100)).0, [21, 22, 22]);
    assert_eq!(steered(weigh(7, 7)).0, [21, 22]);
    let mut assignment = assignment();
    weigh(1, 3)(&mut assignment.networks[0].services[0]);
    let wants = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    let names = &wants.dns.networks[0].names;
    assert_eq!(names["tasks.web"].len(), 2);
}

#[test]
fn a_sticky_service_is_so_by_its_address_and_by_its_ports() {
    let mut assignment = assignment();
    assignment.networks[0].services[0].sticky = true;
    let wants = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    assert!(wants.balance.vips[0].sticky && wants.balance.published[0].sticky);
}

#[test]
fn callers_of_services_that_may_sleep_wait() {
    let mut assignment = assignment();
    let made = |it: &Assignment| desired_state(it, &Exclusions::default(), &Underlay::default());
    assert_eq!(made(&assignment).balance.waking, BTreeSet::new());
    assignment.networks[0].services[0].wakes = true;
    let waking = made(&assignment).balance.waking;
    assert_eq!(waking, [ip(1, 100)].into());
    let called = assignment.services_at(&waking);
    assert_eq!(called, [ServiceId::from_bits(1)].into());
}

#[test]
fn the_proxys_ports_are_open_to_containers_while_routes_exist() {
    let mut assignment = assignment();
    let ports = |assignment: &Assignment| {
        let wants = desired_state(assignment, &Exclusions::default(), &Underlay::default());
        wants.balance.proxy_ports
    };
    assert_eq!(ports(&assignment), [0; 0]);
    assignment.routing.settings = Some(swarmr_spec::routing::Routing {
        https_port: Some(8443),
        ..Default::default()
    });
    assert_eq!(ports(&assignment), [80, 8443]);
}
