//! Injects disk faults and checks that the member keeps everything that it acknowledged.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::history::{DIR, FAULTS, History, ID, Step, dir};
use super::member::{Member, RecoveredState};
use crate::disk::{Damage, Fate, SimDisk, Unsynced, Volume};
use crate::error::StartError;
use crate::seal::Sealing;

/// With up to this many unsynced changes, every subset is tried. With more, a sample of the same
/// size is.
const MAX_EXHAUSTIVE_UNSYNCED: usize = 4;

/// Number of corruptions tried per history.
const CORRUPTIONS_PER_HISTORY: usize = 40;

/// Event counts by name.
#[derive(Debug, Default)]
pub(super) struct Tally(BTreeMap<String, u64>);

impl Tally {
    fn count(&mut self, what: impl Into<String>) {
        *self.0.entry(what.into()).or_default() += 1;
    }

    pub(super) fn add(&mut self, other: Self) {
        for (what, times) in other.0 {
            *self.0.entry(what).or_default() += times;
        }
    }

    /// Asserts that each kind of event occurred, so that the test is not vacuous.
    pub(super) fn expect(&self, kinds: &[&str]) {
        println!("{:#?}", self.0);
        for kind in kinds {
            assert!(self.0.contains_key(*kind), "{kind} never happened");
        }
    }
}

/// Starts a member on `disk` and checks that it has everything that it acknowledged.
async fn start(
    history: &History,
    disk: &SimDisk,
    operations: u64,
    cause: &dyn Debug,
) -> RecoveredState {
    let found = async {
        let opened = Member::open(&dir(disk), ID, history.sealing.as_ref()).await;
        let mut member = opened.map_err(|error| format!("it does not start: {error}"))?;
        let found = member
            .read_state()
            .await
            .map_err(|error| error.to_string())?;
        member.stop().await;
        history.verify(&found, operations).map(|()| found)
    };
    let found = found.await;
    found.unwrap_or_else(|reason| panic!("after {operations} operations, {cause:?}: {reason}"))
}

/// Cuts the power after each disk operation of a history, with various outcomes.
pub(super) async fn cut_power_everywhere(history: History, mut random: StdRng) -> Tally {
    assert_eq!(history.failure, None);
    let mut tally = Tally::default();
    let mut seen = HashSet::new();
    for (operations, volume) in (1..).zip(&history.disk_states) {
        for fates in fates(volume, &mut random) {
            let left = volume.cut(&fates);
            if !seen.insert(key(&history, &left, operations)) {
                continue;
            }
            tally.count("power cut");
            for (change, outcome) in volume.unsynced().into_iter().zip(&fates) {
                match (outcome, change) {
                    (Fate::Kept, _) => {}
                    (Fate::Torn(_), _) => tally.count("torn sector"),
                    (Fate::Lost, Unsynced::Sector { .. }) => tally.count("lost sector"),
                    (Fate::Lost, Unsynced::Length) => tally.count("lost length"),
                    (Fate::Lost, Unsynced::Name) => tally.count("lost name"),
                }
            }
            let disk = SimDisk::holding(left);
            let is_cut_again = random.random_range(0..64) == 0;
            if is_cut_again {
                disk.record();
            }
            start(&history, &disk, operations, &fates).await;
            for volume in disk.take_history() {
                tally.count("power cut while starting");
                let again = volume.draw(|below| random.random_range(0..below));
                let disk = SimDisk::holding(volume.cut(&again));
                start(&history, &disk, operations, &(&fates, &again)).await;
            }
        }
        end_process(&history, volume, operations).await;
        tally.count("end of the process");
    }
    tally
}

/// After a process crash, the next process reads the unsynced data. It may report that data to
/// other members, so the data must survive a later power cut.
async fn end_process(history: &History, volume: &Volume, operations: u64) {
    let disk = SimDisk::holding(volume.clone());
    let before_cut = start(history, &disk, operations, &"the process ended").await;
    let disk = SimDisk::holding(disk.volume().cut(&[]));
    let kept = start(
        history,
        &disk,
        operations,
        &"the process ended, and then the power",
    )
    .await;
    assert_eq!(
        (&kept.log, &kept.snapshot),
        (&before_cut.log, &before_cut.snapshot)
    );
}

fn fates(volume: &Volume, random: &mut StdRng) -> Vec<Vec<Fate>> {
    let unsynced = volume.unsynced();
    let subset = |kept: usize| -> Vec<Fate> {
        let bits = (0..unsynced.len()).map(|at| kept.rotate_right(at as u32) & 1);
        bits.map(|bit| [Fate::Lost, Fate::Kept][bit]).collect()
    };
    let mut outcomes: Vec<_> = if unsynced.len() <= MAX_EXHAUSTIVE_UNSYNCED {
        (0..1 << unsynced.len()).map(subset).collect()
    } else {
        let generated =
            (2..1 << MAX_EXHAUSTIVE_UNSYNCED).map(|_| subset(random.random_range(0..usize::MAX)));
        [subset(0), subset(usize::MAX)]
            .into_iter()
            .chain(generated)
            .collect()
    };
    if let Some(Unsynced::Sector { bytes }) = unsynced.last() {
        let mut torn = subset(usize::MAX);
        torn.pop();
        torn.push(Fate::Torn(random.random_range(0..*bytes)));
        outcomes.push(torn);
    }
    outcomes
}

