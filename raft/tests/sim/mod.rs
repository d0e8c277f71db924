//! Deterministic simulation of whole clusters. Each runs on one thread in virtual time, with all
//! randomness derived from one seed.
//!
//! The crate's real code runs: log, snapshots, consensus, proposals, membership and reads. Only its
//! environment is simulated: threads and the clock (`steps`, `runtime`), the network, and the disk
//! ([`SimDisk`](crate::disk::SimDisk)).
//!
//! - `scenario` runs one history: `faults` are injected while `clients` work, and then the cluster
//!   must recover; `schedule` sets their pace; `admin` replaces disks;
//! - `cluster` has the hosts, which crash and restart with what their disks kept; `registers` is
//!   the replicated state machine;
//! - `observer` receives all events and checks them against the `invariants`;
//! - `runner` runs many histories and prints a summary;
//! - `directed_tests` are scripted histories for cases that rarely occur by chance; `latency`,
//!   `quiescence`, `disk_space` and `lost_disks` are those for adaptive timing, idle groups,
//!   compaction and replaced disks.

mod admin;
mod clients;
mod cluster;
mod directed_tests;
mod disk_space;
mod faults;
mod invariants;
mod latency;
mod lost_disks;
mod network;
mod observer;
mod quiescence;
mod registers;
pub(crate) mod runner;
pub(crate) mod runtime;
mod scenario;
mod schedule;
pub(crate) mod steps;

use self::observer::TraceLines;

#[test]
fn invariants_hold_under_faults_and_cluster_recovers() {
    runner::simulate(1_000);
}

#[test]
fn simulation_is_deterministic_per_seed() {
    for seed in [1, 2, 3, 5, 8] {
        let run_traced = || {
            let lines = TraceLines::default();
            let report = scenario::simulate(seed, Some(lines.clone())).unwrap();
            let lines = lines.lock().unwrap().clone();
            (lines, report)
        };
        let (one, first) = run_traced();
        let (other, second) = run_traced();
        for (number, (one, other)) in one.iter().zip(&other).enumerate() {
            assert_eq!(one, other, "seed {seed}, line {number}");
        }
        assert_eq!(first, second, "seed {seed}");
    }
}
