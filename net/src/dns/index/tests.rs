use std::collections::BTreeMap;

use super::*;
use crate::dns::StackNames;

const CLIENT_A: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 11);
const CLIENT_AB: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 12);
const CLIENT_B: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 11);
const GATEWAY_A: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 1);
const WEB_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 0xb);
const GATEWAY_B: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 1);

fn network(id: &str, third: u8, internal: bool, names: &[(&str, &[u8])]) -> DnsNetwork {
    let ip = |last: u8| Ipv4Addr::new(10, 0, third, last);
    DnsNetwork {
        id: id.to_owned(),
        name: id.to_owned(),
        subnet: Subnet::new(ip(0), 24).unwrap(),
        gateway: ip(1),
        internal,
        names: names
            .iter()
            .map(|(name, lasts)| {
                let addresses: Vec<IpAddr> = lasts.iter().map(|last| ip(*last).into()).collect();
                ((*name).to_owned(), addresses)
            })
            .collect(),
        pointers: RecordMap::from_iter([(IpAddr::from(ip(21)), "web.1".to_owned())]),
        served: RecordMap::new(),
        stacks: BTreeMap::new(),
        namespaces: Default::default(),
        zone: None,
    }
}

fn table() -> Table {
    let mut open = network(
        "a",
        1,
        false,
        &[
            ("Web", &[100]),
            ("tasks.web", &[21, 22]),
            ("gone", &[]),
            ("twin", &[7]),
        ],
    );
    let both = open.names.entry("Web".to_owned()).or_default();
    both.push(WEB_V6.into());
    open.pointers.insert(WEB_V6.into(), "web".to_owned());
    let served = vec![Served {
        target: "web.1".to_owned(),
        port: 80,
    }];
    open.served = RecordMap::from_iter([("_HTTP._tcp.web".to_owned(), served)]);
    let closed = network("b", 2, true, &[("db", &[100]), ("twin", &[8])]);
    let on = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect();
    Table {
        networks: vec![open, closed],
        callers: BTreeMap::from([
            (CLIENT_A, on(&["a"])),
            (CLIENT_AB, on(&["a", "b", "vanished"])),
            (CLIENT_B, on(&["b"])),
        ]),
        ..Table::default()
    }
}

/// Returns the result of a lookup, as text.
fn lookup_text(caller: Ipv4Addr, gateway: Ipv4Addr, name: &str, kind: Kind) -> String {
    let index = Index::new(&table());
    format!(
        "{:?}",
        index.lookup(caller, gateway, &canonical(name), kind)
    )
}

fn address(caller: Ipv4Addr, gateway: Ipv4Addr, name: &str) -> String {
    lookup_text(caller, gateway, name, Kind::V4)
}

#[test]
fn names_are_found_in_any_case_and_with_a_final_dot() {
    for name in ["web", "WEB", "wEb."] {
        assert_eq!(address(CLIENT_A, GATEWAY_A, name), "V4([10.0.1.100])");
    }
}

#[test]
fn name_resolves_to_ipv4_and_ipv6() {
    assert_eq!(
        lookup_text(CLIENT_A, GATEWAY_A, "web", Kind::V6),
        "V6([fd00::b])"
    );
    assert_eq!(
        lookup_text(CLIENT_A, GATEWAY_A, "tasks.web", Kind::V6),
        "Empty"
    );
}

#[test]
fn a_caller_sees_the_names_of_its_own_networks_only() {
    assert_eq!(address(CLIENT_A, GATEWAY_A, "db"), "Forward");
    assert_eq!(address(CLIENT_AB, GATEWAY_A, "db"), "V4([10.0.2.100])");
    assert_eq!(address(CLIENT_B, GATEWAY_B, "web"), "NotFound");
}

#[test]
fn network_of_the_query_comes_first() {
    assert_eq!(address(CLIENT_AB, GATEWAY_A, "twin"), "V4([10.0.1.7])");
    assert_eq!(address(CLIENT_AB, GATEWAY_B, "twin"), "V4([10.0.2.8])");
}

