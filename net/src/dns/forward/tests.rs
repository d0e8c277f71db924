use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hickory_server::proto::op::{Edns, Message, MessageType, OpCode, ResponseCode};
use hickory_server::proto::rr::rdata::{A, SOA};
use hickory_server::proto::rr::{Name, RData, Record, RecordType};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::*;

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn query() -> Message {
    let mut message = Message::new(77, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(name("Www.example.com."), RecordType::A));
    message.set_edns(Edns::new());
    message
}

/// A response with `code` and the address 192.0.2.`mark`, which identifies its server.
fn response(mut query: Message, code: ResponseCode, mark: u8) -> Message {
    query.metadata.message_type = MessageType::Response;
    query.metadata.response_code = code;
    let data = RData::A(A::new(192, 0, 2, mark));
    query.add_additional(Record::from_rdata(name("mark.example.com."), 60, data));
    query
}

struct MockServer {
    address: SocketAddr,
    queries: Arc<AtomicUsize>,
}

impl MockServer {
    /// Sends the messages that `respond` returns, `delay` after each query.
    async fn start(
        delay: Duration,
        respond: impl Fn(Message) -> Vec<Message> + Send + 'static,
    ) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let queries = Arc::new(AtomicUsize::new(0));
        let count = queries.clone();
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
                count.fetch_add(1, Ordering::SeqCst);
                sleep(delay).await;
                for message in respond(Message::from_vec(&buffer[..length]).unwrap()) {
                    socket
                        .send_to(&message.to_vec().unwrap(), client)
                        .await
                        .unwrap();
                }
            }
        });
        Self { address, queries }
    }

    async fn with_code(delay: Duration, code: ResponseCode, mark: u8) -> Self {
        Self::start(delay, move |query| vec![response(query, code, mark)]).await
    }

    fn queries(&self) -> usize {
        self.queries.load(Ordering::SeqCst)
    }
}

async fn relay(protocol: Protocol, servers: &[SocketAddr]) -> Option<Vec<u8>> {
    let message = query();
    let query = ForwardedQuery {
        message: &message.to_vec().unwrap(),
        question: &message.queries[0],
        protocol,
        max_payload: 512,
        source: None,
    };
    Forwarder::new().relay(&query, servers).await
}

fn expected(code: ResponseCode, mark: u8) -> Option<Vec<u8>> {
    response(query(), code, mark).to_vec().ok()
}

#[tokio::test]
async fn a_slow_first_server_wins_and_nxdomain_is_final() {
    for code in [ResponseCode::NoError, ResponseCode::NXDomain] {
        let first = MockServer::with_code(Duration::from_millis(300), code, 1).await;
        let second = MockServer::with_code(Duration::ZERO, ResponseCode::NoError, 2).await;
        let relayed = relay(Protocol::Udp, &[first.address, second.address]).await;
        assert_eq!(relayed, expected(code, 1));
        assert_eq!(second.queries(), 0);
    }
}

#[tokio::test]
async fn errors_fail_over_without_delay() {
    let failing = MockServer::with_code(Duration::ZERO, ResponseCode::ServFail, 1).await;
    let refusing = MockServer::with_code(Duration::ZERO, ResponseCode::Refused, 2).await;
    let working = MockServer::with_code(Duration::ZERO, ResponseCode::NoError, 3).await;
    // A connected socket reserves the port but receives from its peer only.
    let reserved = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    reserved.connect(working.address).await.unwrap();
    let closed = reserved.local_addr().unwrap();
    let start = Instant::now();
    let servers = [failing.address, refusing.address, closed, working.address];
    assert_eq!(
        relay(Protocol::Udp, &servers).await,
        expected(ResponseCode::NoError, 3)
    );
    assert_eq!(
        relay(Protocol::Udp, &servers[..3]).await,
        expected(ResponseCode::Refused, 2)
    );
    assert_eq!(relay(Protocol::Udp, &[closed]).await, None);
    assert!(start.elapsed() < FAILOVER_DELAY);
}

#[tokio::test]
async fn an_unresponsive_server_fails_over_after_the_delay() {
    let first = MockServer::start(Duration::ZERO, |_| Vec::new()).await;
    let second = MockServer::with_code(Duration::ZERO, ResponseCode::NoError, 2).await;
    let start = Instant::now();
    let relayed = relay(Protocol::Udp, &[first.address, second.address]).await;
    assert_eq!(relayed, expected(ResponseCode::NoError, 2));
    assert!(start.elapsed() >= FAILOVER_DELAY);
}

