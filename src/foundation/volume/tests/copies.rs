//! Rounds between a source and a target over a socket pair.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::fs::FallocateFlags;
use swarmr_volume::sync::{Round, Source, Summary, Target};
use swarmr_volume::{Error, Result};

use crate::tree::{
    MIB, Pair, allocated, assert_equal, listing, populate, random, resize, set_modified, set_xattr,
    write_at,
};

/// Longer than the source waits before it trusts a change time.
pub(crate) const SETTLE: Duration = Duration::from_millis(2_100);

struct Transfer {
    pair: Pair,
    source: Source,
    target: Target,
    /// Bytes that the source read in the last round.
    read: u64,
}

/// A stream that breaks after the target has read some bytes.
pub(crate) struct FailingStream(pub(crate) UnixStream, pub(crate) u64);

impl Read for FailingStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = (&self.0).take(self.1).read(bytes)?;
        self.1 -= read as u64;
        Ok(read)
    }
}

impl Write for FailingStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

type Check<'a> = &'a (dyn Fn() -> std::result::Result<(), String> + Sync);

impl Transfer {
    fn new() -> Self {
        Self {
            pair: Pair::new(),
            source: Source::new(rand::random()),
            target: Target::default(),
            read: 0,
        }
    }

    fn at(&self, name: &str) -> std::path::PathBuf {
        self.pair.from.join(name)
    }

    fn round(&mut self, check: Option<Check<'_>>, limit: u64) -> Result<Summary> {
        let (ours, theirs) = UnixStream::pair().unwrap();
        thread::scope(|scope| {
            let sending = scope.spawn(|| match check {
                None => self.source.send(&self.pair.from, Round::Live, theirs),
                Some(mut check) => {
                    let round = Round::Final(&mut check);
                    self.source.send(&self.pair.from, round, theirs)
                }
            });
            let stream = FailingStream(ours, limit);
            let received = self.target.receive(&self.pair.to, stream, &mut |_| Ok(()));
            self.read = sending.join().unwrap().unwrap_or(0);
            received
        })
    }

    fn live(&mut self) -> Summary {
        self.round(None, u64::MAX).unwrap()
    }

    #[track_caller]
    fn finish(&mut self) -> Summary {
        let summary = self.round(Some(&|| Ok(())), u64::MAX).unwrap();
        assert_equal(&self.pair.from, &self.pair.to);
        summary
    }
}

#[test]
fn every_kind_of_file_is_copied_and_the_source_is_unchanged() {
    let mut transfer = Transfer::new();
    populate(&transfer.pair.from);
    drop(UnixListener::bind(transfer.at("socket")).unwrap());
    let before = listing(&transfer.pair.from);
    set_modified(&transfer.at("a.b/nothing"), -1_000, 250);
    transfer.live();
    let to = transfer.pair.to.clone();
    for tree in [&transfer.pair.from, &to] {
        let accessed = fs::metadata(tree.join("a.b/nothing")).unwrap().atime();
        assert_eq!(accessed, -1_000);
    }
    assert_eq!(transfer.finish(), Summary::default());
    assert_eq!(listing(&transfer.pair.from), before);
    assert!(allocated(&to.join("sparse")) <= allocated(&transfer.at("sparse")) + 4096);
    assert_eq!(allocated(&to.join("hole")), 0);
    assert!(
        allocated(&to.join("zeros")) >= MIB,
        "written zeros stay allocated"
    );
}

#[test]
fn the_final_round_reads_only_changed_files_and_sends_only_changed_blocks() {
    let mut transfer = Transfer::new();
    for name in ["changed", "same"] {
        fs::write(transfer.at(name), random(8 * MIB)).unwrap();
    }
    set_modified(&transfer.at("changed"), 1_000, 0);
    thread::sleep(SETTLE);
    assert_eq!(transfer.live().bytes, 16 * MIB);
    write_at(&transfer.at("changed"), 3 * MIB + 5, b"same size and time");
    set_modified(&transfer.at("changed"), 1_000, 0);
    let summary = transfer.finish();
    assert_eq!((summary.bytes, summary.entries), (16 << 10, 1));
    // Only these file systems track every change.
    let kind = rustix::fs::statfs(&transfer.pair.from).unwrap().f_type;
    let tracks = [0xef53, 0x5846_5342, 0x9123_683e].contains(&kind);
    assert_eq!(transfer.read, if tracks { 8 * MIB } else { 16 * MIB });
}

