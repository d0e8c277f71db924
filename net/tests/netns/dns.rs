//! Tests of DNS, queried the way containers do.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, SOA};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use net::balance::Protocol;
use net::dns::StackNames;

use crate::containers::{Server, read_response};
use crate::fixtures::{Overlay, desired, published, vip};
use crate::lab::{Lab, WAIT, WAIT_LIMIT, inside};

const DEADLINE: Duration = Duration::from_secs(5);

/// One host with two overlays, the second one internal.
pub(crate) fn site(upstreams: &[SocketAddr]) -> (Lab, Overlay, Overlay) {
    let mut open = Overlay::new(1, &[]);
    open.names = vec![("web", vec![100]), ("tasks.web", vec![11, 12, 13])];
    let mut closed = Overlay::new(2, &[]);
    closed.names = vec![("db", vec![100])];
    closed.internal = true;
    let mut lab = Lab::new(1);
    lab.add_bridge(0, "dpbr1", open.ip(1));
    lab.add_bridge(0, "dpbr2", closed.ip(1));
    lab.hosts[0].start(upstreams);
    lab.hosts[0].apply(desired(&[open.clone(), closed.clone()], 0, 1));
    (lab, open, closed)
}

pub(crate) fn question(name: &str, kind: RecordType) -> Vec<u8> {
    let mut message = Message::new(77, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    message.to_vec().unwrap()
}

pub(crate) fn send_query(netns: &str, server: Ipv4Addr, name: &str, kind: RecordType) -> Message {
    try_query(netns, server, &question(name, kind), DEADLINE).expect("a response")
}

fn try_query(netns: &str, server: Ipv4Addr, query: &[u8], limit: Duration) -> Option<Message> {
    inside(netns, || {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.set_read_timeout(Some(limit)).unwrap();
        socket.send_to(query, (server, 53)).unwrap();
        let mut datagram = [0; 4000];
        let length = socket.recv(&mut datagram).ok()?;
        Some(Message::from_vec(&datagram[..length]).unwrap())
    })
}

pub(crate) fn query_tcp(netns: &str, server: Ipv4Addr, name: &str) -> Message {
    let question = question(name, RecordType::A);
    inside(netns, || {
        let address = SocketAddr::from((server, 53));
        let mut stream = TcpStream::connect_timeout(&address, DEADLINE).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        write_framed(&mut stream, &question);
        Message::from_vec(&read_framed(&mut stream)).unwrap()
    })
}

pub(crate) fn addresses(message: &Message) -> Vec<Ipv4Addr> {
    let addresses = message.answers.iter().map(|record| match &record.data {
        RData::A(A(address)) => *address,
        other => panic!("not an address: {other:?}"),
    });
    addresses.collect()
}

pub(crate) fn code(message: &Message) -> ResponseCode {
    message.metadata.response_code
}

#[test]
fn a_container_resolves_and_calls_a_service() {
    let (mut lab, open, closed) = site(&[]);
    let caller = lab.add_container(0, &[("dpbr1", open.ip(11))]);
    let server = lab.add_container(0, &[("dpbr1", open.ip(12))]);
    let _server = Server::start(&server, 8080, "b");
    let mut desired = desired(&[open.clone(), closed], 0, 1);
    desired.balance.vips = vec![vip(&open, 100, &[12])];
    // Publishing port 53 must not shadow the resolver.
    let backends = [open.ip(12)];
    desired.balance.published = vec![
        published(Protocol::Udp, 53, &backends),
        published(Protocol::Tcp, 53, &backends),
    ];
    lab.hosts[0].apply(desired);
    for name in ["web.", "WEB."] {
        let response = send_query(&caller, open.ip(1), name, RecordType::A);
        let [address] = addresses(&response)[..] else {
            panic!("one address was expected");
        };
        assert_eq!(read_response(&caller, address, 8080), "b 10.0.1.11");
        assert_eq!(response.answers[0].ttl, 1);
    }
    let over_tcp = query_tcp(&caller, open.ip(1), "web.");
    assert_eq!(addresses(&over_tcp), [open.ip(100)]);
    let outside = read_response(&lab.outside(), lab.hosts[0].address, 53);
    assert_eq!(outside, "b 192.168.77.99");
}

#[test]
fn dns_addresses_rotate_round_robin() {
    let (mut lab, open, _) = site(&[]);
    let caller = lab.add_container(0, &[("dpbr1", open.ip(11))]);
    let mut first: Vec<Ipv4Addr> = (0..3)
        .map(|_| {
            let response = send_query(&caller, open.ip(1), "tasks.web.", RecordType::A);
            assert_eq!(response.answers.len(), 3);
            addresses(&response)[0]
        })
        .collect();
    first.sort();
    assert_eq!(first, [open.ip(11), open.ip(12), open.ip(13)]);
}

#[test]
fn aaaa_query_for_an_ipv4_name_returns_nodata() {
    let (mut lab, open, _) = site(&[]);
    let caller = lab.add_container(0, &[("dpbr1", open.ip(11))]);
    let response = send_query(&caller, open.ip(1), "web.", RecordType::AAAA);
    assert_eq!(code(&response), ResponseCode::NoError);
    assert!(response.answers.is_empty());
}

#[test]
fn a_caller_on_two_networks_sees_both_and_others_see_their_own() {
    let (mut lab, open, closed) = site(&[]);
    let both = lab.add_container(0, &[("dpbr1", open.ip(11)), ("dpbr2", closed.ip(11))]);
    let one = lab.add_container(0, &[("dpbr1", open.ip(12))]);
    let mut desired = desired(&[open.clone(), closed.clone()], 0, 1);
    let on = vec!["net1".to_owned(), "net2".to_owned()];
    desired.dns.callers.insert(open.ip(11), on.clone());
    desired.dns.callers.insert(closed.ip(11), on);
    lab.hosts[0].apply(desired);
    let found = send_query(&both, open.ip(1), "db.", RecordType::A);
    assert_eq!(addresses(&found), [closed.ip(100)]);
    let unknown = send_query(&one, open.ip(1), "db.", RecordType::A);
    // It would be forwarded, but there are no upstream servers.
    assert_eq!(code(&unknown), ResponseCode::Refused);
}

#[test]
fn external_names_are_forwarded_except_on_internal_networks() {
    let upstream = SocketAddr::from((Ipv4Addr::new(192, 168, 77, 99), 5300));
    let (mut lab, open, closed) = site(&[upstream]);
    mock_resolver(&lab.outside(), upstream, 1);
    let caller = lab.add_container(0, &[("dpbr1", open.ip(11))]);
    let response = send_query(&caller, open.ip(1), "example.com.", RecordType::A);
    assert_eq!(addresses(&response), [outside_address(1)]);
    let missing = send_query(&caller, open.ip(1), "missing.example.com.", RecordType::A);
    assert_eq!(code(&missing), ResponseCode::NXDomain);
    assert_eq!(missing.authorities, [soa()]);
    let over_tcp = query_tcp(&caller, open.ip(1), "example.com.");
    assert_eq!(addresses(&over_tcp), [outside_address(1)]);
    let inner = lab.add_container(0, &[("dpbr2", closed.ip(11))]);
    let response = send_query(&inner, closed.ip(1), "example.com.", RecordType::A);
    assert_eq!(code(&response), ResponseCode::NXDomain);
}

pub(crate) const fn outside_address(mark: u8) -> Ipv4Addr {
    Ipv4Addr::new(203, 0, 113, mark)
}

fn soa() -> Record {
    let zone = Name::from_ascii("example.com.").unwrap();
    let soa = SOA::new(zone.clone(), zone.clone(), 1, 2, 3, 4, 900);
    Record::from_rdata(zone, 900, RData::SOA(soa))
}

/// Starts a resolver on UDP and TCP that resolves every name to the [`outside_address`] of `mark`,
/// unless it begins with `missing`.
pub(crate) fn mock_resolver(netns: &str, address: SocketAddr, mark: u8) {
    let respond = move |query: &[u8]| {
        let mut message = Message::from_vec(query).unwrap();
        message.metadata.message_type = MessageType::Response;
        let name = message.queries[0].name().clone();
        if name.to_ascii().to_ascii_lowercase().starts_with("missing") {
            message.metadata.response_code = ResponseCode::NXDomain;
            message.add_authority(soa());
        } else {
            let data = RData::A(A(outside_address(mark)));
            message.add_answer(Record::from_rdata(name, 60, data));
        }
        message.to_vec().unwrap()
    };
    let socket = inside(netns, || UdpSocket::bind(address).unwrap());
    socket.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
    std::thread::spawn(move || {
        let mut datagram = [0; 2000];
        while let Ok((length, client)) = socket.recv_from(&mut datagram) {
            let _ = socket.send_to(&respond(&datagram[..length]), client);
        }
    });
    let listener = inside(netns, || TcpListener::bind(address).unwrap());
    // The timeout also applies to `accept`, and so ends the thread.
    socket2::SockRef::from(&listener)
        .set_read_timeout(Some(WAIT_LIMIT))
        .unwrap();
    std::thread::spawn(move || {
        while let Ok((mut stream, _)) = listener.accept() {
            let query = read_framed(&mut stream);
            write_framed(&mut stream, &respond(&query));
        }
    });
}

fn read_framed(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).unwrap();
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message).unwrap();
    message
}

