//! Load from h2load, over persistent HTTP/1.1 connections.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Hosts, quantile, unpack_package};

const CONNECTIONS: u32 = 32;
/// The rate at which latency is measured. It is well below what any of the proxies can carry.
const REQUESTS_PER_SECOND: u32 = 1600;

pub(crate) struct Load<'a> {
    hosts: &'a Hosts,
    command: String,
}

impl<'a> Load<'a> {
    pub(crate) fn new(hosts: &'a Hosts, duration: Duration) -> Result<Self> {
        let mut libraries = Vec::new();
        for package in ["libev4", "libjemalloc2", "libc-ares2", "libnghttp2-14"] {
            let architecture = std::env::consts::ARCH;
            let folder = unpack_package(package)?.join(format!("usr/lib/{architecture}-linux-gnu"));
            libraries.push(folder.display().to_string());
        }
        let program = unpack_package("nghttp2-client")?.join("usr/bin/h2load");
        let command = format!(
            "LD_LIBRARY_PATH={} timeout 300 {} --h1 -c {CONNECTIONS} -D {}",
            libraries.join(":"),
            program.display(),
            duration.as_secs()
        );
        Ok(Self { hosts, command })
    }

    /// Sends requests as fast as they are answered, and returns their number.
    pub(crate) fn saturate(&self, url: &str) -> Result<usize> {
        Ok(self.run("", url)?.len())
    }

    pub(crate) fn p99(&self, url: &str) -> Result<Duration> {
        let rate = format!("--rps {}", REQUESTS_PER_SECOND / CONNECTIONS);
        quantile(&self.run(&rate, url)?, 0.99).context("no request was answered")
    }

    /// Returns the latency of each request. Fails unless all succeeded.
    fn run(&self, options: &str, url: &str) -> Result<Vec<Duration>> {
        let host = &self.hosts[0];
        let log = host.folder().join("requests");
        fs::write(&log, "")?;
        let port = url.rsplit(':').next().unwrap_or_default();
        let command = &self.command;
        let address = host.address();
        let file = log.display();
        let script =
            format!("{command} {options} --log-file {file} --connect-to {address}:{port} {url}/");
        let summary = self.hosts.client().sh(&script)?.ok()?;
        ensure!(summary.contains(" 0 failed, 0 errored"), "{url}: {summary}");
        let latency = |line: &str| {
            let (status, micros) = line.split_once('\t')?.1.split_once('\t')?;
            let micros = micros.parse().ok().filter(|_| status == "200")?;
            Some(Duration::from_micros(micros))
        };
        let log = fs::read_to_string(log)?;
        let latencies: Option<Vec<_>> = log.lines().map(latency).collect();
        let latencies = latencies.filter(|it| !it.is_empty());
        latencies.with_context(|| format!("{url}: {summary}"))
    }
}
