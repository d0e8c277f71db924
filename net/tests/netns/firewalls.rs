//! Tests alongside other firewalls: the engine's iptables and nftables backends, and the host's
//! own.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};

use net::balance::ProxyProtocol;

use crate::containers::{Server, assert_all_unreachable, assert_unreachable, read_response};
use crate::lab::{WAIT_LIMIT, exec, inside, ip};
use crate::reach::{self, Kind, Probe};
use crate::site::{SAMPLE_CALLS, Site, distinct_responses, set};

/// Loads rules on every host.
fn load_rules(site: &Site, rules: &str) {
    for host in &site.lab.hosts {
        exec(&host.netns, "nft", rules);
    }
}

/// Checks that the required traffic passes, and that traffic that was not load-balanced does not.
fn check(site: &Site) {
    let outside = site.lab.outside();
    let receiver = &site.lab.hosts[2];
    let vip = site.overlay.ip(100);
    let container = &site.containers[0];
    let inner = distinct_responses(SAMPLE_CALLS, || read_response(container, vip, 8080));
    assert_eq!(inner, set(&["b 10.0.1.11", "c 10.0.1.11"]));
    let direct = read_response(container, site.overlay.ip(21), 8080);
    assert_eq!(direct, "c 10.0.1.11");
    for (to, client) in [
        (IpAddr::from(receiver.address), "192.168.77.99"),
        (receiver.address6.into(), "fd77::63"),
    ] {
        let outer = distinct_responses(SAMPLE_CALLS, || read_response(&outside, to, 80));
        let both = ["b", "c"].map(|name| format!("{name} {client}"));
        assert_eq!(outer, both.into(), "{to}");
    }
    let backend = [site.overlay.ip(12).into(), site.overlay.ip6(12).into()];
    assert_all_unreachable(&outside, &backend, 8080);
}

fn site() -> (Site, Vec<Server>) {
    let site = Site::dual();
    let servers = site.serve();
    // A neighbouring host with routes to the containers.
    let outside = site.lab.outside();
    ip(&outside, "route add 10.0.1.0/24 via 192.168.77.1");
    ip(&outside, "-6 route add fd00:0:0:1::/64 via fd77::1");
    (site, servers)
}

fn apply(site: &mut Site) {
    let port = site.port(80, &[12, 21]);
    site.apply(&[site.vip(&[12, 21])], &[port]);
}

/// Returns whether the resolver at `gateway` accepts connections.
fn resolver_accepts(netns: &str, gateway: Ipv4Addr) -> bool {
    let resolver = SocketAddr::from((gateway, 53));
    inside(netns, || {
        TcpStream::connect_timeout(&resolver, WAIT_LIMIT).is_ok()
    })
}

/// An engine with the nftables backend accepts everything for an unprotected bridge, so swarmr's
/// rules must protect it.
#[test]
fn balanced_traffic_passes_the_engine_nftables_tables() {
    let (mut site, _servers) = site();
    let bridge = site.overlay.bridge();
    for family in ["ip", "ip6"] {
        let table = format!("{family} docker-bridges");
        load_rules(
            &site,
            &format!(
                "add table {table}; \
                 add chain {table} forward {{ type filter hook forward priority filter ; }}; \
                 add chain {table} to; add chain {table} from; \
                 add rule {table} forward oifname {bridge} jump to; \
                 add rule {table} forward iifname {bridge} jump from; \
                 add rule {table} to ct state established,related accept; \
                 add rule {table} to iifname {bridge} accept; \
                 add rule {table} to accept; \
                 add rule {table} from accept"
            ),
        );
    }
    apply(&mut site);
    check(&site);
}

/// The state that ufw leaves: iptables has a drop policy, and there is no `DOCKER-USER` chain.
#[test]
fn a_host_that_drops_by_iptables_is_opened_for_our_bridges_alone() {
    let (mut site, _servers) = site();
    for host in &site.lab.hosts {
        for program in ["iptables", "ip6tables"] {
            let icmp = if program == "iptables" {
                "icmp"
            } else {
                "ipv6-icmp"
            };
            for rule in [
                "-P INPUT DROP",
                "-P FORWARD DROP",
                "-N ufw-before-input",
                "-A INPUT -j ufw-before-input",
                "-A ufw-before-input -i lo -j ACCEPT",
                "-A ufw-before-input -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT",
                "-A ufw-before-input -p udp --dport 4789 -j ACCEPT",
                &format!("-A ufw-before-input -p {icmp} -j ACCEPT"),
            ] {
                exec(&host.netns, program, rule);
            }
        }
    }
    let rules = |site: &Site| {
        let hosts = site.lab.hosts.iter();
        let rules = hosts.map(|host| exec(&host.netns, "iptables", "-S"));
        rules.collect::<Vec<_>>()
    };
    let before = rules(&site);
    apply(&mut site);
    check(&site);
    // The resolver is reachable, and nothing else on the host is.
    let container = &site.containers[0];
    assert!(resolver_accepts(container, site.overlay.ip(1)));
    let _own = Server::start(&site.lab.hosts[0].netns, 9100, "host");
    assert_unreachable(container, site.lab.hosts[0].address, 9100);
    // Host access does not open the host's firewall. The operator has to.
    let mut relayed = site.port(81, &[12]);
    relayed.proxy = Some(ProxyProtocol::V1);
    let mut desired = site.desired(0, &[site.vip(&[12])], &[relayed]);
    desired.balance.host_access = true;
    site.lab.hosts[0].apply(desired);
    let host = &site.lab.hosts[0];
    let probe = |port, is_open| Probe::new(container, Kind::Tcp, (host.address, port), is_open);
    reach::check(&[probe(81, true), probe(9100, false)]);
    let allow = "-A ufw-before-input -p tcp --dport 9100 -j ACCEPT";
    exec(&host.netns, "iptables", allow);
    reach::check(&[probe(9100, true)]);
    exec(&host.netns, "iptables", &allow.replace("-A", "-D"));
    assert_eq!(site.lab.hosts[0].compare(), [""; 0]);
    assert_ne!(rules(&site), before);
    for host in &mut site.lab.hosts {
        host.remove();
    }
    assert_eq!(rules(&site), before);
}

/// swarmr cannot override a drop in the host's own table, so it reports the commands that open it.
#[test]
fn dropping_table_is_reported_with_the_fix() {
    let (mut site, _servers) = site();
    load_rules(
        &site,
        "add table inet own; \
         add chain inet own in { type filter hook input priority filter ; policy drop ; }; \
         add chain inet own through { type filter hook forward priority filter ; policy drop ; }; \
         add rule inet own in ct state established,related accept; \
         add rule inet own in iifname lo accept; \
         add rule inet own in meta l4proto { icmp, ipv6-icmp } accept; \
         add rule inet own in udp dport 4789 accept",
    );
    let vips = [site.vip(&[12, 21])];
    let ports = [site.port(80, &[12, 21])];
    for host in 0..3 {
        let desired = site.desired(host, &vips, &ports);
        let problems = site.lab.hosts[host].try_apply(desired);
        assert_eq!(problems.len(), 2, "{problems:?}");
        for problem in problems {
            let (_, commands) = problem.split_once("allow it with ").unwrap();
            for command in commands.split(" && ") {
                let rule = command.strip_prefix("nft ").unwrap().replace('\'', "");
                exec(&site.lab.hosts[host].netns, "nft", &rule);
            }
        }
        site.lab.hosts[host].reconcile();
    }
    check(&site);
    assert!(resolver_accepts(&site.containers[0], site.overlay.ip(1)));
}
