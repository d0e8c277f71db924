//! Relay of raw DNS messages to upstream servers.
//!
//! Responses are passed on byte for byte and are not cached. Servers are tried
//! in order, because with split-horizon DNS the fastest answer is often the
//! wrong one.

mod health;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::Query;
use hickory_server::proto::serialize::binary::{BinDecodable, BinDecoder};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use self::health::{Outcome, UpstreamHealth};

/// Maximum number of concurrent queries. Further ones fail.
const MAX_IN_FLIGHT: usize = 512;
/// Deadline for one query, across all servers.
const DEADLINE: Duration = Duration::from_secs(8);
/// How long a server may take before the next one is tried as well.
const FAILOVER_DELAY: Duration = Duration::from_secs(2);
/// The same for a server that has failed the last queries. It still comes first, so that its
/// recovery is noticed.
const SUSPECT_FAILOVER_DELAY: Duration = Duration::from_millis(200);
/// Minimum size of the buffer for an upstream UDP response. Some servers send more than the
/// client's advertised limit.
const MIN_BUFFER_BYTES: u16 = 4096;
const HEADER_BYTES: usize = 12;
/// Response codes (RFC 1035, 4.1.1).
const NOERROR: u8 = 0;
const SERVFAIL: u8 = 2;
const NXDOMAIN: u8 = 3;
const REFUSED: u8 = 5;

/// A client's query and how to send it upstream.
pub(super) struct ForwardedQuery<'a> {
    pub(super) message: &'a [u8],
    /// The question in `message`.
    pub(super) question: &'a Query,
    /// The transport that the client used.
    pub(super) protocol: Protocol,
    /// The largest UDP response that the client accepts, in bytes.
    pub(super) max_payload: u16,
    /// The local address to send from; by default the kernel chooses.
    pub(super) source: Option<IpAddr>,
}

/// Relays queries, with a limit on concurrency.
pub(super) struct Forwarder {
    in_flight: Semaphore,
    health: Mutex<UpstreamHealth>,
}

impl Forwarder {
    pub(super) fn new() -> Self {
        Self {
            in_flight: Semaphore::const_new(MAX_IN_FLIGHT),
            health: Mutex::default(),
        }
    }

    /// Returns whether all of `servers` have been failing for some time.
    pub(super) fn are_all_dead(&self, servers: &[SocketAddr]) -> bool {
        let health = self.health.lock();
        servers.iter().all(|it| health.is_dead(*it, Instant::now()))
    }

    fn record(&self, query: &ForwardedQuery<'_>, server: SocketAddr, outcome: Outcome) {
        let mut health = self.health.lock();
        health.record(server, query.question.name(), outcome, Instant::now());
    }

    /// Returns the first response that is neither SERVFAIL nor REFUSED, else the
    /// last one received; `None` if no server responded.
    pub(super) async fn relay(
        &self,
        query: &ForwardedQuery<'_>,
        servers: &[SocketAddr],
    ) -> Option<Vec<u8>> {
        let _permit = self.in_flight.try_acquire().ok()?;
        let mut unanswered = BTreeMap::new();
        let response = self.try_in_order(query, servers, &mut unanswered).await;
        for (server, sent_at) in unanswered {
            if sent_at.elapsed() >= FAILOVER_DELAY {
                self.record(query, server, Outcome::NoResponse);
            }
        }
        response
    }

