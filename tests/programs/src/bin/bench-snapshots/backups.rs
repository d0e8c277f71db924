//! An incremental backup, against plain restic on the same files.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use testhosts::Host;

use crate::cluster::{Cluster, MIB, REPLICATED, number_after};
use crate::files::{REST, start_writer};
use crate::{Options, Rows};

const FILES: u64 = 300;
const FILE_BYTES: u64 = 1_000_000;
const CHANGED_FILES: u64 = 3;
/// The unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// What a process and its finished children have used.
#[derive(Clone, Copy)]
struct Usage {
    cpu_seconds: f64,
    read_mib: f64,
}

impl Usage {
    fn of(pid: u32) -> Result<Self> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
        let (_, fields) = stat.rsplit_once(") ").context("the process has no name")?;
        let mut ticks = 0.0;
        // utime, stime, cutime and cstime.
        for field in fields.split(' ').skip(11).take(4) {
            ticks += field.parse::<f64>()?;
        }
        let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
        Ok(Self {
            cpu_seconds: ticks / TICKS_PER_SECOND,
            read_mib: number_after(&io, "rchar:")? / MIB,
        })
    }

    fn of_daemon(host: &Host) -> Result<Self> {
        let daemon = host.daemon().context("the daemon has stopped")?;
        Self::of(daemon.pid.cast_unsigned())
    }

    fn since(self, before: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            read_mib: self.read_mib - before.read_mib,
        }
    }
}

struct Round {
    node: Usage,
    leader: Usage,
    plain: Usage,
}

pub(crate) fn measure(cluster: &Cluster<'_>, options: &Options, rows: &Rows) -> Result<()> {
    let volume = start_writer(cluster)?;
    let directory = std::env::temp_dir().join(format!("bench-backups-{}", std::process::id()));
    fs::create_dir(&directory)?;
    let measured = measure_in(cluster, options, rows, &volume, &directory);
    fs::remove_dir_all(&directory)?;
    measured
}

fn measure_in(
    cluster: &Cluster<'_>,
    options: &Options,
    rows: &Rows,
    volume: &Path,
    directory: &Path,
) -> Result<()> {
    let path = |name: &str| directory.join(name).display().to_string();
    let (store, password) = (path("store"), path("password"));
    fs::write(&password, "a password for the benchmark")?;
    cluster.swarmr(&[
        "backup",
        "destination",
        "create",
        "store",
        &store,
        "--password-file",
        &password,
    ])?;
    let restic = |arguments: &[&str]| -> Result<Usage> {
        let before = Usage::of(std::process::id())?;
        let output = Command::new("restic")
            .args([
                "--quiet",
                "--repo",
                &path("plain"),
                "--cache-dir",
                &path("cache"),
            ])
            .args(["--password-file", &password])
            .args(arguments)
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(Usage::of(std::process::id())?.since(before))
    };
    let round = |count: u64| -> Result<Round> {
        for index in 0..count {
            let mut random = File::open("/dev/urandom")?.take(FILE_BYTES);
            io::copy(
                &mut random,
                &mut File::create(volume.join(index.to_string()))?,
            )?;
        }
        thread::sleep(REST);
        let node = Usage::of_daemon(cluster.source)?;
        let leader = Usage::of_daemon(cluster.holder)?;
        cluster.swarmr(&["backup", "run", "--quiet"])?;
        Ok(Round {
            node: Usage::of_daemon(cluster.source)?.since(node),
            leader: Usage::of_daemon(cluster.holder)?.since(leader),
            plain: restic(&["backup", &volume.to_string_lossy()])?,
        })
    };
    restic(&["init"])?;
    for (section, keep) in [("backup", 1000), ("pruning_backup", 1)] {
        let policy = format!(
            "to=store,schedule=@yearly,verify=@yearly,keep-last={keep},max-pause={}",
            options.max_pause
        );
        cluster.swarmr(&["volume", "update", REPLICATED, "--backup", &policy])?;
        round(FILES)?;
        // It removes the full backup that the policy no longer keeps.
        round(CHANGED_FILES)?;
        let rounds = (0..options.rounds).map(|_| round(CHANGED_FILES));
        print(&rows.section(section), &rounds.collect::<Result<Vec<_>>>()?);
    }
    Ok(())
}

fn print(rows: &Rows, rounds: &[Round]) {
    let compare = |name: &str, unit: &'static str, value: fn(Usage) -> f64| {
        let own = rounds.iter().map(|it| value(it.node));
        let plain = rounds.iter().map(|it| value(it.plain));
        rows.compare(name, unit, own.collect(), ("restic", plain.collect()));
        let ratios = rounds.iter().map(|it| value(it.node) / value(it.plain));
        rows.print(&format!("{name}_ratio"), "x", ratios.collect());
    };
    compare("cpu", "s", |it| it.cpu_seconds);
    compare("read", "MiB", |it| it.read_mib);
    let leader = rounds.iter().map(|it| it.leader.cpu_seconds);
    rows.print("leader_cpu", "s", leader.collect());
}
