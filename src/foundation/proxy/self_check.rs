//! The checks that the proxy makes while no daemon would update or repair the node's data path.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::Readiness;
use crate::readiness::DAEMON_HEADER;

const DEADLINE: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: u64 = 1 << 10;
const NETWORK_BROKEN: &str = "the daemon is stopped, and the node's network is broken";
const OTHER_DAEMONS_RUN: &str = "the daemon is stopped, and those of other nodes run";

/// Another node's answer to a readiness check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PeerReadiness {
    Unready,
    ReadyWithoutDaemon,
    Ready,
}

/// Returns why other nodes should take this node's requests, if they should.
pub(crate) async fn unready_reason(readiness: &Readiness) -> Option<&'static str> {
    let query = |node: &SocketAddr| timeout(DEADLINE, query_readiness(*node));
    let answers = join_all(readiness.other_nodes.iter().map(query)).await;
    let answers = Vec::from_iter(answers.into_iter().flatten().flatten());
    let asked = readiness.other_nodes.len();
    // If no node answers, a firewall may hide them.
    let is_hidden = answers.is_empty() && asked > 0;
    let is_last = !is_hidden && answers.iter().all(|it| *it == PeerReadiness::Unready);
    if let Some(resolver) = readiness.resolver
        && !is_last
        && is_gone(resolver).await
    {
        return Some(NETWORK_BROKEN);
    }
    // This covers the faults that no local connection shows, such as flushed forwarding rules.
    let with_daemon = answers.iter().filter(|it| **it == PeerReadiness::Ready);
    (2 * with_daemon.count() > asked).then_some(OTHER_DAEMONS_RUN)
}

/// Only the kernel's own refusal counts, because a timeout may be caused by load.
async fn is_gone(resolver: SocketAddr) -> bool {
    let connect = async {
        let socket = TcpSocket::new_v4()?;
        // If the host has lost the address, the connection would leave by the default route.
        socket.bind((resolver.ip(), 0).into())?;
        socket.connect(resolver).await
    };
    let Ok(Err(error)) = timeout(DEADLINE, connect).await else {
        return false;
    };
    matches!(
        error.kind(),
        ErrorKind::ConnectionRefused | ErrorKind::AddrNotAvailable
    )
}

async fn query_readiness(node: SocketAddr) -> io::Result<PeerReadiness> {
    let mut stream = TcpStream::connect(node).await?;
    stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    let mut limited = stream.take(RESPONSE_BYTES_MAX);
    if limited.read_to_string(&mut response).await? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(if !response.starts_with("HTTP/1.1 200") {
        PeerReadiness::Unready
    } else if response.contains(DAEMON_HEADER) {
        PeerReadiness::Ready
    } else {
        PeerReadiness::ReadyWithoutDaemon
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::sync::watch;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::readiness::{Status, serve};

    async fn node(readiness: PeerReadiness) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let status = Status {
            unready_reason: (readiness == PeerReadiness::Unready).then(|| "starting".to_owned()),
            is_daemon_stopped: readiness == PeerReadiness::ReadyWithoutDaemon,
        };
        let stop = CancellationToken::new();
        tokio::spawn(serve(listener, watch::channel(status).1, stop));
        address
    }

    #[tokio::test]
    async fn a_node_without_its_daemon_withdraws_only_in_favour_of_better_ones() {
        // It does not listen, and keeps others from taking the port.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let closed = socket.local_addr().unwrap();
        let open = node(PeerReadiness::Ready).await;
        let ready = node(PeerReadiness::Ready).await;
        let stopped = node(PeerReadiness::ReadyWithoutDaemon).await;
        let unready = node(PeerReadiness::Unready).await;
        for (resolver, other_nodes, expected) in [
            (open, vec![ready], Some(OTHER_DAEMONS_RUN)),
            (open, vec![ready, ready, closed], Some(OTHER_DAEMONS_RUN)),
            (open, vec![stopped], None),
            (open, vec![ready, stopped], None),
            (open, vec![ready, unready], None),
            (open, vec![closed], None),
            (open, vec![], None),
            (closed, vec![unready, stopped], Some(NETWORK_BROKEN)),
            (closed, vec![closed], Some(NETWORK_BROKEN)),
            (closed, vec![unready, closed], None),
            (closed, vec![], None),
        ] {
            let readiness = Readiness {
                resolver: Some(resolver),
                other_nodes,
                ..Readiness::default()
            };
            assert_eq!(unready_reason(&readiness).await, expected, "{readiness:?}");
        }
    }
}
