//! Benchmark of the store with three managers: durable writes compared with Docker Swarm and etcd,
//! the write outage when the leader dies, leader changes under CPU saturation, and distant managers.
//! Progress goes to standard error.

mod client;
mod distance;
mod elections;
mod etcd;
mod failover;
mod grpc;
mod load;
mod store;
mod writes;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use testhosts::{ArgParser, Report, bench, require_program};

use crate::store::Disk;

/// The command-line options.
struct Options {
    json: bool,
    /// Rounds of the write benchmark for each system. 0 skips it.
    rounds: usize,
    /// Duration of writing for each number of clients.
    write: Duration,
    /// Whether the writes are compared with Docker Swarm's too.
    with_swarm: bool,
    disk: Disk,
    /// Number of times that the leader is killed.
    kills: usize,
    /// Duration of CPU saturation.
    idle: Duration,
    /// If not empty, only managers at these round trips are measured.
    round_trips: Vec<Duration>,
    swarmr: PathBuf,
}

fn main() -> ExitCode {
    bench("bench-store", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let swarmr = &options.swarmr;
    let mut report = Report::default();
    if !options.round_trips.is_empty() {
        distance::measure(swarmr, &options.round_trips, options.kills, &mut report)?;
        print!("{}", report.text(options.json));
        return Ok(());
    }
    if options.rounds > 0 {
        writes::measure(options, &mut report)?;
    }
    if options.kills > 0 {
        failover::measure(swarmr, options.kills, &mut report)?;
    }
    if !options.idle.is_zero() {
        elections::measure(swarmr, options.idle, &mut report)?;
    }
    print!("{}", report.text(options.json));
    Ok(())
}

/// Parses the options. Returns `None` if only the usage was requested.
fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 3,
        write: Duration::from_secs(5),
        with_swarm: true,
        disk: Disk::Host,
        kills: 10,
        idle: Duration::ZERO,
        round_trips: Vec::new(),
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                println!(
                    "usage: bench-store [--json] [--rounds N] [--seconds N] [--kills N] \
                     [--no-swarm] [--ext4] [--idle SECONDS] [--round-trips MS,MS...] --swarmr FILE"
                );
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--seconds" => options.write = args.seconds(&arg)?,
            "--no-swarm" => options.with_swarm = false,
            "--ext4" => {
                options.disk = Disk::Ext4;
                options.with_swarm = false;
            }
            "--kills" => options.kills = args.number(&arg)?,
            "--idle" => options.idle = args.seconds(&arg)?,
            "--round-trips" => {
                let list = args.value(&arg)?;
                let times = list
                    .split(',')
                    .map(|ms| ms.parse().map(Duration::from_millis));
                let times = times.collect::<Result<_, _>>();
                options.round_trips = times.context("--round-trips takes numbers, such as 1,80")?;
            }
            "--swarmr" => options.swarmr = args.file(&arg)?,
            _ => bail!("unknown word {arg}; --help shows what there is"),
        }
    }
    require_program(&options.swarmr)?;
    Ok(Some(options))
}
