//! Benchmark of an autoscaled service on three hosts with real engines. Records the load, the
//! number of tasks and the latency.
//!
//! The load rises in steps, and the leader is killed at the highest. The load then falls, spikes,
//! follows a sawtooth and stops. Finally the service scales to zero and is woken. Progress goes to
//! standard error.
//!
//! With `--wake`, only the first response of an idle service is measured.

mod load_run;
mod scenario;
mod table;
mod testbed;
mod wake;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use testhosts::{ArgParser, bench, require_program};

use testbed::Testbed;

/// The command-line options.
struct Options {
    json: bool,
    /// Whether to measure only waking.
    wake: bool,
    rounds: usize,
    swarmr: PathBuf,
}

fn main() -> ExitCode {
    bench("bench-autoscale", options(), run)
}

fn run(options: &Options) -> Result<()> {
    if options.wake {
        let report = wake::run(&options.swarmr, options.rounds)?;
        print!("{}", report.text(options.json));
        return Ok(());
    }
    let testbed = Testbed::new(&options.swarmr)?;
    let outcome = testbed.hosts.explain(scenario::run(&testbed))?;
    let mut report = outcome.report()?;
    if options.json {
        outcome.add_samples(&mut report);
    } else {
        println!("{}", table::render(&outcome.samples, &outcome.notes));
        for (when, output) in &outcome.explained {
            println!("`swarmr service explain web` {when}:\n{output}\n");
        }
    }
    print!("{}", report.text(options.json));
    Ok(())
}

/// Parses the options. Returns `None` if only the usage was requested.
fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        wake: false,
        rounds: 5,
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                println!("usage: bench-autoscale [--json] [--wake [--rounds N]] --swarmr FILE");
                return Ok(None);
            }
            "--json" => options.json = true,
            "--wake" => options.wake = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            _ => bail!("unknown word {arg}; --help shows what there is"),
        }
    }
    require_program(&options.swarmr)?;
    Ok(Some(options))
}
