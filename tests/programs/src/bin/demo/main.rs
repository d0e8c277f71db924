//! A demonstration of the main features in eight steps, on three hosts with real engines.
//!
//! Every step is verified from outside swarmr: by each engine's container count, by responses to
//! requests, and by counting the failures in a stream of requests from an external client. The
//! program ends with a summary table, and exits with 0 only if every step passed.

mod failures;
mod steps;
mod testbed;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use testhosts::run_cases;

use steps::steps;
use testbed::Testbed;

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("demo: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the demo and returns whether every step passed.
fn run() -> Result<bool> {
    let Some(swarmr) = program()? else {
        testhosts::sweep()?;
        return Ok(true);
    };
    run_cases(|| Testbed::new(swarmr), steps())
}

/// Returns the `swarmr` program to run, or `None` if only leftovers are to be removed.
fn program() -> Result<Option<PathBuf>> {
    let mut args = std::env::args().skip(1);
    match (args.next().as_deref(), args.next()) {
        (Some("--swarmr"), Some(path)) => Ok(Some(path.into())),
        (Some("--sweep"), None) => Ok(None),
        _ => bail!("usage: demo --swarmr PATH | demo --sweep"),
    }
}
