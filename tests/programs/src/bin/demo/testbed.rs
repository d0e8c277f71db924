//! The environment of the steps: the hosts, the request stream, and helpers to observe both.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testhosts::{Apps, Fixture, Host, Hosts, Output, Probe, Setup, Window, eventually};

/// The port that the service publishes.
pub(crate) const PUBLISHED: u16 = 8080;
/// The port of the application in its container.
pub(crate) const CONTAINER_PORT: u16 = 80;
/// Rate of the request stream, per second.
const RATE: u32 = 50;
/// Timeout for any condition that is waited for.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(90);

pub(crate) struct Testbed {
    pub(crate) hosts: Hosts,
    probe: Option<Probe>,
}

impl Fixture for Testbed {
    fn after_failure(&self) {
        println!("{}", self.hosts.logs());
        if let Err(error) = self.repair() {
            println!("  not repaired: {error:#}");
        }
    }
}

impl Testbed {
    pub(crate) fn new(swarmr: PathBuf) -> Result<Self> {
        println!("Creating three hosts, each with a Docker engine of its own …");
        let begin = Instant::now();
        let hosts = Hosts::with_engines(&Setup::swarmr(3, swarmr))?;
        for host in hosts.iter() {
            println!(
                "  {} at {}, to enter it: nsenter -t {} -a",
                host.name(),
                host.address(),
                host.pid()?
            );
        }
        println!(
            "  a client outside the cluster, at {}",
            hosts.client().address()
        );
        println!("  ready after {:.1} s", begin.elapsed().as_secs_f64());
        Ok(Self { hosts, probe: None })
    }

    /// Runs swarmr on a host, prints its output, and returns its result.
    pub(crate) fn swarmr(&self, host: &Host, args: &[&str]) -> Result<Output> {
        let shortened: Vec<_> = args.iter().map(|word| shorten(word)).collect();
        let begin = Instant::now();
        let output = host.swarmr(args)?;
        println!("{}$ swarmr {}", host.name(), shortened.join(" "));
        let text: Vec<_> = output.stdout.lines().chain(output.stderr.lines()).collect();
        for (number, line) in text.iter().enumerate() {
            // Of progress lines that differ only in their numbers, print only the last.
            let next = text.get(number + 1).copied().unwrap_or_default();
            if line.is_empty() || without_digits(line) != without_digits(next) {
                println!("    {}", shorten_words(line));
            }
        }
        let code = output
            .code
            .map_or("a signal".to_owned(), |code| format!("exit {code}"));
        println!("    [{code} after {:.1} s]", begin.elapsed().as_secs_f64());
        Ok(output)
    }

    /// Like `swarmr`, but fails unless the command succeeds.
    pub(crate) fn swarmr_ok(&self, host: &Host, args: &[&str]) -> Result<String> {
        self.swarmr(host, args)?.ok()
    }

    /// Sends a GET request to one host's API.
    pub(crate) fn api_get(&self, host: &Host, path: &str) -> Result<Value> {
        host.swarmr_api()?.within(Duration::from_secs(5)).get(path)
    }

    /// Returns the leader's host, as `by` sees it.
    pub(crate) fn leader(&self, by: &Host) -> Result<&Host> {
        let api = by.swarmr_api()?.within(Duration::from_secs(5));
        let address = api.leader()?.to_string();
        self.hosts
            .by_address(&address)
            .with_context(|| format!("{address:?} does not belong to a test host"))
    }

    /// Waits until `count` nodes are ready, as `by` sees it.
    pub(crate) fn nodes_ready(&self, by: &Host, count: usize) -> Result<()> {
        eventually("nodes are ready", WAIT_LIMIT, || {
            let nodes = self.api_get(by, "/nodes")?;
            let ready = list(&nodes)
                .iter()
                .filter(|node| node["Status"]["State"] == "ready")
                .count();
            ensure!(ready == count, "{ready} nodes are ready, not {count}");
            Ok(())
        })
    }

    /// Counts the containers of `web` on the engine of each host that is on.
    pub(crate) fn spread(&self) -> Result<Vec<(String, usize)>> {
        let running = self.hosts.iter().filter(|host| host.is_on());
        running
            .map(|host| {
                Ok((
                    host.name().to_owned(),
                    host.service_containers("web")?.len(),
                ))
            })
            .collect()
    }

    /// Waits until the engines together run exactly `count` containers of `web`, and returns their
    /// distribution.
    pub(crate) fn count(&self, count: usize) -> Result<String> {
        let spread = eventually("containers are counted", WAIT_LIMIT, || {
            let spread = self.spread()?;
            let sum: usize = spread.iter().map(|(_, each)| each).sum();
            ensure!(sum == count, "{sum} containers, not {count}: {spread:?}");
            Ok(spread)
        })?;
        let each: Vec<_> = spread
            .iter()
            .map(|(host, each)| format!("{host} {each}"))
            .collect();
        let text = format!("{count} containers by docker ps ({})", each.join(", "));
        println!("  seen: {text}");
        Ok(text)
    }

