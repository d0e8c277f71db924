//! Runs many histories on all cores and prints a summary table.
//!
//! `SWARMR_TEST_CLUSTERS` sets their number. `PROPTEST_RNG_SEED` selects them, and is random by
//! default. `SWARMR_TEST_SEED` runs a single history and prints each of its events.

use std::any::Any;
use std::collections::BTreeMap;
use std::env;
use std::fmt::{self, Display};
use std::io::{self, Write as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::str::FromStr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use super::faults::Fault;
use super::observer::TraceLines;
use super::scenario::{self, Report};

/// Totals over all histories.
#[derive(Default)]
struct Total {
    clusters: u64,
    operations: u64,
    /// Elapsed virtual time.
    took: Duration,
    faults: BTreeMap<Fault, u64>,
    /// The lowest failing seed, and its failure.
    first_failure: Option<(u64, String)>,
}

/// Runs `default_count` histories, unless the environment overrides that. Panics if one fails, or if a kind
/// of fault never occurs in a run of at least the usual size.
pub(super) fn simulate(default_count: u64) {
    if let Some(seed) = env_number("SWARMR_TEST_SEED") {
        return trace_seed(seed);
    }
    let count = env_number("SWARMR_TEST_CLUSTERS").unwrap_or(default_count);
    let base_seed: u64 = env_number("PROPTEST_RNG_SEED").unwrap_or_else(rand::random);
    // Consecutive base seeds yield disjoint sets of histories.
    let first = base_seed.wrapping_shl(24);
    let next = AtomicU64::new(0);
    let total = Mutex::<Total>::default();
    let begin = Instant::now();
    let work = || {
        loop {
            let number = next.fetch_add(1, Relaxed);
            if number >= count || total.lock().unwrap().first_failure.is_some() {
                return;
            }
            let seed = first.wrapping_add(number);
            let outcome = attempt(seed, None);
            total.lock().unwrap().add(seed, outcome);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let total = total.into_inner().unwrap();
    if let Some((seed, why)) = &total.first_failure {
        panic!("{why}\nto reproduce it:\n  {}", command(*seed));
    }
    // Write to stderr directly to bypass the test harness's output capture.
    let _ = write!(io::stderr(), "{total}  in {:.0?}\n\n", begin.elapsed());
    let missing = Fault::ALL
        .iter()
        .filter(|(fault, _)| !total.faults.contains_key(fault));
    let missing: Vec<_> = missing.map(|(_, name)| *name).collect();
    assert!(
        count < default_count || missing.is_empty(),
        "never: {missing:?}"
    );
}

/// Runs one history and prints each event.
fn trace_seed(seed: u64) {
    let lines = TraceLines::default();
    let outcome = attempt(seed, Some(lines.clone()));
    for line in lines.lock().unwrap().iter() {
        println!("{line}");
    }
    println!("{outcome:#?}");
    if let Err(why) = outcome {
        panic!("{why}");
    }
}

/// Runs one history, and treats a panic like an invariant violation.
fn attempt(seed: u64, lines: Option<TraceLines>) -> Result<Report, String> {
    let simulate = AssertUnwindSafe(|| scenario::simulate(seed, lines));
    catch_unwind(simulate)
        .unwrap_or_else(|panic| Err(format!("panicked: {}", panic_message(&*panic))))
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("without a word")
}

fn command(seed: u64) -> String {
    let profile = if cfg!(debug_assertions) {
        ""
    } else {
        " --release"
    };
    format!(
        "SWARMR_TEST_SEED={seed} cargo test --locked{profile} --package raft --lib sim::clusters -- --nocapture"
    )
}

/// Parses a number from an environment variable.
pub(crate) fn env_number<T: FromStr>(variable: &str) -> Option<T> {
    let text = env::var(variable).ok()?;
    let number = text.parse().ok();
    assert!(
        number.is_some(),
        "{variable} is {text}, which is not a number"
    );
    number
}

impl Total {
    fn add(&mut self, seed: u64, outcome: Result<Report, String>) {
        let report = match outcome {
            Ok(report) => report,
            Err(why) => {
                if self
                    .first_failure
                    .as_ref()
                    .is_none_or(|(known, _)| *known > seed)
                {
                    self.first_failure = Some((seed, why));
                }
                return;
            }
        };
        self.clusters += 1;
        self.operations += report.operations;
        self.took += report.took;
        for (fault, times) in report.faults {
            *self.faults.entry(fault).or_default() += times;
        }
    }
}

impl Display for Total {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hours = self.took.as_secs_f64() / 3600.0;
        writeln!(f, "\n{:>12} clusters simulated", self.clusters)?;
        writeln!(f, "{hours:>12.1} simulated hours")?;
        writeln!(f, "{:>12} operations of clients", self.operations)?;
        for (fault, name) in Fault::ALL {
            let times = self.faults.get(&fault).copied().unwrap_or(0);
            writeln!(f, "{times:>12} {name}")?;
        }
        Ok(())
    }
}
