//! Deletes stale conntrack entries. The rules pick a backend only for new connections, and a UDP
//! flow can keep its entry for a long time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;
use socket2::SockRef;
use thiserror::Error;

use super::conntrack_message::{Flow, NetlinkResponse, answers, delete, dump, get};
use super::{Addresses, Protocol, UdpTargets, reset};
use crate::overlay::Range;

const ENOENT: i32 = 2;
/// Receive buffer size, larger than any datagram from the kernel.
const DATAGRAM_BYTES: usize = 64 * 1024;
/// Deadline for receiving one datagram from the kernel.
const DEADLINE: Duration = Duration::from_secs(5);

/// The conntrack table could not be read or changed.
#[derive(Debug, Error)]
pub enum ConntrackError {
    #[error("cannot access the conntrack table")]
    Socket(#[source] io::Error),
    #[error("the kernel rejected the conntrack request")]
    Refused(#[source] io::Error),
    #[error("the conntrack reader exited unexpectedly")]
    Ended,
}

/// Selects conntrack entries to delete, regardless of their backend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Flows {
    /// Flows to a port or VIP that were not load-balanced because they predate its rule. A UDP
    /// sender that never pauses would otherwise never be balanced.
    Before(Protocol, u16),
    /// All flows from or to these removed networks, whose addresses may be reused.
    Of(Vec<Range>),
    /// UDP flows to port 53 of these gateways that are older than the rule that redirects them to
    /// the resolver. A new DNS query from the same source port would match the old entry and not be
    /// redirected.
    UnredirectedLookups(BTreeSet<IpAddr>),
    /// UDP flows that were balanced to these former backends, on these networks.
    Departed(UdpTargets, Vec<Range>),
    /// UDP flows and unanswered connections from these VIP ports to these former backends.
    Abandoned(BTreeSet<(SocketAddrV4, Ipv4Addr)>),
    /// Unanswered UDP flows from these networks or to these ports that were not load-balanced. They
    /// may have begun while the NAT rules were missing.
    Untranslated(Vec<Range>, BTreeSet<u16>),
}

impl Flows {
    /// Deletes the matching entries and returns their number. The next packet of each flow counts
    /// as a new connection: UDP flows and unanswered TCP connections go to another backend, and
    /// established TCP connections are reset.
    ///
    /// Works in the network namespace of the calling thread.
    pub async fn forget(self) -> Result<usize, ConntrackError> {
        run_blocking(move || {
            let socket = open()?;
            forget(&socket, &find(&socket, |flow| self.matches_flow(flow))?)
        })
        .await
    }

    fn matches_flow(&self, flow: &Flow) -> bool {
        match self {
            Self::Of(ranges) => {
                let mut ends = [flow.source, flow.original_destination, flow.answers].into_iter();
                ends.any(|end| origin(ranges, end).is_some())
            }
            Self::Departed(targets, ranges) => {
                let is_udp = flow.protocol == Protocol::Udp.number() && is_balanced(flow);
                let backend = origin(ranges, flow.answers).filter(|_| is_udp);
                let vip = origin(ranges, flow.original_destination);
                backend.is_some_and(|backend| targets.contains(vip, flow.port, backend))
            }
            Self::Abandoned(targets) => {
                let (IpAddr::V4(vip), IpAddr::V4(backend)) =
                    (flow.original_destination, flow.answers)
                else {
                    return false;
                };
                (!flow.seen_reply || flow.protocol == Protocol::Udp.number())
                    && targets.contains(&(SocketAddrV4::new(vip, flow.port), backend))
            }
            Self::Before(protocol, port) => {
                let is_untranslated = !is_balanced(flow) && !flow.dnat;
                is_untranslated && flow.protocol == protocol.number() && flow.port == *port
            }
            Self::Untranslated(ranges, ports) => {
                flow.protocol == Protocol::Udp.number()
                    && !flow.seen_reply
                    && !flow.dnat
                    && (ports.contains(&flow.port) || origin(ranges, flow.source).is_some())
            }
            Self::UnredirectedLookups(gateways) => {
                gateways.contains(&flow.original_destination)
                    && Self::Before(Protocol::Udp, 53).matches_flow(flow)
            }
        }
    }
}

/// Connections that were load-balanced to containers on swarmr's networks. The flows are collected
/// first, and only their backends are then checked for staleness, because there are usually fewer
/// flows than containers.
#[derive(Debug)]
pub struct Balanced {
    /// Each flow with its backend's IPv4 address. For an IPv6 flow, that is the address from which
    /// the IPv6 address is derived.
    flows: Vec<(Flow, Ipv4Addr)>,
}

impl Balanced {
    /// Finds the flows that were load-balanced to a backend in one of the subnets `ranges`. A flow
    /// counts if it was addressed either to a VIP, which is also in one of those subnets, or to one
    /// of the published `ports`.
    ///
    /// Works in the network namespace of the calling thread.
    pub async fn find(
        ranges: Vec<Range>,
        ports: BTreeSet<(Protocol, u16)>,
    ) -> Result<Self, ConntrackError> {
        run_blocking(move || {
            let flows = find(&open()?, |flow| backend_of(&ranges, &ports, flow).is_some())?;
            Ok(Self::new(flows, &ranges, &ports))
        })
        .await
    }