#[test]
fn a_second_write_to_a_mapped_page_is_noticed() {
    const MAPPER: &str = "import mmap, sys
file = open(sys.argv[1], 'r+b')
pages = mmap.mmap(file.fileno(), 0)
for word in (b'first', b'later'):
    pages[:5] = word
    print(flush=True)
    sys.stdin.readline()";
    let mut transfer = Transfer::new();
    fs::write(transfer.at("mapped"), random(MIB)).unwrap();
    let mut command = Command::new("python3");
    command.args(["-c", MAPPER]).arg(transfer.at("mapped"));
    let mut mapper = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(mapper.stdout.take().unwrap());
    output.read_line(&mut String::new()).unwrap();
    thread::sleep(SETTLE);
    transfer.live();
    assert!(mapper.wait().unwrap().success());
    transfer.finish();
    assert!(
        fs::read(transfer.pair.to.join("mapped"))
            .unwrap()
            .starts_with(b"later")
    );
}

#[test]
fn an_interrupted_round_resumes_after_either_side_restarts() {
    for (restart_source, restart_target) in [(false, false), (true, false), (false, true)] {
        let mut transfer = Transfer::new();
        populate(&transfer.pair.from);
        fs::write(transfer.at("big"), random(16 * MIB)).unwrap();
        let error = transfer.round(None, 12 * MIB).unwrap_err();
        assert!(!error.is_permanent(), "{error}");
        if restart_source {
            transfer.source = Source::new(rand::random());
        }
        if restart_target {
            transfer.target = Target::default();
        }
        let resent = transfer.finish().bytes;
        assert!(resent < 8 * MIB, "{resent}");
    }
}

#[test]
fn links_on_the_target_are_replaced_and_never_followed() {
    let mut transfer = Transfer::new();
    let outside = transfer.pair.directory.path().join("outside");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "untouched").unwrap();
    let before = listing(&outside);
    symlink(&outside, transfer.at("directory")).unwrap();
    symlink(outside.join("file"), transfer.at("file")).unwrap();
    assert_eq!(transfer.live().bytes, 0);
    for name in ["directory", "file"] {
        fs::remove_file(transfer.at(name)).unwrap();
    }
    fs::create_dir(transfer.at("directory")).unwrap();
    fs::write(transfer.at("directory/file"), "new").unwrap();
    fs::write(transfer.at("file"), "new").unwrap();
    transfer.finish();
    fs::remove_dir_all(transfer.at("directory")).unwrap();
    symlink(&outside, transfer.at("directory")).unwrap();
    transfer.finish();
    assert_eq!(listing(&outside), before);
}

#[test]
fn a_change_on_the_target_fails_verification_and_is_repaired() {
    let mut transfer = Transfer::new();
    fs::write(transfer.at("file"), random(MIB)).unwrap();
    transfer.live();
    thread::sleep(Duration::from_millis(20));
    let copy = transfer.pair.to.join("file");
    let stat = fs::metadata(&copy).unwrap();
    write_at(&copy, 70_000, b"damage");
    set_modified(&copy, stat.mtime(), stat.mtime_nsec());
    let error = transfer.round(Some(&|| Ok(())), u64::MAX).unwrap_err();
    assert!(matches!(error, Error::Mismatch(_)), "{error}");
    assert_eq!(transfer.finish().bytes, 16 << 10);
}

#[test]
fn errors_of_the_source_reach_the_target() {
    let mut transfer = Transfer::new();
    let in_use = || Err("a container uses it".to_owned());
    let error = transfer.round(Some(&in_use), u64::MAX).unwrap_err();
    assert!(error.to_string().ends_with("a container uses it") && !error.is_permanent());

    fs::create_dir_all(transfer.at(&"d/".repeat(513))).unwrap();
    let error = transfer.round(None, u64::MAX).unwrap_err();
    assert!(
        error.to_string().contains("512 levels") && error.is_permanent(),
        "{error}"
    );
}

#[test]
fn a_write_during_the_final_round_fails_it() {
    let mut transfer = Transfer::new();
    fs::write(transfer.at("a"), "early").unwrap();
    fs::write(transfer.at("b"), random(8 * MIB)).unwrap();
    let (ours, theirs) = UnixStream::pair().unwrap();
    let Transfer {
        pair,
        source,
        target,
        ..
    } = &mut transfer;
    let error = thread::scope(|scope| {
        scope.spawn(|| source.send(&pair.from, Round::Final(&mut || Ok(())), theirs));
        let received = target.receive(&pair.to, ours, &mut |_| {
            if pair.to.join("b").exists() {
                fs::write(pair.from.join("a"), "too late")
            } else {
                Ok(())
            }
        });
        received.unwrap_err()
    });
    assert!(
        error
            .to_string()
            .contains("./a changed during the final copy"),
        "{error}"
    );
}