fn write_framed(stream: &mut TcpStream, message: &[u8]) {
    let length = u16::try_from(message.len()).unwrap();
    stream.write_all(&length.to_be_bytes()).unwrap();
    stream.write_all(message).unwrap();
}

#[test]
fn upstream_servers_follow_the_table() {
    let server = |mark: u8| SocketAddr::from(([192, 168, 77, 99], 5300 + u16::from(mark)));
    let (mut lab, open, closed) = site(&[server(1)]);
    for mark in 1..=3 {
        mock_resolver(&lab.outside(), server(mark), mark);
    }
    let caller = lab.add_container(0, &[("dpbr1", open.ip(11))]);
    let outside = || send_query(&caller, open.ip(1), "example.com.", RecordType::A);
    assert_eq!(addresses(&outside()), [outside_address(1)]);
    let mut desired = desired(&[open.clone(), closed], 0, 1);
    // Nothing listens at the first one.
    desired.dns.upstreams = Some(vec![server(4), server(2), server(1)]);
    lab.hosts[0].apply(desired.clone());
    assert_eq!(addresses(&outside()), [outside_address(2)]);
    desired
        .dns
        .clients
        .entry(open.ip(11))
        .or_default()
        .upstreams = Some(vec![server(3)]);
    lab.hosts[0].apply(desired.clone());
    assert_eq!(addresses(&outside()), [outside_address(3)]);
    desired
        .dns
        .clients
        .entry(open.ip(11))
        .or_default()
        .upstreams = Some(Vec::new());
    lab.hosts[0].apply(desired);
    assert_eq!(code(&outside()), ResponseCode::Refused);
}

