//! Measures a DNS server's CPU time per query, because the client saturates long before the server
//! does. dnsperf sends the same queries in turn to swarmr's resolver, the engine's, unbound if it
//! is installed, and an echo server.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Report, Setup, eventually, image_archive};

/// Number of names that are queried in sequence.
const NAMES: u32 = 1_000;
/// Number of services in swarmr's resolver.
const SERVICES: &str = "10000";
/// Duration of one measurement of one server.
const SECONDS: &str = "10";
const READY_LIMIT: Duration = Duration::from_secs(60);

/// The server under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Server {
    Swarmr,
    Echo,
    Unbound,
    Docker,
}

impl Server {
    const ALL: [Self; 4] = [Self::Swarmr, Self::Echo, Self::Unbound, Self::Docker];

    const fn address(self) -> &'static str {
        match self {
            Self::Swarmr => "127.0.77.1",
            Self::Echo => "127.0.77.2",
            Self::Unbound => "127.0.77.3",
            // Inside a container's network namespace.
            Self::Docker => "127.0.0.11",
        }
    }

    const fn port(self) -> u16 {
        match self {
            // `net::dns::LISTEN_PORT`, to which a node redirects port 53.
            Self::Swarmr | Self::Echo => 61053,
            Self::Unbound | Self::Docker => 53,
        }
    }

    /// Returns the start of the command line of the server's processes.
    fn command(self) -> Vec<&'static str> {
        match self {
            Self::Swarmr | Self::Echo => vec!["resolver", self.address()],
            Self::Unbound => vec!["unbound"],
            Self::Docker => vec!["dockerd"],
        }
    }
}

/// Adds the `dns_cpu` rows, compared with Docker, unbound and the echo baseline.
pub(crate) fn measure(resolver: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    ensure!(
        resolver.is_file(),
        "no resolver at {}: name net's example with --resolver",
        resolver.display()
    );
    let hosts = Hosts::new(&Setup::engines(1))?;
    let host = &hosts[0];
    let query_file = host.folder().join("asked");
    let names: Vec<String> = (0..NAMES).map(|name| format!("s{name} A\n")).collect();
    std::fs::write(&query_file, names.concat())?;
    let servers = start(host, resolver)?;
    let container = start_container(host)?;
    let mut samples: Vec<(Server, f64)> = Vec::new();
    for round in 1..=rounds {
        for server in &servers {
            let cost = query_cpu_us(host, *server, &container, &query_file)
                .with_context(|| format!("round {round}, {server:?}"))?;
            eprintln!("  round {round} {server:?}: {cost:.2} µs");
            samples.push((*server, cost));
        }
    }
    let of = |server| -> Vec<f64> {
        let mine = samples.iter().filter(|(measured, _)| *measured == server);
        mine.map(|(_, cost)| *cost).collect()
    };
    let ours = of(Server::Swarmr);
    report.compare_with(
        "dns_cpu",
        "µs",
        ours.clone(),
        ("docker", of(Server::Docker)),
    );
    let unbound = ("unbound", of(Server::Unbound));
    report.compare_with("dns_cpu_local", "µs", ours, unbound);
    report.add("dns_cpu_echo", "µs", of(Server::Echo));
    Ok(())
}

/// Starts the standalone servers, and returns all servers that are available.
fn start(host: &Host, resolver: &Path) -> Result<Vec<Server>> {
    let resolver = std::fs::canonicalize(resolver)?;
    let resolver = resolver.display();
    let launch =
        |command: String| host.sh(&format!("setsid {command} >/dev/null 2>&1 </dev/null &"));
    let ours = Server::Swarmr.address();
    launch(format!("{resolver} {ours} {SERVICES}"))?.ok()?;
    launch(format!("{resolver} {} echo", Server::Echo.address()))?.ok()?;
    if !host.sh("command -v unbound")?.succeeded() {
        eprintln!("unbound is not installed: not compared");
        let others = Server::ALL.into_iter();
        return Ok(others.filter(|it| *it != Server::Unbound).collect());
    }
    let settings = host.folder().join("unbound.conf");
    std::fs::write(&settings, unbound_settings())?;
    launch(format!("unbound -d -c {}", settings.display()))?.ok()?;
    Ok(Server::ALL.to_vec())
}

fn unbound_settings() -> String {
    let mut text = format!(
        "server:\n num-threads: 1\n interface: {}\n do-daemonize: no\n username: \"\"\n \
         directory: \"/\"\n pidfile: \"\"\n \
         chroot: \"\"\n use-syslog: no\n verbosity: 0\n access-control: 127.0.0.0/8 allow\n \
         module-config: \"iterator\"\nremote-control:\n control-enable: no\nserver:\n",
        Server::Unbound.address()
    );
    for name in 0..NAMES {
        let last = name % 250 + 1;
        text += &format!(
            " local-data: \"s{name}. 1 IN A 10.0.{}.{last}\"\n",
            name / 250
        );
    }
    text
}

/// Starts a container that has all the names as aliases, and returns its PID.
fn start_container(host: &Host) -> Result<String> {
    host.start_engine()?;
    host.load_images(&image_archive()?)?;
    let docker = ["docker", "-H", "unix:///run/docker.sock"];
    let run = |args: &[&str]| host.run(&[&docker[..], args].concat())?.ok();
    run(&["network", "create", "bench"])?;
    let aliases: Vec<String> = (0..NAMES)
        .map(|name| format!("--network-alias=s{name}"))
        .collect();
    let mut args = vec!["run", "--detach", "--name=asker", "--network=bench"];
    args.extend(aliases.iter().map(String::as_str));
    args.push(IMAGE_TOOLS);
    run(&args)?;
    run(&["inspect", "--format={{.State.Pid}}", "asker"])
}

/// Returns the server's CPU time per query, in microseconds.
fn query_cpu_us(host: &Host, server: Server, container: &str, query_file: &Path) -> Result<f64> {
    let address = server.address();
    let port = server.port();
    let query_file = query_file.display();
    let dnsperf = |seconds: &str| {
        let enter = match server {
            Server::Docker => format!("nsenter --target {container} --net "),
            _ => String::new(),
        };
        // Echoed queries are not valid responses, but it is enough that they come back.
        host.sh(&format!(
            "{enter}dnsperf -s {address} -p {port} -d {query_file} -c 8 -q 100 -l {seconds} -t 1"
        ))
    };
    eventually("the server answers", READY_LIMIT, || {
        completed(&dnsperf("1")?.ok()?).map(drop)
    })?;
    let used = || -> Duration {
        let processes = host.processes_named(&server.command());
        processes.iter().map(|process| process.cpu).sum()
    };
    let before = used();
    let queries = completed(&dnsperf(SECONDS)?.ok()?)?;
    let used = used().saturating_sub(before);
    Ok(used.as_secs_f64() * 1e6 / queries)
}

/// Parses the number of completed queries from dnsperf's output.
fn completed(output: &str) -> Result<f64> {
    let mut lines = output.lines().map(str::trim);
    let line = lines.find_map(|line| line.strip_prefix("Queries completed:"));
    let count = line.and_then(|rest| rest.split_whitespace().next());
    let count: f64 = count.context("dnsperf printed no query count")?.parse()?;
    ensure!(count > 0.0, "no query was answered: {output}");
    Ok(count)
}
