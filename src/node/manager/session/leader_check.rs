//! Confirms that the cluster has a working leader, before a manager serves or redirects a session.
//!
//! An agent usually arrives because its leader has failed. If the manager answered before the
//! election, every node would keep trying the managers in turn, with a handshake each time.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::store::Store;

/// Shorter than the time after which an agent gives up on a silent manager.
const DEADLINE: Duration = Duration::from_millis(700);
/// How long one confirmation serves all sessions.
const VALID_FOR: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct LeaderCheck {
    confirmed_at: Mutex<Option<Instant>>,
}

impl LeaderCheck {
    /// Waits until a leader has recently confirmed this manager's state, or until the deadline.
    pub(super) async fn wait(&self, store: &Store) {
        let confirm = async {
            let mut confirmed_at = self.confirmed_at.lock().await;
            let is_recent = confirmed_at.is_some_and(|at| at.elapsed() < VALID_FOR);
            if !is_recent && store.read().await.is_ok() {
                *confirmed_at = Some(Instant::now());
            }
        };
        // Without a confirmation, the manager answers from what it knows.
        let _ = timeout(DEADLINE, confirm).await;
    }
}
