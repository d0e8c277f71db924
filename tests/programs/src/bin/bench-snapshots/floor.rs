//! The kernel's steps that a snapshot by reflinks cannot avoid, without any of swarmr's code.

use std::fs::{self, File};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use crate::cluster::Cluster;
use crate::join;
use crate::tree::walk;

/// The name of the database that undergoes these steps.
pub(crate) const FLOOR: &str = "floor";
const FS_IOC_FIEMAP: Opcode = opcode::read_write::<Fiemap>(b'f', 11);
const FLAG_SYNC: u32 = 0x1;
/// Smaller files are catalogs, which pgbench does not change.
const TABLE_BYTES_MIN: u64 = 1 << 20;
/// Each leaves fewer dirty pages for the pause.
const LIVE_FLUSHES: usize = 3;

/// The kernel's `struct fiemap`.
#[repr(C)]
#[derive(Default)]
struct Fiemap {
    start: u64,
    length: u64,
    flags: u32,
    mapped: u32,
    capacity: u32,
    reserved: u32,
}

/// Shares the blocks of the tables and indexes, so that the next write to each is a copy.
pub(crate) fn share_tables(cluster: &Cluster<'_>) -> Result<()> {
    let script = format!(
        "cd {}/{FLOOR} && mkdir -p clone && cp -a --reflink=auto _data/db/base clone",
        cluster.source.volumes_directory().display()
    );
    cluster.source.sh(&script)?.ok()?;
    cluster.flush()
}

/// Writes the tables' dirty pages, and goes through their extents in a pause. Returns its length.
pub(crate) fn pause(cluster: &Cluster<'_>) -> Result<Duration> {
    let freezer = cluster.freezer(FLOOR)?;
    let [frozen, thawed] = if freezer.ends_with("cgroup.freeze") {
        ["1", "0"]
    } else {
        ["FROZEN", "THAWED"]
    };
    let volumes = cluster.source.volumes_directory();
    let base = format!("{}/{FLOOR}/_data/db/base", volumes.display());
    let mut tables = Vec::new();
    walk(&cluster.source.path(&base)?, &mut |path, metadata| {
        if metadata.is_file() && metadata.len() >= TABLE_BYTES_MIN {
            tables.push(File::open(path)?);
        }
        Ok(())
    })?;
    for _ in 0..LIVE_FLUSHES {
        for table in &tables {
            flush_and_map(table, 0, 1)?;
        }
    }
    let began = Instant::now();
    fs::write(&freezer, frozen)?;
    let mapped = tables.iter().try_for_each(map_on_all_cores);
    fs::write(&freezer, thawed)?;
    mapped.map(|()| began.elapsed())
}

fn map_on_all_cores(file: &File) -> Result<()> {
    let cores = thread::available_parallelism()?.get() as u64;
    let length = file.metadata()?.len().div_ceil(cores);
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for part in 0..cores {
            threads.push(scope.spawn(move || flush_and_map(file, part * length, length)));
        }
        threads.into_iter().try_for_each(join)
    })
}

#[expect(unsafe_code, reason = "no dependency has a safe form of this ioctl")]
fn flush_and_map(file: &File, start: u64, length: u64) -> Result<()> {
    let mut request = Fiemap {
        start,
        length,
        flags: FLAG_SYNC,
        ..Fiemap::default()
    };
    // SAFETY: with a capacity of zero, the kernel only counts extents, and writes nothing but `request`.
    unsafe { ioctl(file, Updater::<FS_IOC_FIEMAP, Fiemap>::new(&mut request)) }?;
    Ok(())
}
