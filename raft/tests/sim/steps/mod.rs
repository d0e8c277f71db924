//! A deterministic scheduler that runs the tasks of a whole cluster on one thread, in an order
//! derived from a seed.
//!
//! tokio provides only the clock, which is paused while any task is runnable. This module picks the
//! next task. A seed therefore always yields the same history, regardless of wake-up order (which
//! tokio randomizes in places), and different seeds yield different histories.
//!
//! Tasks belong to simulated processes, which are killed or paused as a whole.

mod run_queue;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::io;
use std::mem;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::oneshot;
use tokio::task::coop::unconstrained;

use self::run_queue::{RunQueue, TaskWaker};

/// The ID of a simulated process.
pub(crate) type Process = usize;

/// The process that runs the clients and the network. It never exits.
pub(crate) const WORLD: Process = 0;

/// Lanes (simulated threads) that do disk I/O. `LOG` matches the name of the log's thread.
pub(crate) const LOG: &str = "raft-log";
pub(crate) const FILES: &str = "files";
/// The lane for all other tasks of a process.
pub(crate) const CONSENSUS: &str = "raft";

/// Limits on the steps and the virtual time of one history. Exceeding them indicates a livelock or
/// a deadlock.
const MAX_STEPS: u64 = 50_000_000;
const MAX_VIRTUAL_TIME: Duration = Duration::from_secs(3_600);

thread_local! {
    static STEPS: RefCell<Option<Steps>> = const { RefCell::new(None) };
}

struct Steps {
    random: SmallRng,
    /// Indexed by task number. Numbers are never reused.
    tasks: Vec<Option<Task>>,
    processes: Vec<ProcessState>,
    /// The paused processes and lanes.
    held: BTreeSet<(Process, Option<&'static str>)>,
    /// The process whose task is being polled.
    current: Process,
    awake: Arc<RunQueue>,
    runnable: Vec<usize>,
    step_count: u64,
    /// A hash of the schedule so far.
    trace: u64,
    logical_time: u64,
    failure: Option<String>,
    /// The time that every log takes to write a batch.
    flush_time: Duration,
}

struct Task {
    process: Process,
    lane: &'static str,
    /// `None` while the task is being polled.
    work: Option<Work>,
    waker: Waker,
}

type Work = Pin<Box<dyn Future<Output = ()>>>;

struct ProcessState {
    /// Checked after each step. `None` once the process has exited.
    is_alive: Option<Box<dyn Fn() -> bool>>,
    /// How far the process's clock lags.
    lag: Duration,
}

/// Returns whether a simulation is running on this thread.
pub(crate) fn is_simulating() -> bool {
    STEPS.with_borrow(Option::is_some)
}

/// Runs tasks until `main` completes or [`fail`] is called.
pub(crate) fn run<T: 'static>(
    seed: u64,
    main: impl Future<Output = T> + 'static,
) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("it needs nothing of the system");
    let _runtime = runtime.enter();
    let _simulation = Simulation::begin(seed);
    let (done, mut outcome) = oneshot::channel();
    spawn_in(WORLD, CONSENSUS, async move {
        // The loop below holds the receiver.
        let _ = done.send(main.await);
    });
    spawn_in(WORLD, CONSENSUS, async {
        tokio::time::sleep(MAX_VIRTUAL_TIME).await;
        fail(format!(
            "after {MAX_VIRTUAL_TIME:?} the simulation has not finished"
        ));
    });
    runtime.block_on(unconstrained(poll_fn(|context| {
        loop {
            if let Some(failure) = with(|steps| steps.failure.take()) {
                return Poll::Ready(Err(failure));
            }
            if let Ok(value) = outcome.try_recv() {
                return Poll::Ready(Ok(value));
            }
            match with(|steps| steps.next(context.waker())) {
                Some(task) => take(task),
                None => return Poll::Pending,
            }
        }
    })))
}

/// Ends the simulation with a failure.
pub(crate) fn fail(why: String) {
    with(|steps| {
        steps.failure.get_or_insert(why);
    });
}

