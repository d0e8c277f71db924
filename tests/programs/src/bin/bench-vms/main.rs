//! Benchmark of swarmr's data path against Docker Swarm's, run in turn on the same virtual machines
//! with the same engine. Their kernels have the features that Docker Swarm needs. Progress goes to
//! standard error.

mod callers;
mod cluster;
mod measure;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use testhosts::{Report, Words, bench};

use cluster::{Cluster, Side};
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
        for side in [Side::Swarmr, Side::Swarm] {
            eprintln!("round {round} of {}, {}", options.rounds, side.name());
            let cluster = Cluster::new(side, &options.package)?;
            measure::all(&cluster, &mut samples)
                .with_context(|| format!("round {round}, {}", side.name()))?;
        }
    }
    let mut report = Report::default();
    for (row, unit) in ROWS {
        let of = |side| samples.get(&(row, side)).cloned().unwrap_or_default();
        let peer = (Side::Swarm.name(), of(Side::Swarm));
        report.beside(row, unit, of(Side::Swarmr), peer);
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
    let mut words = Words::given();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--json" => options.json = true,
            "--rounds" => options.rounds = words.number(&word)?,
            "--package" => options.package = words.file(&word)?,
            _ => bail!("unknown word {word}; there are --json, --rounds N and --package FILE"),
        }
    }
    ensure!(
        options.package.is_file(),
        "--package FILE is needed: swarmr's Debian package"
    );
    Ok(Some(options))
}
