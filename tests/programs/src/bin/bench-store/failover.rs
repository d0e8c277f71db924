//! Kills the leader repeatedly while a client keeps writing through another manager.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::http::Api;
use testhosts::{Host, Report, eventually, quantile};

use crate::store::{MANAGERS, Store, System};
use crate::writes::ms;

/// Duration of writing before the leader is killed.
const WARM_UP: Duration = Duration::from_secs(1);
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Pause after a failed write.
const PAUSE: Duration = Duration::from_millis(5);

/// The results of one client's writes.
#[derive(Debug, Default)]
struct Writes {
    accepted: Vec<Accepted>,
    /// The error of the last failed write.
    refused: Option<anyhow::Error>,
}

/// A write that was acknowledged.
#[derive(Debug)]
struct Accepted {
    name: String,
    begun: Instant,
    ended: Instant,
}

/// Adds the rows for how long no write was accepted. Fails if an acknowledged write is missing on
/// any manager afterwards.
pub(crate) fn measure(swarmr: &Path, kills: usize, report: &mut Report) -> Result<()> {
    eprintln!("the leader dies {kills} times");
    let store = Store::new(System::Swarmr, swarmr)?;
    let outages = store.hosts.explain(kill_leaders(&store, kills))?;
    for (name, part) in [("failover_p50", 0.5), ("failover_p99", 0.99)] {
        let outage = quantile(&outages, part).context("no leader was lost")?;
        report.add(name, "ms", vec![ms(outage)]);
    }
    Ok(())
}

fn kill_leaders(store: &Store, kills: usize) -> Result<Vec<Duration>> {
    let mut outages = Vec::new();
    let mut names = BTreeSet::new();
    for kill in 1..=kills {
        let accepted = kill_leader(store, kill).with_context(|| format!("kill {kill}"))?;
        let outage = longest_pause(&accepted);
        eprintln!("  kill {kill}: no write for {:.0} ms", ms(outage));
        outages.push(outage);
        names.extend(accepted.into_iter().map(|write| write.name));
    }
    for number in 0..MANAGERS {
        let missing = store.api(number)?.missing_configs(&names)?;
        ensure!(
            missing.is_empty(),
            "manager {number} lacks {} of {} acknowledged writes, such as {:?}",
            missing.len(),
            names.len(),
            missing.first()
        );
    }
    eprintln!("  all {} acknowledged writes are present", names.len());
    Ok(outages)
}

/// Kills the leader's daemon with its link cut, so that no peer is notified, and restarts it once
/// writes are accepted again. Returns all accepted writes.
fn kill_leader(store: &Store, kill: usize) -> Result<Vec<Accepted>> {
    let leader = store.leader(0)?;
    let lost = &store.hosts[leader];
    let api = store.api((leader + 1) % MANAGERS)?.within(WAIT_LIMIT);
    let stop = AtomicBool::new(false);
    let writes = Mutex::default();
    thread::scope(|scope| {
        scope.spawn(|| write_until(&stop, &api, kill, &writes));
        let resumed = kill_and_await_write(lost, &writes);
        stop.store(true, Ordering::Relaxed);
        resumed
    })?;
    lost.link_up()?;
    lost.start_daemon(&[])?;
    store.wait_stable()?;
    Ok(std::mem::take(&mut lock(&writes).accepted))
}

/// Kills the leader and waits until a write that started afterwards is accepted.
fn kill_and_await_write(lost: &Host, writes: &Mutex<Writes>) -> Result<()> {
    // The first write through a manager that has just restarted waits until it has caught up.
    eventually("a write is accepted", WAIT_LIMIT, || {
        let writes = lock(writes);
        let has_accepted = !writes.accepted.is_empty();
        ensure!(has_accepted, "the last was refused: {:?}", writes.refused);
        Ok(())
    })?;
    thread::sleep(WARM_UP);
    lost.link_down()?;
    lost.kill_daemon()?;
    let gone = Instant::now();
    eventually("a write is accepted again", WAIT_LIMIT, || {
        let accepted = &lock(writes).accepted;
        let resumed = accepted.last().is_some_and(|last| last.begun > gone);
        ensure!(resumed, "{} were accepted before", accepted.len());
        Ok(())
    })
}

/// Writes new objects in sequence until `stop` is set.
fn write_until(stop: &AtomicBool, api: &Api, kill: usize, writes: &Mutex<Writes>) {
    for number in 0_usize.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let name = format!("kill{kill}-{number}");
        let begun = Instant::now();
        match api.create_config(&name) {
            Ok(()) => {
                let ended = Instant::now();
                lock(writes).accepted.push(Accepted { name, begun, ended });
            }
            // The write was not acknowledged, so it may or may not exist.
            Err(error) => {
                lock(writes).refused = Some(error);
                thread::sleep(PAUSE);
            }
        }
    }
}

/// Returns the longest time between two acknowledgements.
fn longest_pause(accepted: &[Accepted]) -> Duration {
    let pauses = accepted.windows(2).map(|pair| match pair {
        [previous, next] => next.ended - previous.ended,
        _ => Duration::ZERO,
    });
    pauses.max().unwrap_or_default()
}

fn lock(writes: &Mutex<Writes>) -> MutexGuard<'_, Writes> {
    writes.lock().unwrap_or_else(PoisonError::into_inner)
}
