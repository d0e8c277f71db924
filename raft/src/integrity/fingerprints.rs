//! The state machine's fingerprints after the most recent entries.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

/// More entries than a member applies during one round trip.
const LENGTH_MAX: usize = 4_096;

/// Clones share the list, which has consecutive indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fingerprints(Arc<Mutex<VecDeque<Fingerprint>>>);

#[derive(Debug)]
struct Fingerprint {
    index: u64,
    value: Option<u64>,
}

impl Fingerprints {
    /// Records the value after an entry or a snapshot.
    pub(crate) fn record(&self, index: u64, value: Option<u64>) {
        let mut recent = self.lock();
        if recent.back().is_some_and(|last| last.index + 1 != index) {
            recent.clear();
        } else if recent.len() == LENGTH_MAX {
            recent.pop_front();
        }
        recent.push_back(Fingerprint { index, value });
    }

    pub(crate) fn at(&self, index: u64) -> Option<u64> {
        let recent = self.lock();
        let position = index.checked_sub(recent.front()?.index)?;
        recent.get(usize::try_from(position).ok()?)?.value
    }

    pub(crate) fn newest(&self) -> Option<u64> {
        self.lock().back()?.value
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Fingerprint>> {
        self.0.lock().expect("lock poisoned")
    }
}
