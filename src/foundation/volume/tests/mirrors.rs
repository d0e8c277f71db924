//! Local copies, by blocks and, on loop-mounted XFS and Btrfs, by reflinks.

use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use swarmr_volume::sync::{Mirror, MirrorOptions};
use swarmr_volume::{Error, has_reflinks, mirror};

use crate::copies::{SETTLE, change};
use crate::disk::Disk;
use crate::tree::{MIB, Pair, allocated, assert_equal, listing, populate, random, write_at};

/// Returns the inode number and the change time.
fn stamp(path: &Path) -> [i64; 3] {
    let stat = fs::symlink_metadata(path).unwrap();
    [stat.ino() as i64, stat.ctime(), stat.ctime_nsec()]
}

/// Returns how many bytes this thread has read and written.
fn transferred_bytes() -> u64 {
    let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
    let values = counters
        .lines()
        .take(2)
        .map(|line| line[7..].parse::<u64>());
    values.map(Result::unwrap).sum()
}

fn prepare(mirror: &mut Mirror, from: &Path, to: &Path) {
    let options = MirrorOptions::default();
    mirror.prepare(from, to, options, &mut || Ok(())).unwrap();
}

#[track_caller]
fn finish(mirror: &mut Mirror, from: &Path, to: &Path) {
    mirror.finish(from, to, &mut || Ok(())).unwrap();
    mirror.check_unchanged(from, &mut || Ok(())).unwrap();
    assert_equal(from, to);
}

fn check_every_kind_of_file(from: &Path, to: &Path) {
    populate(from);
    let before = listing(from);
    mirror(from, to).unwrap();
    assert_eq!(listing(to), before);
    assert_eq!(listing(from), before);
    assert!(allocated(&to.join("sparse")) < MIB);
    assert_eq!(allocated(&to.join("hole")), 0);
    assert!(allocated(&to.join("zeros")) >= MIB);
    let names = ["", "a", "a/b/data", "sparse", "zeros", "absolute", "fifo"];
    let stamps = || names.map(|name| stamp(&to.join(name)));
    let untouched = stamps();
    mirror(from, to).unwrap();
    assert_eq!(stamps(), untouched);
}

