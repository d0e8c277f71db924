//! Upgraded connections, such as WebSockets. Their bytes are copied without being interpreted.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::time::{Instant, sleep};

use super::stream::Socket;
use crate::backend::BackendSocket;
use crate::request::Exchange;

/// Where a request leaves its tunnel, for the connection to run once it has sent the 101 response.
pub(crate) type TunnelSlot = Mutex<Option<(Box<Tunnel>, Exchange)>>;

pub(crate) struct Tunnel {
    pub(crate) backend: BackendSocket,
    /// What the backend sent right after its response.
    pub(crate) received: Bytes,
    pub(crate) idle_timeout: Option<Duration>,
}

impl Tunnel {
    pub(super) async fn run(self, client: &mut impl Socket) {
        let mut backend = self.backend;
        let received = self.received;
        let mut copy = pin!(async move {
            client.write_all(&received).await?;
            client.flush().await?;
            drop(received);
            copy_bidirectional(client, &mut backend).await
        });
        let Some(limit) = self.idle_timeout else {
            copy.await.ok();
            return;
        };
        let mut idle_timer = pin!(sleep(limit));
        poll_fn(|cx| {
            if idle_timer.is_elapsed() || copy.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            // The timer did not wake the task, so one of the sockets did.
            idle_timer.as_mut().reset(Instant::now() + limit);
            idle_timer.as_mut().poll(cx)
        })
        .await;
    }
}
