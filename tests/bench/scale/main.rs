//! Benchmarks of the managers with many tasks and many nodes. `scripts/bench-scale` runs them.

mod agents;
mod many_nodes;
mod many_tasks;
mod observe;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail, ensure};
use testhosts::{Report, Words, bench, needs_program};

use self::many_nodes::Workload;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PARTS: [&str; 3] = ["tasks", "nodes", "overlays"];
const USAGE: &str = "usage: bench-scale [--json] [--only tasks|nodes|overlays] [--services N] \
                     [--tasks N] [--agents N[,N]] --swarmr FILE";

struct Options {
    json: bool,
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

fn main() -> ExitCode {
    bench("bench-scale", options(), |options| {
        let is_selected = |part: &&str| options.only.as_deref().is_none_or(|it| it == *part);
        for part in PARTS.into_iter().filter(is_selected) {
            let with_agents = |workload| {
                let sizes = options.agents.iter();
                let runs = sizes.map(|size| many_nodes::measure(&options.swarmr, *size, workload));
                runs.collect::<Result<Vec<_>>>()
            };
            let runs = match part {
                "tasks" => vec![
                    many_tasks::measure(options, 1)?,
                    many_tasks::measure(options, 10)?,
                ],
                "nodes" => with_agents(Workload::NoNetworks)?,
                _ => with_agents(Workload::Overlays)?,
            };
            print!("{}", compare(runs).text(options.json));
        }
        Ok(())
    })
}

/// Reports the last run, beside the one before it if there is one.
fn compare(mut runs: Vec<Vec<Row>>) -> Report {
    let (large, small) = (runs.pop(), runs.pop().unwrap_or_default());
    let mut report = Report::default();
    for (number, row) in large.into_iter().flatten().enumerate() {
        let peer = Vec::from_iter(small.get(number).map(|it| it.value));
        report.beside(&row.name, row.unit, vec![row.value], ("1x", peer));
    }
    report
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        only: None,
        services: 300,
        tasks: 10_000,
        agents: vec![100, 1_000],
        swarmr: PathBuf::new(),
    };
    let mut words = Words::given();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" => {
                println!("{USAGE}");
                return Ok(None);
            }
            "--json" => options.json = true,
            "--only" => options.only = Some(words.value(&word)?),
            "--services" => options.services = words.number(&word)?,
            "--tasks" => options.tasks = words.number(&word)?,
            "--agents" => {
                let value = words.value(&word)?;
                let sizes: Result<_, _> = value.split(',').map(str::parse).collect();
                options.agents = sizes.context("--agents takes one or two numbers")?;
            }
            "--swarmr" => options.swarmr = words.file(&word)?,
            _ => bail!("unknown option {word}; see --help"),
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
    needs_program(&options.swarmr)?;
    Ok(Some(options))
}
