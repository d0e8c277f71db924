//! Compares swarmr with Docker Swarm, in turn on the same kind of hosts.
//!
//! Each round creates four fresh hosts (three managers, one worker) for swarmr, measures every row,
//! and does the same for Docker Swarm with the same code. Both are driven through Docker's API and
//! command syntax. A row's value is the median of all its samples. Progress goes to standard error.

mod cluster;
mod measure;
mod report;
mod rows;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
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
    sides: Vec<Side>,
}

fn main() -> ExitCode {
    bench("bench-vs-swarm", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let mut report = Report::new(&options.rows);
    for round in 1..=options.rounds {
        for side in &options.sides {
            eprintln!("round {round} of {}, {}", options.rounds, side.name());
            measure::round(*side, options.swarmr.as_deref(), &options.rows, &mut report)
                .with_context(|| format!("round {round}, {}", side.name()))?;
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
        sides: vec![Side::Swarmr, Side::Swarm],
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
            "--only" => {
                options.sides = match words.value(&word)?.as_str() {
                    "swarmr" => vec![Side::Swarmr],
                    "swarm" => vec![Side::Swarm],
                    other => bail!("--only takes swarmr or swarm, not {other}"),
                }
            }
            other => bail!("unknown option {other}; --help lists the options"),
        }
    }
    if options.sides.contains(&Side::Swarmr) && options.swarmr.is_none() {
        bail!("--swarmr PATH is needed: the program to measure");
    }
    Ok(Some(options))
}

fn usage() -> String {
    let rows = Row::ALL.map(|row| format!("  {:<16} {}\n", row.name(), row.what()));
    format!(
        "bench-vs-swarm [--json] [--rounds N] [--rows ROW,...] [--only swarmr|swarm] \
         [--swarmr PATH]\n\nRows:\n{}",
        rows.concat()
    )
}
