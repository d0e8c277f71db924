//! Volumes of which little changes: one large file, or very many files.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use testhosts::{IMAGE_TOOLS, eventually, image_archive};

use crate::cluster::{Cluster, REPLICATED, Round, print_rounds};
use crate::tree::{PAGE_BYTES, ensure_equal};
use crate::{Options, Rows, millis};

const START_LIMIT: Duration = Duration::from_secs(60);
/// Stands for the rest of an interval. Nodes distrust change times of the last two seconds.
pub(crate) const REST: Duration = Duration::from_millis(2_100);
/// One in this many pages of the large file changes in each round.
const PAGE_STRIDE: u64 = 100;
const FILES_PER_DIRECTORY: u64 = 1_000;
/// Gives each pause something to copy. The content stays the same, so the replica can be compared.
const WRITER: &str = "while :; do echo busy 1<>/data/busy; sleep 0.1; done";

pub(crate) fn measure_large_file(
    cluster: &Cluster<'_>,
    options: &Options,
    rows: &Rows,
) -> Result<()> {
    let volume = start_writer(cluster)?;
    let path = volume.join("large");
    let length = options.file_mib << 20;
    io::copy(
        &mut File::open("/dev/urandom")?.take(length),
        &mut File::create(&path)?,
    )?;
    cluster.replicate(options)?;

    let mut random = File::open("/dev/urandom")?;
    let mut rounds = Vec::new();
    let page_bytes = PAGE_BYTES as u64;
    let changed_pages = length / page_bytes / PAGE_STRIDE;
    for number in 0..=options.rounds {
        let file = File::options().write(true).open(&path)?;
        for index in 0..changed_pages {
            let mut page = [0_u8; PAGE_BYTES];
            random.read_exact(&mut page)?;
            let position = index * PAGE_STRIDE + (index + 37 * number) % PAGE_STRIDE;
            file.write_all_at(&page, position * page_bytes)?;
        }
        drop(file);
        rounds.push(measure_round(cluster, changed_pages * page_bytes)?);
    }
    ensure_equal(&volume, &cluster.replica()?)?;
    // In the first round, the holder may still have to create its second tree.
    print_rounds(&rows.section("reads"), &rounds[1..]);
    Ok(())
}

pub(crate) fn measure_many_files(
    cluster: &Cluster<'_>,
    options: &Options,
    rows: &Rows,
) -> Result<()> {
    let rows = rows.section("files");
    let volume = start_writer(cluster)?;
    let directory = |index: u64| volume.join((index / FILES_PER_DIRECTORY).to_string());
    for first in (0..options.files).step_by(FILES_PER_DIRECTORY as usize) {
        let directory = directory(first);
        fs::create_dir(&directory)?;
        for index in first..options.files.min(first + FILES_PER_DIRECTORY) {
            File::create(directory.join(index.to_string()))?;
        }
    }
    cluster.flush()?;
    thread::sleep(REST);
    let first = cluster.replicate(options)?;
    rows.print("first_pause", "ms", vec![millis(first.pause)]);
    rows.print("first_update", "s", vec![first.total.as_secs_f64()]);

    let mut rounds = Vec::new();
    for number in 0..options.rounds {
        // Changes that the update has to find among the others.
        let index = number * options.files / options.rounds;
        fs::write(directory(index).join(index.to_string()), "changed")?;
        fs::write(
            directory(options.files - 1).join(format!("new-{number}")),
            "new",
        )?;
        rounds.push(measure_round(cluster, 0)?);
    }
    print_rounds(&rows, &rounds);
    ensure_equal(&volume, &cluster.replica()?)
}

/// Starts the service, and returns the directory of its volume.
pub(crate) fn start_writer(cluster: &Cluster<'_>) -> Result<PathBuf> {
    let images = image_archive()?;
    cluster.hosts.each(|host| host.load_images(&images))?;
    cluster.create_service(REPLICATED, &[IMAGE_TOOLS, "sh", "-c", WRITER])?;
    eventually("the service runs", START_LIMIT, || cluster.container())?;
    cluster.volume()
}

fn measure_round(cluster: &Cluster<'_>, changed_bytes: u64) -> Result<Round> {
    let before = cluster.counters()?;
    let update = cluster.update_replica()?;
    thread::sleep(REST);
    Ok(Round {
        update,
        before,
        after: cluster.counters()?,
        changed_bytes,
    })
}
