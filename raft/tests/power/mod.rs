//! Tests a member's storage against power cuts, I/O errors and corruption. The member must either
//! keep everything that it acknowledged or refuse to start.
//!
//! `SWARMR_TEST_POWER_CUTS` sets the number of random histories, and `PROPTEST_RNG_SEED` selects
//! them.

mod check;
mod durability;
mod history;
mod member;
mod recovery;

use rand::SeedableRng as _;
use rand::rngs::StdRng;

use self::check::Tally;
use self::history::{History, Step};
use crate::disk::SimDisk;
use crate::seal::{Former, Seal, Sealing};
use crate::sim::runner::env_number;
use crate::sim::steps;

/// The steps of one history, and the seed for its random choices.
struct HistoryScript {
    seed: u64,
    steps: Vec<Step>,
}

impl HistoryScript {
    /// Returns the encryption settings. Every second history is encrypted.
    fn sealing(&self) -> Option<Sealing> {
        self.seed.is_multiple_of(2).then(|| Sealing {
            seal: Seal::new(&[1; Seal::KEY_BYTES]),
            former: Former::Nothing,
        })
    }

    fn random(&self) -> StdRng {
        StdRng::seed_from_u64(self.seed)
    }

    /// Runs the steps on a disk without faults.
    async fn execute(&self) -> History {
        History::execute(&SimDisk::default(), self.sealing(), &self.steps).await
    }
}

/// Returns scripted histories that are sensitive to ordering, followed by random ones.
fn scripts() -> Vec<HistoryScript> {
    let seed: u64 = env_number("PROPTEST_RNG_SEED").unwrap_or_else(rand::random);
    let count: u64 = env_number("SWARMR_TEST_POWER_CUTS").unwrap_or(50);
    println!("runs of PROPTEST_RNG_SEED={seed}");
    let append = |count, bytes| Step::Append { count, bytes };
    let build = |behind| Step::Snapshot { bytes: 900, behind };
    let install = |ahead| Step::Install { bytes: 900, ahead };
    let written = [
        // Every write starts a segment, and every snapshot deletes some.
        vec![
            append(1, 1300),
            append(1, 1300),
            Step::Commit,
            build(0),
            append(2, 1300),
            Step::Commit,
            build(1),
            append(1, 1300),
        ],
        // The truncated entries are in a closed segment.
        vec![
            append(3, 500),
            append(3, 10),
            Step::Truncate(5),
            append(1, 10),
            Step::Commit,
            build(0),
            Step::Restart,
        ],
        // A leader's snapshot replaces a log with a different tail.
        vec![
            append(2, 10),
            Step::Commit,
            append(4, 10),
            install(2),
            append(1, 10),
            install(1),
            Step::Restart,
            append(1, 10),
        ],
    ];
    let written = written.into_iter().map(|mut steps| {
        steps.insert(0, Step::Vote);
        steps
    });
    let generated = (0..count).map(|number| {
        let mut random = StdRng::seed_from_u64(seed.wrapping_add(number));
        history::random_steps(&mut random)
    });
    (seed..)
        .zip(written.chain(generated))
        .map(|(seed, steps)| HistoryScript { seed, steps })
        .collect()
}

/// Runs `work` on every history and sums the counts.
fn for_each_history<F>(work: impl Fn(HistoryScript) -> F) -> Tally
where
    F: Future<Output = Tally> + 'static,
{
    let mut tally = Tally::default();
    for script in scripts() {
        println!("{}: {:?}", script.seed, script.steps);
        let done = steps::run(script.seed, work(script));
        tally.add(done.expect("it ends"));
    }
    tally
}

#[test]
fn power_cut_loses_no_acknowledged_write() {
    let tally = for_each_history(|script| async move {
        let history = script.execute().await;
        check::cut_power_everywhere(history, script.random()).await
    });
    tally.expect(&[
        "power cut",
        "torn sector",
        "lost sector",
        "lost length",
        "lost name",
        "power cut while starting",
        "end of the process",
    ]);
}

#[test]
fn disk_error_never_acknowledges_a_lost_write() {
    let tally = for_each_history(|script| async move {
        let sealing = script.sealing();
        let random = script.random();
        check::inject_io_errors(script.steps, sealing, random).await
    });
    tally.expect(&["Write", "ShortWrite", "Full", "Sync"]);
}

#[test]
fn corruption_is_reported_with_its_location_or_harmless() {
    let tally = for_each_history(|script| async move {
        let history = script.execute().await;
        check::inject_corruption(history, script.random()).await
    });
    tally.expect(&[
        "flip refused",
        "zeros refused",
        "end refused",
        "harmless damage",
    ]);
}
