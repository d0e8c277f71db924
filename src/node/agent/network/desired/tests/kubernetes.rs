//! Tests of the cluster's DNS zone and of the Services that Kubernetes owns.

use swarmr_net::dns::{Answer, ClientConfig, Index, Kind};
use swarmr_spec::selector::ManualEndpoint;
use swarmr_state::assignment::{
    AssignedPolicy, AssignedRule, AssignedSelector, ManagerAddr, PortRange,
};
use swarmr_state::objects::members::ClusterMember;

use super::*;

/// Returns a Service of the namespace `team` with the members of [`selectors::selector`].
pub(crate) fn kubernetes_service(name: &str, last: Option<u8>) -> AssignedSelector {
    let mut selector = AssignedSelector {
        name: format!("team_{name}"),
        namespace: "team".to_owned(),
        aliases: Vec::new(),
        address: last.map(|last| ip(1, last)),
        kubernetes: true,
        ..selectors::selector()
    };
    selector.ports[0].published = None;
    selector.members[1].hostname.clear();
    selector
}

/// Turns `web` into a workload of `team`, and adds the Swarm service `cache` and these Services.
pub(crate) fn with_pods(services: Vec<AssignedSelector>) -> Assignment {
    let mut assignment = assignment();
    let network = &mut assignment.networks[0];
    let pods = Arc::make_mut(&mut network.services[0]);
    pods.name = "team_web".to_owned();
    pods.namespace = "team".to_owned();
    pods.is_workload = true;
    pods.virtual_address = None;
    network
        .services
        .push(Arc::new(service("cache", Some(ip(1, 120)))));
    assignment.selectors = services.into_iter().map(Arc::new).collect();
    assignment
}

fn resolve(assignment: &Assignment, namespace: &str, name: &str, kind: Kind) -> String {
    let mut table = desired_state_of(assignment).dns;
    let config = ClientConfig {
        namespace: namespace.to_owned(),
        ..ClientConfig::default()
    };
    table.clients.insert(ip(1, 23), config);
    let index = Index::new(&table);
    let texts: Vec<String> = match index.lookup(ip(1, 23), ip(1, 3), name, kind) {
        Answer::V4(all) => all.iter().map(|it| it.octets()[3].to_string()).collect(),
        Answer::Served(all) => all
            .iter()
            .map(|it| format!("{}:{}", it.target, it.port))
            .collect(),
        Answer::Pointer(name) | Answer::Alias(name) => vec![name.to_owned()],
        other => vec![format!("{other:?}")],
    };
    texts.join(" ").replace(".team.svc.cluster.local", "~")
}

#[test]
fn the_zone_has_the_records_of_kubernetes() {
    let external = AssignedSelector {
        external_name: "db.example.com".to_owned(),
        ..kubernetes_service("db", None)
    };
    let idle = AssignedSelector {
        members: Vec::new(),
        ..kubernetes_service("idle", None)
    };
    let services = vec![
        external,
        idle,
        kubernetes_service("peers", None),
        kubernetes_service("web", Some(110)),
        kubernetes_service("web.lb", Some(111)),
    ];
    let assignment = with_pods(services);
    for (name, kind, expected) in [
        ("web~", Kind::V4, "110"),
        ("web~", Kind::V6, "Empty"),
        ("peers~", Kind::V4, "21 22"),
        ("web-1.peers~", Kind::V4, "21"),
        ("10-0-1-22.peers~", Kind::V4, "22"),
        ("web-3.peers~", Kind::V4, "NotInZone"),
        ("idle~", Kind::V4, "NotInZone"),
        ("web.lb~", Kind::V4, "NotInZone"),
        ("example.com~", Kind::V4, "NotInZone"),
        ("example.com.cluster.local", Kind::V4, "NotInZone"),
        ("example.com", Kind::V4, "Forward"),
        ("mycluster.local", Kind::V4, "Forward"),
        ("db~", Kind::V4, "db.example.com"),
        ("cache.default.svc.cluster.local", Kind::V4, "120"),
        ("10-0-1-23.team.pod.cluster.local", Kind::V4, "23"),
        ("_http._tcp.web~", Kind::Served, "web~:80"),
        (
            "_http._tcp.peers~",
            Kind::Served,
            "10-0-1-22.peers~:8082 web-1.peers~:8081",
        ),
        (
            "peers~",
            Kind::Served,
            "10-0-1-22.peers~:8082 web-1.peers~:8081",
        ),
        ("110.1.0.10.in-addr.arpa", Kind::Pointer, "web~"),
        ("22.1.0.10.in-addr.arpa", Kind::Pointer, "10-0-1-22.peers~"),
    ] {
        let name = name.replace('~', ".team.svc.cluster.local");
        assert_eq!(
            resolve(&assignment, "other", &name, kind),
            expected,
            "{name}"
        );
    }
}

