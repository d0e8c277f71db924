//! Runs real daemons on test hosts, each with its own link and network stack, and injects faults.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use gossipsim::SeededRng;
use nix::sys::signal::Signal;
use testhosts::{Host, Hosts, Setup, eventually};

use crate::delays::Delays;
use crate::journal::{Journal, JournalEvent, LEVELS, between};

const MANAGERS: usize = 3;
const WAIT_LIMIT: Duration = Duration::from_secs(90);

/// A cluster of daemons with fake engines.
pub(crate) struct Daemons {
    hosts: Hosts,
    journals: Vec<Journal>,
}

/// The measurements of one cluster.
#[derive(Debug, Default)]
pub(crate) struct Measurements {
    /// Seconds from the loss of a node until all others have declared it dead.
    pub(crate) detections: Vec<f64>,
    /// Seconds from a change until it has reached all nodes.
    pub(crate) spreads: Vec<f64>,
    pub(crate) bytes_per_second: f64,
    /// One-way packet delays during the run, in microseconds.
    pub(crate) delays: Vec<u64>,
}

/// Counts of live nodes that were wrongly declared dead.
#[derive(Debug, Default)]
pub(crate) struct Alarms {
    /// Declared dead by their neighbours.
    pub(crate) gossip: usize,
    /// Declared down by the leader.
    pub(crate) down: usize,
    pub(crate) stops: usize,
}

impl Daemons {
    pub(crate) fn start(swarmr: &Path, count: u8) -> Result<Self> {
        ensure!(
            usize::from(count) > MANAGERS,
            "more than {MANAGERS} nodes are needed"
        );
        let hosts = Hosts::new(&Setup::swarmr(count, swarmr))?;
        let formed = form(&hosts);
        hosts.explain(formed)?;
        let journals = hosts.iter().map(Journal::of).collect();
        Ok(Self { hosts, journals })
    }

    /// Drops this percentage of every host's incoming packets.
    pub(crate) fn drop_packets(&self, percent: u8) -> Result<()> {
        let rule = format!(
            "nft add table inet lossy; \
             nft add chain inet lossy input '{{ type filter hook input priority -400; }}'; \
             nft add rule inet lossy input iifname eth0 numgen random mod 100 '<' {percent} drop"
        );
        let run = |host: &Host| host.sh(&rule).and_then(testhosts::Output::ok).map(drop);
        self.hosts.each(run).map(drop)
    }

    pub(crate) fn measure(&mut self, kills: usize, seed: u64) -> Result<Measurements> {
        thread::sleep(Duration::from_secs(10));
        let bytes_per_second = self.idle(Duration::from_secs(30))?;
        let delays = Delays::between(&self.hosts[0], &self.hosts[1])?;
        let spreads = self.changes(Duration::from_secs(60))?;
        let mut rng = SeededRng::new(seed);
        let mut detections = Vec::new();
        for _ in 0..kills {
            detections.push(self.kill(&mut rng)?);
        }
        Ok(Measurements {
            detections,
            spreads,
            bytes_per_second,
            delays: delays.take()?,
        })
    }

    /// Measures the gossip bytes per second that an idle node sends, including IP and UDP headers.
    fn idle(&mut self, time: Duration) -> Result<f64> {
        self.new_events()?;
        thread::sleep(time);
        let mut rates = Vec::new();
        for journal in self.new_events()? {
            let sent: Vec<(f64, f64)> = journal
                .iter()
                .filter_map(|(at, output)| match output {
                    JournalEvent::Sent { packets, bytes } => {
                        Some((*at, (bytes + 28 * packets) as f64))
                    }
                    _ => None,
                })
                .collect();
            let first = sent.first();
            let last = sent.last();
            let (first, last) = first.zip(last).context("a daemon logs no counts")?;
            rates.push((last.1 - first.1) / between(first.0, last.0));
        }
        Ok(rates.iter().sum::<f64>() / rates.len() as f64)
    }

    /// Measures how long the news of a dead task takes to reach all nodes.
    fn changes(&mut self, time: Duration) -> Result<Vec<f64>> {
        let create = "service create -d --name fleeting --replicas 4 --network app --restart-delay 1s \
             --restart-max-attempts 1000 --constraint node.role==worker fleeting";
        self.swarmr("network create -d overlay app")?;
        self.swarmr(create)?;
        thread::sleep(time);
        self.swarmr("service rm fleeting")?;
        thread::sleep(Duration::from_secs(12));
        let mut output = BTreeMap::new();
        let mut received: BTreeMap<String, Vec<f64>> = BTreeMap::new();
        for (at, new_events) in self.new_events()?.into_iter().flatten() {
            match new_events {
                JournalEvent::Published(task) => drop(output.insert(task, at)),
                JournalEvent::Received(task) => received.entry(task).or_default().push(at),
                _ => {}
            }
        }
        let others = self.journals.len() - 1;
        let spread = |(task, at): (&String, &f64)| {
            let times = received.get(task)?;
            let times = times.iter().map(|it| between(*at, *it));
            (times.len() >= others).then(|| times.fold(0.0, f64::max))
        };
        let times: Vec<f64> = output.iter().filter_map(spread).collect();
        eprintln!(
            "{} changes, {} received by all nodes",
            output.len(),
            times.len()
        );
        Ok(times)
    }