    /// Leaves the servers that have yet to respond in `unanswered`, with the time of their query.
    async fn try_in_order(
        &self,
        query: &ForwardedQuery<'_>,
        servers: &[SocketAddr],
        unanswered: &mut BTreeMap<SocketAddr, Instant>,
    ) -> Option<Vec<u8>> {
        let deadline = Instant::now() + DEADLINE;
        let mut pending = FuturesUnordered::new();
        let mut failure = None;
        for (position, &server) in servers.iter().enumerate() {
            pending.push(async move { (position, server, query.exchange(server).await) });
            let now = Instant::now();
            unanswered.insert(server, now);
            let is_last = position + 1 == servers.len();
            let until = if is_last {
                deadline
            } else if self.health.lock().is_suspect(server, now) {
                deadline.min(now + SUSPECT_FAILOVER_DELAY)
            } else {
                deadline.min(now + FAILOVER_DELAY)
            };
            // Earlier servers stay in `pending`, so a late response still counts.
            while let Ok(Some((finished, server, result))) = timeout_at(until, pending.next()).await
            {
                unanswered.remove(&server);
                let outcome = match &result {
                    Ok(response) if is_final(response) => Outcome::Resolved,
                    Ok(_) => Outcome::Rejected,
                    Err(_) => Outcome::NoResponse,
                };
                self.record(query, server, outcome);
                match result {
                    Ok(response) if outcome == Outcome::Resolved => return Some(response),
                    Ok(response) => failure = Some(response),
                    Err(error) => tracing::debug!(%error, %server, "an upstream DNS server failed"),
                }
                if finished == position && !is_last {
                    break;
                }
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        failure
    }
}

impl ForwardedQuery<'_> {
    /// Sends the query to one server from a new socket. The query ID is replaced with a random one,
    /// so that a client with predictable IDs is not exposed to forged responses.
    async fn exchange(&self, server: SocketAddr) -> io::Result<Vec<u8>> {
        let client_id = *self
            .message
            .first_chunk::<2>()
            .ok_or(io::ErrorKind::InvalidInput)?;
        let id: [u8; 2] = rand::random();
        let message = [&id, &self.message[2..]].concat();
        let source = self.source.unwrap_or(match server {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        });
        let local = SocketAddr::new(source, 0);
        let mut response = match self.protocol {
            Protocol::Udp => self.over_udp(local, server, &message).await?,
            _ => self.over_tcp(local, server, &message).await?,
        };
        response[..2].copy_from_slice(&client_id);
        Ok(response)
    }

    async fn over_udp(
        &self,
        local: SocketAddr,
        server: SocketAddr,
        message: &[u8],
    ) -> io::Result<Vec<u8>> {
        let socket = UdpSocket::bind(local).await?;
        socket.connect(server).await?;
        socket.send(message).await?;
        let mut response = vec![0; usize::from(self.max_payload.max(MIN_BUFFER_BYTES))];
        loop {
            let length = socket.recv(&mut response).await?;
            if self.is_answered_by(message, &response[..length]) {
                response.truncate(length);
                return Ok(response);
            }
        }
    }

    async fn over_tcp(
        &self,
        local: SocketAddr,
        server: SocketAddr,
        message: &[u8],
    ) -> io::Result<Vec<u8>> {
        let socket = match server {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        if self.source.is_some() {
            socket.bind(local)?;
        }
        let mut stream = socket.connect(server).await?;
        let length = u16::try_from(message.len()).map_err(io::Error::other)?;
        stream
            .write_all(&[&length.to_be_bytes(), message].concat())
            .await?;
        let mut response = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut response).await?;
        if self.is_answered_by(message, &response) {
            Ok(response)
        } else {
            Err(io::Error::other("the response does not match the query"))
        }
    }

    /// Whether `response` has the id of `sent` and repeats the question.
    fn is_answered_by(&self, sent: &[u8], response: &[u8]) -> bool {
        let mut decoder = BinDecoder::new(response);
        if decoder.read_slice(HEADER_BYTES).is_err() {
            return false;
        }
        let is_response = response[2] & 0x80 != 0;
        let has_question = match response[4..6] {
            [0, 1] => Query::read(&mut decoder).is_ok_and(|it| it == *self.question),
            // Some servers omit the question when they reject a query.
            [0, 0] => !matches!(response_code(response), Some(NOERROR | NXDOMAIN)),
            _ => false,
        };
        is_response && has_question && sent.starts_with(&response[..2])
    }
}

fn response_code(response: &[u8]) -> Option<u8> {
    response.get(3).map(|flags| flags & 0x0f)
}

fn is_final(response: &[u8]) -> bool {
    !matches!(response_code(response), Some(SERVFAIL | REFUSED))
}

#[cfg(test)]
mod tests;
