//! Tests that the fast path and the slow path give the same answers.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_server::proto::rr::{Name, RData, Record, RecordType};
use proptest::prelude::*;

use super::datagrams::{MAX_RESPONSE_BYTES, Reply};
use super::handler::{Handler, Shared};
use super::{DnsNetwork, Index, RecordMap, Served, Table, Zone};
use crate::overlay::Subnet;

const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 1);
const CALLER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(10, 0, 1, 9), 4000);
const UNKNOWN_CLIENT: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 1), 4000);

fn table() -> Table {
    let v4 = |last: u8| IpAddr::from([10, 0, 1, last]);
    let v6: IpAddr = "fd00::1".parse().unwrap();
    let served = |slot: u8| Served {
        target: format!("web.{slot}"),
        port: 8080,
    };
    let names = [
        ("web", vec![v4(100), v6]),
        ("web.1", vec![v4(11), v6]),
        ("web.2", vec![v4(12)]),
        ("tasks.web", (11..21).map(v4).collect()),
        ("tasks.many", (1..=200).map(v4).collect()),
        ("gone", Vec::new()),
    ];
    Table {
        networks: vec![DnsNetwork {
            id: "a".to_owned(),
            name: "a".to_owned(),
            subnet: Subnet::new(GATEWAY, 24).unwrap(),
            gateway: GATEWAY,
            internal: true,
            namespaces: Default::default(),
            zone: None,
            names: RecordMap::from_iter(
                names.map(|(name, addresses)| (name.to_owned(), addresses)),
            ),
            pointers: RecordMap::from_iter([(v4(11), "web.1".to_owned())]),
            served: RecordMap::from_iter([(
                "_8080._tcp.web".to_owned(),
                vec![served(1), served(2)],
            )]),
            stacks: BTreeMap::new(),
        }],
        ..Table::default()
    }
}

fn handler() -> Handler {
    Handler {
        gateway: GATEWAY,
        intercepted: None,
        shared: Shared::new(Index::new(&table()), &[]),
    }
}

fn question(name: &str, kind: RecordType, payload: Option<u16>) -> Vec<u8> {
    let mut message = Message::new(77, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    if let Some(payload) = payload {
        let mut edns = Edns::new();
        edns.set_max_payload(payload);
        message.set_edns(edns);
    }
    message.to_vec().unwrap()
}

/// Returns the fast path's response, if it handles the query.
fn answer_fast(handler: &Handler, from: SocketAddrV4, question: &[u8]) -> Option<Vec<u8>> {
    let mut buffer = [0xff; MAX_RESPONSE_BYTES];
    match handler.answer_fast(from, question, &mut buffer) {
        Reply::Written(length) => Some(buffer[..length].to_vec()),
        Reply::None => None,
    }
}

fn slow_path_response(
    handler: &Handler,
    from: SocketAddrV4,
    question: &[u8],
    protocol: Protocol,
) -> Option<Vec<u8>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    runtime.block_on(handler.answer(question.to_vec(), from, protocol))
}

fn resolve(name: &str, kind: RecordType) -> Message {
    let question = question(name, kind, None);
    let response = slow_path_response(&handler(), CALLER, &question, Protocol::Udp);
    Message::from_vec(&response.unwrap()).unwrap()
}

/// Formats a response independently of the order of its answers.
fn normalize_response(response: &[u8]) -> String {
    let mut message = Message::from_vec(response).unwrap();
    message.answers.sort_by_key(ToString::to_string);
    format!("{message:?}")
}

#[test]
fn fast_and_slow_paths_agree() {
    let handler = handler();
    let names = [
        "web.",
        "WEB.",
        "tasks.web.",
        "tasks.many.",
        "gone.",
        "unknown.",
        "11.1.0.10.in-addr.arpa.",
        "12.1.0.10.in-addr.arpa.",
        "_8080._tcp.web.",
        ".",
    ];
    let kinds = [
        RecordType::A,
        RecordType::AAAA,
        RecordType::PTR,
        RecordType::TXT,
        RecordType::ANY,
    ];
    let mut fast_path_count = 0;
    for name in names {
        for kind in kinds {
            for payload in [None, Some(600), Some(1232), Some(9000)] {
                for from in [CALLER, UNKNOWN_CLIENT] {
                    let question = question(name, kind, payload);
                    let Some(fast) = answer_fast(&handler, from, &question) else {
                        continue;
                    };
                    fast_path_count += 1;
                    let slow =
                        slow_path_response(&handler, from, &question, Protocol::Udp).unwrap();
                    assert_eq!(
                        normalize_response(&fast),
                        normalize_response(&slow),
                        "{name} {kind}"
                    );
                }
            }
        }
    }
    // The fast path handles all but the large answer when it does not fit.
    let too_long = 2 * 4;
    assert_eq!(
        fast_path_count,
        names.len() * kinds.len() * 4 * 2 - too_long
    );
}