#[test]
fn short_names_stay_in_their_namespace_and_never_shadow_the_zone() {
    let mut assignment = with_pods(vec![kubernetes_service("shop", Some(110))]);
    Arc::make_mut(&mut assignment.networks[0].services[1]).aliases =
        vec!["shop.team.svc.cluster.local".to_owned()];
    for (name, default, team) in [
        ("shop", "Forward", "110"),
        ("shop.team", "110", "110"),
        ("shop.team.svc.cluster.local", "110", "110"),
        ("cache", "120", "Forward"),
        ("cache.default", "120", "120"),
        ("web", "Forward", "Forward"),
        ("tasks.team_web", "Forward", "Forward"),
    ] {
        let answers = ["", "team"].map(|it| resolve(&assignment, it, name, Kind::V4));
        assert_eq!(answers, [default, team], "{name}");
    }
}

#[test]
fn a_network_without_kubernetes_has_no_zone() {
    assert_eq!(default_desired_state().dns.networks[0].zone, None);
}

#[test]
fn a_service_without_ports_refuses_connections() {
    let mut service = kubernetes_service("web", Some(110));
    service.ports.clear();
    let balance = desired_state_of(&with_pods(vec![service])).balance;
    let vip = balance.vips.iter().find(|it| it.address == ip(1, 110));
    assert!(vip.unwrap().backends.is_empty() && balance.vip_ports.is_empty());
}

#[test]
fn a_node_port_with_members_on_the_host_network_is_relayed() {
    let mut service = kubernetes_service("exporter", Some(110));
    service.ports[0].published = Some(30_000);
    let balance = desired_state_of(&with_pods(vec![service.clone()])).balance;
    assert!(balance.relayed_ports.is_empty() && !balance.vip_ports[0].to_nodes);
    service.members[1].on_host = true;
    let balance = desired_state_of(&with_pods(vec![service])).balance;
    assert!(balance.relayed_ports.contains(&30_000) && balance.vip_ports[0].to_nodes);
}

/// Returns a cluster whose two nodes are managers, and whose API is at port 443 of `.110`.
fn with_api() -> Assignment {
    let mut service = kubernetes_service("kubernetes", Some(110));
    service.api_server = true;
    service.members = Vec::new();
    service.ports[0].port = 443;
    let mut assignment = with_pods(vec![service]);
    for (node, last) in [(LOCAL_NODE, 1), (REMOTE_NODE, 2)] {
        let addr = format!("192.0.2.{last}:2377");
        assignment.managers.push(ManagerAddr { node, addr });
        assignment
            .kubernetes_api
            .push(([192, 0, 2, last], 6443).into());
    }
    assignment
}

#[test]
fn the_api_is_served_by_the_most_responsive_managers() {
    let backends = |silent: &[(NodeId, PeerFailure)]| {
        let exclusions = Exclusions {
            silent: silent.iter().copied().collect(),
            ..Exclusions::default()
        };
        let balance = desired_state(&with_api(), &exclusions, &Underlay::default()).balance;
        let port = &balance.vip_ports[0];
        assert!(port.to_nodes && port.port == 443);
        Vec::from_iter(port.backends.iter().map(|it| (it.0.octets()[3], it.1)))
    };
    assert_eq!(backends(&[]), [(1, 6443), (2, 6443)]);
    assert_eq!(
        backends(&[(REMOTE_NODE, PeerFailure::Suspected)]),
        [(1, 6443)]
    );
    let both = [
        (LOCAL_NODE, PeerFailure::Gone),
        (REMOTE_NODE, PeerFailure::Suspected),
    ];
    assert_eq!(backends(&both), [(2, 6443)]);
}

#[test]
fn a_responsive_manager_answers_for_the_workers() {
    let mut assignment = with_api();
    let members = (1..=3_u8).map(|last| ClusterMember {
        node: NodeId::from_bits(last.into()),
        addr: Some(([192, 0, 2, last], 2377).into()),
    });
    assignment.members = ClusterMembers(members.collect());
    let exclusions = Exclusions {
        silent: [(REMOTE_NODE, PeerFailure::Suspected)]
            .into_iter()
            .collect(),
        ..Exclusions::default()
    };
    let balance = desired_state(&assignment, &exclusions, &Underlay::default()).balance;
    let redirect = balance.redirect.unwrap();
    assert_eq!(redirect.addresses, [Ipv4Addr::new(192, 0, 2, 3)]);
    assert_eq!(redirect.servers, [Ipv4Addr::new(192, 0, 2, 1)]);
}

