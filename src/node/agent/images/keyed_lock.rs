//! Per-key locks that deduplicate work on an image or a layer.
//!
//! One caller does the work, and the others wait and then find it done. If that caller is
//! cancelled, the next one takes over.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// A lock for each key. The value that a lock protects is dropped once no caller holds the lock or
/// waits for it.
#[derive(Debug)]
pub(super) struct KeyedLock<K, V = ()>(Mutex<BTreeMap<K, Weak<AsyncMutex<V>>>>);

impl<K, V> Default for KeyedLock<K, V> {
    fn default() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }
}

impl<K: Ord, V: Default> KeyedLock<K, V> {
    /// Acquires the lock for `key`, after all earlier callers.
    pub(super) async fn acquire(&self, key: K) -> OwnedMutexGuard<V> {
        let entry_for = self.entry_for(key);
        entry_for.lock_owned().await
    }

    pub(super) fn is_held(&self, key: &K) -> bool {
        let locks = self.0.lock();
        locks.get(key).is_some_and(|lock| lock.strong_count() > 0)
    }

    fn entry_for(&self, key: K) -> Arc<AsyncMutex<V>> {
        let mut locks = self.0.lock();
        if let Some(entry_for) = locks.get(&key).and_then(Weak::upgrade) {
            return entry_for;
        }
        locks.retain(|_, entry_for| entry_for.strong_count() > 0);
        let entry_for = Arc::default();
        locks.insert(key, Arc::downgrade(&entry_for));
        entry_for
    }
}
