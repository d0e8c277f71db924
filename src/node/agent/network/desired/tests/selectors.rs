//! Tests of the load balancing and the names of selector services.

use swarmr_net::dns::Served;
use swarmr_state::assignment::{AssignedSelector, AssignedSelectorPort, SelectorMember};

use super::*;

/// Selects the tasks of `web`. Port 80 is named `http`, is published at 8000, and leads to port
/// 8080 plus the task's number.
pub(super) fn selector() -> AssignedSelector {
    let member = |number: u8, node, serving| SelectorMember {
        task: TaskId::from_bits(number.into()),
        service: ServiceId::from_bits(1),
        node,
        address: ip(1, 20 + number),
        hostname: format!("web-{number}"),
        serving,
        takes_ipv6: number == 2,
        on_host: false,
        targets: vec![Some(8080 + u16::from(number))],
    };
    AssignedSelector {
        name: "shop".to_owned(),
        namespace: String::new(),
        network: APP,
        aliases: vec!["store".to_owned()],
        address: Some(ip(1, 110)),
        sticky: false,
        publish_not_ready: false,
        kubernetes: false,
        api_server: false,
        cluster_dns: false,
        endpoints: Vec::new(),
        external_name: String::new(),
        ports: vec![AssignedSelectorPort {
            name: "http".to_owned(),
            protocol: Protocol::Tcp,
            port: 80,
            published: Some(8000),
            masquerade: false,
        }],
        members: vec![
            member(1, LOCAL_NODE, true),
            member(2, REMOTE_NODE, true),
            member(3, LOCAL_NODE, false),
        ],
    }
}

fn desired_state_with(selector: AssignedSelector, out: &Exclusions) -> NetworkWants {
    let mut assignment = assignment();
    assignment.networks[0].subnet6 = Some("fd00:1::/64".parse().unwrap());
    assignment.selectors = vec![Arc::new(selector)];
    desired_state(&assignment, out, &Underlay::default())
}

fn ipv4_names(desired: &NetworkWants, name: &str) -> Vec<IpAddr> {
    let all = names(desired, 0, name).into_iter().flatten();
    all.filter(IpAddr::is_ipv4).collect()
}

fn served(target: &str, port: u16) -> Served {
    let target = target.to_owned();
    Served { target, port }
}

#[test]
fn mapped_ports_lead_to_each_serving_members_target() {
    let desired = desired_state_with(selector(), &Exclusions::default());
    let targets = [(ip(1, 21), 8081), (ip(1, 22), 8082)];
    let port = &desired.balance.vip_ports[0];
    assert_eq!((port.address, port.port), (ip(1, 110), 80));
    assert_eq!(port.backends, targets);
    assert!(desired.balance.vips[1].backends.is_empty());
    assert!(desired.overlay.networks[0].vips.contains(&ip(1, 110)));
    let published = &desired.balance.published[1];
    assert_eq!(
        (published.port, &published.targets[..]),
        (8000, &targets[..])
    );
    assert_eq!((published.service, published.target_port), (ip(1, 110), 80));
    assert_eq!(published.backends6, [ip(1, 22)]);
    assert_eq!(ipv4_names(&desired, "store"), addresses(1, &[110]));
    let records = &desired.dns.networks[0].served;
    assert_eq!(records["_http._tcp.shop"], [served("shop", 80)]);
}

#[test]
fn without_ports_the_whole_address_is_balanced() {
    let mut selector = selector();
    selector.ports.clear();
    let balance = desired_state_with(selector, &Exclusions::default()).balance;
    assert_eq!(balance.vips[1].backends, [ip(1, 21), ip(1, 22)]);
    assert!(balance.vip_ports.is_empty());
}

#[test]
fn a_headless_name_resolves_to_the_serving_members() {
    let mut selector = selector();
    selector.address = None;
    selector.members[1].hostname.clear();
    let desired = desired_state_with(selector, &Exclusions::default());
    assert_eq!(ipv4_names(&desired, "shop"), addresses(1, &[21, 22]));
    assert_eq!(ipv4_names(&desired, "web-1.shop"), addresses(1, &[21]));
    assert_eq!(ipv4_names(&desired, "10-0-1-22.shop"), addresses(1, &[22]));
    assert_eq!(names(&desired, 0, "web-3.shop"), None);
    assert_eq!(
        desired.dns.networks[0].served["_http._tcp.shop"],
        [served("10-0-1-22.shop", 8082), served("web-1.shop", 8081)]
    );
    assert!(desired.balance.vip_ports.is_empty());
}

#[test]
fn failed_members_and_those_without_the_port_are_left_out() {
    let backends = |selector, out: &Exclusions| {
        let port = desired_state_with(selector, out)
            .balance
            .vip_ports
            .remove(0);
        Vec::from_iter(port.backends.iter().map(|it| it.0.octets()[3]))
    };
    let first = BTreeSet::from([TaskId::from_bits(1)]);
    assert_eq!(backends(selector(), &out(&first)), [22]);
    let unready = Exclusions {
        unready: first,
        ..Exclusions::default()
    };
    assert_eq!(backends(selector(), &unready), [22]);
    let publishing = AssignedSelector {
        publish_not_ready: true,
        ..selector()
    };
    assert_eq!(backends(publishing, &unready), [21, 22]);
    let suspected = Exclusions {
        silent: [(REMOTE_NODE, PeerFailure::Suspected)].into(),
        ..Exclusions::default()
    };
    assert_eq!(backends(selector(), &suspected), [21]);
    let mut portless = selector();
    portless.members[0].targets = vec![None];
    assert_eq!(backends(portless, &suspected), [22]);
}
