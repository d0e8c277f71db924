//! Interception of queries to a mock of the engine's embedded resolver.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::process::{Child, Command, Stdio};

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;
use net::datapath::DesiredState;
use net::dns::LISTEN_PORT;

use crate::dns::{
    addresses, code, mock_resolver, outside_address, query_tcp, question, send_query, site,
};
use crate::fixtures::{Overlay, desired};
use crate::lab::{Lab, WAIT, WAIT_LIMIT, exec, inside, ip};

const EMBEDDED: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// The mock engine's answer for every name.
const FROM_ENGINE: Ipv4Addr = outside_address(11);

/// A network namespace with a process in it. The process exits when this is dropped.
struct Container {
    netns: String,
    process: Child,
}

impl Container {
    /// With an embedded resolver behind NAT rules like the engine's.
    fn start(lab: &mut Lab, ports: &[(&str, Ipv4Addr)]) -> Self {
        let netns = lab.add_container(0, ports);
        mock_resolver(&netns, SocketAddr::from((EMBEDDED, 40053)), 11);
        for protocol in ["udp", "tcp"] {
            for rule in [
                format!(
                    "OUTPUT -d {EMBEDDED} -p {protocol} --dport 53 -j DNAT --to {EMBEDDED}:40053"
                ),
                format!("POSTROUTING -s {EMBEDDED} -p {protocol} --sport 40053 -j SNAT --to :53"),
            ] {
                exec(&netns, "iptables", &format!("-t nat -A {rule}"));
            }
        }
        Self::in_namespace(netns)
    }

