//! Compares this node's fault score with those of other nodes, with or without a daemon.
//!
//! A node withdraws while more than a third of the nodes that answer are ready and have a lower score. The
//! node with the lowest score therefore never does, and one without a fault asks no other.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::readiness::{DAEMON_HEADER, SCORE_HEADER, Status};

/// The length of a round, and the deadline of its requests.
const ROUND: Duration = Duration::from_millis(500);
const RESPONSE_BYTES_MAX: u64 = 1 << 10;

/// Keeps `is_outranked` current. It takes two rounds in a row, because nodes find a shared fault at
/// slightly different times.
pub(crate) async fn run(status: &watch::Sender<Status>) {
    let mut changes = status.subscribe();
    let mut was_outranked = false;
    let needs_round = |it: &Status| it.is_outranked || it.needs_comparison();
    while changes.wait_for(needs_round).await.is_ok() {
        let round = sleep(ROUND);
        let known = status.borrow().clone();
        let is_outranked = known.needs_comparison() && has_better_nodes(&known).await;
        status.send_modify(|it| it.is_outranked = is_outranked && was_outranked);
        round.await;
        was_outranked = is_outranked && status.borrow().needs_comparison();
    }
}

async fn has_better_nodes(status: &Status) -> bool {
    let settings = &status.settings;
    let query = |node: &SocketAddr| timeout(ROUND, query_score(*node));
    let answers = join_all(settings.other_nodes.iter().map(query)).await;
    let answers = Vec::from_iter(answers.into_iter().flatten().flatten());
    let better = answers.iter().flatten().filter(|it| **it < status.score());
    let is_presumed = settings.presumes_better_nodes || status.has_failed_check;
    3 * better.count() > answers.len()
        || (is_presumed && 2 * answers.len() < settings.other_nodes.len())
}

/// Returns another node's score, if it is ready.
async fn query_score(node: SocketAddr) -> io::Result<Option<u8>> {
    let mut stream = TcpStream::connect(node).await?;
    stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    let mut limited = stream.take(RESPONSE_BYTES_MAX);
    if limited.read_to_string(&mut response).await? == 0 {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(score_in(&response))
}

fn score_in(response: &str) -> Option<u8> {
    let mut lines = response.lines();
    let score = lines.find_map(|it| it.strip_prefix(SCORE_HEADER)?.parse().ok());
    // A node of 0.3.0 shows only whether it has a daemon.
    let score = score.unwrap_or(u8::from(!response.contains(DAEMON_HEADER)));
    response.starts_with("HTTP/1.1 200").then_some(score)
}

/// Returns whether the data plane process or its rules are gone. Only the kernel's own refusal counts,
/// because a timeout may be caused by load.
pub(crate) async fn is_gone(resolver: SocketAddr) -> bool {
    let connect = async {
        let socket = TcpSocket::new_v4()?;
        // If the host has lost the address, the connection would leave by the default route.
        socket.bind((resolver.ip(), 0).into())?;
        socket.connect(resolver).await
    };
    let Ok(Err(error)) = timeout(ROUND, connect).await else {
        return false;
    };
    matches!(
        error.kind(),
        ErrorKind::ConnectionRefused | ErrorKind::AddrNotAvailable
    )
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::Readiness;
    use crate::readiness::serve;

    fn status(score: u8, other_nodes: Vec<SocketAddr>) -> Status {
        Status {
            settings: Readiness {
                port: 8099,
                score,
                other_nodes,
                ..Readiness::default()
            },
            ..Status::default()
        }
    }

    async fn node(status: watch::Receiver<Status>) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, status, CancellationToken::new()));
        address
    }

    #[tokio::test]
    async fn a_node_withdraws_only_in_favour_of_better_ones() {
        // It does not listen, and keeps others from taking the port.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let closed = socket.local_addr().unwrap();
        let better = node(watch::channel(status(1, Vec::new())).1).await;
        let equal = node(watch::channel(status(2, Vec::new())).1).await;
        let mut starting = status(0, Vec::new());
        starting.settings.unready_reason = Some("starting".to_owned());
        let starting = node(watch::channel(starting).1).await;
        for (other_nodes, is_presumed, expected) in [
            (vec![better], false, true),
            (vec![better, equal], false, true),
            (vec![better, closed, closed], false, true),
            (vec![better, equal, equal], false, false),
            (vec![equal, starting], true, false),
            (vec![equal, closed], true, false),
            (vec![equal, closed, closed], true, true),
            (vec![closed], true, true),
            (vec![closed], false, false),
            (vec![], true, false),
        ] {
            let mut status = status(2, other_nodes);
            status.settings.presumes_better_nodes = is_presumed;
            assert_eq!(has_better_nodes(&status).await, expected, "{status:?}");
        }
        assert!(is_gone(closed).await && !is_gone(better).await);
    }

    #[tokio::test]
    async fn a_node_returns_once_the_others_share_its_fault() {
        let other = watch::Sender::new(status(0, Vec::new()));
        let own = watch::Sender::new(status(0, vec![node(other.subscribe()).await]));
        let mut changes = own.subscribe();
        let steps = async {
            own.send_modify(|it| it.is_daemon_stopped = true);
            changes.wait_for(|it| it.is_outranked).await.unwrap();
            other.send_modify(|it| it.is_daemon_stopped = true);
            changes.wait_for(|it| !it.is_outranked).await.unwrap();
        };
        tokio::select! {
            () = run(&own) => panic!("the comparison has ended"),
            result = timeout(60 * ROUND, steps) => result.unwrap(),
        }
    }

    #[test]
    fn a_node_of_the_previous_release_has_a_score() {
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\nSwarmr-Daemon: running\r\n\r\n", Some(0)),
            ("HTTP/1.1 200 OK\r\n\r\n", Some(1)),
            ("HTTP/1.1 503 Service Unavailable\r\n\r\n", None),
        ] {
            assert_eq!(score_in(response), expected, "{response}");
        }
    }
}
