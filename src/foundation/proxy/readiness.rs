//! The readiness endpoint, which answers `GET /ready` for load balancers and DNS health checks.
//!
//! It shares nothing with the routes, so that their load and their limits do not fail a check.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::Readiness;
use crate::server::ACCEPT_RETRY_DELAY;
use crate::server::proxy_protocol::{self, Start};

/// Beyond this, the oldest is closed, so that idle connections cannot lock out a check.
const CONNECTIONS_MAX: usize = 256;
const CONNECTION_DEADLINE: Duration = Duration::from_secs(5);
const REQUEST_BYTES_MAX: usize = 8 << 10;

/// Shows the proxies of 0.3.0 that this node learns of new backends.
pub(crate) const DAEMON_HEADER: &str = "Swarmr-Daemon: running\r\n";
pub(crate) const SCORE_HEADER: &str = "Swarmr-Score: ";

/// What the endpoint answers.
#[derive(Debug, Clone, Default)]
pub(crate) struct Status {
    /// What the daemon has sent last.
    pub(crate) settings: Readiness,
    /// Whether the daemon has been gone for longer than a restart takes.
    pub(crate) is_daemon_stopped: bool,
    /// Whether the proxy has since found the data plane gone, or its backends outdated.
    pub(crate) has_failed_check: bool,
    /// Whether other nodes were better targets at the last comparison.
    pub(crate) is_outranked: bool,
}

impl Status {
    pub(crate) fn score(&self) -> u8 {
        if self.has_failed_check {
            Readiness::WORST_SCORE
        } else {
            self.settings.score | u8::from(self.is_daemon_stopped)
        }
    }

    pub(crate) fn needs_comparison(&self) -> bool {
        self.settings.port != 0 && self.score() > 0
    }

    fn unready_reason(&self) -> Option<&str> {
        let outranked = match self.score() {
            0 => None,
            _ if !self.is_outranked => None,
            _ if self.is_daemon_stopped => Some("the daemon is stopped"),
            1 => Some("the node is cut off from the leader"),
            _ => Some("the node is cut off from the backends"),
        };
        self.settings.unready_reason.as_deref().or(outranked)
    }
}

/// Answers one request on each connection, until `stop`.
pub(crate) async fn serve(
    listener: TcpListener,
    status: watch::Receiver<Status>,
    stop: CancellationToken,
) {
    let mut open: VecDeque<AbortOnDropHandle<_>> = VecDeque::new();
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        let Ok((socket, _)) = accepted else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        open.retain(|task| !task.is_finished());
        if open.len() >= CONNECTIONS_MAX {
            open.pop_front();
        }
        let answering = timeout(CONNECTION_DEADLINE, answer(socket, status.clone()));
        open.push_back(AbortOnDropHandle::new(tokio::spawn(answering)));
    }
    drop(listener);
    futures::future::join_all(open).await;
}

async fn answer(mut socket: TcpStream, status: watch::Receiver<Status>) -> Option<()> {
    let mut bytes = vec![0; REQUEST_BYTES_MAX];
    let mut filled = 0;
    let response = loop {
        let count = socket.read(&mut bytes[filled..]).await.ok();
        filled += count.filter(|count| *count > 0)?;
        // Some balancers send the PROXY header to every port. Its address is not used.
        let request = match proxy_protocol::parse(&bytes[..filled])? {
            Start::Incomplete => continue,
            Start::NoHeader => &bytes[..filled],
            Start::Header { length, .. } => &bytes[length..filled],
        };
        if let Some(end) = request.iter().position(|byte| *byte == b'\n') {
            let line = String::from_utf8_lossy(&request[..end]);
            break respond(&line, &status.borrow());
        }
    };
    socket.write_all(response.as_bytes()).await.ok()?;
    socket.shutdown().await.ok()?;
    // Closing with unread headers would reset the connection, which can discard the response.
    while socket.read(&mut bytes).await.ok()? > 0 {}
    Some(())
}

fn respond(request_line: &str, status: &Status) -> String {
    let daemon_header = if status.is_daemon_stopped {
        ""
    } else {
        DAEMON_HEADER
    };
    let score = status.score();
    let mut words = request_line.split_whitespace();
    let method = words.next().unwrap_or_default();
    let path = words.next().and_then(|target| target.split('?').next());
    let (status, body) = match (method, path, status.unready_reason()) {
        // HAProxy checks with OPTIONS by default.
        ("GET" | "HEAD" | "OPTIONS", Some("/ready"), None) => ("200 OK", "ready\n".to_owned()),
        ("GET" | "HEAD" | "OPTIONS", Some("/ready"), Some(reason)) => {
            ("503 Service Unavailable", format!("not ready: {reason}\n"))
        }
        _ => (
            "404 Not Found",
            "this port serves only GET /ready\n".to_owned(),
        ),
    };
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
         {daemon_header}{SCORE_HEADER}{score}\r\nCache-Control: no-store\r\n\
         Connection: close\r\n\r\n{}",
        body.len(),
        if method == "HEAD" { "" } else { &body }
    )
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    async fn start() -> (SocketAddr, watch::Sender<Status>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (status, receiver) = watch::channel(Status::default());
        tokio::spawn(serve(listener, receiver, CancellationToken::new()));
        (address, status)
    }

    async fn send(address: SocketAddr, start: &str) -> String {
        let mut socket = TcpStream::connect(address).await.unwrap();
        let request = format!("{start} HTTP/1.1\r\nHost: a\r\n\r\n");
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn the_status_follows_the_verdict() {
        let (address, sender) = start().await;
        for (start, status, end) in [
            ("GET /ready", 200, "\r\n\r\nready\n"),
            ("HEAD /ready?from=lb", 200, "\r\n\r\n"),
            ("PROXY UNKNOWN\r\nGET /ready", 200, "ready\n"),
            ("GET /", 404, "/ready\n"),
            ("POST /ready", 404, "/ready\n"),
        ] {
            let response = send(address, start).await;
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status}")),
                "{response}"
            );
            assert!(response.ends_with(end), "{response}");
        }
        sender.send_modify(|it| it.settings.unready_reason = Some("starting".to_owned()));
        let response = send(address, "GET /ready").await;
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
        assert!(response.ends_with("not ready: starting\n"), "{response}");
    }

    #[tokio::test]
    async fn idle_connections_do_not_lock_out_a_check() {
        let (address, _status) = start().await;
        let mut idle = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            idle.push(TcpStream::connect(address).await.unwrap());
        }
        assert!(send(address, "GET /ready").await.ends_with("ready\n"));
        let closed = timeout(CONNECTION_DEADLINE / 2, idle[0].read(&mut [0])).await;
        assert_eq!(closed.unwrap().unwrap(), 0);
    }
}
