//! The DNS query handler, including the slow path that handles any query through hickory.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::{Edns, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_server::proto::rr::rdata::{A, AAAA, CNAME, PTR, SRV};
use hickory_server::proto::rr::{Name, RData, Record, RecordType};
use hickory_server::proto::serialize::binary::BinEncoder;
use hickory_server::server::Request;
use hickory_server::zone_handler::MessageResponseBuilder;

use super::counters::QueryCounters;
use super::datagrams::Reply;
use super::forward::{ForwardedQuery, Forwarder};
use super::index::canonical;
use super::intercept::{EMBEDDED_RESOLVER, RELAY_SOURCE};
use super::question::Question;
use super::slots::Slots;
use super::{Answer, DNS_PORT, Index, Kind, Served, TTL_S, clamp_payload, wire};

/// Maximum number of concurrent UDP queries on the slow path, in total and per container.
const MAX_PENDING: usize = 1024;
const MAX_PENDING_PER_CLIENT: usize = 256;
/// Maximum number of concurrent TCP connections, in total and per container.
const MAX_CONNECTIONS: usize = 512;
const MAX_CONNECTIONS_PER_CLIENT: usize = 64;

/// Answers the DNS queries that arrive at one gateway address, or that are intercepted inside one
/// container.
#[derive(Clone)]
pub(super) struct Handler {
    pub(super) gateway: Ipv4Addr,
    /// The container's overlay address, if this handler intercepts queries inside a container's
    /// network namespace.
    pub(super) intercepted: Option<Ipv4Addr>,
    pub(super) shared: Arc<Shared>,
}

/// State shared by the handlers of all gateways.
pub(super) struct Shared {
    pub(super) index: ArcSwap<Index>,
    /// The upstream servers if the table specifies none.
    pub(super) fallback_upstreams: ArcSwap<Vec<SocketAddr>>,
    forwarder: Forwarder,
    /// Incremented with each response, to rotate the addresses of a name.
    rotation: AtomicUsize,
    pub(super) counters: QueryCounters,
    /// Limits the number of concurrent UDP queries on the slow path.
    pub(super) waiting: Slots,
    /// Limits the number of concurrent TCP connections.
    pub(super) connections: Slots,
}

impl Shared {
    pub(super) fn new(index: Index, upstreams: &[SocketAddr]) -> Arc<Self> {
        Arc::new(Self {
            index: ArcSwap::from_pointee(index),
            fallback_upstreams: ArcSwap::from_pointee(upstreams.to_vec()),
            forwarder: Forwarder::new(),
            rotation: AtomicUsize::new(0),
            counters: QueryCounters::default(),
            waiting: Slots::new(MAX_PENDING, MAX_PENDING_PER_CLIENT),
            connections: Slots::new(MAX_CONNECTIONS, MAX_CONNECTIONS_PER_CLIENT),
        })
    }

    /// Returns the node's upstream servers if all of them are dead. Those that a service has chosen
    /// are not the node's concern.
    pub(super) fn dead_upstreams(&self) -> Vec<SocketAddr> {
        let configured = self.index.load().upstreams(Ipv4Addr::UNSPECIFIED);
        let fallback = self.fallback_upstreams.load_full();
        let servers = configured.as_deref().unwrap_or(&fallback);
        if self.forwarder.are_all_dead(servers) {
            servers.to_vec()
        } else {
            Vec::new()
        }
    }
}

/// A response code with its answer and additional records.
#[derive(Default)]
pub(super) struct Records {
    pub(super) code: ResponseCode,
    pub(super) is_authoritative: bool,
    pub(super) is_truncated: bool,
    pub(super) answers: Vec<Record>,
    pub(super) additional: Vec<Record>,
}

impl Handler {
    /// The overlay address of the client that sent a query from `from`.
    pub(super) fn caller(&self, from: SocketAddrV4) -> Ipv4Addr {
        self.intercepted.unwrap_or(*from.ip())
    }

