//! Formats the run as a table that is compact enough for a report.

use std::fmt::Write as _;
use std::time::Duration;

use crate::load_run::{Note, Sample};
use crate::testbed::{MAX_TASKS, PER_TASK};

/// Samples per line.
const SAMPLES_PER_LINE: usize = 2;

/// Renders one line for every few seconds: load, tasks, latencies, lost requests, and a bar of the
/// tasks.
pub(crate) fn render(samples: &[Sample], notes: &[Note]) -> String {
    let mut text = format!(
        "A task for each {PER_TASK} requests/s: # needed, . missing, o not needed\n   \
         s  requests/s  tasks  p50 ms  p99 ms  lost\n"
    );
    let mut begin = Duration::ZERO;
    for sample in samples.chunks(SAMPLES_PER_LINE).filter_map(Sample::merge) {
        let happened = notes
            .iter()
            .filter(|(at, _)| (begin..sample.at).contains(at));
        let happened: Vec<_> = happened.map(|(_, what)| *what).collect();
        let line = format!("{}  {}", line(&sample), happened.join(", "));
        let _ = writeln!(text, "{}", line.trim_end());
        begin = sample.at;
    }
    text
}

fn line(sample: &Sample) -> String {
    let latency = |share| {
        let latency = sample.latency_ms(share);
        latency.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1}"))
    };
    let tasks = format!("{}/{}", sample.tasks.running, sample.tasks.desired);
    format!(
        "{:4.0}  {:10.0}  {tasks:>5}  {:>6}  {:>6}  {:4}  {:MAX_TASKS$}",
        sample.at.as_secs_f64(),
        sample.load(),
        latency(0.5),
        latency(0.99),
        sample.failed,
        task_bar(sample)
    )
}

/// Renders one character for each task that is running or needed.
fn task_bar(sample: &Sample) -> String {
    let needed = (sample.load() / f64::from(PER_TASK)).ceil() as usize;
    let running = sample.tasks.running;
    let missing = needed.saturating_sub(running);
    let idle = running.saturating_sub(needed);
    "#".repeat(needed.min(running)) + &".".repeat(missing) + &"o".repeat(idle)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testbed::Tasks;

    fn sample(at_s: u64, sent: usize, running: usize, took_ms: &[u64]) -> Sample {
        Sample {
            at: Duration::from_secs(at_s),
            length: Duration::from_secs(2),
            tasks: Tasks {
                desired: 3,
                running,
            },
            sent,
            failed: sent - took_ms.len(),
            took: took_ms.iter().copied().map(Duration::from_millis).collect(),
        }
    }

    #[test]
    fn one_line_covers_two_samples() {
        let quick = [1; 95];
        let samples = [
            sample(2, 96, 1, &quick),
            sample(4, 95, 1, &quick),
            sample(6, 0, 3, &[]),
        ];
        let notes = [
            (Duration::ZERO, "steps"),
            (Duration::from_secs(3), "a loss"),
            (Duration::from_secs(4), "calm"),
        ];
        let text = render(&samples, &notes);
        let lines: Vec<_> = text.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "   s  requests/s  tasks  p50 ms  p99 ms  lost",
                "   4          48    1/3     1.0     1.0     1  #.          steps, a loss",
                "   6           0    3/3       -       -     0  ooo         calm",
            ]
        );
    }
}
