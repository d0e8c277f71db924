//! Benchmark of swarmr's data path against Docker Swarm's, run in turn on the same virtual machines
//! with the same engine. Their kernels have the features that Docker Swarm needs. Progress goes to
//! standard error.

mod clients;
mod cluster;
mod measure;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use testhosts::{ArgParser, Report, bench};

use cluster::{Cluster, System};
use measure::{ROWS, Samples};

/// The command-line options.
struct Options {
    json: bool,
    rounds: usize,
    package: PathBuf,
}

fn main() -> ExitCode {
    bench("bench-vms", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let mut samples = Samples::new();
    for round in 1..=options.rounds {
        for system in [System::Swarmr, System::Swarm] {
            eprintln!("round {round} of {}, {}", options.rounds, system.name());
            let cluster = Cluster::new(system, &options.package)?;
            measure::all(&cluster, &mut samples)
                .with_context(|| format!("round {round}, {}", system.name()))?;
        }
    }
    let mut report = Report::default();
    for (row, unit) in ROWS {
        let of = |system| samples.get(&(row, system)).cloned().unwrap_or_default();
        let peer = (System::Swarm.name(), of(System::Swarm));
        report.compare_with(row, unit, of(System::Swarmr), peer);
    }
    print!("{}", report.text(options.json));
    Ok(())
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 1,
        package: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--json" => options.json = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--package" => options.package = args.file(&arg)?,
            _ => bail!("unknown word {arg}; there are --json, --rounds N and --package FILE"),
        }
    }
    ensure!(
        options.package.is_file(),
        "--package FILE is needed: swarmr's Debian package"
    );
    Ok(Some(options))
}
