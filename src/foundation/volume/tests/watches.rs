//! Snapshots whose pause visits only what may have changed.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use swarmr_volume::sync::{Mirror, MirrorOptions, Preparation};
use swarmr_volume::{Error, Result};

use crate::copies::{SETTLE, change};
use crate::disk::{Disk, FILE_SYSTEMS};
use crate::tree::{assert_equal, listing, write_at};

const WATCHED: MirrorOptions = MirrorOptions {
    is_lasting: false,
    watched_entries_min: 0,
};
const FILES: usize = 1000;

struct Snapshot {
    from: PathBuf,
    to: PathBuf,
    mirror: Mirror,
}

impl Snapshot {
    fn new(disk: &Disk, name: &str) -> Self {
        Self {
            from: disk.directory(name),
            to: disk.directory(&format!("{name}-copy")),
            mirror: Mirror::new(1),
        }
    }

    fn of_old_files(disk: &Disk) -> Self {
        let snapshot = Self::new(disk, "data");
        fs::create_dir_all(snapshot.at("a/b")).unwrap();
        fs::write(snapshot.at("a/b/file"), "old").unwrap();
        for number in 0..FILES {
            fs::write(snapshot.at(&number.to_string()), "old").unwrap();
        }
        disk.flush();
        thread::sleep(SETTLE);
        snapshot
    }

    fn at(&self, name: &str) -> PathBuf {
        self.from.join(name)
    }

    /// Calls `meanwhile` between the steps of the copy.
    fn prepare(&mut self, mut meanwhile: impl FnMut(&Path)) -> Preparation {
        let mut proceed = || {
            meanwhile(&self.from);
            Ok(())
        };
        let preparation = self
            .mirror
            .prepare(&self.from, &self.to, WATCHED, &mut proceed);
        self.mirror
            .catch_up(&self.from, &self.to, &mut proceed)
            .unwrap();
        preparation.unwrap()
    }

    /// Returns the number of steps.
    fn pause(&mut self) -> usize {
        let mut steps = 0;
        let mut proceed = || {
            steps += 1;
            Ok(())
        };
        self.mirror
            .finish(&self.from, &self.to, &mut proceed)
            .unwrap();
        self.mirror
            .check_unchanged(&self.from, &mut proceed)
            .unwrap();
        steps
    }

    fn verify(&mut self, preparation: Preparation) -> Result<()> {
        self.mirror.verify(&self.from, preparation, &mut || Ok(()))
    }
}

/// A process that has mapped a file, and closed its descriptors.
struct Mapper(Child);

impl Mapper {
    fn start(path: &Path) -> Self {
        const SCRIPT: &str = "import mmap, os, sys
pages = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0)
os.closerange(3, 64)
for line in sys.stdin.buffer:
    pages[:len(line) - 1] = line[:-1]
    print(flush=True)";
        let child = Command::new("python3")
            .args(["-c", SCRIPT])
            .arg(path)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut mapper = Self(child.unwrap());
        mapper.write("");
        mapper
    }

    fn write(&mut self, text: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{text}").unwrap();
        let mut output = BufReader::new(self.0.stdout.as_mut().unwrap());
        assert_eq!(output.read_line(&mut String::new()).unwrap(), 1);
    }
}

impl Drop for Mapper {
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}

fn on_each_file_system(check: impl Fn(&Disk) + Sync) {
    thread::scope(|scope| {
        for file_system in FILE_SYSTEMS {
            let thread = thread::Builder::new().name(file_system.to_owned());
            thread
                .spawn_scoped(scope, || check(&Disk::new(file_system)))
                .unwrap();
        }
    });
}

#[test]
fn the_pause_skips_unchanged_files_but_no_mapped_linked_or_moved_ones() {
    on_each_file_system(|disk| {
        let mut snapshot = Snapshot::of_old_files(disk);
        let mut early = Mapper::start(&snapshot.at("1"));
        fs::hard_link(snapshot.at("2"), disk.path("outside")).unwrap();
        let preparation = snapshot.prepare(|_| {});
        let mut late = Mapper::start(&snapshot.at("3"));
        early.write("new");
        late.write("new");
        write_at(&disk.path("outside"), 0, b"new");
        fs::hard_link(snapshot.at("4"), snapshot.at("link")).unwrap();
        write_at(&snapshot.at("link"), 0, b"new");
        fs::remove_file(snapshot.at("5")).unwrap();
        fs::rename(snapshot.at("a"), snapshot.at("moved")).unwrap();
        write_at(&snapshot.at("moved/b/file"), 0, b"new");
        let steps = snapshot.pause();
        assert!(steps < FILES, "{steps}");
        snapshot.verify(preparation).unwrap();
        assert_equal(&snapshot.from, &snapshot.to);
    });
}

#[test]
fn verification_accepts_later_changes_and_finds_unreported_ones() {
    let disk = Disk::new("ext4");
    let mut snapshot = Snapshot::of_old_files(&disk);
    let expected = listing(&snapshot.from);
    let preparation = snapshot.prepare(|_| {});
    snapshot.pause();
    write_at(&snapshot.at("1"), 0, b"new");
    fs::remove_file(snapshot.at("2")).unwrap();
    fs::rename(snapshot.at("a/b"), snapshot.at("moved")).unwrap();
    snapshot.verify(preparation).unwrap();
    assert_eq!(listing(&snapshot.to), expected);

    let preparation = snapshot.prepare(|_| {});
    for number in FILES - 50..FILES {
        let outside = disk.path(&number.to_string());
        fs::hard_link(snapshot.at(&number.to_string()), &outside).unwrap();
        write_at(&outside, 0, b"new");
    }
    snapshot.pause();
    assert!(matches!(
        snapshot.verify(preparation),
        Err(Error::Mismatch(_))
    ));
    snapshot.pause();
    assert_equal(&snapshot.from, &snapshot.to);
}

fn check_random_changes(disk: &Disk, seeds: u64) {
    let mut cases = Vec::new();
    for seed in 0..seeds {
        let mut rng = StdRng::seed_from_u64(seed);
        let snapshot = Snapshot::new(disk, &seed.to_string());
        for name in ["a/a", "b"] {
            fs::create_dir_all(snapshot.at(name)).unwrap();
            fs::write(snapshot.at(name).join("c"), name).unwrap();
        }
        for _ in 0..10 {
            let _ = change(&snapshot.from, &mut rng);
        }
        cases.push((snapshot, rng));
    }
    thread::sleep(SETTLE);
    let mut repeated = 0;
    for (mut snapshot, mut rng) in cases {
        let preparation = snapshot.prepare(|root| {
            if rng.random_ratio(1, 5) {
                let _ = change(root, &mut rng);
            }
        });
        for _ in 0..rng.random_range(0..8) {
            let _ = change(&snapshot.from, &mut rng);
        }
        snapshot.pause();
        if snapshot.verify(preparation).is_err() {
            repeated += 1;
            snapshot.pause();
        }
        assert_eq!(
            listing(&snapshot.from),
            listing(&snapshot.to),
            "{:?}",
            snapshot.from
        );
    }
    assert!(repeated <= seeds / 20, "{repeated}");
}

#[test]
fn random_changes_during_and_after_the_live_rounds_are_in_the_snapshot() {
    on_each_file_system(|disk| check_random_changes(disk, 40));
}

#[test]
fn extended_many_random_changes_are_in_the_snapshot() {
    on_each_file_system(|disk| check_random_changes(disk, 400));
}