/// Starts a process that is killed as soon as `is_alive` returns `false` after a step.
pub(crate) fn begin(is_alive: impl Fn() -> bool + 'static) -> Process {
    with(|steps| {
        steps.processes.push(ProcessState {
            is_alive: Some(Box::new(is_alive)),
            lag: Duration::ZERO,
        });
        steps.processes.len() - 1
    })
}

/// Returns the calling process.
pub(crate) fn current() -> Process {
    with(|steps| steps.current)
}

/// Spawns a task in the calling process.
pub(crate) fn spawn(work: impl Future<Output = ()> + 'static) {
    spawn_in(current(), CONSENSUS, work);
}

/// Spawns a task. Does nothing if the process has exited.
pub(crate) fn spawn_in(
    process: Process,
    lane: &'static str,
    work: impl Future<Output = ()> + 'static,
) {
    let mut work: Option<Work> = Some(Box::pin(work));
    with(|steps| {
        if steps.processes[process].is_alive.is_none() {
            return;
        }
        let number = steps.tasks.len();
        let wakeup = Arc::new(TaskWaker {
            task: number,
            awake: steps.awake.clone(),
        });
        wakeup.awake.add(number);
        steps.tasks.push(Some(Task {
            process,
            lane,
            work: work.take(),
            waker: wakeup.into(),
        }));
    });
}

/// Spawns `work` in a process immediately. Resolves to `None` if the process exits first.
pub(crate) fn run_in_process<T: 'static>(
    process: Process,
    work: impl Future<Output = T> + 'static,
) -> impl Future<Output = Option<T>> {
    let (done, outcome) = oneshot::channel();
    spawn_in(process, CONSENSUS, async move {
        // The caller may have stopped waiting.
        let _ = done.send(work.await);
    });
    async move { outcome.await.ok() }
}

/// Runs file I/O in a separate step, as a blocking thread would.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (done, outcome) = oneshot::channel();
    spawn_in(current(), FILES, async move {
        let _ = done.send(work());
    });
    outcome.await.map_err(io::Error::other)
}

/// Kills a process and drops all of its tasks.
pub(crate) fn kill(process: Process) {
    let ended: Vec<Task> = with(|steps| {
        steps.processes[process].is_alive = None;
        let tasks = steps.tasks.iter_mut();
        let own_tasks = tasks.filter_map(|task| task.take_if(|task| task.process == process));
        own_tasks.collect()
    });
    // Drop them outside the borrow, because that may wake other tasks.
    drop(ended);
}

/// Pauses or resumes a process or one of its lanes. Returns whether that changed anything.
pub(crate) fn hold(process: Process, lane: Option<&'static str>, is_held: bool) -> bool {
    with(|steps| {
        if is_held {
            steps.held.insert((process, lane))
        } else {
            steps.held.remove(&(process, lane))
        }
    })
}

/// Sets a process's clock back, as if it had been paused for `by`.
pub(crate) fn set_clock_back(process: Process, by: Duration) {
    with(|steps| steps.processes[process].lag += by);
}

/// Returns how far the calling process's clock lags.
pub(crate) fn lag() -> Duration {
    STEPS.with_borrow(|steps| {
        let steps = steps.as_ref();
        steps.map_or(Duration::ZERO, |steps| steps.processes[steps.current].lag)
    })
}

/// Sets the time that every log takes to write a batch.
pub(crate) fn set_flush_time(time: Duration) {
    with(|steps| steps.flush_time = time);
}

/// Waits for the simulated flush time. Returns immediately outside a simulation.
pub(crate) async fn flush_delay() {
    let time = STEPS.with_borrow(|steps| steps.as_ref().map(|steps| steps.flush_time));
    if let Some(time) = time.filter(|time| !time.is_zero()) {
        tokio::time::sleep(time).await;
    }
}

/// Sleeps for a random number of milliseconds in `range`.
pub(crate) async fn pause(range: RangeInclusive<u64>) {
    let millis = draw(|random| random.random_range(range));
    tokio::time::sleep(Duration::from_millis(millis)).await;
}

/// Generates a value with the seeded random number generator.
pub(crate) fn draw<T>(draw: impl FnOnce(&mut SmallRng) -> T) -> T {
    with(|steps| draw(&mut steps.random))
}

