//! Connects to a remote manager, or to another one if that is down.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarmr_io::pipe::Pipe;
use swarmr_net_core::tls::TlsClient;
use tokio::time::{sleep, timeout};

/// The head start of each address over the next. A host that is off refuses nothing.
const HEAD_START: Duration = Duration::from_millis(750);
/// Other addresses may be private to the cluster's network, and must not delay an error for long.
const FALLBACK_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone)]
pub(crate) struct Managers {
    /// Hosts and ports. It is never empty.
    pub(crate) addresses: Vec<(String, u16)>,
    /// The position of the address that worked last, so that a command stays with one manager.
    current: Arc<AtomicUsize>,
    has_connected: Arc<AtomicBool>,
    tls_client: TlsClient,
}

impl Managers {
    pub(crate) fn new(host: &str, port: u16, tls_client: TlsClient) -> Self {
        Self {
            addresses: vec![(host.to_owned(), port)],
            current: Arc::default(),
            has_connected: Arc::default(),
            tls_client,
        }
    }

    pub(crate) fn has_connected(&self) -> bool {
        self.has_connected.load(Ordering::Relaxed)
    }

    pub(crate) fn uses_fallback(&self) -> bool {
        self.current.load(Ordering::Relaxed) != 0
    }

    /// Has the next connection start with the address after the one that worked last.
    pub(crate) fn prefer_next(&self) {
        let next = (self.current.load(Ordering::Relaxed) + 1) % self.addresses.len();
        self.current.store(next, Ordering::Relaxed);
    }

    /// If no address works, the error is that of the first.
    pub(crate) async fn connect(&self) -> io::Result<Pipe> {
        let count = self.addresses.len();
        let current = self.current.load(Ordering::Relaxed);
        let mut attempts: FuturesUnordered<_> = (0..count)
            .map(|turn| async move {
                let position = (current + turn) % count;
                (position, self.attempt(position, turn).await)
            })
            .collect();
        let mut first_error = io::ErrorKind::NotConnected.into();
        while let Some((position, result)) = attempts.next().await {
            match result {
                Ok(stream) => {
                    self.current.store(position, Ordering::Relaxed);
                    self.has_connected.store(true, Ordering::Relaxed);
                    return Ok(stream);
                }
                Err(error) if position == 0 => first_error = error,
                Err(_) => {}
            }
        }
        Err(first_error)
    }

    async fn attempt(&self, position: usize, turn: usize) -> io::Result<Pipe> {
        let (host, port) = &self.addresses[position];
        let call = self.tls_client.call(host, *port);
        if turn == 0 {
            return Ok(Box::new(call.await?));
        }
        sleep(HEAD_START.mul_f64(turn as f64)).await;
        Ok(Box::new(timeout(FALLBACK_TIMEOUT, call).await??))
    }
}
