//! The cost of replicas, backups and restores. `scripts/bench snapshots` explains the method and the rows.

mod backups;
mod cluster;
mod database;
mod files;
mod floor;
mod pgbench;
mod restores;
mod tree;

use std::path::PathBuf;
use std::process::ExitCode;
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use testhosts::{ArgParser, FileSystem, Hosts, Report, Setup, bench, require_program};

use crate::cluster::Cluster;
use crate::database::Load;

const FILE_SYSTEMS: [(&str, FileSystem); 3] = [
    ("xfs", FileSystem::Xfs),
    ("btrfs", FileSystem::Btrfs),
    ("ext4", FileSystem::Ext4),
];
const PARTS: [(&str, Part); 5] = [
    ("postgres", database::measure),
    ("reads", files::measure_large_file),
    ("files", files::measure_many_files),
    ("backups", backups::measure),
    ("restores", restores::measure),
];
const LOADS: [(&str, Load); 2] = [("full", Load::Full), ("fixed", Load::Fixed)];

type Part = fn(&Cluster<'_>, &Options, &Rows) -> Result<()>;

struct Options {
    json: bool,
    floor: bool,
    file_systems: Vec<(&'static str, FileSystem)>,
    parts: Vec<(&'static str, Part)>,
    loads: Vec<(&'static str, Load)>,
    database_mib: u64,
    file_mib: u64,
    files: u64,
    interval: Duration,
    rounds: u64,
    max_pause: String,
    swarmr: PathBuf,
}

/// Prints each row at once, so that a run that is cut short keeps its results.
struct Rows {
    prefix: String,
    json: bool,
}

impl Rows {
    fn section(&self, name: &str) -> Self {
        Self {
            prefix: format!("{}_{name}", self.prefix),
            json: self.json,
        }
    }

    fn print(&self, name: &str, unit: &'static str, samples: Vec<f64>) {
        self.compare(name, unit, samples, ("", Vec::new()));
    }

    fn compare(
        &self,
        name: &str,
        unit: &'static str,
        samples: Vec<f64>,
        peer: (&'static str, Vec<f64>),
    ) {
        let name = format!("{}_{name}", self.prefix);
        let width = if self.json { 0 } else { 34 };
        let mut report = Report::default();
        report.compare_with(&format!("{name:width$}"), unit, samples, peer);
        print!("{}", report.text(self.json));
    }
}

fn main() -> ExitCode {
    bench("bench-snapshots", options(), run)
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        floor: false,
        file_systems: select("xfs", &FILE_SYSTEMS)?,
        parts: PARTS.to_vec(),
        loads: LOADS.to_vec(),
        database_mib: 1024,
        file_mib: 256,
        files: 1_000_000,
        interval: Duration::from_secs(60),
        rounds: 2,
        max_pause: "30s".to_owned(),
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--json" => options.json = true,
            "--floor" => options.floor = true,
            "--file-system" => options.file_systems = select(&args.value(&arg)?, &FILE_SYSTEMS)?,
            "--only" => options.parts = select(&args.value(&arg)?, &PARTS)?,
            "--load" => options.loads = select(&args.value(&arg)?, &LOADS)?,
            "--mib" => options.database_mib = args.number(&arg)?,
            "--file-mib" => options.file_mib = args.number(&arg)?,
            "--files" => options.files = args.number(&arg)?,
            "--seconds" => options.interval = args.seconds(&arg)?,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--max-pause" => options.max_pause = args.value(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            other => bail!("unknown option {other}; see scripts/benchmarks/snapshots"),
        }
    }
    require_program(&options.swarmr)?;
    let sizes = [
        options.database_mib,
        options.file_mib,
        options.files,
        options.rounds,
    ];
    ensure!(
        !sizes.contains(&0),
        "--mib, --file-mib, --files and --rounds must be at least 1"
    );
    ensure!(
        (10..=240).contains(&options.interval.as_secs()),
        "--seconds must be from 10 to 240"
    );
    Ok(Some(options))
}

/// Looks up each name of a comma-separated list.
fn select<T: Copy>(list: &str, known: &[(&'static str, T)]) -> Result<Vec<(&'static str, T)>> {
    let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
    list.split(',')
        .map(|wanted| {
            let found = known.iter().copied().find(|(name, _)| *name == wanted);
            found.with_context(|| format!("{wanted} is not one of {}", names.join(", ")))
        })
        .collect()
}

fn run(options: &Options) -> Result<()> {
    for &(name, file_system) in &options.file_systems {
        let rows = Rows {
            prefix: name.to_owned(),
            json: options.json,
        };
        for &(part, measure) in &options.parts {
            let began = Instant::now();
            let hosts = Hosts::new(&Setup::swarmr(2, &options.swarmr))?;
            let cluster = hosts.explain(Cluster::form(&hosts, file_system, options))?;
            hosts.explain(measure(&cluster, options, &rows))?;
            eprintln!("{part} on {name} took {:.0?}", began.elapsed());
        }
    }
    Ok(())
}

fn join<T>(thread: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("a thread panicked"))?
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}
