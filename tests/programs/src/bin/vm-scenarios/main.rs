//! Operational scenarios on virtual machines: reboots, power cuts, lost disks, upgrades and snapshots.
//!
//! Throughout, an external client requests the published port, another client writes through the
//! managers, and a watcher checks whether two containers ever fill one slot. A step passes if no
//! request is lost while a healthy replica remains, no write is lost, and no task is duplicated.

mod slots;
mod snapshot;
mod steps;
mod testbed;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, bail};
use testhosts::run_cases;

use steps::steps;
use testbed::Testbed;

const USAGE: &str = "usage: vm-scenarios --former PACKAGE --package PACKAGE";

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("vm-scenarios: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the scenarios and returns whether every step passed.
fn run() -> Result<bool> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let ["--former", previous, "--package", package] = args[..] else {
        bail!(USAGE);
    };
    let create = || Testbed::new(Path::new(previous), PathBuf::from(package));
    run_cases(create, steps())
}
