//! Queues for this manager's writers of one object. Concurrent ones would all but one lose the race,
//! and each attempt costs a log entry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_state::DocumentKey;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout_at};

/// After so many writes in a row, a queue pauses. The writers on other managers learn of each write
/// later, and could otherwise never win.
const WRITES_PER_PAUSE: u32 = 8;
const PAUSE_MAX: Duration = Duration::from_millis(200);

type Queue = Arc<tokio::sync::Mutex<Streak>>;

/// The writes since a queue was empty or paused.
struct Streak {
    writes: u32,
    since: Instant,
}

/// The queues that have writers.
#[derive(Default, Clone)]
pub(crate) struct WriteQueues(Arc<Mutex<BTreeMap<DocumentKey, (Queue, usize)>>>);

/// A writer's place in a queue, which it leaves when this is dropped.
pub(crate) struct QueueGuard {
    queues: WriteQueues,
    key: DocumentKey,
    permit: Option<OwnedMutexGuard<Streak>>,
}

impl WriteQueues {
    pub(crate) fn has_writers(&self, key: &DocumentKey) -> bool {
        self.0.lock().contains_key(key)
    }

    /// Waits for the earlier writers. `is_shared` returns whether there are other managers.
    pub(crate) async fn wait(
        &self,
        key: DocumentKey,
        deadline: Instant,
        is_shared: impl FnOnce() -> bool,
    ) -> Option<QueueGuard> {
        let queue = {
            let mut all = self.0.lock();
            let (queue, writers) = all.entry(key.clone()).or_insert_with(|| {
                let writes = 0;
                let since = Instant::now();
                (Arc::new(Streak { writes, since }.into()), 0)
            });
            *writers += 1;
            queue.clone()
        };
        let queues = self.clone();
        let permit = None;
        let mut guard = QueueGuard {
            queues,
            key,
            permit,
        };
        let permit = timeout_at(deadline, queue.lock_owned()).await.ok()?;
        let streak = guard.permit.insert(permit);
        if streak.writes == WRITES_PER_PAUSE {
            if is_shared() {
                sleep((streak.since.elapsed() / 2).min(PAUSE_MAX)).await;
            }
            streak.writes = 0;
            streak.since = Instant::now();
        }
        streak.writes += 1;
        Some(guard)
    }
}

impl Drop for QueueGuard {
    fn drop(&mut self) {
        let mut all = self.queues.0.lock();
        match all.get_mut(&self.key) {
            Some((_, writers)) if *writers > 1 => *writers -= 1,
            _ => drop(all.remove(&self.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn write_queues_are_per_object_and_removed_when_empty() {
        let queues = WriteQueues::default();
        let wait = |name| {
            let key = DocumentKey::new("configmaps", "default", name);
            queues.wait(key, Instant::now() + Duration::from_millis(1), || false)
        };
        let first = wait("a").await.unwrap();
        assert!(wait("a").await.is_none());
        assert!(wait("b").await.is_some());
        let key = first.key.clone();
        assert!(queues.has_writers(&key));
        drop(first);
        assert!(!queues.has_writers(&key));
        assert!(wait("a").await.is_some());
        assert!(queues.0.lock().is_empty());
    }
}