    fn new(flows: Vec<Flow>, ranges: &[Range], ports: &BTreeSet<(Protocol, u16)>) -> Self {
        let flows = flows.into_iter().filter_map(|flow| {
            let backend = backend_of(ranges, ports, &flow)?;
            Some((flow, backend))
        });
        Self {
            flows: flows.collect(),
        }
    }

    /// Returns the backends of these flows.
    pub fn backends(&self) -> BTreeSet<Ipv4Addr> {
        self.flows.iter().map(|(_, backend)| *backend).collect()
    }

    /// Deletes the flows whose backend is neither in `serving` (accepts new connections) nor in
    /// `held` (keeps its existing ones), and resets those that are open. Returns the flows that a
    /// held backend has not answered yet.
    pub async fn forget_stale(
        self,
        serving: &BTreeSet<Ipv4Addr>,
        held: &Addresses,
    ) -> Result<Unanswered, ConntrackError> {
        let (stale, unanswered) = self.classify(serving, held);
        if !stale.is_empty() {
            run_blocking(move || forget_and_reset(&open()?, &stale)).await?;
        }
        Ok(unanswered)
    }

    fn classify(self, serving: &BTreeSet<Ipv4Addr>, held: &Addresses) -> (Vec<Flow>, Unanswered) {
        let mut stale = Vec::new();
        let mut unanswered = Vec::new();
        for (flow, backend) in self.flows {
            if serving.contains(&backend) {
                continue;
            }
            if !held.contains(backend) {
                stale.push(flow)
            } else if !flow.seen_reply {
                unanswered.push(flow)
            }
        }
        (stale, Unanswered { flows: unanswered })
    }
}

/// Unanswered connections to draining backends. A reply may be in flight, and would be lost if the
/// entries were deleted immediately.
#[derive(Debug, Default)]
pub struct Unanswered {
    flows: Vec<Flow>,
}

impl Unanswered {
    pub fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }

    /// Deletes the entries that are still unanswered, so that each client's next attempt, such as a
    /// retransmitted SYN, reaches a serving backend.
    ///
    /// Works in the network namespace of the calling thread.
    pub async fn forget(self) -> Result<usize, ConntrackError> {
        run_blocking(move || {
            let socket = open()?;
            let mut deleted = 0;
            for flow in &self.flows {
                if is_unanswered(&socket, flow)? {
                    deleted += forget(&socket, std::slice::from_ref(flow))?;
                }
            }
            Ok(deleted)
        })
        .await
    }
}

