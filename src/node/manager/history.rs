//! The recent states of a manager, one for each log entry. A watch of the Kubernetes API is the
//! sequence of their differences. States share their unchanged parts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_state::State;
use tokio::sync::Notify;
use tokio::time::Instant;

const ENTRIES_MAX: usize = 4_096;
/// Limit on the size of the log entries, which approximates that of the objects that only old states hold.
const BYTES_MAX: usize = 64 << 20;
/// How long a state is kept after it was superseded.
const AGE_MAX: Duration = Duration::from_secs(5 * 60);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of later states in one answer.
const BATCH_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct History {
    entries: Mutex<Entries>,
    /// Signalled when there is a state that can expire again.
    pushed: Notify,
}

#[derive(Debug, Default)]
struct Entries {
    /// Oldest first.
    states: VecDeque<Entry>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    state: Arc<State>,
    bytes: usize,
    at: Instant,
}

impl History {
    /// Adds the state after a log entry of `bytes` bytes.
    pub(crate) fn push(&self, state: Arc<State>, bytes: usize, at: Instant) {
        let mut entries = self.entries.lock();
        entries.bytes += bytes;
        entries.states.push_back(Entry { state, bytes, at });
        if entries.states.len() == 2 {
            self.pushed.notify_one();
        }
        let expired = entries.expire(at);
        // Freeing states takes long enough to delay readers.
        drop(entries);
        drop(expired);
    }

    pub(crate) fn clear(&self) {
        let previous = std::mem::take(&mut *self.entries.lock());
        drop(previous);
    }

    /// Returns the newest state whose index is at most `index`, followed by later ones. Returns
    /// `None` if the history does not reach back that far.
    pub(crate) fn since(&self, index: u64) -> Option<Vec<Arc<State>>> {
        let entries = self.entries.lock();
        let first = entries
            .states
            .partition_point(|it| it.state.index() <= index)
            .checked_sub(1)?;
        let states = entries.states.range(first..).take(1 + BATCH_MAX);
        Some(states.map(|it| it.state.clone()).collect())
    }

    /// Frees old states while no entries arrive. Never completes.
    pub(crate) async fn expire_when_idle(self: Arc<Self>) {
        loop {
            self.pushed.notified().await;
            while self.entries.lock().states.len() > 1 {
                tokio::time::sleep(EXPIRY_INTERVAL).await;
                let expired = self.entries.lock().expire(Instant::now());
                drop(expired);
            }
        }
    }
}

impl Entries {
    /// Removes and returns the states beyond the limits. The newest always stays.
    fn expire(&mut self, now: Instant) -> Vec<Entry> {
        let mut expired = Vec::new();
        while let Some(next) = self.states.get(1)
            && (self.states.len() > ENTRIES_MAX
                || self.bytes > BYTES_MAX
                || next.at + AGE_MAX <= now)
            && let Some(oldest) = self.states.pop_front()
        {
            self.bytes -= oldest.bytes;
            expired.push(oldest);
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Timestamp;
    use swarmr_state::{Command, Op};

    use super::*;

    fn push(history: &History, index: u64, bytes: usize, at: Instant) {
        let mut state = State::default();
        state.apply(index, Command::new(Timestamp(1), Op::NoteBackup));
        history.push(Arc::new(state), bytes, at);
    }

    fn since(history: &History, index: u64) -> Option<Vec<u64>> {
        Some(history.since(index)?.iter().map(|it| it.index()).collect())
    }

    #[test]
    fn history_starts_with_the_state_as_of_the_index() {
        let history = History::default();
        assert_eq!(since(&history, 9), None);
        for index in [5, 6, 9] {
            push(&history, index, 1, Instant::now());
        }
        assert_eq!(since(&history, 4), None);
        assert_eq!(since(&history, 5), Some(vec![5, 6, 9]));
        assert_eq!(since(&history, 8), Some(vec![6, 9]));
        assert_eq!(since(&history, 12), Some(vec![9]));
        history.clear();
        assert_eq!(since(&history, 12), None);
    }

    #[test]
    fn the_number_and_size_of_entries_are_bounded() {
        let history = History::default();
        let now = Instant::now();
        for index in 1..=5_000 {
            push(&history, index, 1, now);
        }
        assert_eq!(since(&history, 904), None);
        assert_eq!(since(&history, 905), Some((905..=905 + 256).collect()));
        push(&history, 5_001, BYTES_MAX, now);
        assert_eq!(since(&history, 5_000), None);
        assert_eq!(since(&history, 5_001), Some(vec![5_001]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_state_is_freed_five_minutes_after_it_was_superseded() {
        let history = Arc::new(History::default());
        tokio::spawn(history.clone().expire_when_idle());
        push(&history, 1, 1, Instant::now());
        tokio::time::sleep(2 * AGE_MAX).await;
        push(&history, 2, 1, Instant::now());
        tokio::time::sleep(AGE_MAX - EXPIRY_INTERVAL).await;
        assert_eq!(since(&history, 1), Some(vec![1, 2]));
        tokio::time::sleep(3 * EXPIRY_INTERVAL).await;
        assert_eq!(since(&history, 1), None);
        assert_eq!(since(&history, 2), Some(vec![2]));
    }
}
