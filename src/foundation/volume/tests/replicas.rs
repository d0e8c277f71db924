//! The whole path of a replica: a snapshot, a round, and a holder's two trees.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::fs::Advice;
use swarmr_volume::Result;
use swarmr_volume::sync::{Mirror, MirrorOptions, PROTOCOL_VERSION, Round, Source, Target};

use crate::copies::{FailingStream, SETTLE, change};
use crate::disk::{Disk, FILE_SYSTEMS};
use crate::tree::{MIB, assert_equal, listing, random, resize, write_at};

const PAGE: u64 = 8 << 10;

struct Volume {
    data: PathBuf,
    snapshot: PathBuf,
    mirror: Mirror,
}

struct Holder {
    source: Source,
    protocol_version: u32,
    mirror: Mirror,
    /// The spare, and the newest generation.
    trees: [PathBuf; 2],
    targets: [Target; 2],
    is_seeded: bool,
}

/// Reads include the bytes that were shared.
#[derive(Debug)]
struct Cost {
    source_read: u64,
    holder_read: u64,
    sent: u64,
}

/// Returns how many bytes this thread has read from files.
fn bytes_read() -> u64 {
    let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.split_whitespace().nth(1).unwrap().parse().unwrap()
}

impl Volume {
    fn new(disk: &Disk) -> Self {
        Self {
            data: disk.directory("data"),
            snapshot: disk.directory("snapshot"),
            mirror: Mirror::new(0),
        }
    }

    /// Fails after this number of steps.
    fn take_snapshot(&mut self, mut steps: u64) -> Result<()> {
        let mut proceed = || {
            steps = steps.checked_sub(1).ok_or(io::ErrorKind::TimedOut)?;
            Ok(())
        };
        let options = MirrorOptions {
            is_lasting: true,
            ..MirrorOptions::default()
        };
        self.mirror
            .prepare(&self.data, &self.snapshot, options, &mut proceed)?;
        self.mirror.finish(&self.data, &self.snapshot, &mut proceed)
    }
}

impl Holder {
    fn new(disk: &Disk, name: &str) -> Self {
        Self {
            source: Source::new(0),
            protocol_version: PROTOCOL_VERSION,
            mirror: Mirror::new(0),
            trees: [0, 1].map(|number| disk.directory(&format!("{name}{number}"))),
            targets: Default::default(),
            is_seeded: false,
        }
    }

    /// The stream breaks after `limit` bytes.
    fn pull(&mut self, volume: &Volume, limit: u64) -> Result<Cost> {
        let before = bytes_read();
        let [spare, newest] = &mut self.targets;
        if !self.is_seeded {
            self.mirror
                .copy(&self.trees[1], &self.trees[0], &mut || Ok(()))?;
            spare.inherit_hashes(newest, &self.mirror);
            self.is_seeded = true;
        }
        spare.expect_changes();
        let (ours, theirs) = UnixStream::pair().unwrap();
        let cost = thread::scope(|scope| {
            let sending = scope.spawn(|| {
                let round = Round::Snapshot {
                    mirror: &volume.mirror,
                    protocol_version: self.protocol_version,
                };
                self.source
                    .send(&volume.snapshot, round, theirs)
                    .map(|_| bytes_read())
            });
            let summary =
                spare.receive(&self.trees[0], FailingStream(ours, limit), &mut |_| Ok(()))?;
            Result::Ok(Cost {
                source_read: sending.join().unwrap()?,
                holder_read: bytes_read() - before,
                sent: summary.bytes,
            })
        })?;
        self.trees.swap(0, 1);
        self.targets.swap(0, 1);
        self.is_seeded = false;
        assert_equal(&volume.data, &self.trees[1]);
        Ok(cost)
    }

    fn update(&mut self, volume: &mut Volume) -> Cost {
        let before = bytes_read();
        volume.take_snapshot(u64::MAX).unwrap();
        let snapshot_read = bytes_read() - before;
        let mut cost = self.pull(volume, u64::MAX).unwrap();
        cost.source_read += snapshot_read;
        cost
    }
}

