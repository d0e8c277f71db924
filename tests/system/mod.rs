//! The test of the whole system: random sequences of commands and faults on real daemons, checked against
//! a model of what a user may expect. `docs/design/testing.md` describes its invariants and variables.

mod builds;
mod cluster;
mod disks;
mod engine;
mod idle;
mod invariants;
mod lineage;
mod model;
mod network;
mod operations;
mod overlap;
mod protection;
mod release;
mod run;
mod sharing;
mod shrink;
mod step;
mod upgrades;
mod workload;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use testhosts::tool;

use self::cluster::Cluster;
use self::engine::Engine;
use self::model::Violation;
use self::run::Run;
use self::shrink::shrink;
use self::step::{Action, Step, generate, parse_script, script};
use crate::cluster::helpers::WAIT_LIMIT;

const STEPS: usize = 30;

#[test]
fn random_sequences_keep_their_data_on_the_fake_engine() {
    Harness::new(Engine::Fake).run_seeds(4, 4);
}

#[test]
fn a_manager_on_a_full_disk_stops_services_and_then_recovers() {
    let harness = Harness::new(Engine::Fake);
    let script = "Deploy Service; FullStateDisk h1; Observe; Restart h1; Observe; Stop Service; Settle; \
                  Deploy Service";
    assert!(harness.passes("the script", &parse_script(script).unwrap()));
    let successes = harness.successes.into_inner().unwrap();
    assert_eq!(successes.get(&Action::Stop), Some(&1));
    assert_eq!(successes.get(&Action::Deploy), Some(&2));
}

#[test]
fn managers_keep_their_writes_while_one_disk_at_a_time_is_replaced() {
    let script = "Deploy Service; PromoteAll; SaveDisks; Kill h3; WriteConfig h1; LoseLog h2; Kill h1; \
                  Restart h3; Restart h2; Settle; WriteConfig h2; PutDiskBack h1; Cut h2; WriteConfig h1; \
                  TruncateLog h3; RunClone";
    assert!(Harness::new(Engine::Fake).passes("the script", &parse_script(script).unwrap()));
}

#[test]
fn nodes_follow_managers_that_were_put_back_and_keep_their_data() {
    let script = "Deploy Service; WriteConfig h1; RunClone; SaveDisks; Restart h1; Settle; Restart h1; Settle; \
                  Move Service h2; Move Service h3; WriteConfig h1; PutMajorityBack; Settle; PromoteAll; \
                  SaveDisks; WriteConfig h3; Update Service; PutMajorityBack; WriteConfig h1";
    assert!(Harness::new(Engine::Fake).passes("the script", &parse_script(script).unwrap()));
}

#[test]
fn a_routed_service_answers_throughout_good_and_bad_releases() {
    let harness = Harness::new(Engine::Fake);
    let scripts = [
        "ShipMissingImage; ShipSlowPull; ShipTwoBad",
        "ShipSlowStart; ShipWrongPort; ShipFailingMigration",
        "ShipCrash; ShipGood; ShipMoved",
    ];
    thread::scope(|scope| {
        for script in scripts {
            let harness = &harness;
            scope.spawn(move || assert!(harness.passes(script, &parse_script(script).unwrap())));
        }
    });
}

