//! Fuzz target for DNS queries, on both the fast and the slow path.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::LazyLock;

use futures::FutureExt;
use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::Message;

use super::datagrams::{MAX_RESPONSE_BYTES, Reply};
use super::handler::{Handler, Shared};
use super::{DnsNetwork, Index, RecordMap, Served, Table, Zone};
use crate::overlay::Subnet;

const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 0, 1, 1);
const CALLER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(10, 0, 1, 9), 4000);

/// A handler that knows `web` and its tasks, and has no upstream servers.
static HANDLER: LazyLock<Handler> = LazyLock::new(|| {
    let v4 = |last: u8| IpAddr::from([10, 0, 1, last]);
    let names = [
        (
            "web",
            vec![v4(100), IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 1])],
        ),
        ("tasks.web", (11..21).map(v4).collect()),
        ("gone", Vec::new()),
    ];
    let served = Served {
        target: "web".to_owned(),
        port: 80,
    };
    let network = DnsNetwork {
        id: "a".to_owned(),
        name: "a".to_owned(),
        subnet: Subnet::new(GATEWAY, 24).expect("a subnet has 24 leading bits"),
        gateway: GATEWAY,
        internal: false,
        namespaces: Default::default(),
        names: RecordMap::from_iter(names.map(|(name, addresses)| (name.to_owned(), addresses))),
        pointers: RecordMap::from_iter([(v4(11), "web.1".to_owned())]),
        served: RecordMap::from_iter([("_80._tcp.web".to_owned(), vec![served])]),
        stacks: BTreeMap::new(),
        zone: Some(Zone {
            domain: "local".to_owned(),
            aliases: BTreeMap::from(
                [("a", "web"), ("b", "b.local")]
                    .map(|(name, target)| (name.to_owned(), target.to_owned())),
            ),
            ..Zone::default()
        }),
    };
    let table = Table {
        networks: vec![network],
        ..Table::default()
    };
    Handler {
        gateway: GATEWAY,
        intercepted: None,
        shared: Shared::new(Index::new(&table), &[]),
    }
});

/// Handles any message. If the fast path responds, checks that both responses parse and agree.
pub fn question(bytes: &[u8]) -> Option<()> {
    let answering = HANDLER.answer(bytes.to_vec(), CALLER, Protocol::Udp);
    let slow = answering
        .now_or_never()
        .expect("no upstream server is queried");
    let mut buffer = [0xff; MAX_RESPONSE_BYTES];
    if let Reply::Written(length) = HANDLER.answer_fast(CALLER, bytes, &mut buffer) {
        let fast = buffer
            .get(..length)
            .expect("the response fits its size limit");
        let slow = slow.as_deref().expect("the slow path also responds");
        let [fast, slow] = [fast, slow].map(|it| Message::from_vec(it).expect("a message"));
        assert_eq!(fast.metadata.response_code, slow.metadata.response_code);
        assert_eq!(fast.answers.len(), slow.answers.len());
    }
    slow.map(drop)
}