#[test]
fn large_responses_are_truncated_and_complete_over_tcp() {
    let handler = handler();
    let question = question("tasks.many.", RecordType::A, Some(1232));
    assert!(answer_fast(&handler, CALLER, &question).is_none());
    let read = |protocol| {
        let response = slow_path_response(&handler, CALLER, &question, protocol).unwrap();
        Message::from_vec(&response).unwrap()
    };
    let truncated = read(Protocol::Udp);
    assert!(truncated.metadata.truncation && truncated.answers.len() < 200);
    let whole = read(Protocol::Tcp);
    assert!(!whole.metadata.truncation);
    assert_eq!(whole.answers.len(), 200);
}

#[test]
fn srv_response_includes_ports_and_addresses() {
    let response = resolve("_8080._tcp.web.", RecordType::SRV);
    let formatted = |records: &[Record]| -> Vec<String> {
        let formatted = records.iter().map(|it| format!("{} {}", it.name, it.data));
        formatted.collect()
    };
    let srv_records = [
        "_8080._tcp.web. 0 1 8080 web.1.",
        "_8080._tcp.web. 0 1 8080 web.2.",
    ];
    assert_eq!(formatted(&response.answers), srv_records);
    let addresses = ["web.1. 10.0.1.11", "web.1. fd00::1", "web.2. 10.0.1.12"];
    assert_eq!(formatted(&response.additionals), addresses);
}

#[test]
fn addresses_rotate_on_both_paths() {
    let handler = handler();
    let question = question("tasks.web.", RecordType::A, None);
    let first = |response: Vec<u8>| {
        let answers = Message::from_vec(&response).unwrap().answers;
        assert_eq!(answers.len(), 10);
        match answers[0].data {
            RData::A(address) => address.0.octets()[3],
            ref other => panic!("not an address: {other:?}"),
        }
    };
    let mut seen: Vec<u8> = (0..5)
        .flat_map(|_| {
            let fast = answer_fast(&handler, CALLER, &question).unwrap();
            let slow = slow_path_response(&handler, CALLER, &question, Protocol::Udp).unwrap();
            [first(fast), first(slow)]
        })
        .collect();
    seen.sort_unstable();
    assert_eq!(seen, (11..21).collect::<Vec<u8>>());
}

#[test]
fn malformed_messages_get_an_error_unless_they_are_responses() {
    let mut question = question("web.", RecordType::A, None);
    question.truncate(14);
    let response = slow_path_response(&handler(), CALLER, &question, Protocol::Udp).unwrap();
    let response = Message::from_vec(&response).unwrap();
    assert_eq!(response.metadata.response_code, ResponseCode::FormErr);
    assert_eq!(response.metadata.id, 77);
    question[2] |= 0x80;
    assert!(slow_path_response(&handler(), CALLER, &question, Protocol::Udp).is_none());
    assert!(slow_path_response(&handler(), CALLER, &question[..11], Protocol::Udp).is_none());
}

