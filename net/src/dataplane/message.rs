//! The request and response protocol between the daemon and the data plane process. Each message is
//! a length followed by one MessagePack value.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::DesiredRules;
use crate::balance::{DesiredActivation, DesiredRelay, HoldProblem, PortBinding};
use crate::dns::{Answered, ListenProblem, Table};
use crate::fence::DesiredFence;
use crate::thaw::DesiredThaw;
use crate::tunnel::{DesiredTunnel, HandoverSettings, Traffic};

/// The version of this program's data plane. The daemon replaces a running data plane process whose
/// generation differs. Increment it whenever the messages change, and for any other change that
/// justifies replacing a running process.
pub(super) const GENERATION: u32 = 11;
/// Maximum size of a message in bytes, enough for the DNS table of a large cluster.
const MAX_MESSAGE_BYTES: u32 = 64 << 20;

/// A request from the daemon. A request that configures a component, such as DNS, carries that
/// component's complete desired state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum PlaneRequest {
    /// The first request on each connection.
    Hello,
    /// Binds these published ports in addition to those already bound, and sets how connections to
    /// them are relayed.
    Hold(BTreeMap<PortBinding, DesiredRelay>),
    /// Releases all ports except these.
    Release(BTreeSet<PortBinding>),
    Name {
        upstreams: Vec<SocketAddr>,
        table: Table,
    },
    /// Configures the tunnel for encrypted networks. `None` removes it.
    Tunnel(Option<Box<DesiredTunnel>>),
    /// Kills these containers if the lease expires. An empty set removes the fence.
    Fence(DesiredFence),
    /// Requests copies of the published ports' sockets for the process that replaces this one. This
    /// process keeps serving them too.
    HandOver,
    /// A successor has taken over. The process accepts nothing new, and exits when its relayed
    /// connections have closed.
    Retire,
    /// The daemon has nothing left for the process to serve. The process exits, unless it is
    /// fencing containers: a daemon that has just started may not know about those yet.
    End,
    /// Requests the metrics.
    Count,
    /// Updates the scale-to-zero state.
    Sleep(DesiredActivation),
    /// Requests the scaled-to-zero services that have a waiting connection.
    Callers,
    /// Thaws these containers after a time. An empty list cancels that.
    Thaw(DesiredThaw),
    /// Ends this process's tunnel, and requests its descriptors if it can become the successor's.
    HandOverTunnel(Box<DesiredTunnel>),
    /// Sets the firewall rules that the process restores while no daemon is connected.
    Rules(Box<DesiredRules>),
}

/// Metrics of the data plane process. A component that is not running is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PlaneStats {
    pub(crate) answered: Option<Answered>,
    pub(crate) tunnel: Option<Traffic>,
    /// The node's upstream DNS servers, if none of them works.
    #[serde(default)]
    pub(crate) dead_upstreams: Vec<SocketAddr>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum PlaneResponse {
    Hello {
        generation: u32,
    },
    /// All ports that are now held, and the problems with the others.
    Held {
        held: BTreeSet<PortBinding>,
        problems: Vec<HoldProblem>,
    },
    Named {
        problems: Vec<ListenProblem>,
    },
    /// The error from configuring the tunnel, if any.
    Tunneled {
        problem: Option<String>,
    },
    Done,
    Counted(PlaneStats),
    /// The VIPs of the services that have a waiting connection.
    Called(BTreeSet<Ipv4Addr>),
    /// The request failed.
    Failed(String),
    /// Comes with the tunnel's descriptors.
    TunnelHandedOver(HandoverSettings),
}

pub(super) fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut frame = swarmr_msgpack::to_vec(&[0; 4], message).map_err(io::Error::other)?;
    let length = u32::try_from(frame.len() - 4).unwrap_or(u32::MAX);
    check(length)?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    swarmr_msgpack::from_slice(bytes)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

