//! An HTTP/1.1 connection to a backend, driven by the task of the request that uses it.
//!
//! hyper expects a task per connection, which would cost each request at least two task switches.
//! Here the request polls the connection and then looks for the result, so hyper's channels between
//! the two need not wake anyone.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use futures::task::AtomicWaker;
use hyper::body::{Body, Frame, Incoming};
use hyper::client::conn::http1::{Builder, Connection, SendRequest};
use hyper_util::rt::TokioIo;

use super::BackendSocket;
use crate::limits::MAX_BUFFER_BYTES;
use crate::request::Upload;
use crate::timer::Timer;

pub(crate) struct Http1 {
    pub(super) sender: SendRequest<Upload>,
    /// `None` once hyper is done with the socket.
    connection: Option<Connection<TokioIo<BackendSocket>, Upload>>,
    /// The socket from then on, and what was read beyond the last response.
    pub(super) socket: Option<(BackendSocket, Bytes)>,
    relay: Arc<WakerRelay>,
    /// Wakes `relay`.
    waker: Waker,
    pub(super) timer: Timer,
}

/// Passes the connection's wake-ups to the request that waits for it, if there is one.
#[derive(Default)]
struct WakerRelay(AtomicWaker);

impl Wake for WakerRelay {
    fn wake(self: Arc<Self>) {
        self.0.wake();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.wake();
    }
}

impl Http1 {
    pub(super) async fn new(socket: BackendSocket) -> hyper::Result<Self> {
        let (sender, connection) = Builder::new()
            .max_buf_size(MAX_BUFFER_BYTES)
            .handshake(TokioIo::new(socket))
            .await?;
        let relay = Arc::<WakerRelay>::default();
        Ok(Self {
            sender,
            connection: Some(connection),
            socket: None,
            waker: Arc::clone(&relay).into(),
            relay,
            timer: Timer::default(),
        })
    }

    /// Reads and writes what it can, and wakes the task when there is more.
    pub(super) fn drive(&mut self, cx: &Context<'_>) {
        self.relay.0.register(cx.waker());
        self.poll_connection();
    }

    fn poll_connection(&mut self) {
        let mut cx = Context::from_waker(&self.waker);
        // An error also reaches the response or its body, at the latest when the connection is dismantled.
        let has_ended =
            |connection: &mut Connection<_, _>| Pin::new(connection).poll(&mut cx).is_ready();
        if let Some(connection) = self.connection.take_if(has_ended) {
            let parts = connection.into_parts();
            self.socket = Some((parts.io.into_inner(), parts.read_buf));
        }
    }

    pub(super) fn poll_frame(
        &mut self,
        body: &mut Incoming,
        cx: &Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let mut noop_cx = Context::from_waker(Waker::noop());
        // Taking a frame wakes the connection, which is needless: the next call drives it anyway.
        self.relay.0.take();
        if let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(&mut noop_cx) {
            return Poll::Ready(frame);
        }
        self.drive(cx);
        Pin::new(body).poll_frame(&mut noop_cx)
    }

    /// Stops waking the current request. Returns whether the connection can take another.
    pub(super) fn detach(&self) -> bool {
        self.relay.0.take();
        self.sender.is_ready()
    }

    pub(super) fn is_still_open(&mut self) -> bool {
        self.poll_connection();
        self.connection.is_some()
    }
}