    fn lookup<'a>(&self, index: &'a Index, caller: Ipv4Addr, name: &str, kind: Kind) -> Answer<'a> {
        match index.lookup(caller, self.gateway, name, kind) {
            // Forward to the engine's embedded resolver, which may know the name from the
            // container's other networks.
            Answer::NotFound | Answer::Refused if self.intercepted.is_some() => Answer::Forward,
            answer => answer,
        }
    }

    /// The fast path: answers a plain query for a cluster name in place.
    pub(super) fn answer_fast(
        &self,
        from: SocketAddrV4,
        message: &[u8],
        buffer: &mut [u8],
    ) -> Reply {
        let Some(question) = Question::read(message) else {
            return Reply::None;
        };
        let index = self.shared.index.load();
        let answer = self.lookup(&index, self.caller(from), question.name(), question.kind);
        match wire::write(&question, answer, self.next_rotation(), buffer) {
            Some(length) => {
                self.shared.counters.record(answer);
                Reply::Written(length)
            }
            None => Reply::None,
        }
    }

    /// The slow path: returns the response to any message, or `None` if it needs no response.
    pub(super) async fn answer(
        &self,
        message: Vec<u8>,
        from: SocketAddrV4,
        protocol: Protocol,
    ) -> Option<Vec<u8>> {
        let malformed = malformed(&message);
        let Ok(request) = Request::from_bytes(message.clone(), from.into(), protocol) else {
            return malformed;
        };
        if request.metadata.message_type != MessageType::Query {
            return None;
        }
        let caller = self.caller(from);
        let records = match question_of(&request) {
            Err(code) => Records::code(code),
            Ok(question) => {
                match self.resolve_local(caller, question.name(), kind_of(question.query_type())) {
                    Some(records) => {
                        let requested = question.query_type();
                        self.follow_aliases(records, caller, requested, protocol)
                            .await
                    }
                    None => {
                        let query = ForwardedQuery {
                            message: &message,
                            question,
                            protocol,
                            max_payload: request.edns.as_ref().map_or(0, Edns::max_payload),
                            source: self.relay_source(question.name()),
                        };
                        match self.forward(caller, &query).await {
                            Ok(response) => return Some(response),
                            Err(code) => Records::code(code),
                        }
                    }
                }
            }
        };
        encode(&request, &records, protocol).or(malformed)
    }

    /// Returns the source address for a query for an unknown name, if that query goes to the engine's
    /// embedded resolver.
    pub(super) fn relay_source(&self, name: &Name) -> Option<IpAddr> {
        let caller = self.intercepted?;
        let index = self.shared.index.load();
        let is_hidden = index.is_hidden(caller, self.gateway, &canonical(&name.to_ascii()));
        (!is_hidden).then_some(RELAY_SOURCE.into())
    }

    /// Forwards the query and returns an upstream server's response. Fails with the response code
    /// for the client: REFUSED if there are no servers, SERVFAIL if none responded.
    pub(super) async fn forward(
        &self,
        caller: Ipv4Addr,
        query: &ForwardedQuery<'_>,
    ) -> Result<Vec<u8>, ResponseCode> {
        let configured = self.shared.index.load().upstreams(caller);
        let fallback = self.shared.fallback_upstreams.load_full();
        let servers = match self.intercepted {
            Some(_) if query.source.is_some() => &[SocketAddr::V4(EMBEDDED_RESOLVER)],
            // The listener on the gateway forwards it to the container's upstream servers.
            Some(_) => &[SocketAddr::from((self.gateway, DNS_PORT))],
            None => configured.as_deref().unwrap_or(&fallback),
        };
        if servers.is_empty() {
            return Err(ResponseCode::Refused);
        }
        let response = self.shared.forwarder.relay(query, servers).await;
        response.ok_or(ResponseCode::ServFail)
    }

    /// The answer from the table; `None` if the query has to be forwarded.
    pub(super) fn resolve_local(
        &self,
        caller: Ipv4Addr,
        name: &Name,
        kind: Kind,
    ) -> Option<Records> {
        let index = self.shared.index.load();
        let find = |name: &str, kind| self.lookup(&index, caller, name, kind);
        let mut records = Records::default();
        let answer = find(&canonical(&name.to_ascii()), kind);
        self.shared.counters.record(answer);
        match answer {
            Answer::Pointer(target) => match absolute(target) {
                Some(target) => records.answers.push(record(name, RData::PTR(PTR(target)))),
                None => records.code = ResponseCode::NXDomain,
            },
            Answer::Served(all) => {
                for Served { target, port } in all {
                    let Some(to) = absolute(target) else { continue };
                    for kind in [Kind::V4, Kind::V6] {
                        let addresses = addresses(find(&canonical(target), kind));
                        let named = addresses.into_iter().map(|data| record(&to, data));
                        records.additional.extend(named);
                    }
                    let srv = RData::SRV(SRV::new(0, 1, *port, to));
                    records.answers.push(record(name, srv));
                }
            }
            Answer::Alias(target) => match absolute(target) {
                Some(target) => records
                    .answers
                    .push(record(name, RData::CNAME(CNAME(target)))),
                None => records.code = ResponseCode::ServFail,
            },
            Answer::Empty => {}
            // Older engines try their next name server unless the answer is authoritative.
            Answer::NotInZone => {
                records.code = ResponseCode::NXDomain;
                records.is_authoritative = true;
            }
            Answer::NotFound => records.code = ResponseCode::NXDomain,
            Answer::Refused => records.code = ResponseCode::Refused,
            Answer::Forward => return None,
            answer @ (Answer::V4(_) | Answer::V6(_)) => {
                let mut addresses = addresses(answer);
                let rotation = self.next_rotation() % addresses.len().max(1);
                addresses.rotate_left(rotation);
                let named = addresses.into_iter().map(|data| record(name, data));
                records.answers.extend(named);
            }
        }
        Some(records)
    }

    fn next_rotation(&self) -> usize {
        self.shared.rotation.fetch_add(1, Ordering::Relaxed)
    }
}