/// Returns a key that deduplicates disks with the same content and the same acknowledged state.
fn key(history: &History, volume: &Volume, operations: u64) -> (u64, usize, usize) {
    let mut hasher = DefaultHasher::new();
    volume.hash(&mut hasher);
    let acknowledged = history.log.acknowledged(operations);
    (
        hasher.finish(),
        acknowledged,
        history.snapshot.acknowledged(operations),
    )
}

/// Runs `steps` with each kind of I/O error injected, then restarts the member and checks it.
pub(super) async fn inject_io_errors(
    steps: Vec<Step>,
    sealing: Option<Sealing>,
    mut random: StdRng,
) -> Tally {
    let mut tally = Tally::default();
    for fault in FAULTS {
        let disk = SimDisk::default();
        disk.fail(random.random_range(0..150), fault);
        let history = History::execute(&disk, sealing.clone(), &steps).await;
        if disk.fired(fault) == 0 {
            continue;
        }
        tally.count(format!("{fault:?}"));
        let operations = disk.operations();
        let left = disk.end_process();
        for _ in 0..3 {
            let outcomes = left.volume().draw(|below| random.random_range(0..below));
            let disk = SimDisk::holding(left.volume().cut(&outcomes));
            start(&history, &disk, operations, &(fault, outcomes)).await;
        }
        start(&history, &left, operations, &fault).await;
    }
    tally
}

/// Corrupts durable data, and checks that this is either detected or harmless.
pub(super) async fn inject_corruption(history: History, mut random: StdRng) -> Tally {
    let mut tally = Tally::default();
    let end = history.disk_states.len() as u64;
    let settled = history.disk_states.last().expect("it has done something");
    let settled = settled.cut(&vec![Fate::Kept; settled.unsynced().len()]);
    let expected = start(
        &history,
        &SimDisk::holding(settled.clone()),
        end,
        &"at the end",
    )
    .await;
    let mut files = settled.files();
    files.retain(|_, bytes| !bytes.is_empty());
    let files: Vec<_> = files.into_iter().collect();
    let newest = files.iter().rfind(|(path, _)| path.starts_with(log_dir()));
    let newest = newest.map(|(path, _)| path);
    for _ in 0..CORRUPTIONS_PER_HISTORY {
        let (path, bytes) = &files[random.random_range(0..files.len())];
        let damage = random_damage(bytes.len() as u64, &mut random);
        let mut damaged = settled.clone();
        if !damaged.damage(path, damage) {
            continue;
        }
        let disk = SimDisk::holding(damaged);
        let opened = Member::open(&dir(&disk), ID, history.sealing.as_ref()).await;
        let cause = format!("{damage:?} of {}", path.display());
        let mut member = match opened {
            Ok(member) => member,
            Err(error) => {
                assert_names_location(&error, path, damage, &cause);
                tally.count(format!("{} refused", kind(damage)));
                continue;
            }
        };
        let found = member.read_state().await.unwrap();
        member.stop().await;
        tally.count("harmless damage");
        assert!(
            history.snapshot.all().any(|known| *known == found.snapshot),
            "{cause}"
        );
        let could_be_a_power_cut = newest == Some(path) && kind(damage) != "flip";
        if could_be_a_power_cut {
            // A missing tail of the newest segment cannot be detected.
            let written = |entry| history.written.contains(entry);
            assert!(found.log.entries.iter().all(written), "{cause}");
        } else {
            assert_eq!(found.log, expected.log, "{cause}");
        }
    }
    tally
}

fn log_dir() -> String {
    format!("{DIR}/log")
}

fn random_damage(length: u64, random: &mut StdRng) -> Damage {
    let offset = random.random_range(0..length);
    match random.random_range(0..4) {
        0 => Damage::End { offset },
        1 => {
            let length = [512, 4096][random.random_range(0..2)];
            let offset = offset / length * length;
            Damage::Zeros { offset, length }
        }
        _ => Damage::Flip {
            offset,
            bit: random.random_range(0..8),
        },
    }
}

const fn kind(damage: Damage) -> &'static str {
    match damage {
        Damage::Flip { .. } => "flip",
        Damage::Zeros { .. } => "zeros",
        Damage::End { .. } => "end",
    }
}

/// Asserts that the error names the location of the damage.
fn assert_names_location(error: &StartError, path: &Path, damage: Damage, cause: &str) {
    match error {
        StartError::Damaged { file, offset, .. } => {
            if let Damage::Flip {
                offset: flipped, ..
            } = damage
            {
                assert_eq!(
                    (&**file, *offset <= flipped),
                    (path, true),
                    "{cause}: {error}"
                );
            }
            assert!(file.starts_with(DIR), "{cause}: {error}");
        }
        StartError::Format { .. } | StartError::WrongMember { .. } => {
            assert!(path.ends_with("FORMAT"), "{cause}: {error}");
        }
        _ => panic!("{cause}: {error}"),
    }
}
