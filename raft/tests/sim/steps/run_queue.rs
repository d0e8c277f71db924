//! The scheduler's run queue.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Wake, Waker};

/// The runnable tasks, and the waker to call when one is added.
#[derive(Default)]
pub(super) struct RunQueue(Mutex<(BTreeSet<usize>, Option<Waker>)>);

pub(super) struct TaskWaker {
    pub(super) task: usize,
    pub(super) awake: Arc<RunQueue>,
}

impl RunQueue {
    pub(super) fn lock(&self) -> MutexGuard<'_, (BTreeSet<usize>, Option<Waker>)> {
        self.0.lock().expect("lock poisoned")
    }

    pub(super) fn add(&self, task: usize) {
        let idle = {
            let mut awake = self.lock();
            awake.0.insert(task);
            awake.1.take()
        };
        if let Some(idle) = idle {
            idle.wake();
        }
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.awake.add(self.task);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.awake.add(self.task);
    }
}
