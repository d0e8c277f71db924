//! Adapts the replicated state to the `raft` crate. It decodes commands, encodes replies, and
//! publishes an immutable copy of the state after every batch of entries.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use swarmr_net::error_chain;
use swarmr_raft::{Machine, SnapshotEncoder};
use swarmr_state::encoding::codec;
use swarmr_state::{Command, State};
use tokio::sync::watch;
use twox_hash::XxHash3_128;

use crate::history::History;
use crate::publisher::Publisher;

/// Owns the one mutable `State` of a manager.
#[derive(Debug)]
pub(crate) struct StateMachine {
    state: State,
    published: Publisher<Arc<State>>,
    history: Arc<History>,
    /// The newest state of the history. `None` while the Kubernetes API is off.
    recorded: Option<Arc<State>>,
}

impl StateMachine {
    /// Creates the state machine and a receiver for the states that it publishes.
    pub(crate) fn new() -> (Self, watch::Receiver<Arc<State>>) {
        let (published, watch) = Publisher::new(Arc::new(State::default()));
        let machine = Self {
            state: State::default(),
            published,
            history: Arc::default(),
            recorded: None,
        };
        (machine, watch)
    }

    /// See [`Publisher::limit_rate`].
    pub(crate) fn limit_notifications(&mut self) -> impl Future<Output = ()> + use<> {
        self.published.limit_rate(Instant::now())
    }

    /// Starts from a state that is already decoded.
    pub(crate) fn replace(&mut self, state: State) {
        self.state = state;
        self.history.clear();
        self.record(0);
    }

    pub(crate) fn history(&self) -> Arc<History> {
        self.history.clone()
    }

    /// Adds the state after an entry of `bytes` bytes to the history, if the Kubernetes API is on.
    fn record(&mut self, bytes: usize) {
        if self
            .state
            .cluster()
            .is_some_and(|it| it.spec.kubernetes_api().is_some())
        {
            let state = self.recorded.insert(Arc::new(self.state.clone()));
            self.history
                .push(state.clone(), bytes, Instant::now().into());
        } else if self.recorded.take().is_some() {
            self.history.clear();
        }
    }
}

impl Machine for StateMachine {
    /// Applies one log entry. The leader proposes only entries that all managers understand. A
    /// manager that still cannot decode one stops, because its state would diverge.
    fn apply(&mut self, index: u64, term: u64, data: &[u8]) -> io::Result<Bytes> {
        let command = codec::decode::<Command>(data).map_err(|error| {
            let why = error_chain(&error);
            fatal_error(format!(
                "cannot decode Raft log entry {index}: {why}: upgrade swarmr on this node"
            ))
        })?;
        let reply = self.state.apply(index, command);
        self.state.check_level().map_err(fatal_error)?;
        let hash = |previous: u64| XxHash3_128::oneshot_with_seed(previous ^ index, data) as u64;
        self.state.record_entry(term, hash);
        self.record(data.len());
        codec::encode(&reply).map(Bytes::from).map_err(fatal_error)
    }

    fn published(&mut self, _last_index: u64) {
        let state = self
            .recorded
            .clone()
            .unwrap_or_else(|| Arc::new(self.state.clone()));
        self.published.publish(state, Instant::now());
    }

    fn fingerprint(&self) -> Option<u64> {
        self.state.fingerprint()
    }

    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send> {
        let state = self.state.clone();
        Box::new(move || state.to_snapshot().map_err(io::Error::other))
    }

    fn restore(&mut self, last_index: u64, mut bytes: &[u8]) -> io::Result<()> {
        self.restore_from(last_index, &mut bytes)
    }

    fn snapshot_encoder(&self) -> SnapshotEncoder {
        let state = self.state.clone();
        let failed = |error| io::Error::other(error_chain(&error));
        Box::new(move |output| state.write_snapshot(output).map_err(failed))
    }

    fn restore_from(&mut self, _last_index: u64, input: &mut dyn io::Read) -> io::Result<()> {
        let state = State::read_snapshot(input).map_err(io::Error::other)?;
        state.check_level().map_err(fatal_error)?;
        self.replace(state);
        Ok(())
    }
}

/// Logs a fatal error, after which this manager no longer participates.
fn fatal_error(why: impl ToString) -> io::Error {
    let why = why.to_string();
    tracing::error!(why, "fatal error; stopping this manager");
    io::Error::other(why)
}
