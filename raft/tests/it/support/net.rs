//! A test network that can partition, delay and drop messages.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use raft::{CallKind, Member, MemberId, Raft, Transport, TransportError};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::Handle;

/// The network between the members of a test.
#[derive(Clone)]
pub(crate) struct Net {
    state: Arc<Mutex<NetState>>,
    runtime: Handle,
}

struct NetState {
    /// The listening members, by address.
    listening: BTreeMap<String, (MemberId, Raft)>,
    cut: HashSet<(MemberId, MemberId)>,
    delay: Duration,
    loss_percent: u32,
    random: StdRng,
}

/// One member's transport.
struct MemberTransport {
    from: MemberId,
    net: Net,
}

impl Net {
    pub(crate) fn new(seed: u64) -> Self {
        let state = NetState {
            listening: BTreeMap::new(),
            cut: HashSet::new(),
            delay: Duration::ZERO,
            loss_percent: 0,
            random: StdRng::seed_from_u64(seed),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            runtime: Handle::current(),
        }
    }

    fn state(&self) -> MutexGuard<'_, NetState> {
        self.state.lock().unwrap()
    }

    pub(crate) fn transport(&self, from: MemberId) -> Arc<dyn Transport> {
        let net = self.clone();
        Arc::new(MemberTransport { from, net })
    }

    pub(crate) fn listen(&self, addr: &str, id: MemberId, raft: &Raft) {
        let entry = (id, raft.clone());
        self.state().listening.insert(addr.to_owned(), entry);
    }

    pub(crate) fn forget(&self, id: MemberId) {
        let gone: Vec<_> = {
            let mut state = self.state();
            let gone = state.listening.extract_if(.., |_, (other, _)| *other == id);
            gone.collect()
        };
        drop(gone);
    }

    /// Cuts both directions between one member and all others.
    pub(crate) fn isolate(&self, id: MemberId) {
        for other in 1..100 {
            self.state().cut.extend([(id, other), (other, id)]);
        }
    }

    pub(crate) fn heal(&self) {
        self.state().cut.clear();
    }

    pub(crate) fn degrade(&self, delay: Duration, loss_percent: u32) {
        let mut state = self.state();
        state.delay = delay;
        state.loss_percent = loss_percent;
    }

    /// Returns a message's delay, or `None` if it is dropped.
    fn message_delay(&self, from: MemberId, to: MemberId) -> Option<Duration> {
        let mut state = self.state();
        let lost = state.random.random_range(0..100) < state.loss_percent;
        if lost || state.cut.contains(&(from, to)) {
            return None;
        }
        let share = state.random.random_range(0.0..1.0);
        Some(state.delay.mul_f64(share))
    }

    fn find(&self, to: &Member) -> Option<Raft> {
        let state = self.state();
        let (id, raft) = state.listening.get(&to.addr)?;
        (*id == to.id).then(|| raft.clone())
    }
}

impl Transport for MemberTransport {
    fn call(
        &self,
        to: &Member,
        _kind: CallKind,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let net = self.net.clone();
        let from = self.from;
        let to = to.clone();
        let trip = async move {
            let never = || futures::future::pending::<Result<Bytes, TransportError>>();
            let Some(delay) = net.message_delay(from, to.id) else {
                return never().await;
            };
            pause(delay).await;
            let Some(raft) = net.find(&to) else {
                return Err(TransportError::Unreachable("connection refused".into()));
            };
            // A delivered request is processed even if the caller has timed out.
            let serving = net.runtime.spawn(async move { raft.serve(request).await });
            let Ok(response) = serving.await else {
                return never().await;
            };
            let Some(delay) = net.message_delay(to.id, from) else {
                return never().await;
            };
            pause(delay).await;
            Ok(response)
        };
        async move {
            let response = tokio::time::timeout(deadline, trip).await;
            response.unwrap_or(Err(TransportError::TimedOut))
        }
        .boxed()
    }
}

async fn pause(delay: Duration) {
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
}