#[test]
fn a_container_that_is_not_listed_yet_is_known_by_its_subnet() {
    let fresh = Ipv4Addr::new(10, 0, 1, 99);
    assert_eq!(address(fresh, GATEWAY_A, "web"), "V4([10.0.1.100])");
    assert_eq!(address(fresh, GATEWAY_B, "db"), "Refused");
}

#[test]
fn unknown_clients_are_refused() {
    let unknown_client = Ipv4Addr::new(203, 0, 113, 9);
    assert_eq!(address(unknown_client, GATEWAY_A, "web"), "Refused");
    assert_eq!(address(unknown_client, GATEWAY_A, "example.com"), "Refused");
}

#[test]
fn a_known_name_without_addresses_is_empty() {
    assert_eq!(address(CLIENT_A, GATEWAY_A, "gone"), "Empty");
    for kind in [Kind::Other, Kind::Pointer, Kind::Served] {
        assert_eq!(lookup_text(CLIENT_A, GATEWAY_A, "web", kind), "Empty");
    }
}

#[test]
fn external_names_are_forwarded_unless_all_networks_are_internal() {
    assert_eq!(address(CLIENT_A, GATEWAY_A, "example.com"), "Forward");
    assert_eq!(address(CLIENT_AB, GATEWAY_B, "example.com"), "Forward");
    assert_eq!(address(CLIENT_B, GATEWAY_B, "example.com"), "NotFound");
}