fn check_random_changes(from: &Path, to: &Path, steps: u32) {
    let mut rng = StdRng::seed_from_u64(1);
    let mut mirror = Mirror::new(1);
    for step in 0..steps {
        for _ in 0..rng.random_range(1..10) {
            let _ = change(from, &mut rng);
        }
        match rng.random_range(0..8) {
            0 => {
                let mut left = rng.random_range(0..12);
                let _ = mirror.finish(from, to, &mut || {
                    left -= 1;
                    if left < 0 {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                    Ok(())
                });
            }
            1 => mirror = Mirror::new(step.into()),
            2..5 => prepare(&mut mirror, from, to),
            _ => finish(&mut mirror, from, to),
        }
    }
}

fn check_reflinks(file_system: &str) {
    let disk = Disk::new(file_system);
    assert!(has_reflinks(&disk.directory("probe")));
    check_every_kind_of_file(&disk.directory("kinds"), &disk.directory("kinds-copy"));
    check_random_changes(
        &disk.directory("random"),
        &disk.directory("random-copy"),
        100,
    );

    // The file is large enough to be listed in parts, and has more extents than one call returns.
    let from = disk.directory("large");
    let to = disk.directory("large-copy");
    let file = from.join("file");
    write_at(&file, 60 * MIB, &random(16 * MIB));
    let free = disk.free_bytes();
    let mut mirror = Mirror::new(1);
    prepare(&mut mirror, &from, &to);
    assert!(free.saturating_sub(disk.free_bytes()) < 4 * MIB);
    for page in 0..300 {
        write_at(&file, 64 * MIB + page * 8192, &random(4096));
    }
    prepare(&mut mirror, &from, &to);
    write_at(&file, 75 * MIB, b"late");
    let before = transferred_bytes();
    mirror.finish(&from, &to, &mut || Ok(())).unwrap();
    assert!(transferred_bytes() - before < MIB);
    assert!(fs::read(file).unwrap() == fs::read(to.join("file")).unwrap());
}

#[test]
fn xfs_shares_only_changed_extents() {
    check_reflinks("xfs");
}

#[test]
fn btrfs_shares_only_changed_extents() {
    check_reflinks("btrfs");
}

#[test]
fn every_kind_of_file_is_mirrored_and_equal_ones_are_not_touched() {
    let pair = Pair::new();
    check_every_kind_of_file(&pair.from, &pair.to);
}

#[test]
fn random_changes_and_interruptions_carry_over() {
    let from = tempfile::tempdir_in("/dev/shm").unwrap();
    let to = tempfile::tempdir_in("/dev/shm").unwrap();
    assert!(!has_reflinks(to.path()));
    check_random_changes(from.path(), to.path(), 400);
}

#[test]
fn settled_files_are_skipped_but_a_second_write_to_a_mapped_page_is_not() {
    const MAPPER: &str = "import mmap, sys
file = open(sys.argv[1], 'r+b')
pages = mmap.mmap(file.fileno(), 0)
for word in (b'first', b'later'):
    pages[:5] = word
    print(flush=True)
    sys.stdin.readline()";
    let disk = Disk::new("ext4");
    let from = disk.directory("from");
    let to = disk.directory("to");
    fs::write(from.join("same"), random(8 * MIB)).unwrap();
    fs::write(from.join("mapped"), random(MIB)).unwrap();
    let mut mapper = Command::new("python3")
        .args(["-c", MAPPER])
        .arg(from.join("mapped"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut output = BufReader::new(mapper.stdout.take().unwrap());
    output.read_line(&mut String::new()).unwrap();
    thread::sleep(SETTLE);
    let mut mirror = Mirror::new(1);
    prepare(&mut mirror, &from, &to);
    assert!(mapper.wait().unwrap().success());
    let before = transferred_bytes();
    mirror.finish(&from, &to, &mut || Ok(())).unwrap();
    let transferred = transferred_bytes() - before;
    assert!((MIB..MIB + MIB / 8).contains(&transferred), "{transferred}");
    assert!(fs::read(to.join("mapped")).unwrap().starts_with(b"later"));

    let before = transferred_bytes();
    mirror.copy(&to, &from, &mut || Ok(())).unwrap();
    assert!(transferred_bytes() - before < 3 * MIB);
    assert_equal(&from, &to);
}

#[test]
fn a_file_whose_direct_writes_may_be_in_flight_is_read_again() {
    use rustix::fs::{Mode, OFlags};

    let disk = Disk::new("ext4");
    let from = disk.directory("from");
    let to = disk.directory("to");
    let open = |name: &str, size, flags| {
        fs::write(from.join(name), random(size)).unwrap();
        rustix::fs::open(from.join(name), flags, Mode::empty()).unwrap()
    };
    let _buffered = open("buffered", 8 * MIB, OFlags::RDWR);
    let _direct = open("direct", MIB, OFlags::RDWR | OFlags::DIRECT);
    thread::sleep(SETTLE);
    let mut mirror = Mirror::new(1);
    prepare(&mut mirror, &from, &to);
    let before = transferred_bytes();
    mirror.finish(&from, &to, &mut || Ok(())).unwrap();
    let transferred = transferred_bytes() - before;
    assert!((MIB..MIB + MIB / 8).contains(&transferred), "{transferred}");
}

#[test]
fn a_change_after_the_copy_is_reported() {
    let pair = Pair::new();
    let file = pair.from.join("file");
    fs::write(&file, "old").unwrap();
    let mut mirror = Mirror::new(1);
    finish(&mut mirror, &pair.from, &pair.to);
    fs::write(&file, "newer").unwrap();
    let checked = mirror.check_unchanged(&pair.from, &mut || Ok(()));
    assert!(
        matches!(&checked, Err(Error::Mismatch(text)) if text == "./file changed during the copy"),
        "{checked:?}"
    );
}

#[test]
fn links_in_the_copy_are_replaced_and_never_followed() {
    let pair = Pair::new();
    let outside = pair.directory.path().join("outside");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "untouched").unwrap();
    let before = listing(&outside);
    symlink(&outside, pair.to.join("directory")).unwrap();
    symlink(&outside, pair.to.join("removed")).unwrap();
    symlink(outside.join("file"), pair.to.join("file")).unwrap();
    fs::create_dir(pair.from.join("directory")).unwrap();
    fs::write(pair.from.join("directory/file"), "new").unwrap();
    fs::write(pair.from.join("file"), "new").unwrap();
    mirror(&pair.from, &pair.to).unwrap();
    assert_equal(&pair.from, &pair.to);
    assert_eq!(listing(&outside), before);
}
