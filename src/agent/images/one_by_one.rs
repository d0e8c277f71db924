//! Work on one image or layer is done once, however many ask for it: the others wait and find it done.
//! When whoever does it is given up, the next one goes on.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

/// A lock for each key. Its value lasts only while a caller holds the lock or waits for it.
#[derive(Debug)]
pub(super) struct OneByOne<K, V = ()>(Mutex<BTreeMap<K, Weak<AsyncMutex<V>>>>);

impl<K, V> Default for OneByOne<K, V> {
    fn default() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }
}

impl<K: Ord, V: Default> OneByOne<K, V> {
    /// Waits for those who came before.
    pub(super) async fn enter(&self, key: K) -> OwnedMutexGuard<V> {
        let place = self.place(key);
        place.lock_owned().await
    }

    fn place(&self, key: K) -> Arc<AsyncMutex<V>> {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(place) = places.get(&key).and_then(Weak::upgrade) {
            return place;
        }
        places.retain(|_, place| place.strong_count() > 0);
        let place = Arc::default();
        places.insert(key, Arc::downgrade(&place));
        place
    }
}
