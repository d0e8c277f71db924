//! Benchmark of an autoscaled service on three hosts with real engines. Records the load, the
//! number of tasks and the latency.
//!
//! The load rises in steps, and the leader is killed at the highest. The load then falls, spikes,
//! follows a sawtooth and stops. Finally the service scales to zero and is woken. Progress goes to
//! standard error.

mod course;
mod scenario;
mod stage;
mod table;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use testhosts::{Words, bench, needs_program};

use stage::Stage;

/// The command-line options.
struct Options {
    json: bool,
    swarmr: PathBuf,
}

fn main() -> ExitCode {
    bench("bench-autoscale", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let stage = Stage::new(&options.swarmr)?;
    let outcome = stage.hosts.explain(scenario::play(&stage))?;
    let mut report = outcome.report()?;
    if options.json {
        outcome.add_samples(&mut report);
    } else {
        println!("{}", table::draw(&outcome.samples, &outcome.notes));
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
        swarmr: PathBuf::new(),
    };
    let mut words = Words::given();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" => {
                println!("usage: bench-autoscale [--json] --swarmr FILE");
                return Ok(None);
            }
            "--json" => options.json = true,
            "--swarmr" => options.swarmr = words.file(&word)?,
            _ => bail!("unknown word {word}; --help shows what there is"),
        }
    }
    needs_program(&options.swarmr)?;
    Ok(Some(options))
}
