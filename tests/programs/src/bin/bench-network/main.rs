//! Benchmark of each part of the network against common alternatives, run in turn on the same host.
//! Progress goes to standard error.

mod dns;
mod overlay;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use testhosts::{ArgParser, Report, bench};

/// The command-line options.
struct Options {
    json: bool,
    rounds: usize,
    parts: Vec<Part>,
    /// Path of the `resolver` example of the `net` crate.
    resolver: PathBuf,
    swarmr: PathBuf,
}

/// A part of the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Names,
    Overlay,
}

impl Part {
    const ALL: [Self; 2] = [Self::Names, Self::Overlay];

    const fn name(self) -> &'static str {
        match self {
            Self::Names => "names",
            Self::Overlay => "overlay",
        }
    }
}

fn main() -> ExitCode {
    bench("bench-network", options(), run)
}

fn run(options: &Options) -> Result<()> {
    let mut report = Report::default();
    for part in &options.parts {
        match part {
            Part::Names => dns::measure(&options.resolver, options.rounds, &mut report),
            Part::Overlay => overlay::measure(&options.swarmr, options.rounds, &mut report),
        }
        .with_context(|| format!("measure {}", part.name()))?;
    }
    print!("{}", report.text(options.json));
    Ok(())
}

/// Parses the options. Returns `None` if only the usage was requested.
fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 3,
        parts: Part::ALL.to_vec(),
        resolver: PathBuf::new(),
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                println!(
                    "usage: bench-network [--json] [--rounds N] [--only PART] --resolver FILE --swarmr FILE"
                );
                println!("parts: {}", Part::ALL.map(Part::name).join(", "));
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            "--resolver" => options.resolver = args.file(&arg)?,
            "--only" => {
                let name = args.value(&arg)?;
                let part = Part::ALL.into_iter().find(|part| part.name() == name);
                options.parts = vec![part.with_context(|| format!("there is no part {name}"))?];
            }
            _ => bail!("unknown word {arg}; --help shows what there is"),
        }
    }
    Ok(Some(options))
}
