//! Runs many concurrent clients on one thread, and measures their throughput and their own CPU
//! cost.

use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::time::{ClockId, clock_gettime};
use testhosts::Host;
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::client::{Client, Connection};

/// Timeout for the last responses.
const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// The results of one period of writing.
#[derive(Debug)]
pub(crate) struct Load {
    /// The latency of each write.
    pub(crate) took: Vec<Duration>,
    pub(crate) elapsed: Duration,
    /// CPU time of the clients.
    pub(crate) cpu: Duration,
}

impl Load {
    /// Returns the durable writes per second.
    pub(crate) fn rate(&self) -> f64 {
        self.took.len() as f64 / self.elapsed.as_secs_f64()
    }

    /// Returns the clients' share of the one CPU that they can use.
    pub(crate) fn cpu_share(&self) -> f64 {
        self.cpu.as_secs_f64() / self.elapsed.as_secs_f64()
    }
}

/// Runs `clients` clients on `host` for `time`, each writing sequentially.
pub(crate) fn write(
    host: &Host,
    endpoint: &Connection,
    clients: usize,
    time: Duration,
    names: &str,
) -> Result<Load> {
    host.inside(|| {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(write_concurrently(endpoint, clients, time, names))
    })
}

async fn write_concurrently(
    endpoint: &Connection,
    clients: usize,
    time: Duration,
    names: &str,
) -> Result<Load> {
    let mut connected = Vec::new();
    for _ in 0..clients {
        connected.push(Client::connect(endpoint).await?);
    }
    let begun = Instant::now();
    let used = thread_cpu()?;
    let until = begun + time;
    let mut writing = JoinSet::new();
    for (number, client) in connected.into_iter().enumerate() {
        writing.spawn(write_until(until, client, format!("{names}-{number}")));
    }
    let mut took = Vec::new();
    loop {
        let ended = timeout_at(until + WAIT_LIMIT, writing.join_next()).await;
        match ended.context("writes are not answered")? {
            Some(ended) => took.extend(ended.context("a client panicked")??),
            None => break,
        }
    }
    Ok(Load {
        took,
        elapsed: begun.elapsed(),
        cpu: thread_cpu()?.saturating_sub(used),
    })
}

async fn write_until(until: Instant, mut client: Client, names: String) -> Result<Vec<Duration>> {
    let mut took = Vec::new();
    for number in 0_usize.. {
        let begun = Instant::now();
        if begun >= until {
            break;
        }
        client.write(&format!("{names}-{number}")).await?;
        took.push(begun.elapsed());
    }
    Ok(took)
}

/// Returns the CPU time that this thread has used.
fn thread_cpu() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ThreadCPUTime).try_into()?)
}