fn check_random_history(file_system: &str, seed: u64, steps: u64) {
    println!("{file_system}, seed {seed}");
    let disk = Disk::new(file_system);
    let mut rng = StdRng::seed_from_u64(seed);
    let mut volume = Volume::new(&disk);
    let mut holders = ["first", "second"].map(|name| Holder::new(&disk, name));
    for step in 1..=steps {
        for _ in 0..rng.random_range(0..6) {
            let _ = change(&volume.data, &mut rng);
        }
        // These files live long, and change little at a time.
        let [table, other] =
            [(); 2].map(|()| volume.data.join(format!("table{}", rng.random_range(0..3))));
        write_at(
            &table,
            rng.random_range(0..MIB / 2),
            &random(rng.random_range(1..20_000)),
        );
        let holder = &mut holders[usize::from(rng.random_ratio(1, 5))];
        match rng.random_range(0..24) {
            0 => volume.mirror = Mirror::new(step),
            1 => holder.source = Source::new(step),
            2 => holder.targets = Default::default(),
            3 => holder.protocol_version = rng.random_range(0..=PROTOCOL_VERSION),
            4 => holder.source.scrub(Duration::ZERO),
            5 => fs::write(&table, random(MIB / 2)).unwrap(),
            6..8 => resize(&table, rng.random_range(MIB / 4..MIB / 2)),
            8..12 => fs::rename(table, other).unwrap(),
            12..14 => drop(volume.take_snapshot(rng.random_range(0..20))),
            _ => {}
        }
        if rng.random_ratio(1, 5) {
            volume.take_snapshot(u64::MAX).unwrap();
            let _ = holder.pull(&volume, rng.random_range(0..30_000));
        } else {
            holder.update(&mut volume);
        }
    }
}

#[test]
fn replicas_follow_random_changes_interruptions_and_restarts() {
    for (seed, file_system) in (0..).zip(FILE_SYSTEMS) {
        check_random_history(file_system, seed, 50);
    }
}

#[test]
fn extended_replicas_follow_long_random_histories() {
    for (seed, file_system) in (3..).zip(FILE_SYSTEMS) {
        check_random_history(file_system, seed, 400);
    }
}

#[test]
fn both_nodes_read_at_most_three_times_the_changed_bytes() {
    for file_system in ["xfs", "btrfs"] {
        let disk = Disk::new(file_system);
        let mut volume = Volume::new(&disk);
        let mut holder = Holder::new(&disk, "holder");
        let database = volume.data.join("database");
        fs::write(&database, random(16 * MIB)).unwrap();
        let _open = File::options().write(true).open(&database).unwrap();
        holder.update(&mut volume);
        holder.update(&mut volume);
        for (round, pages) in (0..).zip([1, 1, 1, 100, 100]) {
            for page in 0..pages {
                write_at(&database, (page * 20 + round) * PAGE, &random(PAGE));
            }
            let cost = holder.update(&mut volume);
            assert_eq!(cost.sent, pages * PAGE);
            assert!(
                cost.source_read.max(cost.holder_read) <= 3 * cost.sent,
                "{file_system}: {cost:?}"
            );
        }
    }
}

#[test]
fn a_log_is_not_shared_and_a_recycled_segment_is_not_sent_again() {
    let disk = Disk::new("xfs");
    let mut volume = Volume::new(&disk);
    let segments = ["1", "2", "3", "4"].map(|name| volume.data.join(name));
    for segment in &segments[..2] {
        fs::write(segment, random(2 * MIB)).unwrap();
    }
    let free = disk.free_bytes();
    let _open = File::options().write(true).open(&segments[1]).unwrap();
    volume.take_snapshot(u64::MAX).unwrap();
    assert!(free - disk.free_bytes() > 3 * MIB);

    let mut holder = Holder::new(&disk, "holder");
    holder.update(&mut volume);
    fs::rename(&segments[0], &segments[2]).unwrap();
    write_at(&segments[2], 0, &random(PAGE));
    assert_eq!(holder.update(&mut volume).sent, PAGE);

    holder.protocol_version = 0;
    write_at(&segments[2], 0, &random(PAGE));
    assert_eq!(holder.update(&mut volume).sent, 2 * PAGE);
    fs::rename(&segments[1], &segments[3]).unwrap();
    assert_eq!(holder.update(&mut volume).sent, 2 * MIB);
}

