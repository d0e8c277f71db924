//! Compares swarmr with Docker Swarm and Nomad, in turn on the same kind of hosts.
//!
//! Each round creates four fresh hosts (three managers, one worker) for swarmr, measures the
//! selected rows, and does the same for each peer with the same code. A row's value is the median of
//! all its samples. Progress goes to standard error.

mod cluster;
mod engine;
mod measure;
mod nomad;
mod report;
mod rows;
mod swarm;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use testhosts::{Words, bench};

use cluster::Side;
use report::Report;
use rows::Row;

/// The command-line options.
struct Options {
    json: bool,
    rounds: usize,
    rows: Vec<Row>,
    swarmr: Option<PathBuf>,
    nomad: Option<PathBuf>,
    sides: Vec<Side>,
}

fn main() -> ExitCode {
    bench("bench-vs-swarm", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let mut report = Report::new(&options.rows);
    for round in 1..=options.rounds {
        for &side in &options.sides {
            if !options.rows.iter().any(|row| row.applies_to(side)) {
                continue;
            }
            eprintln!("round {round} of {}, {}", options.rounds, side.name());
            measure::round(side, options, &mut report)
                .with_context(|| format!("round {round}, {}", side.name()))?;
        }
        engine::floors(&options.rows, &mut report)
            .with_context(|| format!("round {round}, the engine alone"))?;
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
        sides: Vec::new(),
    };
    let mut words = Words::given();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" => {
                print!("{}", usage());
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = words.number(&word)?,
            "--rows" => options.rows = Row::select(&words.value(&word)?)?,
            "--swarmr" => options.swarmr = Some(words.file(&word)?),
            "--nomad" => options.nomad = Some(words.file(&word)?),
            "--only" => options.sides = Side::select(&words.value(&word)?)?,
            other => bail!("unknown option {other}; --help lists the options"),
        }
    }
    if options.sides.is_empty() {
        options.sides = vec![Side::Swarmr, Side::Swarm];
        if options.nomad.is_some() {
            options.sides.push(Side::Nomad);
        }
    }
    for (side, program) in [
        (Side::Swarmr, &options.swarmr),
        (Side::Nomad, &options.nomad),
    ] {
        ensure!(
            !options.sides.contains(&side) || program.as_ref().is_some_and(|it| it.is_file()),
            "--{} PATH is needed: the program to measure",
            side.name()
        );
    }
    Ok(Some(options))
}

fn usage() -> String {
    let rows = Row::ALL.map(|row| format!("  {:<16} {}\n", row.name(), row.what()));
    format!(
        "bench-vs-swarm [--json] [--rounds N] [--rows ROW,...] [--only swarmr,swarm,nomad] \
         [--swarmr PATH] [--nomad PATH]\n\nRows:\n{}",
        rows.concat()
    )
}
