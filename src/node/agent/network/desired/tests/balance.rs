//! Tests of load-balancing backend selection.

use super::*;

#[test]
fn port_is_published_once_per_host_ip() {
    let mut assignment = assignment();
    let ips: [IpAddr; 2] = ["192.0.2.5".parse().unwrap(), "::1".parse().unwrap()];
    assignment.published[0].host_ips = ips.to_vec();
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    let published = &desired.balance.published;
    let at: Vec<_> = published.iter().map(|port| port.host_ip).collect();
    assert_eq!(at, ips.map(Some));
    assert_eq!(published[0].service, ip(1, 100));
}

#[test]
fn only_serving_tasks_are_backends() {
    let desired = default_desired_state();
    assert_eq!(desired.balance.vips.len(), 1);
    assert_eq!(desired.balance.vips[0].address, ip(1, 100));
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 21), ip(1, 22)]);
    assert_eq!(desired.balance.published[0].port, 8080);
    assert_eq!(
        desired.balance.published[0].backends,
        [ip(1, 21), ip(1, 22)]
    );
}

#[test]
fn connections_are_kept_for_live_containers() {
    let dead = BTreeSet::from([TaskId::from_bits(1)]);
    let desired = desired_state(&assignment(), &out(&dead), &Underlay::default());
    let held = [ip(1, 22), ip(1, 23), ip(2, 24)].into_iter().collect();
    assert_eq!(desired.balance.held, held);
}

fn backends(desired: &NetworkWants) -> (Vec<u8>, Vec<u8>) {
    let last = |all: &[Ipv4Addr]| all.iter().map(|it| it.octets()[3]).collect();
    let vip = &desired.balance.vips[0];
    let port = &desired.balance.published[0];
    (last(&vip.backends), last(&port.backends))
}

/// Applies `change` to the first network's first service, and returns the backends of its VIP and
/// of its published port.
fn backends_after(change: impl Fn(&mut NetworkService)) -> (Vec<u8>, Vec<u8>) {
    let mut assignment = assignment();
    change(Arc::make_mut(&mut assignment.networks[0].services[0]));
    backends(&desired_state(
        &assignment,
        &Exclusions::default(),
        &Underlay::default(),
    ))
}

#[test]
fn connections_stay_local_while_a_local_task_serves() {
    assert_eq!(backends_after(|_| {}), (vec![21, 22], vec![21, 22]));
    let local = |web: &mut NetworkService| web.prefer_local = true;
    assert_eq!(backends_after(local), (vec![21], vec![21]));
    let all_remote = |web: &mut NetworkService| {
        web.prefer_local = true;
        web.endpoints[0].node = REMOTE_NODE;
    };
    assert_eq!(backends_after(all_remote), (vec![21, 22], vec![21, 22]));
}

#[test]
fn weights_repeat_backends_but_not_dns_records() {
    let weigh = |first: u8, second: u8| {
        move |web: &mut NetworkService| {
            web.endpoints[0].weight = first;
            web.endpoints[1].weight = second;
        }
    };
    assert_eq!(backends_after(weigh(1, 3)).0, [21, 22, 22, 22]);
    assert_eq!(backends_after(weigh(1, 3)).1, [21, 22, 22, 22]);
    assert_eq!(backends_after(weigh(50, 100)).0, [21, 22, 22]);
    assert_eq!(backends_after(weigh(7, 7)).0, [21, 22]);
    let mut assignment = assignment();
    weigh(1, 3)(Arc::make_mut(&mut assignment.networks[0].services[0]));
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    let names = &desired.dns.networks[0].names;
    assert_eq!(names["tasks.web"].len(), 2);
}

#[test]
fn stickiness_applies_to_vip_and_published_ports() {
    let mut assignment = assignment();
    Arc::make_mut(&mut assignment.networks[0].services[0]).sticky = true;
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    assert!(desired.balance.vips[0].sticky && desired.balance.published[0].sticky);
}

#[test]
fn connections_to_scale_to_zero_services_are_held() {
    let mut assignment = assignment();
    let desired_of =
        |it: &Assignment| desired_state(it, &Exclusions::default(), &Underlay::default());
    assert_eq!(desired_of(&assignment).balance.waking, BTreeSet::new());
    Arc::make_mut(&mut assignment.networks[0].services[0]).wakes = true;
    let waking = desired_of(&assignment).balance.waking;
    assert_eq!(waking, [ip(1, 100)].into());
    let waking_services = assignment.services_at(&waking);
    assert_eq!(waking_services, [ServiceId::from_bits(1)].into());
}

#[test]
fn the_proxys_ports_are_open_to_containers_while_routes_exist() {
    let mut assignment = assignment();
    let ports = |assignment: &Assignment| {
        let desired = desired_state(assignment, &Exclusions::default(), &Underlay::default());
        desired.balance.proxy_ports
    };
    assert_eq!(ports(&assignment), [0; 0]);
    assignment.routing.settings = Some(swarmr_spec::routing::Routing {
        https_port: Some(8443),
        ..Default::default()
    });
    assert_eq!(ports(&assignment), [80, 8443]);
}