/// Returns a unique, strictly increasing logical timestamp.
pub(crate) fn logical_time() -> u64 {
    with(|steps| {
        steps.logical_time += 1;
        steps.logical_time
    })
}

/// Returns a hash of the schedule so far.
pub(crate) fn trace() -> u64 {
    with(|steps| steps.trace)
}

fn with<T>(work: impl FnOnce(&mut Steps) -> T) -> T {
    STEPS.with_borrow_mut(|steps| work(steps.as_mut().expect("a simulation runs")))
}

/// Polls a task once.
fn take(number: usize) {
    let (process, mut work, waker) = with(|steps| {
        let task = steps.tasks[number].as_mut().expect("it was chosen");
        steps.current = task.process;
        let work = task.work.take().expect("it takes one step at a time");
        (task.process, work, task.waker.clone())
    });
    let is_done = work
        .as_mut()
        .poll(&mut Context::from_waker(&waker))
        .is_ready();
    let (ended, is_alive) = with(|steps| {
        steps.current = WORLD;
        let ended = match &mut steps.tasks[number] {
            Some(task) if !is_done => {
                task.work = Some(work);
                None
            }
            // The task has completed, or has killed its own process.
            task => {
                *task = None;
                Some(work)
            }
        };
        let running = steps.processes[process].is_alive.as_ref();
        (ended, running.is_none_or(|is_alive| is_alive()))
    });
    drop(ended);
    if !is_alive {
        kill(process);
    }
}

impl Steps {
    fn new(seed: u64) -> Self {
        Self {
            random: SmallRng::seed_from_u64(seed),
            tasks: Vec::new(),
            processes: vec![ProcessState {
                is_alive: Some(Box::new(|| true)),
                lag: Duration::ZERO,
            }],
            held: BTreeSet::new(),
            current: WORLD,
            awake: Arc::default(),
            runnable: Vec::new(),
            step_count: 0,
            trace: seed,
            logical_time: 0,
            failure: None,
            flush_time: Duration::ZERO,
        }
    }

    /// Picks a runnable task at random. If there is none, `waker` is woken when there may be one.
    fn next(&mut self, waker: &Waker) -> Option<usize> {
        let Self {
            tasks,
            held,
            runnable,
            ..
        } = self;
        let mut awake = self.awake.lock();
        let (awake, idle) = &mut *awake;
        awake.retain(|number| tasks[*number].is_some());
        runnable.clear();
        runnable.extend(awake.iter().copied().filter(|number| {
            let task = tasks[*number].as_ref();
            held.is_empty() || task.is_some_and(|task| !task.is_held(held))
        }));
        let chosen = match runnable.len() {
            0 => {
                *idle = Some(waker.clone());
                return None;
            }
            1 => runnable[0],
            count => runnable[self.random.random_range(0..count)],
        };
        awake.remove(&chosen);
        self.trace = (self.trace ^ chosen as u64)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(23);
        self.step_count += 1;
        if self.step_count == MAX_STEPS {
            self.failure = Some(format!(
                "after {MAX_STEPS} steps the simulation has not finished"
            ));
        }
        Some(chosen)
    }
}

impl Task {
    fn is_held(&self, held: &BTreeSet<(Process, Option<&'static str>)>) -> bool {
        held.contains(&(self.process, None)) || held.contains(&(self.process, Some(self.lane)))
    }
}

/// A guard that reserves this thread's scheduler for one simulation.
struct Simulation;

impl Simulation {
    fn begin(seed: u64) -> Self {
        STEPS.with_borrow_mut(|steps| {
            assert!(steps.is_none(), "a simulation runs on this thread already");
            *steps = Some(Steps::new(seed));
        });
        Self
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        if thread::panicking() {
            // Leak the state, because a panic may have left it inconsistent.
            mem::forget(STEPS.take());
            return;
        }
        // Tasks that are dropped late may still spawn tasks in other processes.
        let count = with(|steps| steps.processes.len());
        (0..count).rev().for_each(kill);
        drop(STEPS.take());
    }
}