#[test]
fn names_resolve_with_a_network_suffix_and_prefer_the_own_stack() {
    let (mut lab, open, closed) = site(&[]);
    let member = lab.add_container(0, &[("dpbr1", open.ip(11))]);
    let other = lab.add_container(0, &[("dpbr1", open.ip(12))]);
    let mut desired = desired(&[open.clone(), closed], 0, 1);
    let mut shop = StackNames::default();
    shop.names
        .insert("web".to_owned(), vec![open.ip(101).into()]);
    desired.dns.networks[0]
        .stacks
        .insert("shop".to_owned(), shop);
    desired.dns.clients.entry(open.ip(11)).or_default().stack = Some("shop".to_owned());
    lab.hosts[0].apply(desired);
    for (caller, last) in [(&member, 101), (&other, 100)] {
        for name in ["web.", "web.NET1."] {
            let response = send_query(caller, open.ip(1), name, RecordType::A);
            assert_eq!(addresses(&response), [open.ip(last)], "{name}");
            assert_eq!(
                addresses(&query_tcp(caller, open.ip(1), name)),
                [open.ip(last)]
            );
        }
    }
}

#[test]
fn port_53_of_the_host_is_free_for_another_server() {
    let (mut lab, open, _) = site(&[]);
    let caller = lab.add_container(0, &[("dpbr1", open.ip(11))]);
    let host = &lab.hosts[0];
    mock_resolver(
        &host.netns,
        SocketAddr::from((Ipv4Addr::UNSPECIFIED, 53)),
        1,
    );
    let response = send_query(&lab.outside(), host.address, "web.", RecordType::A);
    assert_eq!(addresses(&response), [outside_address(1)]);
    for netns in [&caller, &host.netns] {
        let response = send_query(netns, open.ip(1), "web.", RecordType::A);
        assert_eq!(addresses(&response), [open.ip(100)]);
        assert_eq!(
            addresses(&query_tcp(netns, open.ip(1), "web.")),
            [open.ip(100)]
        );
    }
}

#[test]
fn gateway_ignores_outside_clients() {
    let (lab, open, _) = site(&[]);
    let outside = lab.outside();
    crate::lab::ip(&outside, "route add 10.0.1.0/24 via 192.168.77.1");
    let query = question("web.", RecordType::A);
    let response = try_query(&outside, open.ip(1), &query, Duration::from_secs(1));
    assert_eq!(response, None);
}

#[test]
fn resolver_listens_before_its_bridge_exists() {
    let (mut lab, open, closed) = site(&[]);
    let mut late = Overlay::new(3, &[]);
    late.names = vec![("web", vec![100])];
    let all = [open, closed, late.clone()];
    let problems = lab.hosts[0].try_apply(desired(&all, 0, 1));
    assert_eq!(problems, ["network net3 is waiting for its bridge dpbr3"]);
    lab.add_bridge(0, "dpbr3", late.ip(1));
    let caller = lab.add_container(0, &[("dpbr3", late.ip(11))]);
    // No further apply: the data path notices the bridge and redirects port 53 on it.
    let query = question("web.", RecordType::A);
    WAIT.block_until("port 53 is redirected", || {
        try_query(&caller, late.ip(1), &query, Duration::from_millis(200)).is_some()
    });
    let response = send_query(&caller, late.ip(1), "web.", RecordType::A);
    assert_eq!(addresses(&response), [late.ip(100)]);
}
