//! Runs all of a member's consensus tasks inside one tokio task.
//!
//! That task can live on the runtime that drives the application's connections, so a message passes
//! between the network and consensus without waking another thread. The tasks never run in
//! parallel, take their turn among the application's tasks together, and are dropped together.

#[cfg(not(test))]
mod runtime;

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

#[cfg(not(test))]
pub(crate) use self::runtime::Runtime;

/// How often the ready tasks are polled before the runtime's other tasks get a turn.
const ROUNDS: usize = 32;

thread_local! {
    /// The group that [`spawn`] adds to on this thread.
    static CURRENT: RefCell<Option<Arc<Shared>>> = const { RefCell::new(None) };
}

/// A running group of tasks.
pub(crate) struct TaskGroup {
    shared: Arc<Shared>,
    task: tokio::task::JoinHandle<()>,
}

/// Restores the thread's previous group when it is dropped.
pub(crate) struct Entered(Option<Arc<Shared>>);

/// Resolves to a task's output. The task keeps running if this is dropped.
#[derive(Debug)]
pub(crate) struct JoinHandle<T>(oneshot::Receiver<Result<T, JoinError>>);

/// The reason why a task produced no output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("the task panicked")]
    Panicked,
    #[error("the member has stopped")]
    Stopped,
}

struct Shared {
    helpers: Handle,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Tasks that `Executor` has not taken yet.
    spawned: Vec<BoxFuture<'static, ()>>,
    /// Whether a task became ready since the current round began.
    is_woken: bool,
    /// `None` during a poll. A tokio task that wakes itself counts as having yielded, which would
    /// rouse another worker thread for every message.
    parked: Option<Waker>,
    is_stopped: bool,
}

/// The future that polls the tasks. It never completes.
struct Executor {
    shared: Arc<Shared>,
    tasks: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl TaskGroup {
    /// Starts an empty group on `runtime`. Its tasks' blocking work goes to `helpers`.
    pub(crate) fn start(runtime: &Handle, helpers: Handle) -> Self {
        let shared = Arc::new(Shared {
            helpers,
            state: Mutex::default(),
        });
        let task = runtime.spawn(Executor {
            shared: shared.clone(),
            tasks: FuturesUnordered::new(),
        });
        Self { shared, task }
    }

    /// Makes this the group of the calling thread.
    pub(crate) fn enter(&self) -> Entered {
        Entered::new(&self.shared)
    }

    /// Drops all tasks, and returns once they are gone.
    pub(crate) async fn stop(self) {
        self.task.abort();
        // The only possible result is the cancellation.
        let _ = self.task.await;
    }
}

/// Starts a task in the caller's group, or on the caller's runtime if it has no group.
pub(crate) fn spawn<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    let (done, outcome) = oneshot::channel();
    let work = AssertUnwindSafe(Box::pin(work)).catch_unwind();
    let task = work.map(|result| {
        // Most tasks are never joined.
        drop(done.send(result.map_err(|_| JoinError::Panicked)));
    });
    match CURRENT.with_borrow(Clone::clone) {
        Some(shared) => shared.add(task.boxed()),
        None => drop(tokio::spawn(task)),
    }
    JoinHandle(outcome)
}

/// Returns the runtime for the caller's blocking work.
pub(crate) fn helpers() -> Handle {
    let helpers = CURRENT.with_borrow(|group| group.as_ref().map(|it| it.helpers.clone()));
    helpers.unwrap_or_else(Handle::current)
}

impl Entered {
    fn new(shared: &Arc<Shared>) -> Self {
        Self(CURRENT.replace(Some(shared.clone())))
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = self.0.poll_unpin(context);
        outcome.map(|outcome| outcome.unwrap_or(Err(JoinError::Stopped)))
    }
}

impl Shared {
    fn add(self: &Arc<Self>, task: BoxFuture<'static, ()>) {
        let mut state = self.state();
        if state.is_stopped {
            return;
        }
        state.spawned.push(task);
        drop(state);
        self.wake_by_ref();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let parked = {
            let mut state = self.state();
            state.is_woken = true;
            state.parked.take()
        };
        if let Some(waker) = parked {
            waker.wake();
        }
    }
}

impl Future for Executor {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { shared, tasks } = &mut *self;
        let _entered = Entered::new(shared);
        let waker = Waker::from(shared.clone());
        let mut group_context = Context::from_waker(&waker);
        for _ in 0..ROUNDS {
            {
                let mut state = shared.state();
                state.is_woken = false;
                tasks.extend(state.spawned.drain(..));
            }
            while tasks.poll_next_unpin(&mut group_context) == Poll::Ready(Some(())) {}
            let mut state = shared.state();
            if !state.is_woken {
                state.parked = Some(context.waker().clone());
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.is_stopped = true;
        let spawned = std::mem::take(&mut state.spawned);
        // Dropping a task may wake another, which takes the lock.
        drop(state);
        drop(spawned);
    }
}