/// One random change among few names, so that types, links and sizes collide often. Many fail.
pub(crate) fn change(root: &Path, rng: &mut StdRng) -> io::Result<()> {
    let mut pick = || {
        let names = (0..rng.random_range(1..3)).map(|_| ["a", "b", "c"][rng.random_range(0..3)]);
        names.fold(root.to_owned(), |path, name| path.join(name))
    };
    let path = pick();
    let other = pick();
    let offset = rng.random_range(0..200_000);
    let length = rng.random_range(1..70_000);
    let open = || {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
    };
    let write = |bytes: &[u8]| std::os::unix::fs::FileExt::write_all_at(&open()?, bytes, offset);
    match rng.random_range(0..13) {
        0 => fs::create_dir(&path),
        1 => fs::remove_dir_all(&path),
        2 => fs::remove_file(&path),
        3 => fs::rename(&path, other),
        4 => fs::hard_link(&path, other),
        5 => symlink(format!("missing/{offset}"), &path),
        6 => open()?.set_len(offset),
        7 => write(&vec![0; length as usize]),
        8 => {
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            Ok(rustix::fs::fallocate(open()?, flags, offset, length)?)
        }
        9 => std::os::unix::fs::lchown(&path, Some(length as u32), None),
        10 => fs::write(&path, random(offset)),
        _ => write(&random(length)),
    }
}

#[test]
fn random_changes_between_rounds_carry_over() {
    // tmpfs, because every round flushes.
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    for seed in 0..60 {
        let mut transfer = Transfer::new();
        let mut rng = StdRng::seed_from_u64(seed);
        transfer.pair.to = memory.path().join(seed.to_string());
        fs::create_dir(&transfer.pair.to).unwrap();
        for _ in 0..25 {
            for _ in 0..rng.random_range(1..10) {
                let _ = change(&transfer.pair.from, &mut rng);
            }
            match rng.random_range(0..8) {
                0 => drop(transfer.round(Some(&|| Ok(())), rng.random_range(0..100_000))),
                1 => transfer.source = Source::new(seed),
                _ => drop(transfer.finish()),
            }
        }
        fs::remove_dir_all(&transfer.pair.to).unwrap();
    }
}

#[test]
fn live_rounds_succeed_while_the_tree_changes() {
    let mut transfer = Transfer::new();
    let root = transfer.pair.from.clone();
    let stop = AtomicBool::new(false);
    let rounds: Vec<_> = thread::scope(|scope| {
        scope.spawn(|| {
            let mut rng = StdRng::seed_from_u64(1);
            while !stop.load(Ordering::Relaxed) {
                let _ = change(&root, &mut rng);
            }
        });
        let rounds = (0..15).map(|_| transfer.round(None, u64::MAX)).collect();
        stop.store(true, Ordering::Relaxed);
        rounds
    });
    for round in rounds {
        round.unwrap();
    }
    transfer.finish();
}

#[test]
fn removed_attributes_and_huge_sparse_files_carry_over() {
    let mut transfer = Transfer::new();
    let file = transfer.at("file");
    write_at(&file, 1 << 40, b"far");
    set_xattr(&file, "user.old", b"1");
    assert_eq!(transfer.live().bytes, 3);
    assert_eq!(
        fs::metadata(transfer.pair.to.join("file")).unwrap().len(),
        (1 << 40) + 3
    );
    rustix::fs::removexattr(&file, "user.old").unwrap();
    resize(&file, 10);
    transfer.finish();
}

#[test]
fn times_that_the_target_cannot_store_do_not_fail_a_copy() {
    // tmpfs stores any time, unlike ext4 and XFS.
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut transfer = Transfer::new();
    transfer.pair.from = memory.path().to_owned();
    fs::create_dir(transfer.at("folder")).unwrap();
    fs::write(transfer.at("folder/file"), "text").unwrap();
    symlink("folder", transfer.at("link")).unwrap();
    // The years 1601 and 9999.
    for seconds in [-11_644_473_600, 253_402_300_799] {
        for name in ["folder/file", "folder", "link"] {
            set_modified(&transfer.at(name), seconds, 5);
        }
        transfer.live();
        transfer.target = Target::default();
        transfer.round(Some(&|| Ok(())), u64::MAX).unwrap();
    }
    let copy = transfer.pair.to.join("folder/file");
    assert_eq!(fs::read(copy).unwrap(), b"text");
}
