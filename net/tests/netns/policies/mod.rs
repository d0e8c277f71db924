//! Tests of network policies with real packets, on two nodes.

mod lifecycle;
mod matrix;

use std::net::Ipv4Addr;

use net::balance::{
    AddressBlock, DesiredPolicies, DesiredPolicy, DesiredPort, DesiredRule, Flows, PortRange,
    Protocol, ProxyProtocol,
};
use net::datapath::DesiredState;
use net::overlay::Range;
use tokio::runtime::Builder;

use crate::containers::Server;
use crate::fixtures::{desired, published, vip};
use crate::lab::{enter, exec, inside, ip};
use crate::nodes::{APP, Nodes, OTHER};
use crate::reach::start_sink;

/// The last address bytes of the containers on the first node, and then of those on the second.
const TARGET: u8 = 11;
const ALLOWED: u8 = 12;
const DENIED: u8 = 13;
const REMOTE_ALLOWED: u8 = 21;
const REMOTE_DENIED: u8 = 22;

/// Published ports of the target's port 8080: by the kernel, by a relay, and by the engine.
const MESH_PORT: u16 = 80;
const RELAYED_PORT: u16 = 81;
const HOST_PORT: u16 = 82;

/// Five containers that listen on ports 8080 and 8081, as do the nodes and the outside client.
/// The VIP `.100` leads to the target, which is also on a second network.
struct Cluster {
    nodes: Nodes,
    containers: Vec<(u8, String)>,
    _servers: Vec<Server>,
}

impl Cluster {
    fn new() -> Self {
        let mut nodes = Nodes::new();
        let mut containers = vec![(TARGET, nodes.add_task(0, &[APP, OTHER], TARGET))];
        for (host, last) in [
            (0, ALLOWED),
            (0, DENIED),
            (1, REMOTE_ALLOWED),
            (1, REMOTE_DENIED),
        ] {
            containers.push((last, nodes.add_task(host, &[APP], last)));
        }
        let hosts = nodes.lab.hosts.iter().map(|it| it.netns.clone());
        let namespaces = containers.iter().map(|it| it.1.clone()).chain(hosts);
        let mut servers = Vec::new();
        for netns in namespaces.chain([nodes.lab.outside()]) {
            inside(&netns, || {
                std::fs::write("/proc/sys/net/ipv4/ping_group_range", "0 0").unwrap();
            });
            for port in [8080, 8081] {
                start_sink(&netns, "::", port);
                servers.push(Server::start(&netns, port, "server"));
            }
        }
        for (last, netns) in &containers {
            ip(netns, &format!("addr add fe80::{last}/64 dev eth0 nodad"));
        }
        let dnat = format!(
            "-t nat -A PREROUTING -i eth0 -p tcp --dport {HOST_PORT} -j DNAT --to {}:8080",
            address(TARGET)
        );
        exec(&nodes.lab.hosts[0].netns, "iptables", &dnat);
        Self {
            nodes,
            containers,
            _servers: servers,
        }
    }

    fn netns(&self, last: u8) -> &str {
        &self.containers.iter().find(|it| it.0 == last).unwrap().1
    }

    fn host(&self, host: usize) -> &str {
        &self.nodes.lab.hosts[host].netns
    }

    /// Returns the desired state of a host, with those of `policies` that select its containers.
    fn desired(&self, host: usize, policies: &[DesiredPolicy]) -> DesiredState {
        let overlays = &self.nodes.overlays;
        let mut desired = desired(overlays, host, 2);
        let target = [address(TARGET)];
        desired.balance.host_access = true;
        desired.balance.vips = vec![vip(&overlays[APP], 100, &[TARGET])];
        desired.balance.published = vec![
            published(Protocol::Tcp, MESH_PORT, &target),
            published(Protocol::Udp, MESH_PORT, &target),
            DesiredPort {
                proxy: Some(ProxyProtocol::V1),
                ..published(Protocol::Tcp, RELAYED_PORT, &target)
            },
        ];
        let is_local = |it: &&DesiredPolicy| usize::from(it.addresses[0].octets()[3] > 20) == host;
        desired.policies = DesiredPolicies {
            partition: None,
            policies: policies.iter().filter(is_local).cloned().collect(),
            multihomed: vec![addresses(TARGET)],
            node_addresses: [self.nodes.node(0), self.nodes.node(1)].concat(),
        };
        desired
    }

    fn apply(&mut self, policies: &[DesiredPolicy]) {
        for host in 0..2 {
            let desired = self.desired(host, policies);
            self.nodes.lab.hosts[host].apply(desired);
        }
    }
}

const fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 1, last)
}

fn addresses(last: u8) -> Vec<Ipv4Addr> {
    let second = (last == TARGET).then_some(Ipv4Addr::new(10, 0, 3, last));
    std::iter::once(address(last)).chain(second).collect()
}

fn ingress(last: u8, rules: &[DesiredRule]) -> DesiredPolicy {
    DesiredPolicy {
        name: "test".to_owned(),
        addresses: addresses(last),
        ingress: Some(rules.to_vec()),
        egress: None,
    }
}

fn egress(last: u8, rules: &[DesiredRule]) -> DesiredPolicy {
    DesiredPolicy {
        ingress: None,
        egress: Some(rules.to_vec()),
        ..ingress(last, &[])
    }
}

fn tasks(lasts: &[u8]) -> DesiredRule {
    DesiredRule {
        addresses: lasts.iter().copied().flat_map(addresses).collect(),
        ..DesiredRule::default()
    }
}

fn blocks(ranges: &[(&str, &[&str])]) -> DesiredRule {
    let blocks = ranges.iter().map(|(range, except)| {
        let except: Vec<String> = except.iter().map(ToString::to_string).collect();
        AddressBlock::parse(range, &except).unwrap()
    });
    DesiredRule {
        blocks: blocks.collect(),
        ..DesiredRule::default()
    }
}

fn nodes() -> DesiredRule {
    DesiredRule {
        nodes: true,
        ..DesiredRule::default()
    }
}

fn any_peer_rule() -> DesiredRule {
    DesiredRule {
        any_peer: true,
        ..DesiredRule::default()
    }
}

/// Limits a rule to the ports 8000 to 8080 of every protocol.
fn up_to_8080(rule: DesiredRule) -> DesiredRule {
    let ports = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].map(|protocol| PortRange {
        protocol,
        first: 8000,
        last: 8080,
    });
    DesiredRule {
        ports: ports.to_vec(),
        ..rule
    }
}

/// Deletes the conntrack entries of a host's containers.
fn flush_conntrack(netns: &str) {
    let all = Range {
        v4: "0.0.0.0/0".parse().unwrap(),
        v6: Some("fd00:0:0:1::/64".parse().unwrap()),
    };
    let inner = netns.to_owned();
    let mut builder = Builder::new_current_thread();
    let runtime = builder.on_thread_start(move || enter(&inner)).build();
    let forgotten = runtime.unwrap().block_on(Flows::Of(vec![all]).forget());
    forgotten.unwrap();
}
