//! Injects faults into managers while clients write and read. Every acknowledged write must be
//! present on every manager, and the history must be linearizable.
//!
//! `test_cluster` is the cluster, `fault` and `disk` inject the faults and check their effects, and
//! `clients` checks the history.

mod clients;
mod disk;
mod fault;
mod test_cluster;
mod tracer;

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};

use self::clients::Clients;
use self::fault::{Fault, FaultInjector};
use self::test_cluster::{MANAGERS, TestCluster};
use super::random::Random;

/// Number of rounds in a normal run; `SWARMR_TEST_FAULTS` overrides it.
const ROUNDS: usize = 20;
/// Maximum duration of a fault in seconds, in a normal run and in a longer one.
const LONGEST: (usize, usize) = (2, 10);

/// For each kind of fault, the times until a write succeeded after it.
type Outcomes = BTreeMap<Fault, Vec<Duration>>;

#[test]
fn extended_no_acknowledged_write_is_lost_under_manager_faults() {
    let rounds = match std::env::var("SWARMR_TEST_FAULTS") {
        Ok(text) => text.parse().expect("SWARMR_TEST_FAULTS is a number"),
        Err(_) => ROUNDS,
    };
    let (random, seed) = Random::seeded().unwrap();
    println!("{rounds} rounds, SWARMR_TEST_SEED={seed}");
    let cluster = TestCluster::new().unwrap();
    let clients = Clients::new(&cluster).unwrap();
    let mut injector = FaultInjector {
        cluster: &cluster,
        clients: &clients,
        random,
        longest: if rounds > ROUNDS {
            LONGEST.1
        } else {
            LONGEST.0
        },
    };
    let mut remaining = Vec::new();
    let mut outcomes = Outcomes::new();
    let result = thread::scope(|scope| {
        for manager in 0..MANAGERS {
            let clients = &clients;
            scope.spawn(move || clients.write(manager));
            scope.spawn(move || clients.read(manager));
        }
        let result = (0..rounds).try_for_each(|round| {
            let fault = next_fault(&mut remaining, &mut injector.random);
            let outcome = run_round(&mut injector, fault)
                .with_context(|| format!("round {round}, {}, seed {seed}", fault.name()))?;
            outcomes.entry(fault).or_default().push(outcome);
            anyhow::Ok(())
        });
        clients.stop();
        result
    });
    print_recovery_times(&outcomes);
    result.unwrap();
    cluster.check_no_panics().unwrap();
    let never: Vec<Fault> = Fault::ALL
        .into_iter()
        .filter(|fault| !outcomes.contains_key(fault))
        .collect();
    assert!(
        never.is_empty() || rounds < Fault::ALL.len(),
        "never happened: {never:?}"
    );
}

/// Picks the next fault. Every kind occurs once, in random order, before any repeats.
fn next_fault(remaining: &mut Vec<Fault>, random: &mut Random) -> Fault {
    if remaining.is_empty() {
        remaining.extend(Fault::ALL);
    }
    remaining.swap_remove(random.below(remaining.len()))
}

/// Injects one fault and checks that the cluster recovers. Returns the time until a write
/// succeeded.
fn run_round(injector: &mut FaultInjector<'_>, fault: Fault) -> Result<Duration> {
    injector.inject_and_repair(fault)?;
    let outcome = injector.clients.next_write()?;
    injector.cluster.wait_until_stable()?;
    injector.cluster.wait_for_tasks()?;
    injector.clients.verify(injector.cluster)?;
    Ok(outcome)
}

/// Prints the recovery times for each kind of fault.
fn print_recovery_times(outcomes: &Outcomes) {
    println!(
        "{:<30}{:>6}   until a write was accepted: median, longest",
        "fault", "times"
    );
    for (fault, times) in outcomes {
        let mut seconds: Vec<f64> = times.iter().map(Duration::as_secs_f64).collect();
        seconds.sort_by(f64::total_cmp);
        let median = seconds[seconds.len() / 2];
        let longest = seconds[seconds.len() - 1];
        println!(
            "{:<30}{:>6}   {median:.2} s, {longest:.2} s",
            fault.name(),
            times.len()
        );
    }
}