#[test]
fn files_of_one_size_with_scattered_writes_are_not_taken_for_a_log_for_long() {
    let disk = Disk::new("xfs");
    let mut volume = Volume::new(&disk);
    let mut holder = Holder::new(&disk, "holder");
    let shards = ["1", "2", "3", "4"].map(|name| volume.data.join(name));
    for shard in &shards {
        fs::write(shard, random(MIB)).unwrap();
    }
    let _open = File::options().write(true).open(&shards[0]).unwrap();
    let [.., last] = [0, 1, 2].map(|page| {
        for shard in &shards {
            write_at(shard, page * PAGE, &random(PAGE));
        }
        holder.update(&mut volume)
    });
    assert!(last.source_read <= 3 * last.sent, "{last:?}");
}

#[test]
fn writes_to_the_snapshot_or_the_replica_are_undone() {
    let disk = Disk::new("xfs");
    let mut volume = Volume::new(&disk);
    let mut holder = Holder::new(&disk, "holder");
    fs::write(volume.data.join("file"), random(MIB)).unwrap();
    holder.update(&mut volume);
    for tree in 0..3 {
        thread::sleep(Duration::from_millis(20));
        write_at(
            &holder
                .trees
                .get(tree)
                .unwrap_or(&volume.snapshot)
                .join("file"),
            70_000,
            b"damage",
        );
        holder.update(&mut volume);
    }
}

#[test]
fn a_scrub_repairs_what_the_disk_has_damaged() {
    let source_disk = Disk::new("ext4");
    let disk = Disk::new("xfs");
    let mut volume = Volume::new(&source_disk);
    let mut holder = Holder::new(&disk, "holder");
    let content = random(PAGE);
    fs::write(volume.data.join("file"), &content).unwrap();
    holder.update(&mut volume);
    thread::sleep(SETTLE);
    holder.update(&mut volume);
    let mut image = disk.image.reopen().unwrap();
    let mut block = [0; 4096];
    let offset = (0..512 * MIB).step_by(block.len()).find(|_| {
        image.read_exact(&mut block).unwrap();
        content.starts_with(&block)
    });
    write_at(disk.image.path(), offset.unwrap(), b"damage");
    for tree in &holder.trees {
        let file = File::open(tree.join("file")).unwrap();
        rustix::fs::fadvise(file, 0, None, Advice::DontNeed).unwrap();
    }
    holder.targets[0].scrub(Duration::ZERO);
    assert_eq!(holder.update(&mut volume).sent, PAGE);
    assert_eq!(holder.update(&mut volume).sent, 0);
}

#[test]
fn a_round_survives_a_power_loss_and_flushes_no_other_files() {
    for file_system in FILE_SYSTEMS {
        let disk = Disk::new(file_system);
        let mut volume = Volume::new(&disk);
        let mut holder = Holder::new(&disk, "holder");
        let data = volume.data.clone();
        fs::create_dir(data.join("removed")).unwrap();
        for name in ["seeded", "patched", "renamed", "removed/file"] {
            fs::write(data.join(name), random(MIB / 4)).unwrap();
        }
        holder.update(&mut volume);
        disk.flush();
        let unrelated = random(MIB);
        fs::write(disk.path("unrelated"), &unrelated).unwrap();
        write_at(&data.join("seeded"), 70_000, b"one round earlier");
        fs::remove_dir_all(data.join("removed")).unwrap();
        holder.update(&mut volume);
        write_at(&data.join("patched"), 70_000, b"last round");
        fs::rename(data.join("renamed"), data.join("name")).unwrap();
        fs::create_dir_all(data.join("new/deep")).unwrap();
        fs::write(data.join("new/deep/file"), "new").unwrap();
        holder.update(&mut volume);
        let expected = listing(&data);
        let disk = disk.lose_power();
        assert_eq!(listing(&disk.path("holder0")), expected, "{file_system}");
        assert!(
            fs::read(disk.path("unrelated")).ok() != Some(unrelated),
            "{file_system}"
        );
    }
}
