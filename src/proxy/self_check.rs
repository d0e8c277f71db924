//! The check of the node's data path that the proxy makes while no daemon would repair it.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::Readiness;

const DEADLINE: Duration = Duration::from_secs(1);
const READY: &[u8; 12] = b"HTTP/1.1 200";

/// Returns whether this node's data path is broken, and another node may take its requests.
pub(crate) async fn should_withdraw(readiness: &Readiness) -> bool {
    let Some(resolver) = readiness.resolver else {
        return false;
    };
    is_gone(resolver).await && !is_last(&readiness.other_nodes).await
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

/// Returns whether no other node is ready. If none answers, a firewall may hide them.
async fn is_last(other_nodes: &[SocketAddr]) -> bool {
    let ask = |node: &SocketAddr| timeout(DEADLINE, is_ready(*node));
    let mut answers = FuturesUnordered::from_iter(other_nodes.iter().map(ask));
    let mut is_last = other_nodes.is_empty();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(Ok(true)) => return false,
            Ok(Ok(false)) => is_last = true,
            Ok(Err(_)) | Err(_) => {}
        }
    }
    is_last
}

async fn is_ready(node: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect(node).await?;
    stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").await?;
    let mut start = [0; READY.len()];
    stream.read_exact(&mut start).await?;
    Ok(start == *READY)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::sync::watch;
    use tokio_util::sync::CancellationToken;

    use super::*;

    async fn node(unready_reason: Option<&str>) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let reason = watch::channel(unready_reason.map(str::to_owned)).1;
        let stop = CancellationToken::new();
        tokio::spawn(crate::readiness::serve(listener, reason, stop));
        address
    }

    #[tokio::test]
    async fn a_node_without_its_resolver_withdraws_unless_it_is_the_last() {
        // It does not listen, and keeps others from taking the port.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let closed = socket.local_addr().unwrap();
        let open = node(None).await;
        let ready = node(None).await;
        let unready = node(Some("starting")).await;
        for (resolver, other_nodes, expected) in [
            (open, vec![ready], false),
            (closed, vec![unready, ready], true),
            (closed, vec![closed], true),
            (closed, vec![unready, closed], false),
            (closed, vec![], false),
        ] {
            let readiness = Readiness {
                resolver: Some(resolver),
                other_nodes,
                ..Readiness::default()
            };
            assert_eq!(should_withdraw(&readiness).await, expected, "{readiness:?}");
        }
    }
}