    /// Returns the IDs of the containers of `web` on all engines.
    pub(crate) fn container_ids(&self) -> Result<BTreeSet<String>> {
        let mut ids = BTreeSet::new();
        for host in self.hosts.iter() {
            ids.extend(host.service_containers("web")?);
        }
        Ok(ids)
    }

    /// Requests the published port of each of `hosts`, from the client and on the host itself as
    /// `localhost`, until each responds correctly.
    pub(crate) fn check_published_port(&self, hosts: &[&Host]) -> Result<()> {
        let client = self.hosts.client();
        for host in hosts {
            let outside = SocketAddr::from((host.address(), PUBLISHED));
            let reply = eventually("the published port answers", WAIT_LIMIT, || {
                client.get(outside, "/", Duration::from_secs(2))
            })?;
            let seen = reply.word("client").context("an answer without client=")?;
            println!("  seen: http://{outside}/ answers {}", reply.text().trim());
            ensure!(
                seen == client.address().to_string(),
                "the server saw {seen}, not the client's address {}",
                client.address()
            );
            let inside = (Ipv4Addr::LOCALHOST, PUBLISHED);
            let reply = eventually("localhost answers", WAIT_LIMIT, || host.get(inside, "/"))?;
            println!(
                "  seen: on {}, http://localhost:{PUBLISHED}/ answers {}",
                host.name(),
                reply.text().trim()
            );
        }
        Ok(())
    }

    /// Starts the request stream, round robin to all hosts.
    pub(crate) fn start_requests(&mut self) -> Result<()> {
        self.probe = Some(Probe::start(
            self.hosts.client(),
            self.ports(|_| true),
            RATE,
        )?);
        println!("  from now on {RATE} requests a second from the client, whatever happens");
        Ok(())
    }

    /// Directs the stream to the hosts that `is_selected` selects.
    pub(crate) fn set_targets(&self, is_selected: impl Fn(&Host) -> bool) -> Result<()> {
        self.probe()?.set_targets(self.ports(is_selected));
        Ok(())
    }

    /// Returns the results of the requests since the last call.
    pub(crate) fn requests(&self) -> Result<Window> {
        let window = self.probe()?.take()?;
        println!("  seen: {window}");
        Ok(window)
    }

    /// Like `requests`, but fails if any request failed.
    pub(crate) fn ensure_no_failed_requests(&self) -> Result<String> {
        let window = self.requests()?;
        ensure!(window.sent > 0, "no requests were sent");
        ensure!(
            window.failed == 0,
            "{} of {} requests failed",
            window.failed,
            window.sent
        );
        Ok(format!("{} requests, 0 failed", window.sent))
    }

    /// Returns an observer of the applications on all hosts that are on.
    pub(crate) fn apps(&self) -> Apps<'_> {
        Apps::new(
            self.hosts.iter().filter(|host| host.is_on()),
            CONTAINER_PORT,
        )
    }

    /// Powers on and starts whatever is not running after a failed step, so that the next steps can
    /// run.
    fn repair(&self) -> Result<()> {
        for host in self.hosts.iter() {
            if !host.is_on() {
                host.power_on()?;
            }
            if !host.engine_is_running() {
                host.start_engine()?;
            }
            if host.daemon().is_none() {
                host.start_daemon(&[])?;
            }
        }
        if self.probe.is_some() {
            self.set_targets(|_| true)?;
            self.requests()?;
        }
        Ok(())
    }

    fn probe(&self) -> Result<&Probe> {
        self.probe
            .as_ref()
            .context("no requests are being sent: step 2 failed")
    }

    fn ports(&self, is_selected: impl Fn(&Host) -> bool) -> Vec<SocketAddr> {
        let hosts = self.hosts.iter().filter(|host| is_selected(host));
        hosts
            .map(|host| SocketAddr::from((host.address(), PUBLISHED)))
            .collect()
    }
}

/// Returns the items of a JSON array, or none for any other value.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn without_digits(line: &str) -> String {
    line.chars()
        .filter(|letter| !letter.is_ascii_digit())
        .collect()
}

/// Shortens the join tokens in a line.
fn shorten_words(line: &str) -> String {
    line.split(' ').map(shorten).collect::<Vec<_>>().join(" ")
}

/// Truncates a join token, which is long and secret.
fn shorten(word: &str) -> String {
    match word.get(..12) {
        Some(begin) if word.starts_with("SWMTKN-1-") => format!("{begin}…"),
        _ => word.to_owned(),
    }
}
