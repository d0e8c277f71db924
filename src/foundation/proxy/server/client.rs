//! The state of a client's connection, shared by its task, its requests and the periodic sweep.
//!
//! Ages are counted in ticks of the sweep, so that recording progress reads no clock.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::Context;

use futures::task::AtomicWaker;
use http::HeaderValue;

use crate::proxy::Shared;

pub(crate) struct Client {
    pub(crate) shared: Arc<Shared>,
    peer: Peer,
    /// The client that the peer has named with the PROXY protocol.
    source: OnceLock<Peer>,
    pub(crate) tls: bool,
    /// Requests in progress.
    active: AtomicU32,
    /// Responses that wait for the client to accept more.
    sending: AtomicU32,
    /// Ticks since the last progress.
    inactivity: AtomicU32,
    /// One more than the ticks for which a request's head has been incomplete, or zero.
    head_age: AtomicU32,
    has_sent_request: AtomicBool,
    stopping: AtomicBool,
    closing: AtomicBool,
    task: AtomicWaker,
}

pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    pub(crate) text: HeaderValue,
}

impl Peer {
    fn new(address: IpAddr) -> Self {
        let text = address.to_string().try_into();
        Self {
            address,
            text: text.unwrap_or(HeaderValue::from_static("unknown")),
        }
    }
}

pub(super) enum TickAction {
    Keep,
    /// Close in the way that the protocol provides.
    Close,
    Abort,
}

impl Client {
    pub(super) fn new(shared: &Arc<Shared>, peer: IpAddr, tls: bool) -> Self {
        Self {
            shared: Arc::clone(shared),
            peer: Peer::new(peer),
            source: OnceLock::new(),
            tls,
            active: AtomicU32::new(0),
            sending: AtomicU32::new(0),
            inactivity: AtomicU32::new(0),
            head_age: AtomicU32::new(1),
            has_sent_request: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            task: AtomicWaker::new(),
        }
    }

    /// The other end of the connection, as if no TCP load balancer were in between.
    pub(crate) fn peer(&self) -> &Peer {
        self.source.get().unwrap_or(&self.peer)
    }

    pub(super) fn set_source(&self, address: IpAddr) {
        self.source.get_or_init(|| Peer::new(address));
    }

    pub(crate) fn request_began(&self) {
        self.active.fetch_add(1, Relaxed);
        self.has_sent_request.store(true, Relaxed);
        self.expect_head(false);
    }

    pub(crate) fn request_ended(&self) {
        self.made_progress();
        self.active.fetch_sub(1, Relaxed);
    }

    pub(crate) fn count_sending(&self, began: bool) {
        if began {
            self.made_progress();
            self.sending.fetch_add(1, Relaxed);
        } else {
            self.sending.fetch_sub(1, Relaxed);
        }
    }

    pub(super) fn made_progress(&self) {
        self.inactivity.store(0, Relaxed);
    }

    /// Starts or ends the header timeout.
    pub(super) fn expect_head(&self, expected: bool) {
        self.head_age.store(expected.into(), Relaxed);
    }

    pub(super) fn is_within_head(&self) -> bool {
        self.head_age.load(Relaxed) > 0
    }

    pub(super) fn has_sent_request(&self) -> bool {
        self.has_sent_request.load(Relaxed)
    }

    /// `None` while a request is in progress.
    pub(super) fn idle_ticks(&self) -> Option<u32> {
        (self.active.load(Relaxed) == 0).then(|| self.inactivity.load(Relaxed))
    }

    pub(super) fn tick(&self) -> TickAction {
        let limits = &self.shared.limits;
        let inactivity = limits.tick * self.inactivity.fetch_add(1, Relaxed);
        if self.active.load(Relaxed) > 0 {
            let is_stalled = self.sending.load(Relaxed) > 0 && inactivity >= limits.send_timeout;
            return if is_stalled {
                TickAction::Abort
            } else {
                TickAction::Keep
            };
        }
        let older = |age: u32| (age > 0).then(|| age + 1);
        if let Ok(age) = self.head_age.try_update(Relaxed, Relaxed, older) {
            return if limits.tick * (age - 1) >= limits.header_timeout {
                TickAction::Abort
            } else {
                TickAction::Keep
            };
        }
        if self.closing.load(Relaxed) && inactivity >= limits.send_timeout + limits.stop_delay {
            TickAction::Abort
        } else if inactivity >= limits.idle_timeout
            || (self.is_stopping() && inactivity >= limits.stop_delay)
        {
            TickAction::Close
        } else {
            TickAction::Keep
        }
    }

    pub(super) fn stop(&self) {
        self.made_progress();
        self.stopping.store(true, Relaxed);
        self.task.wake();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    pub(super) fn close(&self) {
        if !self.closing.swap(true, Relaxed) {
            self.made_progress();
            self.task.wake();
        }
    }

    /// Also wakes the task on `stop` and `close`.
    pub(super) fn poll_closing(&self, cx: &Context<'_>) -> bool {
        self.task.register(cx.waker());
        self.closing.load(Relaxed)
    }
}
