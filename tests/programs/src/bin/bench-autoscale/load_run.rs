//! Sends requests at a varying rate, and samples their results and the task counts.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testhosts::{Probe, quantile};

use crate::testbed::{Tasks, Testbed, WAIT_LIMIT};

/// Length of one sample.
const INTERVAL: Duration = Duration::from_secs(2);
/// Interval for polling the task counts.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The observations of one interval.
#[derive(Debug)]
pub(crate) struct Sample {
    /// The end of the interval, relative to the start of the run.
    pub(crate) at: Duration,
    pub(crate) length: Duration,
    /// The task counts at the end of the interval.
    pub(crate) tasks: Tasks,
    pub(crate) sent: usize,
    pub(crate) failed: usize,
    /// The latency of each response.
    pub(crate) took: Vec<Duration>,
}

/// An event and its time relative to the start of the run.
pub(crate) type Note = (Duration, &'static str);

pub(crate) struct LoadRun<'a> {
    testbed: &'a Testbed,
    probe: Probe,
    begin: Instant,
    /// The scheduled end of the last interval.
    due: Instant,
    tasks: Tasks,
    pub(crate) samples: Vec<Sample>,
    pub(crate) notes: Vec<Note>,
}

impl Sample {
    /// Merges consecutive samples into one. Returns `None` if there are none.
    pub(crate) fn merge(samples: &[Self]) -> Option<Self> {
        let last = samples.last()?;
        let all = || samples.iter();
        Some(Self {
            at: last.at,
            length: all().map(|it| it.length).sum(),
            tasks: last.tasks,
            sent: all().map(|it| it.sent).sum(),
            failed: all().map(|it| it.failed).sum(),
            took: all().flat_map(|it| &it.took).copied().collect(),
        })
    }

    /// Returns the requests per second.
    pub(crate) fn load(&self) -> f64 {
        self.sent as f64 / self.length.as_secs_f64()
    }

    /// Returns the latency quantile `share` in milliseconds, or `None` if there was no response.
    pub(crate) fn latency_ms(&self, share: f64) -> Option<f64> {
        Some(quantile(&self.took, share)?.as_secs_f64() * 1_000.0)
    }
}

impl<'a> LoadRun<'a> {
    /// Starts sending `per_second` requests per second, round robin to all hosts.
    pub(crate) fn start(testbed: &'a Testbed, per_second: u32) -> Result<Self> {
        let tasks = testbed.tasks()?;
        let probe = Probe::start(testbed.hosts.client(), testbed.ports(), per_second)?;
        let begin = Instant::now();
        Ok(Self {
            testbed,
            probe,
            begin,
            due: begin,
            tasks,
            samples: Vec::new(),
            notes: Vec::new(),
        })
    }

    /// Records and prints the start of a phase.
    pub(crate) fn note(&mut self, what: &'static str) {
        self.note_at(Instant::now(), what);
    }

    pub(crate) fn note_at(&mut self, at: Instant, what: &'static str) {
        let at = at - self.begin;
        eprintln!("{:4.0} s: {what}", at.as_secs_f64());
        self.notes.push((at, what));
    }

    /// Sends `per_second` requests per second for whole intervals. Returns the time until the
    /// number of running tasks last changed, if it did.
    pub(crate) fn send(&mut self, per_second: u32, time: Duration) -> Result<Option<Duration>> {
        self.probe.set_rate(per_second);
        let begin = Instant::now();
        let end = self.due + time;
        let mut changed = None;
        while self.due < end {
            changed = self.sample()?.or(changed);
        }
        Ok(changed.map(|at| at - begin))
    }

    /// Stops sending and waits until no task is left. Returns how long that took.
    pub(crate) fn wait_for_scale_to_zero(&mut self) -> Result<Duration> {
        self.probe.set_rate(0);
        let begin = Instant::now();
        let mut changed = None;
        while self.tasks.desired + self.tasks.running > 0 {
            ensure!(
                begin.elapsed() < WAIT_LIMIT,
                "there are no requests, but there are still {:?}",
                self.tasks
            );
            changed = self.sample()?.or(changed);
        }
        Ok(changed.map_or(Duration::ZERO, |at| at - begin))
    }

    /// Polls the tasks until the next interval ends, and records a sample. Returns when the number
    /// of running tasks last changed, if it did.
    fn sample(&mut self) -> Result<Option<Instant>> {
        // If slow responses have delayed the schedule, use half an interval.
        self.due = (self.due + INTERVAL).max(Instant::now() + INTERVAL / 2);
        let mut changed = None;
        while Instant::now() < self.due {
            let tasks = self.testbed.tasks()?;
            if tasks.running != self.tasks.running {
                changed = Some(Instant::now());
            }
            self.tasks = tasks;
            let left = self.due.saturating_duration_since(Instant::now());
            thread::sleep(left.min(POLL_INTERVAL));
        }
        let at = self.begin.elapsed();
        let before = self.samples.last().map_or(Duration::ZERO, |it| it.at);
        let window = self.probe.take()?;
        if window.failed > 0 {
            eprintln!("{:4.0} s: {window}", at.as_secs_f64());
        }
        self.samples.push(Sample {
            at,
            length: at - before,
            tasks: self.tasks,
            sent: window.sent,
            failed: window.failed,
            took: window.took,
        });
        Ok(changed)
    }
}
