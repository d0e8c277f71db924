//! Readings of the managers: their processes' CPU time and memory, and their metrics.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::LocalNode;
use testhosts::http::Api;

/// Deadline for each phase.
pub(crate) const DEADLINE: Duration = Duration::from_secs(600);

pub(crate) fn cpu_seconds(node: &LocalNode) -> Result<f64> {
    let process = node.process().context("a manager has stopped")?;
    Ok(process.cpu.as_secs_f64())
}

/// Reads a field of `/proc/PID/status`, such as `VmRSS`.
pub(crate) fn memory_mb(node: &LocalNode, field: &str) -> Result<f64> {
    let pid = node.pid().context("a manager has stopped")?;
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let found = status.lines().find_map(|line| line.strip_prefix(field));
    let value = found.with_context(|| format!("no {field}"))?;
    let kib: f64 = value.trim_matches(|it: char| !it.is_numeric()).parse()?;
    Ok(kib * 1024.0 / 1e6)
}

pub(crate) fn node_id(node: &LocalNode) -> Result<String> {
    let info = node.api().get("/info")?;
    Ok(info["Swarm"]["NodeID"]
        .as_str()
        .context("no node ID")?
        .to_owned())
}

/// Returns the value of a series, which is 0 if it is absent.
pub(crate) fn metric(api: &Api, series: &str) -> Result<usize> {
    let reply = api.send("GET", "/metrics", "application/json", b"")?;
    let text = reply.text();
    ensure!(reply.status == 200, "/metrics: {text}");
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    Ok(value.map_or(Ok(0), str::parse)?)
}

pub(crate) fn has_tasks(api: &Api, state: &str, count: usize) -> Result<bool> {
    Ok(metric(api, &format!("swarmr_tasks{{state=\"{state}\"}}"))? == count)
}

pub(crate) fn wait_for(interval: Duration, is_done: impl Fn() -> Result<bool>) -> Result<()> {
    let started = Instant::now();
    while !is_done()? {
        ensure!(started.elapsed() < DEADLINE, "timed out");
        std::thread::sleep(interval);
    }
    Ok(())
}