#[test]
fn extended_a_worker_that_crashes_late_fails_its_release() {
    let steps = parse_script("ShipCrashingWorker").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn extended_a_route_answers_while_its_service_is_renamed() {
    let steps = parse_script("ShipRenamed; ShipGood").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn extended_a_route_answers_while_it_moves_to_another_service() {
    let steps = parse_script("ShipHandedOver; ShipGood").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn extended_a_clean_exit_or_an_indirect_migration_fails_a_release() {
    let steps = parse_script("ShipCleanExit; ShipFailingChain").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn extended_a_slow_one_shot_service_fails_its_release() {
    let steps = parse_script("ShipFailingOneShot").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn extended_replicas_and_renamed_services_see_the_same_files() {
    let steps = parse_script("DeployShared; RenameWriter; RestoreShared h2").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn extended_a_backup_and_its_restore_repeat_no_seeder() {
    let steps = parse_script("RestoreSeeded").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn extended_a_replica_is_updated_beside_an_emptied_volume() {
    let steps = parse_script("EmptySibling").unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

#[test]
fn overlapping_and_interrupted_commands_leave_one_release() {
    check_overlaps(Engine::Fake);
}

fn check_overlaps(engine: Engine) {
    let harness = Harness::new(engine);
    let script = "ShipWithoutBuild; ShipTogether; ShipInterrupted; ShipAndSupersede; ShipAndRollBack; \
                  ShipBothStacks; ShipAndRotate; ShipInterrupted";
    assert!(harness.passes("the script", &parse_script(script).unwrap()));
}

#[test]
fn extended_promoted_replicas_hold_the_rows_before_their_time() {
    check_failovers(Engine::Fake);
}

#[test]
fn extended_restored_backups_hold_the_rows_before_their_time() {
    check_restores(Engine::Fake);
}

#[test]
fn extended_restores_follow_the_lineage_and_retention_spares_good_backups() {
    let harness = Harness::new(Engine::Fake);
    thread::scope(|scope| {
        for script in ["WrongClock; SecondCluster", "ReusedName; DamagedRepository"] {
            let harness = &harness;
            scope.spawn(move || assert!(harness.passes(script, &parse_script(script).unwrap())));
        }
    });
}

#[test]
fn extended_built_stack_serves_what_its_history_says() {
    check_builds(Engine::Fake);
}

#[test]
fn extended_upgrades_and_their_rollback_keep_data_that_is_being_copied() {
    let harness = Harness::new(Engine::Fake);
    let script = "InstallPrograms; Deploy Service; Deploy Claim; SyncReplica Claim; Grow Service; Grow Claim; \
                  MoveDetached Service h2; Upgrade; Settle; Grow Claim; BackUpSlowly Claim; \
                  MoveDetached Service h3; RollBackUpgrade";
    assert!(harness.passes("the script", &parse_script(script).unwrap()));
    let successes = harness.successes.into_inner().unwrap();
    assert_eq!(successes.get(&Action::Upgrade), Some(&1));
    assert_eq!(successes.get(&Action::RollBackUpgrade), Some(&1));
}

/// Rolls back past failures, and to an image that has outlived a newer build, a prune and its builder's drain.
fn check_builds(engine: Engine) {
    let harness = Harness::new(engine);
    let script = "BuildTwice; BuildFailing; BuildCrashing; BuildGood; RollBackStack; BuildGood; PruneImages; \
                  Restart h1; Drain h1; Drain h2; Settle; RollBackStack; BuildCrashing; RollBackStack";
    assert!(harness.passes("the script", &parse_script(script).unwrap()));
    let successes = harness.successes.into_inner().unwrap();
    assert_eq!(successes.get(&Action::BuildGood), Some(&2));
    assert_eq!(successes.get(&Action::RollBackStack), Some(&3));
}

/// Fails over from a live node, from a lost one, and from a recreated volume.
fn check_failovers(engine: Engine) {
    let harness = Harness::new(engine);
    let script = "Deploy Claim; Move Claim h2; SyncReplica Claim; Grow Claim; SyncReplica Claim; LoseSource Claim; \
                  FailOver Claim; Settle; SyncReplica Claim; Update Claim; FailOverForced Claim; Settle; \
                  MoveForced Claim h3; SyncReplica Claim; Stop Claim; RecreateOnEngine Claim h3; \
                  FailOverForced Claim; Deploy Claim";
    assert!(harness.passes("the script", &parse_script(script).unwrap()));
    let successes = harness.successes.into_inner().unwrap();
    assert_eq!(successes.get(&Action::FailOver), Some(&1));
    assert_eq!(successes.get(&Action::FailOverForced), Some(&2));
}

#[test]
fn a_sync_right_after_a_restore_of_the_cluster_takes_a_new_snapshot() {
    // The lost syncs have later log indexes than the first one after the restore.
    let lost = "SyncReplica Service; ".repeat(6);
    let script = format!(
        "Deploy Service; SyncReplica Service; BackUpCluster; {lost}RestoreCluster; SyncReplica Service; \
         Settle; SyncReplica Service"
    );
    let steps = parse_script(&script).unwrap();
    assert!(Harness::new(Engine::Fake).passes("the script", &steps));
}

fn check_restores(engine: Engine) {
    let harness = Harness::new(engine);
    let script = "Deploy Stack; RunBackup Stack; Grow Stack; Move Stack h2; RunBackup Stack; Update Stack; \
                  RestoreBackup Stack; RestoreFirstBackup Stack";
    assert!(harness.passes("the script", &parse_script(script).unwrap()));
    let successes = harness.successes.into_inner().unwrap();
    assert_eq!(successes.get(&Action::RestoreBackup), Some(&1));
    assert_eq!(successes.get(&Action::RestoreFirstBackup), Some(&1));
}

/// Each step after `Idle` meets a paused task, which a connection must wake afterwards.
fn check_idle_pauses(engine: Engine) {
    let harness = Harness::new(engine);
    let script = "Deploy Service; Idle Service; Move Service h2; Idle Service; SyncReplica Service; \
                  Idle Service; BackUpPaused Service; Idle Service; Restore Service; Idle Service; \
                  Update Service; Idle Service; Restart h2; Settle; Idle Service; Drain h2; Settle; \
                  Idle Service; Stop Service; Deploy Service";
    assert!(harness.passes("the script", &parse_script(script).unwrap()));
    let successes = harness.successes.into_inner().unwrap();
    for action in [
        Action::Move,
        Action::SyncReplica,
        Action::BackUpPaused,
        Action::Restore,
        Action::Update,
        Action::Drain,
        Action::Stop,
    ] {
        assert_eq!(successes.get(&action), Some(&1), "{action:?}");
    }
}

mod real {
    use super::{
        Action, Engine, Harness, check_builds, check_failovers, check_restores, parse_script,
    };

    #[test]
    fn extended_every_node_serves_after_faults_of_the_network() {
        let harness = Harness::new(Engine::Docker);
        let script = "Serve; Freeze h1; Freeze h2; Observe; Settle; Disconnect h2; Disconnect h3; Settle; \
                      CutAll; Settle; CutOneWay h1; CutBack h2; Observe; Settle; Cut h2; Observe; Settle; \
                      Narrow h3; Observe; ExpectService";
        assert!(harness.passes("the script", &parse_script(script).unwrap()));
        let successes = harness.successes.into_inner().unwrap();
        assert!(successes.contains_key(&Action::Freeze));
    }

    #[test]
    fn extended_every_node_serves_after_its_bridge_is_damaged() {
        let harness = Harness::new(Engine::Docker);
        // Two of the three hosts have a task on the bridge.
        let script = "Serve; FlushAddresses h2; ExpectService; DeleteBridge h1; ExpectService; \
                      DeleteBridge h2; DeleteBridge h3; ExpectService; FlushRoutes h1; ExpectService";
        assert!(harness.passes("the script", &parse_script(script).unwrap()));
        let successes = harness.successes.into_inner().unwrap();
        assert_eq!(successes.get(&Action::FlushAddresses), Some(&1));
        assert_eq!(successes.get(&Action::DeleteBridge), Some(&3));
    }

    #[test]
    fn extended_every_node_serves_after_its_firewall_is_flushed() {
        let harness = Harness::new(Engine::Docker);
        let script = "Serve; FlushFirewall h2; ExpectService; Kill h3; FlushFirewall h3; Settle";
        assert!(harness.passes("the script", &parse_script(script).unwrap()));
        let successes = harness.successes.into_inner().unwrap();
        assert_eq!(successes.get(&Action::FlushFirewall), Some(&2));
    }

    #[test]
    fn extended_a_route_answers_while_its_service_is_renamed_or_replaced() {
        let steps = parse_script("ShipRenamed; ShipHandedOver").unwrap();
        assert!(Harness::new(Engine::Docker).passes("the script", &steps));
    }

    #[test]
    fn extended_a_route_answers_while_its_network_and_port_change() {
        let steps = parse_script("ShipMoved").unwrap();
        assert!(Harness::new(Engine::Docker).passes("the script", &steps));
    }

    #[test]
    fn extended_overlapping_commands_leave_one_release() {
        super::check_overlaps(Engine::Docker);
    }

    #[test]
    fn extended_builds_serve_what_their_history_says() {
        check_builds(Engine::Docker);
    }

    #[test]
    fn extended_promoted_replicas_hold_the_rows_of_postgresql() {
        check_failovers(Engine::Docker);
    }

    #[test]
    fn extended_restored_backups_hold_the_rows_of_postgresql() {
        check_restores(Engine::Docker);
    }

    #[test]
    fn extended_a_paused_postgresql_keeps_its_rows() {
        super::check_idle_pauses(Engine::Docker);
    }

    #[test]
    fn extended_random_sequences_keep_the_rows_of_postgresql() {
        Harness::new(Engine::Docker).run_seeds(2, 2);
    }
}

struct Harness {
    engine: Engine,
    swarmr: PathBuf,
    kubectl: PathBuf,
    /// How often the commands of each action have succeeded, which shows what a run has covered.
    successes: Mutex<BTreeMap<Action, u32>>,
}

struct Failure {
    /// `None` if the test itself could not go on.
    violation: Option<Violation>,
    summary: String,
    details: String,
}

impl Harness {
    fn new(engine: Engine) -> Self {
        Self {
            engine,
            swarmr: variable("SWARMR_TEST_BINARY", env!("CARGO_BIN_EXE_swarmr").into()),
            kubectl: tool("kubectl").unwrap(),
            successes: Mutex::default(),
        }
    }

    /// Runs `sequences` seeds, `parallel` of them at a time, unless the environment has other numbers.
    fn run_seeds(&self, sequences: u64, parallel: usize) {
        if let Ok(text) = std::env::var("SWARMR_TEST_SCRIPT") {
            assert!(self.passes("the script", &parse_script(&text).unwrap()));
            return;
        }
        let first: u64 = variable("SWARMR_TEST_SEED", 1);
        let sequences = variable("SWARMR_TEST_SEQUENCES", sequences);
        let next = AtomicU64::new(first);
        let began = Instant::now();
        let run_some = || {
            let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            seeds
                .take_while(|seed| *seed < first + sequences)
                .filter(|seed| {
                    !self.passes(
                        &format!("seed {seed}"),
                        &generate(*seed, STEPS, self.engine),
                    )
                })
                .collect::<Vec<u64>>()
        };
        let failed: Vec<u64> = thread::scope(|scope| {
            let threads: Vec<_> = (0..variable("SWARMR_TEST_PARALLEL", parallel))
                .map(|_| scope.spawn(run_some))
                .collect();
            threads
                .into_iter()
                .flat_map(|thread| thread.join().unwrap())
                .collect()
        });
        let rate = sequences as f64 * 60.0 / began.elapsed().as_secs_f64();
        println!("{sequences} sequences of {STEPS} steps, {rate:.1} per minute");
        println!("successful commands: {:?}", self.successes.lock().unwrap());
        assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    }

    /// Runs a sequence. If it fails, prints why, and a shorter script that fails in the same way.
    fn passes(&self, name: &str, steps: &[Step]) -> bool {
        let Some(failure) = self.run(steps) else {
            println!("{name} passed");
            return true;
        };
        println!("{name} failed: {}\n{}", failure.summary, failure.details);
        let deadline =
            Instant::now() + Duration::from_secs(variable("SWARMR_TEST_SHRINK_SECONDS", 90));
        let fails = |steps: &[Step]| {
            self.run(steps)
                .is_some_and(|it| it.violation == failure.violation)
        };
        let shortest = script(&shrink(steps, deadline, fails));
        println!("{name} shrinks to SWARMR_TEST_SCRIPT='{shortest}'");
        false
    }

    fn run(&self, steps: &[Step]) -> Option<Failure> {
        let mut details = String::new();
        let mut run_steps = || -> Result<()> {
            let mut run = Run::new(Cluster::start(&self.swarmr, self.engine, &self.kubectl)?)?;
            run.run_steps(steps)
                .inspect_err(|_| details = describe(&run))?;
            // A test may still fail because a command that it counts on did not succeed.
            println!("{}", run.transcript);
            let mut successes = self.successes.lock().unwrap();
            for action in run.effective {
                *successes.entry(action).or_default() += 1;
            }
            Ok(())
        };
        let error = run_steps().err()?;
        Some(Failure {
            violation: error.downcast_ref().copied(),
            summary: format!("{error:#}"),
            details,
        })
    }
}

fn describe(run: &Run) -> String {
    let script = "swarmr volume ls; swarmr volume ls --deleted; swarmr status; swarmr service ls -q | xargs -r swarmr service ps --no-trunc";
    let state = run
        .cluster
        .run(script, WAIT_LIMIT / 6)
        .map(|it| it.stdout)
        .unwrap_or_default();
    let logs: String = run.cluster.hosts.iter().map(|host| host.logs(12)).collect();
    format!("{}{state}{logs}", run.transcript)
}

fn variable<T: FromStr>(name: &str, default: T) -> T {
    match std::env::var(name) {
        Ok(text) => text
            .parse()
            .ok()
            .unwrap_or_else(|| panic!("{name} has the invalid value {text:?}")),
        Err(_) => default,
    }
}
