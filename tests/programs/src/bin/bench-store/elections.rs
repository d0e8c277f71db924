//! Counts needless leader elections while all CPUs are saturated.

use std::num::NonZero;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testhosts::{Output, Report};

use crate::store::{Store, System};

/// Time for the managers to become idle.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// A command that starts a busy loop. The process exits with its host.
const BUSY_LOOP: &str = "setsid bash -c 'while :; do :; done' >/dev/null 2>&1 </dev/null & ";
/// The log text, followed by the term, of a manager that becomes leader.
const LEADER_LOG_TEXT: &str = ": leading term=";

/// Adds the number of leader changes during `time`, while the leader was healthy.
pub(crate) fn measure(swarmr: &Path, time: Duration, report: &mut Report) -> Result<()> {
    eprintln!("all CPUs are saturated for {} s", time.as_secs());
    let store = Store::new(System::Swarmr, swarmr)?;
    let elections = store.hosts.explain(elections(&store, time))?;
    eprintln!("  {elections} unnecessary elections");
    report.add("needless_elections", "count", vec![elections as f64]);
    Ok(())
}

fn elections(store: &Store, time: Duration) -> Result<usize> {
    thread::sleep(SETTLE_TIME);
    let before = terms(store)?;
    // Start enough on each host to saturate all CPUs by themselves.
    let burners = BUSY_LOOP.repeat(thread::available_parallelism().map_or(1, NonZero::get));
    store
        .hosts
        .each(|host| host.sh(&burners).and_then(Output::ok))?;
    thread::sleep(time);
    Ok(terms(store)?.saturating_sub(before))
}

/// Counts how often any manager has become leader.
fn terms(store: &Store) -> Result<usize> {
    let mut terms = 0;
    for host in store.hosts.iter() {
        let log = host.folder().join("log/swarmr.log");
        let log = std::fs::read(&log).with_context(|| format!("read {}", log.display()))?;
        terms += String::from_utf8_lossy(&log)
            .matches(LEADER_LOG_TEXT)
            .count();
    }
    Ok(terms)
}