    /// Powers a worker off, measures how long all nodes take to notice, and powers it on again.
    fn kill(&mut self, rng: &mut SeededRng) -> Result<f64> {
        let workers = self.journals.len() - MANAGERS;
        let victim = MANAGERS + rng.below(workers as u64) as usize;
        thread::sleep(Duration::from_millis(rng.below(500)));
        self.new_events()?;
        let begin = time_of_day()?;
        let host = &self.hosts[victim];
        host.power_off()?;
        let end = Instant::now() + Duration::from_secs(15);
        let others = self.journals.len() - 1;
        let mut found: BTreeMap<String, Vec<f64>> = BTreeMap::new();
        while !found.values().any(|times| times.len() >= others) {
            ensure!(
                Instant::now() < end,
                "{} is not reported as gone by all nodes",
                host.name()
            );
            thread::sleep(Duration::from_millis(100));
            for (at, output) in new_events(&mut self.journals)?.into_iter().flatten() {
                if let JournalEvent::Dead(node) = output {
                    found.entry(node).or_default().push(between(begin, at));
                }
            }
        }
        let times = found.into_values().max_by_key(Vec::len).unwrap_or_default();
        host.power_on()?;
        host.start_fake_daemon(&["--log-level", LEVELS])?;
        ready(&self.hosts)?;
        // Wait until new neighbours' kernels have been probed twice.
        thread::sleep(Duration::from_secs(4));
        let last = times.into_iter().fold(0.0, f64::max);
        eprintln!(
            "{} was declared dead by all nodes after {last:.3} s",
            host.name()
        );
        Ok(last)
    }

    /// Counts false alarms while daemons are paused in turn for two seconds each, with 20% packet
    /// loss.
    pub(crate) fn fault_injection(&mut self, time: Duration, seed: u64) -> Result<Alarms> {
        self.drop_packets(20)?;
        self.new_events()?;
        let mut alarms = Alarms::default();
        let mut rng = SeededRng::new(seed);
        let begin = Instant::now();
        let mut last_report = Instant::now();
        while begin.elapsed() < time {
            let host = &self.hosts[rng.below(self.journals.len() as u64) as usize];
            let daemon = host.daemon().context("no daemon runs")?;
            daemon.signal(Signal::SIGSTOP);
            thread::sleep(Duration::from_secs(2));
            daemon.signal(Signal::SIGCONT);
            alarms.stops += 1;
            thread::sleep(Duration::from_millis(rng.below(4_000)));
            self.count(&mut alarms)?;
            if last_report.elapsed() >= Duration::from_secs(300) {
                last_report = Instant::now();
                eprintln!("after {} s: {alarms:?}", begin.elapsed().as_secs());
            }
        }
        thread::sleep(Duration::from_secs(12));
        self.count(&mut alarms)?;
        Ok(alarms)
    }

    fn count(&mut self, alarms: &mut Alarms) -> Result<()> {
        for (by, new_events) in self.new_events()?.into_iter().enumerate() {
            for (at, output) in new_events {
                match output {
                    JournalEvent::Dead(_) => alarms.gossip += 1,
                    JournalEvent::Down(_) => alarms.down += 1,
                    _ => continue,
                }
                eprintln!("{} at {at:.3}: {output:?}", self.hosts[by].name());
            }
        }
        Ok(())
    }

    fn new_events(&mut self) -> Result<Vec<Vec<(f64, JournalEvent)>>> {
        new_events(&mut self.journals)
    }

    fn swarmr(&self, args: &str) -> Result<String> {
        swarmr(&self.hosts[0], args)
    }
}

fn new_events(journals: &mut [Journal]) -> Result<Vec<Vec<(f64, JournalEvent)>>> {
    let pairs = |journal: &mut Journal| {
        let new_events = journal.new_events()?.into_iter();
        Ok(new_events.map(|entry| (entry.at, entry.kind)).collect())
    };
    journals.iter_mut().map(pairs).collect()
}

fn form(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.start_fake_daemon(&["--log-level", LEVELS]))?;
    let first = &hosts[0];
    let address = first.address();
    swarmr(first, &format!("init --advertise-addr {address}"))?;
    for (number, host) in hosts.iter().enumerate().skip(1) {
        let role = if number < MANAGERS {
            "manager"
        } else {
            "worker"
        };
        let token = swarmr(first, &format!("join-token -q {role}"))?;
        swarmr(
            host,
            &format!("join --token {} {address}:2377", token.trim()),
        )?;
    }
    ready(hosts)
}

fn ready(hosts: &Hosts) -> Result<()> {
    let count = hosts.iter().count();
    eventually("all nodes are ready", WAIT_LIMIT, || {
        let nodes = hosts[0]
            .swarmr_api()?
            .within(Duration::from_secs(5))
            .get("/nodes")?;
        let nodes = nodes.as_array().map(Vec::as_slice).unwrap_or_default();
        let ready = nodes.iter().filter(|it| it["Status"]["State"] == "ready");
        let ready = ready.count();
        ensure!(ready == count, "{ready} of {count}");
        Ok(())
    })
}

fn swarmr(host: &Host, args: &str) -> Result<String> {
    let args: Vec<&str> = args.split_whitespace().collect();
    host.swarmr(&args)?.ok()
}

fn time_of_day() -> Result<f64> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    Ok(now.as_secs_f64() % 86_400.0)
}
