//! Idempotent writes. Each write has an operation ID, which is derived from the client's key or
//! generated, and is applied at most once.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use sha2::{Digest as _, Sha256};
use swarmr_spec::{NodeId, OperationId, Timestamp};
use swarmr_state::audit::log::Entry;
use swarmr_state::{Origin, Rejected, State};

use super::caller::Caller;

/// The identity and progress of one request that changes the cluster.
#[derive(Debug)]
pub struct IdempotentWrite {
    id: OperationId,
    /// The client's idempotency key.
    key: Option<String>,
    /// Digest of the request, if it has a key.
    digest: OnceLock<u64>,
    /// Number of operations proposed so far. Few requests need more than one.
    steps: AtomicU64,
    /// Set if a concurrent request with the same key was applied first.
    lost_race: AtomicBool,
    /// When the first operation was proposed, and when its reply arrived.
    proposed: OnceLock<(Timestamp, Timestamp)>,
}

impl IdempotentWrite {
    pub const fn new(id: OperationId, key: Option<String>) -> Self {
        Self {
            id,
            key,
            digest: OnceLock::new(),
            steps: AtomicU64::new(0),
            lost_race: AtomicBool::new(false),
            proposed: OnceLock::new(),
        }
    }

    /// Returns the operation ID. If the request runs a job, the ID also identifies that run
    /// request.
    pub const fn id(&self) -> OperationId {
        self.id
    }

    /// Returns whether the client sent a key, without which a retry cannot be recognized.
    pub const fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Returns the name under which `swarmr op` finds the write.
    pub fn name(&self) -> String {
        self.key.clone().unwrap_or_else(|| self.id.to_string())
    }

    /// Returns when the first operation was proposed, and when its reply arrived.
    pub fn proposed(&self) -> Option<(Timestamp, Timestamp)> {
        self.proposed.get().copied()
    }

    /// Binds the key to this request, so that its reuse for another request is detected. `method`
    /// and `target` must not contain a newline.
    pub fn bind(&self, method: &str, target: &str, caller: &Caller, body: &[u8]) {
        let mut all = Sha256::new();
        for part in [method, target, &caller.name()] {
            all.update(part);
            all.update("\n");
        }
        all.update(body);
        let bytes = all.finalize();
        let first = bytes.iter().take(8);
        let _ = self
            .digest
            .set(first.fold(0, |bits, byte| bits << 8 | u64::from(*byte)));
    }

    /// Returns the audit log entry of an earlier attempt of this write. Fails if another request has
    /// used the key.
    ///
    /// Call it before handling the request, because the first attempt may have removed the object,
    /// and again afterwards if [`Self::lost_race`].
    pub fn earlier_attempt(&self, state: &State) -> Result<Option<Arc<Entry>>, Rejected> {
        match state.trail().find(self.id) {
            Some(entry) if !entry.is_of(self.digest()) => {
                Err(Rejected::KeyInUse { operation: self.id })
            }
            found => Ok(found.cloned()),
        }
    }

    /// Returns whether a concurrent request with the same key was applied first.
    pub fn lost_race(&self) -> bool {
        self.lost_race.load(Ordering::Relaxed)
    }

    fn digest(&self) -> u64 {
        self.digest.get().copied().unwrap_or_default()
    }

    /// Returns the origin to record for the next operation.
    pub fn origin(&self, caller: &Caller, manager: NodeId) -> Origin {
        let step = self.steps.fetch_add(1, Ordering::Relaxed);
        Origin {
            operation: self.id.step(step),
            digest: self.digest(),
            by: caller.name(),
            from: caller.address(),
            manager,
        }
    }

    pub(crate) fn record_proposal(&self, begin: Timestamp, end: Timestamp) {
        // Only the first proposal is timed. Later ones count towards the duration of the request as
        // a whole.
        let _ = self.proposed.set((begin, end));
    }

    pub(crate) fn record_rejection(&self, rejected: &Rejected) {
        if matches!(rejected, Rejected::DoneBefore { .. }) {
            self.lost_race.store(true, Ordering::Relaxed);
        }
    }
}