#[test]
fn reverse_lookups_in_overlay_subnets_are_not_forwarded() {
    let lookup_text = |name: &str| lookup_text(CLIENT_A, GATEWAY_A, name, Kind::Pointer);
    let zeros = "0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0";
    let v6 = |last: &str, first: &str| lookup_text(&format!("{last}.{zeros}.{first}.ip6.arpa."));
    assert_eq!(
        lookup_text("21.1.0.10.in-addr.arpa."),
        r#"Pointer("web.1")"#
    );
    assert_eq!(v6("b", "0.0.d.f"), r#"Pointer("web")"#);
    assert_eq!(lookup_text("22.1.0.10.in-addr.arpa."), "NotFound");
    assert_eq!(lookup_text("21.2.0.10.in-addr.arpa."), "NotFound");
    assert_eq!(v6("c", "0.0.d.f"), "NotFound");
    assert_eq!(v6("8", "0.0.0.2"), "Forward");
    assert_eq!(lookup_text("8.8.8.8.in-addr.arpa."), "Forward");
    assert_eq!(lookup_text("nonsense.in-addr.arpa."), "Forward");
}

#[test]
fn srv_lookup_returns_targets_and_ports() {
    let found = lookup_text(CLIENT_A, GATEWAY_A, "_http._TCP.web", Kind::Served);
    assert_eq!(found, r#"Served([Served { target: "web.1", port: 80 }])"#);
    assert_eq!(address(CLIENT_A, GATEWAY_A, "_http._tcp.web"), "Empty");
}

/// The IPv4 lookup of `name` in `table`, as text.
fn address_in(table: &Table, caller: Ipv4Addr, gateway: Ipv4Addr, name: &str) -> String {
    format!(
        "{:?}",
        Index::new(table).lookup(caller, gateway, name, Kind::V4)
    )
}

#[test]
fn a_network_suffix_selects_that_network_for_its_members() {
    let mut table = table();
    table.networks[1].name = "Back.End".to_owned();
    let address = |caller, name| address_in(&table, caller, GATEWAY_A, name);
    assert_eq!(address(CLIENT_AB, "twin.a"), "V4([10.0.1.7])");
    assert_eq!(address(CLIENT_AB, "twin.back.end"), "V4([10.0.2.8])");
    assert_eq!(
        address(CLIENT_AB, "tasks.web.a"),
        "V4([10.0.1.21, 10.0.1.22])"
    );
    for unknown in ["db.a", "twin.end", "twina", "twin.a.a", "a"] {
        assert_eq!(address(CLIENT_AB, unknown), "Forward", "{unknown}");
    }
    assert_eq!(address(CLIENT_A, "twin.back.end"), "Forward");
}

#[test]
fn the_own_stack_wins_on_all_networks_of_the_caller() {
    let mut table = table();
    let own = |last: u8| vec![IpAddr::from([10, 0, 2, last])];
    let served = Served {
        target: "web".to_owned(),
        port: 81,
    };
    let names = StackNames {
        names: RecordMap::from_iter([("Web".to_owned(), own(50)), ("db".to_owned(), own(51))]),
        served: RecordMap::from_iter([("_http._tcp.web".to_owned(), vec![served.clone()])]),
    };
    table.networks[1].stacks.insert("shop".to_owned(), names);
    for (caller, stack) in [(CLIENT_AB, "shop"), (CLIENT_A, "shop"), (CLIENT_B, "blog")] {
        table.clients.entry(caller).or_default().stack = Some(stack.to_owned());
    }
    let address = |caller, name| address_in(&table, caller, GATEWAY_A, name);
    assert_eq!(address(CLIENT_AB, "web"), "V4([10.0.2.50])");
    assert_eq!(address(CLIENT_AB, "db.b"), "V4([10.0.2.51])");
    assert_eq!(address(CLIENT_AB, "web.a"), "V4([10.0.1.100])");
    assert_eq!(address(CLIENT_AB, "twin"), "V4([10.0.1.7])");
    assert_eq!(
        address(CLIENT_A, "web"),
        "V4([10.0.1.100])",
        "not on that network"
    );
    assert_eq!(address(CLIENT_B, "db"), "V4([10.0.2.100])", "another stack");
    let index = Index::new(&table);
    let found = index.lookup(CLIENT_AB, GATEWAY_A, "_http._tcp.web", Kind::Served);
    assert_eq!(found, Answer::Served(&[served]));
}

#[test]
fn an_external_network_enables_forwarding_on_internal_overlays() {
    let mut table = table();
    let unlisted = Ipv4Addr::new(10, 0, 2, 99);
    for caller in [CLIENT_B, unlisted] {
        assert_eq!(
            address_in(&table, caller, GATEWAY_B, "example.com"),
            "NotFound"
        );
        table
            .clients
            .entry(caller)
            .or_default()
            .has_external_network = true;
        assert_eq!(
            address_in(&table, caller, GATEWAY_B, "example.com"),
            "Forward"
        );
    }
}

#[test]
fn upstreams_of_a_client_replace_those_of_the_node() {
    let mut table = table();
    assert_eq!(Index::new(&table).upstreams(CLIENT_A), None);
    let node = vec![SocketAddr::from(([192, 0, 2, 1], 53))];
    table.upstreams = Some(node.clone());
    table.clients.entry(CLIENT_A).or_default().upstreams = Some(Vec::new());
    table.clients.entry(CLIENT_AB).or_default();
    let index = Index::new(&table);
    assert_eq!(index.upstreams(CLIENT_A), Some([].into()));
    for caller in [CLIENT_AB, CLIENT_B] {
        assert_eq!(index.upstreams(caller).as_deref(), Some(&node[..]));
    }
}

#[test]
fn a_namespace_sees_its_own_names_first_on_all_its_networks() {
    let mut table = table();
    let private = StackNames {
        names: RecordMap::from_iter([("secret".to_owned(), vec![IpAddr::from(CLIENT_A)])]),
        served: RecordMap::new(),
    };
    table.networks[0].namespaces.private = BTreeMap::from([("team".to_owned(), private)]);
    table.networks[1].namespaces.owner = "team".to_owned();
    let lookup_text = |namespace: &str, name: &str| {
        let mut table = table.clone();
        table.clients.entry(CLIENT_AB).or_default().namespace = namespace.to_owned();
        let index = Index::new(&table);
        format!("{:?}", index.lookup(CLIENT_AB, GATEWAY_A, name, Kind::V4))
    };
    assert_eq!(lookup_text("team", "twin"), "V4([10.0.2.8])");
    assert_eq!(lookup_text("team", "secret"), "V4([10.0.1.11])");
    assert_eq!(lookup_text("team", "web"), "V4([10.0.1.100])");
    for other in ["", "other"] {
        assert_eq!(lookup_text(other, "twin"), "V4([10.0.1.7])");
        assert_eq!(lookup_text(other, "secret"), "Forward");
        assert_eq!(lookup_text(other, "db"), "V4([10.0.2.100])");
    }
}
