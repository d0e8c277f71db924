//! Runs pgbench, and reads the latency of each transaction from its log.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::{IMAGE_POSTGRES, Postgres};

use crate::cluster::Cluster;

pub(crate) const CLIENTS: u32 = 4;

/// One run of pgbench, and the checkpoint after it.
pub(crate) struct Turn {
    /// At a fixed rate, these count from when each transaction was due.
    pub(crate) latencies: Vec<Duration>,
    /// The transactions that ended in each second of the clock.
    pub(crate) timeline: Vec<u32>,
    pub(crate) rate: f64,
    pub(crate) checkpoint: Duration,
}

pub(crate) fn run(cluster: &Cluster<'_>, server: &Postgres<'_>, args: &str) -> Result<Turn> {
    // Its own container is not paused with the server's, and has /dev/shm in memory.
    let network = format!("--network=container:{}", server.container());
    let script = format!(
        "cd /dev/shm && /usr/lib/postgresql/*/bin/pgbench --host 127.0.0.1 --no-vacuum --log \
         --client {CLIENTS} {args} >summary && grep '^tps = ' summary && cat pgbench_log.*"
    );
    let command = [
        "run",
        "--rm",
        "--log-driver=none",
        &network,
        IMAGE_POSTGRES,
        "sh",
        "-c",
        &script,
    ];
    let output = cluster.source.docker(&command)?.ok()?;

    // Otherwise this database would write its pages while another one is measured.
    let began = Instant::now();
    server.query("checkpoint")?;
    cluster.flush()?;
    let checkpoint = began.elapsed();

    let mut lines = output.lines();
    let rate = lines.next().and_then(|line| line.split(' ').nth(2));
    let rate: f64 = rate.context("pgbench reported no rate")?.parse()?;
    let mut latencies = Vec::new();
    let mut timeline: Vec<u32> = Vec::new();
    let mut first_second = None;
    for line in lines {
        let fields: Vec<&str> = line.split(' ').collect();
        ensure!(fields.len() >= 6, "pgbench logged {line}");
        latencies.push(Duration::from_micros(fields[2].parse()?));
        let second: usize = fields[4].parse()?;
        let index = second.saturating_sub(*first_second.get_or_insert(second));
        timeline.resize(timeline.len().max(index + 1), 0);
        timeline[index] += 1;
    }
    Ok(Turn {
        latencies,
        timeline,
        rate,
        checkpoint,
    })
}
