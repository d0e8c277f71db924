//! Benchmarks failure detection time, dissemination time and bandwidth. It compares swarmr with
//! memberlist's formulas in one simulation, or real daemons with the simulation. Run it with
//! `scripts/bench gossip`.

mod compare;
mod daemons;
mod delays;
mod journal;
mod row;

use std::process::ExitCode;
use std::str::FromStr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use gossipsim::{
    Endpoints, Memberlist, Pauses, Protocol, Swarmr, crashes, false_alarms, idle_bytes, quantile,
    spreads,
};

use compare::RealRun;
use row::{Row, milliseconds};

const SECOND: u64 = 1_000_000;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-gossip: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let json = args.iter().any(|arg| arg == "--json");
    let seed = number(&args, "--seed")?.unwrap_or(1);
    let rows = match number(&args, "--real")? {
        Some(nodes) => RealRun {
            swarmr: compare::program(after(&args, "--swarmr"))?,
            nodes,
            loss_percent: number(&args, "--loss")?.unwrap_or(1),
            kills: number(&args, "--kills")?.unwrap_or(10),
            fault_injection: number(&args, "--trouble")?.map(Duration::from_secs),
        }
        .run(seed)?,
        None => {
            let mut rows = simulated(seed, number(&args, "--scale")?.unwrap_or(1));
            rows.extend(handshake()?);
            rows
        }
    };
    rows.iter().for_each(|row| row.print(json));
    Ok(())
}

fn after<'a>(args: &'a [String], option: &str) -> Option<&'a String> {
    let at = args.iter().position(|it| it == option)?;
    args.get(at + 1)
}

fn number<T: FromStr>(args: &[String], option: &str) -> Result<Option<T>> {
    let number = after(args, option).map(|it| it.parse().ok());
    number
        .map(|it| it.with_context(|| format!("{option} takes a number")))
        .transpose()
}

fn simulated(seed: u64, scale: usize) -> Vec<Row> {
    let began = Instant::now();
    let own = run_scenarios::<Swarmr>(seed, scale, 8 * SECOND, &began);
    let peer = run_scenarios::<Memberlist>(seed, scale, 60 * SECOND, &began);
    let pairs = own.into_iter().zip(peer);
    pairs
        .map(|(own, peer)| own.with_peer("memberlist", peer.value))
        .collect()
}

/// Measures real QUIC handshakes, whose cost the simulation models.
#[tokio::main(flavor = "current_thread")]
async fn handshake() -> Result<[Row; 3]> {
    let mut endpoints = Endpoints::open()?;
    let bytes = Endpoints::bytes().await?;
    let round_trips = endpoints.round_trips(Duration::from_millis(50)).await?;
    let time = endpoints.cpu_time(200).await?;
    let time = time.as_secs_f64() * 1_000_000.0;
    Ok([
        Row::new("handshake_bytes", "B", Some((bytes[0] + bytes[1]) as f64)),
        Row::new("handshake_round_trips", "count", Some(round_trips)),
        Row::new("handshake_cpu", "us", Some(time)),
    ])
}

fn run_scenarios<M: Protocol>(
    seed: u64,
    scale: usize,
    time_limit: u64,
    began: &Instant,
) -> Vec<Row> {
    let large = 5_000 / scale;
    let small = 1_000 / scale;
    let note = |what: &str| eprintln!("{:>4} s  {what}", began.elapsed().as_secs());
    let mut rows = Vec::new();
    let mut add = |name, unit, value| rows.push(Row::new(name, unit, value));

    note("crashes");
    let found = crashes::<M>(large, 0.01, seed, 100, SECOND / 5, time_limit);
    let all: Vec<_> = found.iter().map(|it| it.all).collect();
    let first: Vec<_> = found.iter().map(|it| it.first).collect();
    add("detect_p50", "ms", milliseconds(quantile(&all, 0.5)));
    add("detect_p99", "ms", milliseconds(quantile(&all, 0.99)));
    add(
        "first_verdict_p50",
        "ms",
        milliseconds(quantile(&first, 0.5)),
    );
    add(
        "first_verdict_p99",
        "ms",
        milliseconds(quantile(&first, 0.99)),
    );

    note("changes");
    let times = spreads::<M>(large, 0.01, seed, 200, 10 * SECOND);
    add("spread_p50", "ms", milliseconds(quantile(&times, 0.5)));
    add("spread_p999", "ms", milliseconds(quantile(&times, 0.999)));

    note("false alarms");
    let mut alarms = 0;
    for (loss, stopped) in [(0.0, 0.0), (0.05, 0.0), (0.2, 0.0), (0.0, 0.1), (0.05, 0.1)] {
        // Paused nodes cause so much gossip that these runs are slow to simulate.
        let seconds = if stopped > 0.0 { 20 } else { 120 };
        let raised = false_alarms::<M>(small, loss, Pauses::of_share(stopped), seed, seconds);
        note(&format!("{raised} at {loss} loss, {stopped} stopped"));
        alarms += raised;
    }
    add("false_alarms", "count", Some(alarms as f64));

    note("idle");
    let idle = |count| Some(idle_bytes::<M>(count, 0.0, seed, 30));
    add("bytes_per_node_1k", "B/s", idle(small));
    add("bytes_per_node_5k", "B/s", idle(large));
    note("done");
    rows
}
