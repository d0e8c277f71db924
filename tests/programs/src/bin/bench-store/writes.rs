//! Measures durable writes with an increasing number of clients. The systems take turns at each
//! load, so that the machine's speed changes little between the figures that are compared.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use testhosts::{Host, Report, quantile};

use crate::Options;
use crate::load::{self, Load};
use crate::store::{MANAGERS, Store, System};

/// The number of clients of each load, and where they write.
const LOADS: [(usize, WriteTarget); 5] = [
    (1, WriteTarget::Leader),
    (16, WriteTarget::Leader),
    (64, WriteTarget::Leader),
    (256, WriteTarget::Leader),
    (64, WriteTarget::Follower),
];
/// All rows, with their units.
const ROWS: [(&str, &str); 9] = [
    ("writes_1", "1/s"),
    ("writes_16", "1/s"),
    ("writes_64", "1/s"),
    ("writes_256", "1/s"),
    ("writes_64_follower", "1/s"),
    ("latency_p50_1", "ms"),
    ("latency_p99_64", "ms"),
    ("cpu_per_write_1", "µs"),
    ("cpu_per_write_64", "µs"),
];
/// Pause before each measurement.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Above this share of their CPU, the clients may be the bottleneck.
const MAX_CPU_SHARE: f64 = 0.8;
const FLUSHES: usize = 200;

/// The manager that receives the writes.
#[derive(Debug, Clone, Copy)]
enum WriteTarget {
    Leader,
    Follower,
}

/// The result of one period of writing.
struct Measured {
    load: Load,
    /// CPU time of all three managers.
    micros_per_write: f64,
}

/// The samples, by row and system.
type Samples = BTreeMap<(String, System), Vec<f64>>;

/// Adds the write rows, each compared with Docker Swarm and with etcd.
pub(crate) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    let rounds = options.rounds;
    let is_measured = |system: &System| options.with_swarm || *system != System::Swarm;
    let mut samples = Samples::new();
    let mut flushes = Vec::new();
    for round in 1..=rounds {
        let mut stores = Vec::new();
        for system in System::ALL.into_iter().filter(is_measured) {
            let store = Store::on_disk(system, &options.swarmr, options.disk)?;
            let first = &store.hosts[0];
            let state = first.path(&store.state_directory(first).to_string_lossy())?;
            flushes.push(flush_ms(&state)?);
            stores.push(store);
        }
        if round.is_multiple_of(2) {
            stores.reverse();
        }
        for (clients, target) in LOADS {
            for store in &stores {
                let turn = format!("round {round} of {rounds}, {}", store.system.name());
                eprintln!("{turn}");
                let measured = load_with(store, target, clients, options.write);
                let measured = store.hosts.explain(measured).context(turn)?;
                for (row, value) in rows(&measured, target, clients)? {
                    eprintln!("  {row:<20} {value:>10.2}");
                    samples.entry((row, store.system)).or_default().push(value);
                }
            }
        }
    }
    for (row, unit) in ROWS {
        let of = |system| {
            let measured = samples.get(&(row.to_owned(), system));
            measured.cloned().unwrap_or_default()
        };
        let ours = of(System::Swarmr);
        let peer = |system: System| (system.name(), of(system));
        if options.with_swarm {
            report.compare_with(row, unit, ours.clone(), peer(System::Swarm));
        }
        report.compare_with(&format!("{row}_etcd"), unit, ours, peer(System::Etcd));
    }
    report.add("fdatasync_p50", "ms", flushes);
    Ok(())
}

/// Returns the names and values of one load's rows.
fn rows(measured: &Measured, target: WriteTarget, clients: usize) -> Result<Vec<(String, f64)>> {
    let load = &measured.load;
    if matches!(target, WriteTarget::Follower) {
        return Ok(vec![(format!("writes_{clients}_follower"), load.rate())]);
    }
    let latency = |share| quantile(&load.took, share).context("nothing was written");
    Ok(vec![
        (
            format!("cpu_per_write_{clients}"),
            measured.micros_per_write,
        ),
        (format!("writes_{clients}"), load.rate()),
        (format!("latency_p50_{clients}"), ms(latency(0.5)?)),
        (format!("latency_p99_{clients}"), ms(latency(0.99)?)),
    ])
}

/// Runs the clients and prints the CPU usage.
fn load_with(
    store: &Store,
    through: WriteTarget,
    clients: usize,
    time: Duration,
) -> Result<Measured> {
    thread::sleep(SETTLE_TIME);
    store.wait_stable()?;
    let leader = store.leader(0)?;
    let to = match through {
        WriteTarget::Leader => leader,
        WriteTarget::Follower => (leader + 1) % MANAGERS,
    };
    let cpu = || store.hosts.iter().map(Host::cpu).sum::<Duration>();
    let host = &store.hosts[to];
    let endpoint = store.write_endpoint(to)?;
    let before = cpu();
    let load = load::write(host, &endpoint, clients, time, &format!("w{clients}-{to}"))?;
    let each = cpu().saturating_sub(before).as_secs_f64() / load.took.len() as f64;
    let share = load.cpu_share();
    eprintln!(
        "  {clients} clients took {:.0} % of a CPU, each write {:.0} µs of manager CPU time",
        share * 100.0,
        each * 1e6
    );
    if share > MAX_CPU_SHARE {
        eprintln!("  the clients were at their limit: the managers may do more");
    }
    if store.leader(0).ok() != Some(leader) {
        eprintln!("  the leader has changed: some writes were forwarded");
    }
    Ok(Measured {
        load,
        micros_per_write: each * 1e6,
    })
}

/// Returns the median time in milliseconds to sync a 1 KiB write to the disk of `folder`.
fn flush_ms(folder: &Path) -> Result<f64> {
    let mut file = File::create(folder.join("flushed"))?;
    let mut took = Vec::new();
    for _ in 0..FLUSHES {
        file.write_all(&[0; 1024])?;
        let begun = Instant::now();
        file.sync_data()?;
        took.push(begun.elapsed());
    }
    Ok(ms(quantile(&took, 0.5).context("nothing was flushed")?))
}

pub(crate) fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}