pub(super) async fn send(
    stream: &mut (impl AsyncWriteExt + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    stream.write_all(&encode(message)?).await
}

/// Reads the next message. Fails with `UnexpectedEof` at the end of the stream.
pub(super) async fn receive<T: DeserializeOwned>(
    stream: &mut (impl AsyncReadExt + Unpin),
) -> io::Result<T> {
    let length = stream.read_u32().await?;
    check(length)?;
    let mut bytes = Vec::new();
    // Allocate only as the data arrives.
    let taken = stream
        .take(u64::from(length))
        .read_to_end(&mut bytes)
        .await?;
    if u32::try_from(taken) == Ok(length) {
        decode(&bytes)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

fn check(length: u32) -> io::Result<()> {
    if length <= MAX_MESSAGE_BYTES {
        Ok(())
    } else {
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("message of {length} bytes exceeds the limit of {MAX_MESSAGE_BYTES}"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::{Protocol, ProxyProtocol};
    use crate::dns::{ClientConfig, DnsNetwork, RecordMap, Served, StackNames};

    #[tokio::test]
    async fn messages_round_trip() {
        let relay = DesiredRelay {
            to: Some("10.0.0.9:80".parse().unwrap()),
            proxy: Some(ProxyProtocol::V2),
            wakes: true,
            always: true,
        };
        let at = |host_ip| PortBinding {
            host_ip,
            ..PortBinding::everywhere(Protocol::Tcp, 80)
        };
        let ports = BTreeMap::from([
            (at(None), relay),
            (at("::1".parse().ok()), DesiredRelay::default()),
        ]);
        let frame = encode(&PlaneRequest::Hold(ports.clone())).unwrap();
        let PlaneRequest::Hold(got) = receive(&mut &frame[..]).await.unwrap() else {
            panic!("another message");
        };
        assert_eq!(got, ports);
        let cut = receive::<PlaneRequest>(&mut &frame[..frame.len() - 1]).await;
        assert_eq!(cut.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    fn dns_request_with_clients() -> PlaneRequest {
        let address = Ipv4Addr::new(10, 0, 1, 11);
        let server = |last: u8| vec![SocketAddr::from(([192, 0, 2, last], 53))];
        let served = Served {
            target: "db".to_owned(),
            port: 80,
        };
        let stack = StackNames {
            names: RecordMap::from_iter([("db".to_owned(), vec![std::net::IpAddr::from(address)])]),
            served: RecordMap::from_iter([("_80._tcp.db".to_owned(), vec![served])]),
        };
        let network = DnsNetwork {
            id: "n".to_owned(),
            name: "front".to_owned(),
            subnet: "10.0.1.0/24".parse().unwrap(),
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            internal: true,
            names: RecordMap::new(),
            pointers: RecordMap::new(),
            served: RecordMap::new(),
            stacks: BTreeMap::from([("shop".to_owned(), stack)]),
            namespaces: Default::default(),
            zone: None,
        };
        let client = ClientConfig {
            stack: Some("shop".to_owned()),
            namespace: String::new(),
            upstreams: Some(server(1)),
            has_external_network: true,
            intercept: Some(4242),
        };
        PlaneRequest::Name {
            upstreams: server(2),
            table: Table {
                networks: vec![network],
                callers: BTreeMap::from([(address, vec!["n".to_owned()])]),
                upstreams: Some(server(3)),
                clients: BTreeMap::from([(address, client)]),
            },
        }
    }

    #[test]
    fn namespaces_reach_the_data_plane() {
        let PlaneRequest::Name { mut table, .. } = dns_request_with_clients() else {
            panic!("another message");
        };
        let network = &mut table.networks[0];
        network.namespaces.owner = "team".to_owned();
        network.namespaces.private = network.stacks.clone();
        network.namespaces.hidden.insert("db".to_owned());
        for client in table.clients.values_mut() {
            client.namespace = "team".to_owned();
        }
        let frame = encode(&table).unwrap();
        assert_eq!(decode::<Table>(&frame[4..]).unwrap(), table);
    }

    /// Pins the messages that a daemon exchanges with the data plane process of another release.
    #[test]
    fn wire_format_is_stable_across_releases() {
        let mut group = golden::Group::open("dataplane", golden::Form::Exact);
        let reencode_request = |bytes: &[u8]| encode(&decode::<PlaneRequest>(&bytes[4..])?);
        for (name, response) in [
            ("hello", PlaneRequest::Hello),
            ("hand-over", PlaneRequest::HandOver),
            ("no-tunnel", PlaneRequest::Tunnel(None)),
            ("retire", PlaneRequest::Retire),
            ("name-with-clients", dns_request_with_clients()),
        ] {
            group.check_sample(name, encode(&response).unwrap(), reencode_request);
        }
        let reencode_response = |bytes: &[u8]| encode(&decode::<PlaneResponse>(&bytes[4..])?);
        for (name, response) in [
            ("answer-hello", PlaneResponse::Hello { generation: 3 }),
            ("answer-done", PlaneResponse::Done),
        ] {
            group.check_sample(name, encode(&response).unwrap(), reencode_response);
        }
        group.finish();
    }

    #[tokio::test]
    async fn oversized_or_malformed_messages_are_rejected() {
        let long = receive::<PlaneRequest>(&mut &u32::MAX.to_be_bytes()[..]).await;
        assert_eq!(long.unwrap_err().kind(), io::ErrorKind::InvalidData);
        let malformed = receive::<PlaneRequest>(&mut &[0, 0, 0, 1, 0xc1][..]).await;
        assert_eq!(malformed.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
