use test_support::nftables::Table;

use super::*;

const NODE_PORTS: [Port; 3] = [Port::udp(2377), Port::udp(2378), Port::udp(4789)];

fn commands(firewall: &HostFirewall, ports: &[Port]) -> Vec<String> {
    let closed = firewall.closed_ports(ports).into_iter();
    closed
        .map(|it| it.frontend.open_command(&it.ports))
        .collect()
}

/// Returns a table whose input chain has `policy` and `rules`, which are separated by semicolons.
fn nftables(policy: &str, rules: &str) -> HostFirewall {
    let rules = rules.replace(';', "\n");
    let rules = format!("ct state established,related accept\niif \"lo\" accept\n{rules}");
    let table = Table::new("inet", "site")
        .base_chain("in", "input", policy, &rules)
        .chain("wan", "tcp dport 80 accept");
    HostFirewall::parse("", &table.listing())
}

#[test]
fn nftables_rules_are_evaluated_for_protocol_and_port() {
    for (policy, rules, is_open) in [
        ("accept", "", true),
        ("drop", "", false),
        ("accept", "reject with icmpx port-unreachable", false),
        (
            "accept",
            "counter packets 1 bytes 2 log prefix \"accept it\" drop",
            false,
        ),
        ("accept", "tcp dport 80 drop", false),
        ("accept", "tcp dport 81 drop", true),
        ("accept", "tcp dport != 22 drop", false),
        ("accept", "ip saddr 192.0.2.1 drop", true),
        ("accept", "tcp dport 80 accept;drop", true),
        ("accept", "drop;tcp dport 80 accept", false),
        ("drop", "udp dport 80 accept", false),
        ("drop", "tcp dport 22 accept comment \"not 80\"", false),
        ("drop", "tcp dport { 22, 79-81 } ct state new accept", true),
        ("drop", "tcp dport @open accept", true),
        ("drop", "meta l4proto { tcp, udp } th dport 80 accept", true),
        ("drop", "meta l4proto { icmp, ipv6-icmp } accept", false),
        ("drop", "meta l4proto . th dport @open accept", true),
        ("drop", "ip6 saddr fd00::/8 tcp dport 80 accept", false),
        ("drop", "ip saddr 192.0.2.0/24 accept", true),
        ("drop", "iifname \"docker0\" accept", false),
        (
            "drop",
            "ct state vmap { established : accept, invalid : drop }",
            false,
        ),
        (
            "drop",
            "iifname vmap { \"lo\" : accept, \"eth0\" : jump wan }",
            true,
        ),
        ("drop", "jump in", false),
        ("drop", "tcp dport { 22 comment \"ssh\", 81 } accept", false),
        ("drop", "tcp dport > 22 accept", true),
        ("drop", "tcp dport vmap @verdicts", true),
        (
            "drop",
            "udp dport . ip saddr { 80 . 192.0.2.1 } accept",
            false,
        ),
        ("drop", "ip saddr 127.0.0.0/8 accept", false),
        ("drop", "meta nfproto ipv6 accept", false),
        ("drop", "meta mark & 0x00001000 == 0x00001000 accept", false),
        ("accept", "meta nfproto ipv4 drop", false),
        ("accept", "limit rate over 5/second drop", true),
        ("accept", "fib saddr . iif oif missing drop", true),
    ] {
        let closed = nftables(policy, rules).closed_ports(&[Port::tcp(80)]);
        assert_eq!(closed.is_empty(), is_open, "policy {policy}: {rules}");
    }
}