    fn in_namespace(netns: String) -> Self {
        let mut process = Command::new("ip")
            .args(["netns", "exec", &netns, "sh", "-c", "echo; exec cat"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        process
            .stdout
            .as_mut()
            .unwrap()
            .read_exact(&mut [0])
            .unwrap();
        Self { netns, process }
    }

    /// The addresses of `name`, which must be the same over UDP and TCP.
    fn resolve(&self, name: &str) -> Vec<Ipv4Addr> {
        let found = addresses(&send_query(&self.netns, EMBEDDED, name, RecordType::A));
        assert_eq!(addresses(&query_tcp(&self.netns, EMBEDDED, name)), found);
        found
    }

    fn has_rules(&self) -> bool {
        exec(&self.netns, "nft", "list tables").contains("swarmr_dns")
    }

    fn has_listener(&self) -> bool {
        inside(&self.netns, || {
            UdpSocket::bind((EMBEDDED, LISTEN_PORT)).is_err()
        })
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        // `wait` closes its input first.
        let _ = self.process.wait();
    }
}

fn intercepting(overlays: [&Overlay; 2], targets: &[(Ipv4Addr, &Container)]) -> DesiredState {
    let mut desired = desired(&overlays.map(Clone::clone), 0, 1);
    for (address, container) in targets {
        let client = desired.dns.clients.entry(*address).or_default();
        client.intercept = Some(container.process.id().into());
    }
    desired
}

#[test]
fn overlay_names_come_first_and_the_engine_answers_the_rest() {
    let (mut lab, open, closed) = site(&[]);
    let container = Container::start(
        &mut lab,
        &[("dpbr1", open.ip(11)), ("dpbr2", closed.ip(11))],
    );
    let overlays = [&open, &closed];
    assert_eq!(container.resolve("web."), [FROM_ENGINE]);

    lab.hosts[0].apply(intercepting(overlays, &[(open.ip(11), &container)]));
    assert_eq!(container.resolve("web."), [open.ip(100)]);
    assert_eq!(container.resolve("example.com."), [FROM_ENGINE]);
    let missing = send_query(&container.netns, EMBEDDED, "missing.", RecordType::A);
    assert_eq!(
        (code(&missing), missing.authorities.len()),
        (ResponseCode::NXDomain, 1)
    );

    // The entry moves to the container's other address, on an internal network.
    lab.hosts[0].apply(intercepting(overlays, &[(closed.ip(11), &container)]));
    WAIT.block_until("the first listener is closed", || {
        exec(&container.netns, "ss", "-Hlun")
            .matches(&format!(":{LISTEN_PORT}"))
            .count()
            == 1
    });
    assert_eq!(container.resolve("db."), [closed.ip(100)]);
    assert_eq!(container.resolve("web."), [FROM_ENGINE]);

    lab.hosts[0].apply(intercepting(overlays, &[]));
    assert!(!container.has_rules());
    assert_eq!(container.resolve("db."), [FROM_ENGINE]);
    WAIT.block_until("the listener is closed", || !container.has_listener());
}

#[test]
fn rules_outlive_the_resolver_and_follow_the_pid() {
    let (mut lab, open, closed) = site(&[]);
    let first = Container::start(&mut lab, &[("dpbr1", open.ip(11))]);
    let desired = intercepting([&open, &closed], &[(open.ip(11), &first)]);
    lab.hosts[0].apply(desired.clone());
    lab.hosts[0].stop();
    WAIT.block_until("the listener is closed", || !first.has_listener());
    assert!(first.has_rules());
    lab.hosts[0].apply(desired);
    assert_eq!(first.resolve("web."), [open.ip(100)]);

    let second = Container::start(&mut lab, &[("dpbr1", open.ip(12))]);
    ip(
        &second.netns,
        &format!("addr add {}/32 dev lo", open.ip(11)),
    );
    lab.hosts[0].apply(intercepting([&open, &closed], &[(open.ip(11), &second)]));
    assert_eq!(second.resolve("web."), [open.ip(100)]);
    assert_eq!(first.resolve("web."), [FROM_ENGINE]);
}

#[test]
fn wrong_namespaces_are_left_alone_and_failures_are_retried() {
    let (mut lab, open, closed) = site(&[]);
    let on_host = Container::in_namespace(lab.hosts[0].netns.clone());
    let unrelated = Container::start(&mut lab, &[("dpbr1", open.ip(11))]);
    let good = Container::start(&mut lab, &[("dpbr1", open.ip(12))]);
    let targets = [
        (open.ip(1), &on_host),
        (open.ip(13), &unrelated),
        (open.ip(12), &good),
    ];
    let mut desired = intercepting([&open, &closed], &targets);
    // No process has this pid.
    desired
        .dns
        .clients
        .entry(open.ip(14))
        .or_default()
        .intercept = Some(i64::MAX);
    lab.hosts[0].apply(desired.clone());
    assert!(!on_host.has_rules() && !unrelated.has_rules());
    assert_eq!(good.resolve("web."), [open.ip(100)]);

    ip(
        &unrelated.netns,
        &format!("addr add {}/24 dev eth0", open.ip(13)),
    );
    lab.hosts[0].apply(desired);
    assert_eq!(unrelated.resolve("web."), [open.ip(100)]);
}

#[test]
fn a_client_that_reuses_its_source_port_follows_the_rules() {
    let (mut lab, open, closed) = site(&[]);
    let container = Container::start(&mut lab, &[("dpbr1", open.ip(11))]);
    let socket = inside(&container.netns, || UdpSocket::bind("127.0.0.1:0").unwrap());
    socket.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
    let resolve = || {
        socket
            .send_to(&question("web.", RecordType::A), (EMBEDDED, 53))
            .unwrap();
        let mut response = [0; 512];
        let length = socket.recv(&mut response).unwrap();
        addresses(&Message::from_vec(&response[..length]).unwrap())
    };
    assert_eq!(resolve(), [FROM_ENGINE]);
    lab.hosts[0].apply(intercepting([&open, &closed], &[(open.ip(11), &container)]));
    assert_eq!(resolve(), [open.ip(100)]);
    lab.hosts[0].apply(intercepting([&open, &closed], &[]));
    WAIT.block_until("the listener is closed", || !container.has_listener());
    assert_eq!(resolve(), [FROM_ENGINE]);
}

#[test]
fn a_hidden_name_goes_to_the_upstream_servers_instead_of_the_engine() {
    let upstream = SocketAddr::from((Ipv4Addr::new(192, 168, 77, 99), 53));
    let (mut lab, open, closed) = site(&[upstream]);
    mock_resolver(&lab.outside(), upstream, 7);
    let container = Container::start(&mut lab, &[("dpbr1", open.ip(11))]);
    let mut desired = intercepting([&open, &closed], &[(open.ip(11), &container)]);
    desired.dns.networks[0].namespaces.hidden = ["api.example.com".to_owned()].into();
    lab.hosts[0].apply(desired);
    assert_eq!(container.resolve("API.example.com."), [outside_address(7)]);
    assert_eq!(container.resolve("www.example.com."), [FROM_ENGINE]);
}
