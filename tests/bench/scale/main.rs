//! Benchmarks of the managers with many tasks and many nodes. `scripts/bench scale` runs them.

mod agents;
mod many_nodes;
mod many_tasks;
mod observe;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use testhosts::{ArgParser, Report, bench, require_program};

use self::many_nodes::Workload;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PARTS: [&str; 3] = ["tasks", "nodes", "overlays"];
const USAGE: &str = "usage: bench-scale [--json] [--rounds N] [--only tasks|nodes|overlays] \
                     [--services N] [--tasks N] [--agents N[,N]] --swarmr FILE";

struct Options {
    json: bool,
    rounds: usize,
    only: Option<String>,
    /// The size of the smaller cluster in the part `tasks`.
    services: usize,
    tasks: usize,
    /// The sizes of the clusters in the other parts.
    agents: Vec<usize>,
    swarmr: PathBuf,
}

/// One measured value.
struct Row {
    name: String,
    unit: &'static str,
    value: f64,
}

/// The same rows for both sizes. `small` is empty if only one size was measured.
struct Round {
    small: Vec<Row>,
    large: Vec<Row>,
}

fn main() -> ExitCode {
    bench("bench-scale", options(), |options| {
        let is_selected = |part: &&str| options.only.as_deref().is_none_or(|it| it == *part);
        for part in PARTS.into_iter().filter(is_selected) {
            let rounds = (0..options.rounds).map(|_| round(options, part));
            let rounds = rounds.collect::<Result<Vec<_>>>()?;
            print!("{}", compare(&rounds).text(options.json));
        }
        Ok(())
    })
}

/// Measures one part at each size in turn.
fn round(options: &Options, part: &str) -> Result<Round> {
    let with_agents = |workload| {
        let sizes = options.agents.iter();
        let runs = sizes.map(|size| many_nodes::measure(&options.swarmr, *size, workload));
        runs.collect::<Result<Vec<_>>>()
    };
    let mut runs = match part {
        "tasks" => vec![
            many_tasks::measure(options, 1)?,
            many_tasks::measure(options, 10)?,
        ],
        "nodes" => with_agents(Workload::NoNetworks)?,
        _ => with_agents(Workload::Overlays)?,
    };
    Ok(Round {
        large: runs.pop().unwrap_or_default(),
        small: runs.pop().unwrap_or_default(),
    })
}

/// Reports the larger cluster, beside the smaller one if there is one.
fn compare(rounds: &[Round]) -> Report {
    let mut report = Report::default();
    for (number, row) in rounds.iter().take(1).flat_map(|it| &it.large).enumerate() {
        let values = |run: fn(&Round) -> &[Row]| -> Vec<f64> {
            let rows = rounds.iter().filter_map(|it| run(it).get(number));
            rows.map(|it| it.value).collect()
        };
        let peer = ("1x", values(|it| &it.small));
        report.compare_with(&row.name, row.unit, values(|it| &it.large), peer);
    }
    report
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 1,
        only: None,
        services: 300,
        tasks: 10_000,
        agents: vec![100, 1_000],
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                println!("{USAGE}");
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--only" => options.only = Some(args.value(&arg)?),
            "--services" => options.services = args.number(&arg)?,
            "--tasks" => options.tasks = args.number(&arg)?,
            "--agents" => {
                let value = args.value(&arg)?;
                let sizes: Result<_, _> = value.split(',').map(str::parse).collect();
                options.agents = sizes.context("--agents takes one or two numbers")?;
            }
            "--swarmr" => options.swarmr = args.file(&arg)?,
            _ => bail!("unknown option {arg}; see --help"),
        }
    }
    ensure!(
        options.only.as_deref().is_none_or(|it| PARTS.contains(&it)),
        "--only takes one of {}",
        PARTS.join(", ")
    );
    ensure!(
        options.agents.len() <= 2 && !options.agents.contains(&0),
        "--agents takes one or two positive numbers"
    );
    ensure!(options.rounds > 0, "--rounds takes a positive number");
    require_program(&options.swarmr)?;
    Ok(Some(options))
}