#[test]
fn egress_to_the_port_of_the_api_service_allows_the_managers() {
    let implied_ports = |any_peer, port| {
        let mut assignment = with_api();
        let rule = AssignedRule {
            any_peer,
            ports: vec![PortRange {
                protocol: Protocol::Tcp,
                first: port,
                last: port,
            }],
            ..AssignedRule::default()
        };
        assignment.policies = vec![Arc::new(AssignedPolicy {
            name: "p".to_owned(),
            addresses: vec![ip(1, 21)],
            ingress: None,
            egress: Some(vec![rule]),
        })];
        let policies = desired_state_of(&assignment).policies.policies;
        let egress = policies[0].egress.iter().flatten();
        Vec::from_iter(egress.skip(1).map(|it| it.ports[0].first))
    };
    assert_eq!(implied_ports(true, 443), [6443, 6443]);
    assert!(implied_ports(true, 80).is_empty() && implied_ports(false, 443).is_empty());
}

#[test]
fn kube_dns_leads_to_the_resolver_of_this_node() {
    let mut service = with_endpoints(&[]);
    service.cluster_dns = true;
    service.ports[0].port = 53;
    let assignment = with_pods(vec![service]);
    let resolver = (assignment.networks[0].gateway, swarmr_net::dns::LISTEN_PORT);
    assert_eq!(
        desired_state_of(&assignment).balance.vip_ports[0].backends,
        [resolver]
    );
}

/// Returns the Service `nas` with these endpoints and no members.
fn with_endpoints(endpoints: &[&str]) -> AssignedSelector {
    let endpoints = endpoints.iter().map(|it| {
        let socket: std::net::SocketAddrV4 = it.parse().unwrap();
        ManualEndpoint::new(*socket.ip(), String::new(), vec![Some(socket.port())])
    });
    AssignedSelector {
        members: Vec::new(),
        endpoints: endpoints.collect(),
        ..kubernetes_service("nas", Some(110))
    }
}

fn manual_backends(endpoints: &[&str], host_access: bool) -> Vec<String> {
    let mut assignment = with_pods(vec![with_endpoints(endpoints)]);
    assignment.host_access = host_access;
    assignment.node_addresses = vec![Ipv4Addr::new(192, 0, 2, 1)];
    assignment.routing.settings = Some(swarmr_spec::routing::Routing::default());
    Arc::make_mut(&mut assignment.networks[0].services[1]).endpoints =
        vec![endpoint(9, 1, LOCAL_NODE, true)];
    let exclusions = Exclusions {
        engine_subnets: vec!["172.17.0.0/16".parse::<Subnet>().unwrap().into()],
        ..Exclusions::default()
    };
    let balance = desired_state(&assignment, &exclusions, &Underlay::default()).balance;
    let backends = balance.vip_ports[0].backends.iter();
    backends
        .map(|(address, port)| format!("{address}:{port}"))
        .collect()
}

#[test]
fn manual_endpoints_lead_to_own_pods_nodes_and_other_hosts() {
    let allowed = ["10.0.1.23:5432", "192.0.2.1:5000", "198.51.100.7:80"];
    assert_eq!(manual_backends(&allowed, true), allowed);
}

#[test]
fn manual_endpoints_lead_to_no_node_without_host_access() {
    assert_eq!(manual_backends(&["192.0.2.1:5000"], false), [""; 0]);
}

#[test]
fn manual_endpoints_lead_to_no_other_namespace_and_not_into_the_node() {
    let another_namespace = [
        "10.0.1.29:80",
        "10.0.1.120:80",
        "10.0.2.24:80",
        "172.17.0.2:80",
    ];
    let balanced = ["192.0.2.1:80", "192.0.2.1:8080"];
    let node = [
        "10.0.1.1:22",
        "127.0.0.1:22",
        "0.0.0.0:22",
        "169.254.0.9:80",
        "240.83.0.1:22",
    ];
    assert_eq!(
        manual_backends(&[&another_namespace[..], &balanced, &node].concat(), true),
        [""; 0]
    );
}

#[test]
fn a_node_port_of_an_outside_server_is_relayed() {
    let mut service = with_endpoints(&["198.51.100.7:80"]);
    service.ports[0].published = Some(30_000);
    let balance = desired_state_of(&with_pods(vec![service])).balance;
    assert!(balance.relayed_ports.contains(&30_000) && balance.vip_ports[0].to_nodes);
}

#[test]
fn a_headless_service_resolves_to_its_manual_endpoints() {
    let mut service = with_endpoints(&["198.51.100.7:80", "127.0.0.1:80"]);
    service.address = None;
    service.endpoints[0].hostname = "one".to_owned();
    let desired = desired_state_of(&with_pods(vec![service]));
    let names = &desired.dns.networks[0].zone.as_ref().unwrap().records.names;
    for name in ["nas.team.svc", "one.nas.team.svc"] {
        assert_eq!(names[name], [IpAddr::from([198, 51, 100, 7])]);
    }
}
