//! Elections and failover times of distant managers, compared with etcd on the same hosts.
//!
//! Each round trip has its own three hosts. All groups are idle at the same time, and then lose
//! their leaders in turn.

use std::path::Path;
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, Report, Setup, eventually};

use crate::etcd;
use crate::store::{MANAGERS, System};
use crate::writes::ms;

const SYSTEMS: [System; 2] = [System::Swarmr, System::Etcd];
const IDLE: Duration = Duration::from_secs(25);
/// Time for which a leader is left alone before it is cut off. Followers are more patient with a
/// leader that is new.
const WARM_UP: Duration = Duration::from_secs(3);
/// Timeout for a group to become stable, and for a failover.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Minimum interval between the writes of a failover. They overlap, because one that was forwarded
/// to the lost leader may wait for its timeout.
const WRITE_INTERVAL: Duration = Duration::from_millis(25);

/// Three hosts that are `round_trip` apart, each with a manager and a member of etcd.
struct Group<'a> {
    round_trip: Duration,
    hosts: &'a [&'a Host],
}

/// Adds two rows for each round trip: the elections while idle, and the failover time.
pub(crate) fn measure(
    swarmr: &Path,
    round_trips: &[Duration],
    kills: usize,
    report: &mut Report,
) -> Result<()> {
    let count = u8::try_from(round_trips.len() * MANAGERS)?;
    let all = Hosts::new(&Setup::swarmr(count, swarmr))?;
    let hosts: Vec<&Host> = all.iter().collect();
    let groups = round_trips.iter().zip(hosts.chunks(MANAGERS));
    let groups = groups.map(|(round_trip, hosts)| Group {
        round_trip: *round_trip,
        hosts,
    });
    all.explain(measure_groups(&groups.collect::<Vec<_>>(), kills, report))
}

fn measure_groups(groups: &[Group<'_>], kills: usize, report: &mut Report) -> Result<()> {
    for group in groups {
        eprintln!("managers {} ms apart", group.round_trip.as_millis());
        group.form()?;
    }
    eprintln!("idle for {} s", IDLE.as_secs());
    let terms = || groups.iter().map(Group::terms).collect::<Result<Vec<_>>>();
    let before = terms()?;
    thread::sleep(IDLE);
    for ((group, before), after) in groups.iter().zip(before).zip(terms()?) {
        let elections =
            [0, 1].map(|system| vec![after[system].saturating_sub(before[system]) as f64]);
        group.add_row(report, "elections", "count", elections);
    }
    let mut failovers = vec![[Vec::new(), Vec::new()]; groups.len()];
    for kill in 1..=kills {
        for (column, system) in SYSTEMS.into_iter().enumerate() {
            groups.iter().try_for_each(Group::await_stable)?;
            thread::sleep(WARM_UP);
            for (group, times) in groups.iter().zip(&mut failovers) {
                let took = ms(group.fail_over(system, kill)?);
                let name = system.name();
                let round_trip = group.round_trip.as_millis();
                eprintln!("  {name} at {round_trip} ms: no write for {took:.0} ms");
                times[column].push(took);
            }
        }
    }
    for (group, times) in groups.iter().zip(failovers).filter(|_| kills > 0) {
        group.add_row(report, "failover", "ms", times);
    }
    Ok(())
}

impl Group<'_> {
    fn form(&self) -> Result<()> {
        for host in self.hosts {
            host.delay_packets(self.round_trip / 2, self.hosts)?;
            host.start_fake_daemon(&[])?;
        }
        etcd::start(self.hosts)?;
        let first = self.hosts[0];
        let address = self.hosts[0].address().to_string();
        let init = ["init", "--engine=fake", "--advertise-addr", &address];
        first.swarmr(&init)?.ok()?;
        let token = first.swarmr(&["join-token", "-q", "manager"])?.ok()?;
        for host in &self.hosts[1..] {
            let join = ["join", "--engine=fake", "--token", &token, &address];
            host.swarmr(&join)?.ok()?;
        }
        self.await_stable()
    }

    fn await_stable(&self) -> Result<()> {
        eventually("the managers are stable", WAIT_LIMIT, || {
            let api = self.hosts[0].swarmr_api()?.within(REQUEST_TIMEOUT);
            api.ensure_stable(MANAGERS, MANAGERS)?;
            etcd::leader(self.hosts).map(drop)
        })
    }

    /// Returns the current term of each side.
    fn terms(&self) -> Result<[u64; 2]> {
        let api = self.hosts[0].swarmr_api()?.within(REQUEST_TIMEOUT);
        let metrics = api.send("GET", "/metrics", "", b"")?.text();
        let mut lines = metrics.lines();
        let term = lines.find_map(|line| line.strip_prefix("swarmr_raft_term "));
        let term = term.context("the metrics have no Raft term")?.parse()?;
        Ok([term, etcd::term(self.hosts[0])?])
    }

    /// Cuts the link of one side's leader, and returns the time until a write through another host
    /// is acknowledged.
    fn fail_over(&self, system: System, kill: usize) -> Result<Duration> {
        let leader = match system {
            System::Etcd => etcd::leader(self.hosts)?,
            System::Swarmr | System::Swarm => self.hosts[0].swarmr_api()?.leader()?,
        };
        let lost = self.hosts.iter().position(|host| host.address() == leader);
        let lost = lost.with_context(|| format!("no host has the leader's address {leader}"))?;
        let other = self.hosts[(lost + 1) % MANAGERS];
        let write = |number: usize| match system {
            System::Etcd => etcd::put(other, REQUEST_TIMEOUT),
            System::Swarmr | System::Swarm => {
                let api = other.swarmr_api()?.within(REQUEST_TIMEOUT);
                api.create_config(&format!("kill{kill}-{number}"))
            }
        };
        write(0)?;
        self.hosts[lost].link_down()?;
        let cut = Instant::now();
        let resumed = OnceLock::new();
        thread::scope(|scope| {
            let write = &write;
            let resumed = &resumed;
            let mut number = 0;
            while resumed.get().is_none() && cut.elapsed() < WAIT_LIMIT {
                number += 1;
                scope.spawn(move || write(number).map(|()| resumed.set(cut.elapsed())));
                thread::sleep(WRITE_INTERVAL.max(self.round_trip / 4));
            }
            self.hosts[lost].link_up()
        })?;
        ensure!(
            resumed.get().is_some(),
            "{} accepts no write",
            system.name()
        );
        Ok(resumed.into_inner().unwrap_or_default())
    }

    fn add_row(&self, report: &mut Report, name: &str, unit: &'static str, both: [Vec<f64>; 2]) {
        let [swarmr, etcd] = both;
        let name = format!("{name}_rtt_{}", self.round_trip.as_millis());
        report.compare_with(&name, unit, swarmr, (System::Etcd.name(), etcd));
    }
}