#[test]
fn unknown_objects_and_lines_hide_no_other_rules() {
    let table = Table::new("inet", "site").base_chain("in", "input", "accept", "drop");
    let listing = table
        .listing()
        .replacen('[', r#"[{"metainfo": {}}, {"set": {}}, "#, 1);
    let firewall = HostFirewall::parse("", &format!("# Warning\n{listing}"));
    assert!(firewall.active_frontend().is_some());
}

#[test]
fn nftables_command_names_the_chain() {
    assert_eq!(
        commands(&nftables("drop", "udp dport 4789 accept"), &NODE_PORTS),
        ["nft insert rule inet site in udp dport '{ 2377, 2378 }' accept"]
    );
}

#[test]
fn tunnel_is_closed_if_vxlan_is_tied_to_an_interface() {
    let by_source = nftables("drop", "ip saddr 192.0.2.0/24 udp dport 4789 accept");
    assert_eq!(by_source.closed_tunnel(4789), []);
    let by_interface = nftables("drop", "iifname \"eth0\" udp dport 4789 accept");
    assert_eq!(
        by_interface.closed_tunnel(4789)[0].open_tunnel_command(4789),
        "nft insert rule inet site in iifname swr-tunnel udp dport 4789 accept"
    );
}

#[test]
fn ufw_chains_are_followed() {
    let listing = "-P INPUT DROP\n-N ufw-before-input\n\
        -A INPUT -i swr-1 -m mark --mark 0x1000/0x1000 -m comment --comment swarmr -j ACCEPT\n\
        -A INPUT -j ufw-before-input\n\
        -A ufw-before-input -i lo -j ACCEPT\n\
        -A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n\
        -A ufw-before-input -p icmp -m icmp --icmp-type 8 -j ACCEPT\n\
        -A ufw-before-input -j ufw-not-local\n\
        -A ufw-before-input -j ufw-user-input\n\
        -A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN\n\
        -A ufw-not-local -j DROP\n\
        -A ufw-user-input -s 192.0.2.0/24 -p udp -m multiport --dports 80,2377:2378 -j ACCEPT\n";
    let firewall = HostFirewall::parse(listing, "");
    let ports = [&NODE_PORTS[..], &[Port::tcp(80), Port::tcp(443)]].concat();
    assert_eq!(
        commands(&firewall, &ports),
        ["ufw allow 4789/udp && ufw allow 80,443/tcp"]
    );
    assert_eq!(firewall.active_frontend(), Some(Frontend::Ufw));
}

#[test]
fn iptables_chain_that_ends_in_a_drop_blocks_the_other_ports() {
    let listing = "-P INPUT ACCEPT\n-A INPUT -p udp -m udp --dport 2377:2378 -j ACCEPT\n\
        -A INPUT -j LOG --log-prefix \"-j ACCEPT\"\n-A INPUT ! -i lo -p udp -j REJECT\n";
    assert_eq!(
        commands(&HostFirewall::parse(listing, ""), &NODE_PORTS),
        ["iptables -I INPUT -p udp --dport 4789 -j ACCEPT"]
    );
}

#[test]
fn firewalld_zone_of_the_engine_does_not_open_ports() {
    let input = "ct status dnat accept\njump zones\nreject with icmpx admin-prohibited";
    let table = Table::new("inet", "firewalld")
        .base_chain("filter_INPUT", "input", "accept", input)
        .chain("zones", "iifname \"docker0\" goto docker\ngoto public")
        .chain("docker", "accept")
        .chain("public", "udp dport 2377 accept");
    assert_eq!(
        commands(&HostFirewall::parse("", &table.listing()), &NODE_PORTS),
        [
            "firewall-cmd --permanent --add-port=2378/udp --add-port=4789/udp && firewall-cmd --add-port=2378/udp --add-port=4789/udp"
        ]
    );
}

#[test]
fn engine_and_swarmr_tables_are_ignored() {
    let iptables = "-P INPUT ACCEPT\n-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n";
    let dropping = |table: &str, chain: &str| {
        Table::new("ip", table)
            .base_chain(chain, "input", "drop", "")
            .listing()
    };
    let ignored = dropping("swarmr", "input") + &dropping("filter", "INPUT");
    assert_eq!(
        HostFirewall::parse(iptables, &ignored).active_frontend(),
        None
    );
    let native = HostFirewall::parse("", &dropping("filter", "input"));
    assert!(native.active_frontend().is_some());
}

#[test]
fn vrrp_is_open_only_by_its_protocol() {
    for (rule, is_open) in [
        ("-p udp --dport 112", false),
        ("-d 224.0.0.18/32 -p vrrp", false),
        ("-p vrrp", true),
        ("-s 192.0.2.2/32 -p 112", true),
    ] {
        let listing = format!("-P INPUT DROP\n-A INPUT {rule} -j ACCEPT\n");
        let closed = HostFirewall::parse(&listing, "").closed_vrrp();
        assert_eq!(closed.is_empty(), is_open, "{rule}");
    }
}

#[test]
fn a_published_port_is_dropped_only_if_no_client_gets_through() {
    for (rules, is_dropped) in [
        (&[][..], false),
        (&["-i eth0 -j DROP"], true),
        (&["-p tcp -m tcp --dport 80 -j REJECT"], true),
        (&["-p tcp -m tcp --dport 81 -j DROP"], false),
        (&["--ctorigdstport 8080 --ctdir ORIGINAL -j DROP"], true),
        (&["--ctorigdstport 8000:8100 -j DROP"], true),
        (&["--ctorigdstport 80 --ctdir ORIGINAL -j DROP"], false),
        (&["! --ctorigdstport 8080 -j DROP"], false),
        (&["--ctorigdstport 8080 --ctdir REPLY -j DROP"], false),
        (&["! -s 192.0.2.0/24 --ctorigdstport 8080 -j DROP"], false),
        (&["-i eth1 -j DROP"], false),
        (&["-o eth0 -j DROP"], false),
        (&["! -s 198.51.100.0/24 -i eth0 -j DROP"], false),
        (&["-o swr-1 -j RETURN", "-i eth0 -j DROP"], false),
    ] {
        let mut listing = "-P FORWARD DROP\n\
             -A FORWARD -i swr-1 -o swr-1 -j ACCEPT\n\
             -A FORWARD -j DOCKER-USER\n\
             -A FORWARD -o swr-1 -m conntrack --ctstate DNAT -j ACCEPT"
            .to_owned();
        for rule in rules {
            listing.push_str("\n-A DOCKER-USER ");
            listing.push_str(rule);
        }
        let firewall = HostFirewall::parse(&listing, "");
        assert_eq!(
            firewall.drops_published(8080, Port::tcp(80), "eth0"),
            is_dropped,
            "{rules:?}"
        );
    }
}