/// Counts the conntrack entries for incoming connections to each of `containers`. Closed
/// connections are included for about two minutes.
///
/// Works in the network namespace of the calling thread.
pub async fn callers(
    containers: BTreeSet<IpAddr>,
) -> Result<BTreeMap<IpAddr, u64>, ConntrackError> {
    let protocols = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].map(Protocol::number);
    run_blocking(move || {
        let counts = containers.into_iter().map(|container| (container, 0));
        let mut counts: BTreeMap<IpAddr, u64> = counts.collect();
        exchange(&open()?, &dump(), |flow| {
            let count = counts.get_mut(&flow.answers);
            if let Some(count) = count.filter(|_| protocols.contains(&flow.protocol)) {
                *count += 1;
            }
        })?;
        Ok(counts)
    })
    .await
}

/// Runs `work` on a blocking thread, because dumping a large table takes longer than an async task
/// may block.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ConntrackError> + Send + 'static,
) -> Result<T, ConntrackError> {
    let work = tokio::task::spawn_blocking(work);
    work.await.map_err(|_| ConntrackError::Ended)?
}

fn is_balanced(flow: &Flow) -> bool {
    flow.answers != flow.original_destination
}

/// Returns the backend that a flow was balanced to.
fn backend_of(
    ranges: &[Range],
    ports: &BTreeSet<(Protocol, u16)>,
    flow: &Flow,
) -> Option<Ipv4Addr> {
    let original_destination = || {
        let mut ports = ports.iter();
        origin(ranges, flow.original_destination).is_some()
            || ports
                .any(|(protocol, port)| flow.protocol == protocol.number() && flow.port == *port)
    };
    let backend = || origin(ranges, flow.answers);
    (is_balanced(flow) && original_destination())
        .then(backend)
        .flatten()
}

fn origin(ranges: &[Range], address: IpAddr) -> Option<Ipv4Addr> {
    ranges.iter().find_map(|range| range.origin(address))
}

fn open() -> Result<Socket, ConntrackError> {
    let mut socket = Socket::new(NETLINK_NETFILTER).map_err(ConntrackError::Socket)?;
    socket.bind_auto().map_err(ConntrackError::Socket)?;
    let deadline = SockRef::from(&socket).set_read_timeout(Some(DEADLINE));
    deadline.map_err(ConntrackError::Socket)?;
    Ok(socket)
}

fn find(
    socket: &Socket,
    matches_flow: impl Fn(&Flow) -> bool,
) -> Result<Vec<Flow>, ConntrackError> {
    let mut found = Vec::new();
    exchange(socket, &dump(), |flow| {
        if matches_flow(&flow) {
            found.push(flow);
        }
    })?;
    Ok(found)
}

fn forget(socket: &Socket, flows: &[Flow]) -> Result<usize, ConntrackError> {
    let mut deleted = 0;
    for flow in flows {
        deleted += usize::from(existed(exchange(socket, &delete(flow), |_| {}))?);
    }
    Ok(deleted)
}

fn forget_and_reset(socket: &Socket, flows: &[Flow]) -> Result<(), ConntrackError> {
    forget(socket, flows)?;
    for flow in flows.iter().filter(|it| it.is_established) {
        let server = SocketAddr::new(flow.original_destination, flow.port);
        let client = SocketAddr::new(flow.source, flow.source_port);
        // The server's address may have left this host, as a floating one does.
        if let Err(error) = reset::provoke(server, client) {
            tracing::debug!(%error, %server, %client, "cannot reset a connection");
        }
    }
    Ok(())
}

fn is_unanswered(socket: &Socket, flow: &Flow) -> Result<bool, ConntrackError> {
    let mut unanswered = false;
    existed(exchange(socket, &get(flow), |now| {
        unanswered = now == *flow;
    }))?;
    Ok(unanswered)
}

