//! openraft's runtime in tests. It is the usual one, except in a simulation, where the simulator
//! schedules the tasks, randomness comes from the seed, and the clock can be paused.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::{AsyncRuntime, Instant, OptionalSend};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::oneshot;

use super::steps;
use crate::tasks;
use crate::types::Tokio;

#[derive(Debug)]
pub(crate) struct Runtime(Tokio);

/// Resolves to a task's output.
#[derive(Debug)]
pub(crate) enum JoinHandle<T> {
    Task(tasks::JoinHandle<T>),
    Steps(oneshot::Receiver<T>),
}

/// The reason why a task produced no output.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error(transparent)]
    Task(tasks::JoinError),
    #[error("its process has ended")]
    Ended,
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Task(task) => Pin::new(task).poll(context).map_err(JoinError::Task),
            Self::Steps(outcome) => {
                let outcome = Pin::new(outcome).poll(context);
                outcome.map_err(|_| JoinError::Ended)
            }
        }
    }
}

/// An instant on the calling process's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Time(tokio::time::Instant);

impl Instant for Time {
    fn now() -> Self {
        Self(tokio::time::Instant::now() - steps::lag())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, other: Duration) -> Self {
        Self(self.0 + other)
    }
}

impl AddAssign<Duration> for Time {
    fn add_assign(&mut self, other: Duration) {
        self.0 += other;
    }
}

impl Sub<Duration> for Time {
    type Output = Self;

    fn sub(self, other: Duration) -> Self {
        Self(self.0 - other)
    }
}

impl Sub for Time {
    type Output = Duration;

    fn sub(self, other: Self) -> Duration {
        self.0 - other.0
    }
}

impl SubAssign<Duration> for Time {
    fn sub_assign(&mut self, other: Duration) {
        self.0 -= other;
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = Time;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
    type ThreadLocalRng = SmallRng;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = <Tokio as AsyncRuntime>::Watch;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        if !steps::is_simulating() {
            return JoinHandle::Task(tasks::spawn(future));
        }
        let (done, outcome) = oneshot::channel();
        steps::spawn(async move {
            // Most tasks are never joined.
            let _ = done.send(future.await);
        });
        JoinHandle::Steps(outcome)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        tokio::time::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        tokio::time::sleep_until(deadline.0 + steps::lag())
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        tokio::time::timeout_at(deadline.0 + steps::lag(), future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        matches!(error, JoinError::Task(tasks::JoinError::Panicked))
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        let seed = if steps::is_simulating() {
            steps::draw(|random| random.random())
        } else {
            rand::random()
        };
        SmallRng::seed_from_u64(seed)
    }

    fn new(threads: usize) -> Self {
        Self(Tokio::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}