impl Records {
    /// Adds the records of an alias's target, which also decide the response code (RFC 6604).
    pub(super) fn append(&mut self, more: Self) {
        self.code = more.code;
        self.is_truncated = more.is_truncated;
        self.answers.extend(more.answers);
        self.additional.extend(more.additional);
    }

    pub(super) fn code(code: ResponseCode) -> Self {
        Self {
            code,
            ..Self::default()
        }
    }
}

/// The single question of a standard query, or the code that rejects the request.
fn question_of(request: &Request) -> Result<&Query, ResponseCode> {
    if request.metadata.op_code != OpCode::Query {
        return Err(ResponseCode::NotImp);
    }
    let info = request.request_info().map_err(|_| ResponseCode::FormErr)?;
    if request.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
        return Err(ResponseCode::BADVERS);
    }
    Ok(info.query.original())
}

pub(super) fn kind_of(requested: RecordType) -> Kind {
    match requested {
        RecordType::A | RecordType::ANY => Kind::V4,
        RecordType::AAAA => Kind::V6,
        RecordType::PTR => Kind::Pointer,
        RecordType::SRV => Kind::Served,
        _ => Kind::Other,
    }
}

fn addresses(answer: Answer<'_>) -> Vec<RData> {
    match answer {
        Answer::V4(all) => all.iter().map(|it| RData::A(A(*it))).collect(),
        Answer::V6(all) => all.iter().map(|it| RData::AAAA(AAAA(*it))).collect(),
        _ => Vec::new(),
    }
}

fn record(name: &Name, data: RData) -> Record {
    Record::from_rdata(name.clone(), TTL_S, data)
}

fn absolute(name: &str) -> Option<Name> {
    let mut name = Name::from_ascii(name).ok()?;
    name.set_fqdn(true);
    Some(name)
}

fn encode(request: &Request, records: &Records, protocol: Protocol) -> Option<Vec<u8>> {
    let mut metadata = Metadata::response_from_request(&request.metadata);
    metadata.response_code = records.code;
    metadata.recursion_available = true;
    metadata.authoritative = records.is_authoritative;
    metadata.truncation = records.is_truncated;
    let edns = request.edns.as_ref().map(|requested| {
        let mut edns = Edns::new();
        edns.set_max_payload(clamp_payload(requested.max_payload()));
        edns.set_version(0);
        edns
    });
    let mut builder = MessageResponseBuilder::from_message_request(request);
    if let Some(edns) = &edns {
        builder.edns(edns);
    }
    let answers = records.answers.iter();
    let additional = records.additional.iter();
    let response = builder.build(metadata, answers, [], [], additional);
    let mut bytes = Vec::with_capacity(512);
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(match (protocol, &edns) {
        (Protocol::Udp, Some(edns)) => edns.max_payload(),
        (Protocol::Udp, None) => 512,
        _ => u16::MAX,
    });
    match response.destructive_emit(&mut encoder) {
        Ok(_) => Some(bytes),
        Err(error) => {
            tracing::debug!(%error, "cannot encode a DNS response");
            None
        }
    }
}

/// Returns a FORMERR response to an unparsable message, if its header marks it as a query.
fn malformed(message: &[u8]) -> Option<Vec<u8>> {
    let header = message.first_chunk::<12>()?;
    let is_query = header[2] & 0x80 == 0;
    is_query.then(|| {
        let mut answer = vec![0; 12];
        answer[..2].copy_from_slice(&header[..2]);
        answer[2] = 0x80 | (header[2] & 0x79);
        answer[3] = 1;
        answer
    })
}
