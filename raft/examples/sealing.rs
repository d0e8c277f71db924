//! Measures the cost of encryption at rest: 1 KiB proposals on a single member, alternately with
//! and without encryption.
//!
//! Usage: `cargo run --example sealing [DIRECTORY]`. On an in-memory file system flushes are free,
//! so only the CPU cost remains.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all};
use raft::{
    CallKind, Config, Former, Machine, Member, Raft, Seal, Sealing, Timing, Transport,
    TransportError,
};

const ROUNDS: usize = 5;
const PROPOSALS: usize = 20_000;
const CONCURRENCY: usize = 500;

struct Nothing;

impl Machine for Nothing {
    fn apply(&mut self, _: u64, _: u64, _: &[u8]) -> io::Result<Bytes> {
        Ok(Bytes::new())
    }

    fn published(&mut self, _: u64) {}

    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send> {
        Box::new(|| Ok(Vec::new()))
    }

    fn restore(&mut self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }
}

struct NoopTransport;

impl Transport for NoopTransport {
    fn call(
        &self,
        _: &Member,
        _: CallKind,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        async { Err(TransportError::TimedOut) }.boxed()
    }
}

async fn proposals(dir: &Path, sealing: Option<Sealing>) -> Result<Duration, Box<dyn Error>> {
    let config = Config {
        id: 1,
        dir: dir.to_owned(),
        timing: Timing::lan(),
        has_joined: false,
        snapshot_every: 1_000_000,
        keep_behind: 0,
        segment_bytes: 16 << 20,
        sealing,
    };
    let raft = Raft::start(config, Nothing, Arc::new(NoopTransport)).await?;
    let first = Member {
        id: 1,
        label: String::new(),
        addr: String::new(),
    };
    raft.initialize(first).await?;
    let data = Bytes::from(vec![7; 1024]);
    let begin = Instant::now();
    for _ in 0..PROPOSALS / CONCURRENCY {
        let proposed = join_all((0..CONCURRENCY).map(|_| raft.propose(data.clone()))).await;
        proposed.into_iter().collect::<Result<Vec<_>, _>>()?;
    }
    let took = begin.elapsed();
    raft.shutdown().await;
    Ok(took)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let root = std::env::args_os().nth(1).map(PathBuf::from);
    let root = root.unwrap_or_else(std::env::temp_dir);
    for _ in 0..ROUNDS {
        for is_sealed in [false, true] {
            let dir = tempfile::tempdir_in(&root)?;
            let sealing = is_sealed.then(|| Sealing {
                seal: Seal::new(&[1; 32]),
                former: Former::Nothing,
            });
            let took = proposals(dir.path(), sealing).await?;
            let each = took.as_secs_f64() * 1e6 / PROPOSALS as f64;
            println!(
                "{} {each:.1} µs",
                if is_sealed { "sealed" } else { "plain " }
            );
        }
    }
    Ok(())
}