proptest! {
    #[test]
    fn fast_and_slow_paths_agree_on_hostile_messages(
        name in prop_oneof![
            "[a-z0-9_.-]{0,40}",
            prop::sample::select(vec!["web.", "Tasks.web.", "11.1.0.10.in-addr.arpa.", "gone."])
                .prop_map(str::to_owned),
        ],
        damage in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        payload in proptest::option::of(any::<u16>()),
        kind in prop_oneof![any::<u16>(), Just(1), Just(28), Just(12), Just(33)],
    ) {
        let Ok(name) = Name::from_ascii(name) else { return Ok(()) };
        let mut question = question(&name.to_ascii(), RecordType::from(kind), payload);
        for (at, value) in damage {
            let at = at.index(question.len());
            question[at] = value;
        }
        let handler = handler();
        let slow = slow_path_response(&handler, CALLER, &question, Protocol::Udp);
        if let Some(fast) = answer_fast(&handler, CALLER, &question) {
            prop_assert_eq!(normalize_response(&fast), normalize_response(&slow.unwrap()));
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let handler = handler();
        let slow = slow_path_response(&handler, CALLER, &bytes, Protocol::Udp);
        if let Some(response) = slow.or(answer_fast(&handler, CALLER, &bytes)) {
            prop_assert!(response[2] & 0x80 != 0, "responses are not treated as queries");
        }
    }
}

/// Returns a handler with a zone of aliases, which forwards to `upstreams`.
fn handler_with_zone(upstreams: &[std::net::SocketAddr]) -> Handler {
    let aliases = [
        ("inside", "web.2"),
        ("twice", "inside.cluster.local."),
        ("dangling", "nothing.cluster.local"),
        ("cycle", "cycle.cluster.local"),
        ("outside", "db.example.com"),
    ];
    let mut table = table();
    table.networks[0].internal = false;
    table.networks[0].zone = Some(Zone {
        domain: "cluster.local".to_owned(),
        aliases: aliases
            .map(|(name, target)| (name.to_owned(), target.to_owned()))
            .into(),
        ..Zone::default()
    });
    Handler {
        shared: Shared::new(Index::new(&table), upstreams),
        ..handler()
    }
}

fn answers_of(response: &[u8]) -> (ResponseCode, String) {
    let message = Message::from_vec(response).unwrap();
    let data: Vec<String> = message
        .answers
        .iter()
        .map(|it| it.data.to_string())
        .collect();
    (message.metadata.response_code, data.join(" "))
}

#[test]
fn an_unknown_name_in_the_zone_is_denied_with_authority_on_both_paths() {
    let mut handler = handler_with_zone(&[]);
    let question = question(
        "example.com.default.svc.cluster.local.",
        RecordType::A,
        None,
    );
    for intercepted in [None, Some(*CALLER.ip())] {
        handler.intercepted = intercepted;
        let fast = answer_fast(&handler, CALLER, &question).unwrap();
        let slow = slow_path_response(&handler, CALLER, &question, Protocol::Udp).unwrap();
        assert_eq!(normalize_response(&fast), normalize_response(&slow));
        let metadata = Message::from_vec(&fast).unwrap().metadata;
        assert_eq!(
            (metadata.response_code, metadata.authoritative),
            (ResponseCode::NXDomain, true)
        );
    }
}

#[test]
fn aliases_are_followed_within_the_cluster() {
    let handler = handler_with_zone(&[]);
    for (name, kind, code, data) in [
        (
            "twice",
            RecordType::A,
            ResponseCode::NoError,
            "inside.cluster.local. web.2. 10.0.1.12",
        ),
        (
            "twice",
            RecordType::CNAME,
            ResponseCode::NoError,
            "inside.cluster.local.",
        ),
        ("inside", RecordType::AAAA, ResponseCode::NoError, "web.2."),
        (
            "dangling",
            RecordType::A,
            ResponseCode::NXDomain,
            "nothing.cluster.local.",
        ),
        ("cycle", RecordType::A, ResponseCode::ServFail, ""),
    ] {
        let question = question(&format!("{name}.cluster.local."), kind, None);
        let response = slow_path_response(&handler, CALLER, &question, Protocol::Udp).unwrap();
        assert_eq!(answers_of(&response), (code, data.to_owned()), "{name}");
    }
}

#[tokio::test]
async fn the_external_target_of_an_alias_is_resolved_upstream() {
    let upstream = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let handler = handler_with_zone(&[upstream.local_addr().unwrap()]);
    let serve = async {
        let mut buffer = [0; 512];
        let (length, from) = upstream.recv_from(&mut buffer).await.unwrap();
        let mut message = Message::from_vec(&buffer[..length]).unwrap();
        let name = message.queries[0].name().clone();
        assert_eq!(name.to_ascii(), "db.example.com.");
        message.metadata.message_type = MessageType::Response;
        let address = RData::A(Ipv4Addr::new(192, 0, 2, 7).into());
        message.add_answer(Record::from_rdata(name, 60, address));
        upstream
            .send_to(&message.to_vec().unwrap(), from)
            .await
            .unwrap();
    };
    let question = question("outside.cluster.local.", RecordType::A, None);
    let (response, ()) = tokio::join!(handler.answer(question, CALLER, Protocol::Udp), serve);
    let expected = (
        ResponseCode::NoError,
        "db.example.com. 192.0.2.7".to_owned(),
    );
    assert_eq!(answers_of(&response.unwrap()), expected);
}
