//! The load profile, the injected failure and the resulting report.

use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use testhosts::Report;

use crate::load_run::{LoadRun, Note, Sample};
use crate::testbed::Testbed;

/// Request rates per second that need one task and eight tasks.
const LOW_RATE: u32 = 20;
const HIGH_RATE: u32 = 195;

pub(crate) struct Outcome {
    pub(crate) samples: Vec<Sample>,
    pub(crate) notes: Vec<Note>,
    /// The output of `service explain`, labelled with when it was taken.
    pub(crate) explained: [(&'static str, String); 2],
    /// Time for the number of tasks to settle after each increase of the load.
    up: Vec<Duration>,
    /// The same after each decrease.
    down: Vec<Duration>,
    /// How long the first client waited while the service woke from zero.
    wake: Duration,
}

pub(crate) fn run(testbed: &Testbed) -> Result<Outcome> {
    let seconds = Duration::from_secs;
    let mut load_run = LoadRun::start(testbed, LOW_RATE)?;
    let mut up = Vec::new();
    let mut down = Vec::new();
    load_run.note("calm");
    load_run.send(LOW_RATE, seconds(12))?;
    load_run.note("steps");
    up.extend(load_run.send(60, seconds(20))?);
    up.extend(load_run.send(120, seconds(20))?);
    let died = thread::scope(|scope| {
        let losing = scope.spawn(|| testbed.kill_leader());
        up.extend(load_run.send(HIGH_RATE, seconds(24))?);
        losing.join().unwrap_or_else(|_| Err(anyhow!("panicked")))
    });
    load_run.note_at(died.context("lose the leader")?, "the leader dies");
    let highest = testbed.explain()?;
    load_run.note("calm");
    down.extend(load_run.send(LOW_RATE, seconds(40))?);
    load_run.note("a spike");
    load_run.send(HIGH_RATE, seconds(12))?;
    load_run.send(LOW_RATE, seconds(8))?;
    // The sawtooth's period is shorter than the scale-down delay.
    load_run.note("a saw");
    for _tooth in 0..4 {
        for step in 1..=6 {
            load_run.send(30 * step, seconds(2))?;
        }
    }
    load_run.note("no requests");
    down.push(load_run.wait_for_scale_to_zero()?);
    let wake = testbed.wake().context("wake the service")?;
    Ok(Outcome {
        samples: load_run.samples,
        notes: load_run.notes,
        explained: [
            ("at the highest load", highest),
            ("at the end", testbed.explain()?),
        ],
        up,
        down,
        wake,
    })
}

impl Outcome {
    /// Returns the report rows for the whole run.
    pub(crate) fn report(&self) -> Result<Report> {
        let whole = Sample::merge(&self.samples).context("nothing was sent")?;
        let most = self.samples.iter().map(|it| it.tasks.running).max();
        let seconds = |times: &[Duration]| times.iter().map(Duration::as_secs_f64).collect();
        let latency = |share| whole.latency_ms(share).context("nothing was answered");
        let mut report = Report::default();
        report.add("requests", "count", vec![whole.sent as f64]);
        report.add("lost_requests", "count", vec![whole.failed as f64]);
        report.add("settle_up_s", "s", seconds(&self.up));
        report.add("settle_down_s", "s", seconds(&self.down));
        report.add("latency_p50", "ms", vec![latency(0.5)?]);
        report.add("latency_p99", "ms", vec![latency(0.99)?]);
        report.add("replicas_most", "count", vec![most.unwrap_or(0) as f64]);
        report.add("wake", "ms", vec![self.wake.as_secs_f64() * 1_000.0]);
        Ok(report)
    }

    /// Adds a few rows per sample, for plotting the run.
    pub(crate) fn add_samples(&self, report: &mut Report) {
        for sample in &self.samples {
            let at = format!("at_{:.0}s", sample.at.as_secs_f64());
            report.add(&format!("load_{at}"), "1/s", vec![sample.load()]);
            let running = sample.tasks.running as f64;
            report.add(&format!("replicas_{at}"), "count", vec![running]);
            if let Some(latency) = sample.latency_ms(0.99) {
                report.add(&format!("latency_p99_{at}"), "ms", vec![latency]);
            }
        }
    }
}