#[tokio::test]
async fn a_late_response_is_accepted() {
    let late = FAILOVER_DELAY + Duration::from_secs(1);
    let first = MockServer::with_code(late, ResponseCode::NoError, 1).await;
    let second = MockServer::with_code(Duration::ZERO, ResponseCode::ServFail, 2).await;
    let relayed = relay(Protocol::Udp, &[first.address, second.address]).await;
    assert_eq!(relayed, expected(ResponseCode::NoError, 1));
    assert_eq!(second.queries(), 1);
}

#[tokio::test]
async fn the_deadline_covers_all_servers() {
    let server = MockServer::start(Duration::ZERO, |_| Vec::new()).await;
    let start = Instant::now();
    assert_eq!(relay(Protocol::Udp, &[server.address; 10]).await, None);
    assert!((DEADLINE..DEADLINE + FAILOVER_DELAY).contains(&start.elapsed()));
    assert!(server.queries() <= 4);
}

#[tokio::test]
async fn responses_to_other_queries_are_ignored() {
    let server = MockServer::start(Duration::ZERO, |query| {
        let mut all =
            [1, 2, 3, 4, 5].map(|mark| response(query.clone(), ResponseCode::NoError, mark));
        all[0].metadata.id ^= 1;
        all[1].queries = vec![Query::query(name("other.example.com."), RecordType::A)];
        all[2].queries.clear();
        all[3].metadata.message_type = MessageType::Query;
        all.into()
    })
    .await;
    let relayed = relay(Protocol::Udp, &[server.address]).await;
    assert_eq!(relayed, expected(ResponseCode::NoError, 5));
}

#[tokio::test]
async fn flags_and_the_soa_of_a_negative_response_are_unchanged() {
    fn negative(query: Message) -> Message {
        let mut message = response(query, ResponseCode::NXDomain, 1);
        message.metadata.authoritative = true;
        message.metadata.authentic_data = true;
        message.metadata.truncation = true;
        let soa = SOA::new(
            name("ns.example.com."),
            name("admin.example.com."),
            1,
            2,
            3,
            4,
            900,
        );
        message.add_authority(Record::from_rdata(
            name("example.com."),
            900,
            RData::SOA(soa),
        ));
        message
    }
    let server = MockServer::start(Duration::ZERO, |query| vec![negative(query)]).await;
    let relayed = relay(Protocol::Udp, &[server.address]).await;
    assert_eq!(relayed, negative(query()).to_vec().ok());
}

#[tokio::test]
async fn tcp_queries_are_relayed_over_tcp() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut query = vec![0; usize::from(stream.read_u16().await.unwrap())];
        stream.read_exact(&mut query).await.unwrap();
        let query = Message::from_vec(&query).unwrap();
        let bytes = response(query, ResponseCode::NoError, 1).to_vec().unwrap();
        stream
            .write_u16(bytes.len().try_into().unwrap())
            .await
            .unwrap();
        stream.write_all(&bytes).await.unwrap();
    });
    assert_eq!(
        relay(Protocol::Tcp, &[address]).await,
        expected(ResponseCode::NoError, 1)
    );
}

#[tokio::test]
async fn a_silent_first_server_stops_delaying_queries() {
    let silent = MockServer::start(Duration::ZERO, |_| Vec::new()).await;
    let working = MockServer::with_code(Duration::ZERO, ResponseCode::NoError, 2).await;
    let servers = [silent.address, working.address];
    let message = query();
    let query = ForwardedQuery {
        message: &message.to_vec().unwrap(),
        question: &message.queries[0],
        protocol: Protocol::Udp,
        max_payload: 512,
        source: None,
    };
    let forwarder = Forwarder::new();
    let relay = || forwarder.relay(&query, &servers);
    tokio::join!(relay(), relay(), relay());
    let began = Instant::now();
    assert_eq!(relay().await, expected(ResponseCode::NoError, 2));
    assert!(began.elapsed() < FAILOVER_DELAY);
    assert_eq!(silent.queries(), 4, "its recovery would be noticed");
    assert!(!forwarder.are_all_dead(&servers));
}
