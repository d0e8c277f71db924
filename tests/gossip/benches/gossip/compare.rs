//! Compares real daemons with a simulation of the same size.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use gossipsim::{Path, Swarmr, crashes, idle_bytes, quantile, spreads};

use crate::daemons::{Daemons, Measurements};
use crate::row::{Row, milliseconds};

const SECOND: u64 = 1_000_000;
/// Number of simulated clusters per metric.
const SEEDS: u64 = 20;

/// The parameters of a run with real daemons.
#[derive(Debug)]
pub(crate) struct RealRun {
    pub(crate) swarmr: PathBuf,
    pub(crate) nodes: u8,
    pub(crate) loss_percent: u8,
    pub(crate) kills: usize,
    /// If set, counts false alarms for this long instead.
    pub(crate) fault_injection: Option<Duration>,
}

impl RealRun {
    pub(crate) fn run(&self, seed: u64) -> Result<Vec<Row>> {
        let mut daemons = Daemons::start(&self.swarmr, self.nodes)?;
        if let Some(time) = self.fault_injection {
            let alarms = daemons.fault_injection(time, seed)?;
            return Ok(vec![
                Row::new("stops", "count", Some(alarms.stops as f64)),
                Row::new("false_alarms", "count", Some(alarms.gossip as f64)),
                Row::new("nodes_down", "count", Some(alarms.down as f64)),
            ]);
        }
        if self.loss_percent > 0 {
            daemons.drop_packets(self.loss_percent)?;
        }
        let real = daemons.measure(self.kills, seed)?;
        let path = Path {
            loss: f64::from(self.loss_percent) / 100.0,
            delays: real.delays.clone().into(),
        };
        let delay = milliseconds(quantile(&some(&real.delays), 0.5));
        let delay = Row::new("delay_p50", "ms", delay);
        let simulated = metric_rows(self.simulated(&path, seed));
        let real = metric_rows(real);
        let pairs = real.into_iter().zip(simulated);
        let compared = pairs.map(|(real, simulated)| real.with_peer("simulated", simulated.value));
        Ok([delay].into_iter().chain(compared).collect())
    }

    fn simulated(&self, path: &Path, seed: u64) -> Measurements {
        let count = usize::from(self.nodes);
        let path = || path.clone();
        let mut all = Measurements::default();
        for seed in seed..seed + SEEDS {
            let found = crashes::<Swarmr>(count, path(), seed, 1, SECOND, 10 * SECOND);
            all.detections
                .extend(found.iter().filter_map(|it| seconds(it.all)));
            let times = spreads::<Swarmr>(count, path(), seed, 20, 10 * SECOND);
            all.spreads.extend(times.into_iter().filter_map(seconds));
            all.bytes_per_second += idle_bytes::<Swarmr>(count, path(), seed, 30) / SEEDS as f64;
        }
        all
    }
}

fn metric_rows(measured: Measurements) -> Vec<Row> {
    let at = |times: &[f64], share| {
        let times: Vec<_> = times.iter().map(|it| (it * 1e6) as u64).collect();
        milliseconds(quantile(&some(&times), share))
    };
    let Measurements {
        detections,
        spreads,
        bytes_per_second,
        ..
    } = measured;
    vec![
        Row::new("detect_p50", "ms", at(&detections, 0.5)),
        Row::new("detect_p90", "ms", at(&detections, 0.9)),
        Row::new("spread_p50", "ms", at(&spreads, 0.5)),
        Row::new("spread_p90", "ms", at(&spreads, 0.9)),
        Row::new("bytes_per_node", "B/s", Some(bytes_per_second)),
    ]
}

fn some(times: &[u64]) -> Vec<Option<u64>> {
    times.iter().copied().map(Some).collect()
}

fn seconds(time: Option<u64>) -> Option<f64> {
    time.map(|it| it as f64 / 1e6)
}

/// Returns the path from `--swarmr`, which `--real` requires.
pub(crate) fn program(path: Option<&String>) -> Result<PathBuf> {
    path.map(PathBuf::from)
        .context("--real needs --swarmr PATH, the program to measure")
}
