//! Measures throughput and latency between containers on two hosts: over swarmr's plain and
//! encrypted networks, over Docker's overlay, and between the hosts themselves. Both ends and
//! everything between them share this machine's CPUs.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use testhosts::cluster::form_with_client;
use testhosts::{Host, Hosts, IMAGE_TOOLS, LinkEnd, Report, Setup, eventually};

const READY_LIMIT: Duration = Duration::from_secs(60);
const DOCKER: &str = "docker overlay";

/// The results for one path, with one sample per round.
#[derive(Debug, Default)]
struct Samples {
    gigabits: Vec<f64>,
    ping_us: Vec<f64>,
}

/// Adds the rows `overlay_plain`, `overlay_encrypted` and `veth`, and their ping rows.
pub(crate) fn measure(swarmr: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    let mut all: [Samples; 4] = Default::default();
    let [plain, encrypted, veth, docker] = &mut all;
    for round in 1..=rounds {
        eprintln!("overlay: round {round} of {rounds}");
        let hosts = cluster(Some(swarmr))?;
        hosts.explain(swarmr_round(&hosts, plain, encrypted, veth))?;
        drop(hosts);
        let hosts = cluster(None)?;
        hosts.explain(docker_round(&hosts, docker))?;
    }
    let [plain, encrypted, veth, docker] = all;
    let peer = |samples: &[f64]| (DOCKER, samples.to_vec());
    let stream = peer(&docker.gigabits);
    report.compare_with("overlay_plain", "Gb/s", plain.gigabits, stream.clone());
    report.compare_with("overlay_encrypted", "Gb/s", encrypted.gigabits, stream);
    report.add("veth", "Gb/s", veth.gigabits);
    let ping = peer(&docker.ping_us);
    report.compare_with("overlay_plain_ping", "µs", plain.ping_us, ping.clone());
    report.compare_with("overlay_encrypted_ping", "µs", encrypted.ping_us, ping);
    report.add("veth_ping", "µs", veth.ping_us);
    Ok(())
}

/// Creates a two-host cluster of swarmr, or of Docker Swarm for `None`.
fn cluster(swarmr: Option<&Path>) -> Result<Hosts> {
    let setup = match swarmr {
        Some(swarmr) => Setup::swarmr(2, swarmr),
        None => Setup {
            live_restore: false,
            ..Setup::engines(2)
        },
    };
    let hosts = Hosts::with_engines(&setup)?;
    if swarmr.is_some() {
        hosts.each(|host| host.start_daemon(&[]))?;
    }
    let command = |host: &Host, args: &[&str]| match swarmr {
        Some(_) => host.docker_on_swarmr(args)?.ok(),
        None => host.docker(args)?.ok(),
    };
    form_with_client(&hosts, "worker", command)?;
    Ok(hosts)
}

fn swarmr_round(
    hosts: &Hosts,
    plain: &mut Samples,
    encrypted: &mut Samples,
    veth: &mut Samples,
) -> Result<()> {
    let between_hosts = hosts
        .iter()
        .map(|host| LinkEnd::site(host, &host.address().to_string()));
    veth.add(&between_hosts.collect::<Vec<_>>())?;
    for (name, option, samples) in [
        ("plain", "encrypted=false", plain),
        ("secret", "encrypted=true", encrypted),
    ] {
        let network = ["network", "create", "-d", "overlay", "--opt", option, name];
        hosts[0].docker_on_swarmr(&network)?.ok()?;
        hosts[0].docker_on_swarmr(&service(name))?.ok()?;
        samples.add(&ends(hosts, name)?)?;
    }
    Ok(())
}

fn docker_round(hosts: &Hosts, samples: &mut Samples) -> Result<()> {
    hosts[0]
        .docker(&["network", "create", "-d", "overlay", "plain"])?
        .ok()?;
    hosts[0].docker(&service("plain"))?.ok()?;
    samples.add(&ends(hosts, "plain")?)
}

/// Returns the arguments that create a global service on the network of the same name.
fn service(name: &str) -> [&str; 12] {
    [
        "service",
        "create",
        "--detach",
        "--name",
        name,
        "--mode=global",
        "--network",
        name,
        "--no-resolve-image",
        IMAGE_TOOLS,
        "sleep",
        "1000000",
    ]
}

fn ends<'a>(hosts: &'a Hosts, service: &str) -> Result<Vec<LinkEnd<'a>>> {
    eventually("the containers run", READY_LIMIT, || {
        let found = hosts.iter().map(|host| LinkEnd::container(host, service));
        found.collect()
    })
}

impl Samples {
    /// Measures from the first end to the second.
    fn add(&mut self, ends: &[LinkEnd<'_>]) -> Result<()> {
        let [from, to] = ends else {
            bail!("{} ends instead of two", ends.len());
        };
        let link = from.measure(to)?;
        self.ping_us.push(link.ping_us);
        self.gigabits.push(link.gigabits);
        Ok(())
    }
}
