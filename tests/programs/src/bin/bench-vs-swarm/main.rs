//! Compares swarmr with Docker Swarm and Nomad, in turn on the same kind of hosts.
//!
//! Each round creates four fresh hosts (three managers, one worker) for swarmr, measures the
//! selected rows, and does the same for each peer with the same code. The idle rows have hosts of
//! their own. A row's value is the median of all its samples. Progress goes to standard error.

mod cluster;
mod engine;
mod idle;
mod measure;
mod nomad;
mod report;
mod rows;
mod swarm;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use testhosts::{ArgParser, bench};

use cluster::System;
use report::Report;
use rows::Row;

/// The command-line options.
struct Options {
    json: bool,
    rounds: usize,
    rows: Vec<Row>,
    swarmr: Option<PathBuf>,
    nomad: Option<PathBuf>,
    systems: Vec<System>,
}

fn main() -> ExitCode {
    bench("bench-vs-swarm", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let mut report = Report::new(&options.rows);
    for round in 1..=options.rounds {
        if options.rows.iter().any(|row| row.is_idle()) {
            eprintln!("round {round} of {}, idle", options.rounds);
            idle::round(options, &mut report).with_context(|| format!("round {round}, idle"))?;
        }
        for &system in &options.systems {
            let is_measured = |row: &Row| !row.is_idle() && row.applies_to(system);
            if !options.rows.iter().any(is_measured) {
                continue;
            }
            eprintln!("round {round} of {}, {}", options.rounds, system.name());
            measure::round(system, options, &mut report)
                .with_context(|| format!("round {round}, {}", system.name()))?;
        }
        if options.rows.contains(&Row::Converge60) {
            engine::floor_of_sixty(&mut report)
                .with_context(|| format!("round {round}, the engines alone"))?;
        }
    }
    if options.json {
        print!("{}", report.json());
    } else {
        print!("{}", report.table());
    }
    Ok(())
}

/// Parses the options. Returns `None` if only the usage was requested.
fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 3,
        rows: Row::ALL.to_vec(),
        swarmr: None,
        nomad: None,
        systems: Vec::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                print!("{}", usage());
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--rows" => options.rows = Row::select(&args.value(&arg)?)?,
            "--swarmr" => options.swarmr = Some(args.file(&arg)?),
            "--nomad" => options.nomad = Some(args.file(&arg)?),
            "--only" => options.systems = System::select(&args.value(&arg)?)?,
            other => bail!("unknown option {other}; --help lists the options"),
        }
    }
    if options.systems.is_empty() {
        options.systems = vec![System::Swarmr, System::Swarm];
        if options.nomad.is_some() {
            options.systems.push(System::Nomad);
        }
    }
    for (system, program) in [
        (System::Swarmr, &options.swarmr),
        (System::Nomad, &options.nomad),
    ] {
        ensure!(
            !options.systems.contains(&system) || program.as_ref().is_some_and(|it| it.is_file()),
            "--{} PATH is needed: the program to measure",
            system.name()
        );
    }
    Ok(Some(options))
}

fn usage() -> String {
    let rows = Row::ALL.map(|row| format!("  {:<16} {}\n", row.name(), row.description()));
    format!(
        "bench-vs-swarm [--json] [--rounds N] [--rows ROW,...] [--only swarmr,swarm,nomad] \
         [--swarmr PATH] [--nomad PATH]\n\nRows:\n{}",
        rows.concat()
    )
}
