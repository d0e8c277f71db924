//! External clients of a published port. Each sends its next request on a new connection as soon as
//! the last one is answered.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use testhosts::{Client, http, quantile};

/// Duration of a measurement.
const TIME: Duration = Duration::from_secs(10);
const DEADLINE: Duration = Duration::from_secs(20);

/// The results of the requests.
#[derive(Debug, Default)]
pub(crate) struct Responses {
    took: Vec<Duration>,
    /// The client addresses that the server saw.
    pub(crate) seen: BTreeSet<String>,
}

impl Responses {
    pub(crate) fn per_second(&self) -> f64 {
        self.took.len() as f64 / TIME.as_secs_f64()
    }

    pub(crate) fn median_ms(&self) -> Result<f64> {
        let median = quantile(&self.took, 0.5).context("no request got a response")?;
        Ok(median.as_secs_f64() * 1_000.0)
    }
}

/// Runs `clients` concurrent clients against `server`.
pub(crate) fn run_clients(
    client: &Client,
    server: SocketAddr,
    clients: usize,
) -> Result<Responses> {
    client.inside(|| {
        let until = Instant::now() + TIME;
        thread::scope(|scope| {
            // Threads spawned here inherit the client's network namespace.
            let threads: Vec<_> = (0..clients)
                .map(|_| scope.spawn(|| request_until(until, server)))
                .collect();
            let mut all = Responses::default();
            for caller in threads {
                let responses = caller.join().unwrap_or_else(|_| Err(anyhow!("panicked")))?;
                all.took.extend(responses.took);
                all.seen.extend(responses.seen);
            }
            Ok(all)
        })
    })
}

fn request_until(until: Instant, server: SocketAddr) -> Result<Responses> {
    let mut responses = Responses::default();
    loop {
        let begin = Instant::now();
        if begin >= until {
            return Ok(responses);
        }
        let reply = http::get(server, "/", DEADLINE)?;
        responses.took.push(begin.elapsed());
        responses.seen.extend(reply.word("client"));
    }
}