/// Returns whether the requested entry still existed, mapping `ENOENT` to `false`.
fn existed(result: Result<(), ConntrackError>) -> Result<bool, ConntrackError> {
    match result {
        Ok(()) => Ok(true),
        Err(ConntrackError::Refused(error)) if error.raw_os_error() == Some(ENOENT) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Sends one request and passes every flow in the response to `on_flow`.
fn exchange(
    socket: &Socket,
    request: &[u8],
    mut on_flow: impl FnMut(Flow),
) -> Result<(), ConntrackError> {
    socket.send(request, 0).map_err(ConntrackError::Socket)?;
    loop {
        let mut datagram = Vec::with_capacity(DATAGRAM_BYTES);
        let received = socket.recv(&mut datagram, 0);
        received.map_err(ConntrackError::Socket)?;
        for response in answers(&datagram) {
            match response {
                NetlinkResponse::Flow(flow) => on_flow(flow),
                NetlinkResponse::Done => return Ok(()),
                NetlinkResponse::Error(code) => {
                    let error = io::Error::from_raw_os_error(code);
                    return Err(ConntrackError::Refused(error));
                }
                NetlinkResponse::Other => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, 1, last)
    }

    fn range() -> Range {
        Range {
            v4: "10.0.1.0/24".parse().unwrap(),
            v6: Some("fd00:1::/64".parse().unwrap()),
        }
    }

    fn ip6(last: u16) -> IpAddr {
        IpAddr::from([0xfd00, 1, 0, 0, 0, 0, 0, last])
    }

    #[test]
    fn removed_network_flows_are_deleted() {
        let gone = Flows::Of(vec![range()]);
        let host = IpAddr::from([192, 0, 2, 1]);
        let matches_flow = |source, original_destination: IpAddr, answers: IpAddr| {
            let mut flow = Flow::example(original_destination, 80, answers, true);
            flow.source = source;
            gone.matches_flow(&flow)
        };
        for end in [IpAddr::from(ip(21)), ip6(21)] {
            assert!(matches_flow(end, host, host));
            assert!(matches_flow(host, end, end));
            assert!(matches_flow(host, host, end));
        }
        assert!(!matches_flow(host, host, host));
    }

    #[derive(Debug, PartialEq)]
    enum FlowAction {
        Keep,
        Defer,
        Delete,
    }

    /// Each case has a flow's destination and backend, whether it was answered, and the expected
    /// outcome.
    #[test]
    fn flows_are_deleted_with_their_backend() {
        use FlowAction::{Defer, Delete, Keep};
        let ranges = [range()];
        let ports = BTreeSet::from([(Protocol::Tcp, 8080)]);
        let serving = BTreeSet::from([ip(21)]);
        let held = Addresses::from(vec![ip(22)]);
        let host = IpAddr::from([192, 0, 2, 1]);
        let published = (host, 8080);
        let service = (ip(100).into(), 9999);
        let service6 = (ip6(100), 9999);
        let v4 = |last| IpAddr::from(ip(last));
        let cases = [
            (published, v4(21), false, Keep),
            (published, v4(22), true, Keep),
            (published, v4(22), false, Defer),
            (published, v4(23), true, Delete),
            (published, IpAddr::from([172, 17, 0, 2]), true, Keep),
            (service, v4(21), false, Keep),
            (service, v4(22), true, Keep),
            (service, v4(22), false, Defer),
            (service, v4(23), true, Delete),
            (service6, ip6(21), false, Keep),
            (service6, ip6(22), true, Keep),
            (service6, ip6(22), false, Defer),
            (service6, ip6(23), true, Delete),
            (published, ip6(23), true, Delete),
            // A port published by the engine, and a direct connection between two containers.
            ((host, 9000), v4(23), true, Keep),
            ((v4(23), 80), v4(23), true, Keep),
        ];
        for ((original_destination, port), answers, seen_reply, outcome) in cases {
            let flow = Flow::example(original_destination, port, answers, seen_reply);
            let balanced = Balanced::new(vec![flow.clone()], &ranges, &ports);
            let (stale, unanswered) = balanced.classify(&serving, &held);
            let actual = match (stale.len(), unanswered.flows.len()) {
                (1, 0) => Delete,
                (0, 1) => Defer,
                _ => Keep,
            };
            assert_eq!(actual, outcome, "{flow:?}");
        }
    }
}
