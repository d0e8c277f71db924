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
use testhosts::{ArgParser, Report, bench, quantile, require_program};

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
        measure_ui(&options.swarmr, options.rounds, &mut report)?;
    }
    if !options.measure.is_zero() {
        measuring::measure(&options.swarmr, options.measure, &mut report)?;
    }
    print!("{}", report.text(options.json));
    Ok(())
}

/// Adds the rows of the web UI benchmark.
fn measure_ui(swarmr: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    let nodes = cluster::full(swarmr)?;
    let page_loads = nodes.explain(views::load(&nodes, rounds))?;
    let changes = nodes.explain(updates::follow(&nodes, rounds))?;
    for (name, times) in [("first_view", &page_loads.took), ("update", &changes)] {
        for (label, share) in [("p50", 0.5), ("p99", 0.99)] {
            let time = quantile(times, share).context("nothing was seen")?;
            let ms = time.as_secs_f64() * 1_000.0;
            report.add(&format!("{name}_{label}"), "ms", vec![ms]);
        }
    }
    report.add("page_bytes", "bytes", vec![page_loads.max_bytes]);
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
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                println!("usage: bench-page [--json] [--rounds N] [--seconds N] --swarmr FILE");
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--seconds" => options.measure = args.seconds(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            _ => bail!("unknown word {arg}; --help shows what there is"),
        }
    }
    require_program(&options.swarmr)?;
    Ok(Some(options))
}
