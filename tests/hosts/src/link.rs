//! Measures throughput and round-trip time between two network namespaces.

use std::fmt::Debug;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::host::Host;
use crate::http::Api;
use crate::machines::Machine;
use crate::output::Output;

/// Duration of a throughput measurement.
const SECONDS: &str = "5";
/// The port of the iperf3 server.
const PORT: &str = "5201";

/// A test host or virtual machine with an engine.
pub trait EngineHost: Debug {
    /// Runs a shell script on it to completion.
    fn sh(&self, script: &str) -> Result<Output>;
    /// Returns a client for its engine's API.
    fn engine(&self) -> Result<Api>;
}

impl EngineHost for Host {
    fn sh(&self, script: &str) -> Result<Output> {
        Self::sh(self, script)
    }

    fn engine(&self) -> Result<Api> {
        Self::engine(self)
    }
}

impl EngineHost for Machine {
    fn sh(&self, script: &str) -> Result<Output> {
        self.run(script)
    }

    fn engine(&self) -> Result<Api> {
        Ok(Self::engine(self))
    }
}

/// One end of a measurement: the network namespace of a process.
#[derive(Debug)]
pub struct LinkEnd<'a> {
    site: &'a dyn EngineHost,
    pid: String,
    address: String,
}

/// The measurements of a path between two ends.
#[derive(Debug, Clone, Copy)]
pub struct Link {
    /// Throughput of one TCP stream, in Gb/s.
    pub gigabits: f64,
    /// Average round-trip time, in microseconds.
    pub ping_us: f64,
}

impl<'a> LinkEnd<'a> {
    /// Returns the end in the machine's own network namespace, with this address.
    #[must_use]
    pub fn site(site: &'a dyn EngineHost, address: &str) -> Self {
        Self {
            site,
            pid: "self".to_owned(),
            address: address.to_owned(),
        }
    }

    /// Returns the end in the service's first container on the machine.
    pub fn container(site: &'a dyn EngineHost, service: &str) -> Result<Self> {
        let engine = site.engine()?;
        let containers = engine.service_containers(service)?;
        let container = containers.first().context("no container")?;
        let inspected = engine.get(&format!("/containers/{container}/json"))?;
        let networks = inspected["NetworkSettings"]["Networks"].as_object();
        let addresses = networks.into_iter().flat_map(|all| all.values());
        let address = addresses
            .filter_map(|network| network["IPAddress"].as_str())
            .find(|address| !address.is_empty());
        Ok(Self {
            site,
            pid: inspected["State"]["Pid"].to_string(),
            address: address.context("no address")?.to_owned(),
        })
    }

    /// Runs one of the machine's commands in this network namespace and returns its output.
    pub fn run(&self, command: &str) -> Result<String> {
        let enter = format!("nsenter --net=/proc/{}/ns/net", self.pid);
        self.site.sh(&format!("{enter} {command}"))?.ok()
    }

    /// Measures the path to another end.
    pub fn measure(&self, to: &Self) -> Result<Link> {
        to.run(&format!("iperf3 --server --one-off --daemon --port {PORT}"))?;
        // Warm up the path.
        self.run(&format!("ping -c 20 -i 0.01 -q {}", to.address))?;
        // Send one at a time, because on a slow machine they would queue behind each other.
        let output = self.run(&format!("ping -A -w 3 -q {}", to.address))?;
        let ping_us = average_us(&output)?;
        let output = self.run(&format!(
            "iperf3 --client {} --port {PORT} --time {SECONDS} --json",
            to.address
        ))?;
        let output: Value = serde_json::from_str(&output).context("iperf3's report")?;
        let bits = output["end"]["sum_received"]["bits_per_second"].as_f64();
        let bits = bits.with_context(|| format!("no rate in {output}"))?;
        ensure!(bits > 0.0, "no data was received");
        Ok(Link {
            gigabits: bits / 1e9,
            ping_us,
        })
    }
}

/// Parses the average from ping's last line: `rtt min/avg/max/mdev = 0.020/0.031/0.100/0.010 ms`.
fn average_us(output: &str) -> Result<f64> {
    let times = output.rsplit_once(" = ").map(|(_, times)| times);
    let average = times.and_then(|times| times.split('/').nth(1));
    let average = average.with_context(|| format!("no times in {output:?}"))?;
    Ok(average.parse::<f64>()? * 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_is_parsed_from_ping_output() {
        let output = "20 packets transmitted\nrtt min/avg/max/mdev = 0.020/0.031/0.100/0.010 ms";
        assert!((average_us(output).unwrap() - 31.0).abs() < 0.001);
        assert!(average_us("no answer").is_err());
    }
}
