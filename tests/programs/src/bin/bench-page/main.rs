//! Benchmark of the web UI's latency while the cluster runs 10,000 tasks, and of a node's cost of
//! collecting resource usage for 1,000. Progress goes to standard error.

mod cluster;
mod measuring;
mod updates;
mod views;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use testhosts::{Report, Words, bench, needs_program, quantile};

/// The command-line options. A part whose option is zero is skipped.
struct Options {
    json: bool,
    /// Number of loads and of changes per view.
    rounds: usize,
    /// Duration of the resource usage benchmark.
    measure: Duration,
    swarmr: PathBuf,
}

fn main() -> ExitCode {
    bench("bench-page", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let mut report = Report::default();
    if options.rounds > 0 {
        look(&options.swarmr, options.rounds, &mut report)?;
    }
    if !options.measure.is_zero() {
        measuring::measure(&options.swarmr, options.measure, &mut report)?;
    }
    print!("{}", report.text(options.json));
    Ok(())
}

/// Adds the rows of the web UI benchmark.
fn look(swarmr: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    let nodes = cluster::full(swarmr)?;
    let looks = nodes.explain(views::load(&nodes, rounds))?;
    let changes = nodes.explain(updates::follow(&nodes, rounds))?;
    for (name, times) in [("first_view", &looks.took), ("update", &changes)] {
        for (label, share) in [("p50", 0.5), ("p99", 0.99)] {
            let time = quantile(times, share).context("nothing was seen")?;
            let ms = time.as_secs_f64() * 1_000.0;
            report.alone(&format!("{name}_{label}"), "ms", vec![ms]);
        }
    }
    report.alone("page_bytes", "bytes", vec![looks.most_bytes]);
    Ok(())
}

/// Parses the options. Returns `None` if only the usage was requested.
fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 5,
        measure: Duration::from_secs(60),
        swarmr: PathBuf::new(),
    };
    let mut words = Words::given();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" => {
                println!("usage: bench-page [--json] [--rounds N] [--seconds N] --swarmr FILE");
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = words.number(&word)?,
            "--seconds" => options.measure = words.seconds(&word)?,
            "--swarmr" => options.swarmr = words.file(&word)?,
            _ => bail!("unknown word {word}; --help shows what there is"),
        }
    }
    needs_program(&options.swarmr)?;
    Ok(Some(options))
}
