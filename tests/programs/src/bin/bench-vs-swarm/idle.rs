//! The CPU and memory of an idle leader. All systems are measured during the same half minute, so
//! that they share the machine's conditions.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testhosts::{Host, Hosts, Setup};

use crate::cluster::{Cluster, System};
use crate::measure::join_thread;
use crate::nomad::Nomad;
use crate::report::Report;
use crate::rows::Row;
use crate::swarm::Swarm;
use crate::{Options, engine};

/// The pause before the measurement, and its length.
const SETTLE: Duration = Duration::from_secs(5);
const IDLE: Duration = Duration::from_secs(30);

struct IdleCluster {
    system: System,
    hosts: Hosts,
    leader: usize,
}

/// Measures the idle rows once for every system, on fresh hosts.
pub(crate) fn round(options: &Options, report: &mut Report) -> Result<()> {
    let clusters = thread::scope(|scope| {
        let systems = options.systems.iter().copied();
        let starting =
            systems.map(|system| scope.spawn(move || IdleCluster::start(system, options)));
        let starting: Vec<_> = starting.collect();
        starting
            .into_iter()
            .map(join_thread)
            .collect::<Result<Vec<_>>>()
    })?;
    thread::sleep(SETTLE);
    let cpu_times = || -> Vec<Duration> { clusters.iter().map(|it| it.leader().cpu()).collect() };
    let before = cpu_times();
    let begin = Instant::now();
    thread::sleep(IDLE);
    let after = cpu_times();
    let elapsed = begin.elapsed();
    for (number, cluster) in clusters.iter().enumerate() {
        let leader = cluster.leader();
        eprintln!("  {}, leader {}", cluster.system.name(), leader.name());
        let used = after[number].saturating_sub(before[number]);
        let percent = used.as_secs_f64() / elapsed.as_secs_f64() * 100.0;
        report.add(Row::ManagerCpu, cluster.system, percent);
        for process in leader.processes() {
            let name = process.command().into_iter().next().unwrap_or_default();
            eprintln!("    {name}: {:.1} MB", mb(process.pss_bytes()));
        }
        report.add(Row::ManagerRss, cluster.system, mb(leader.pss_bytes()));
    }
    Ok(())
}

impl IdleCluster {
    fn start(system: System, options: &Options) -> Result<Self> {
        let hosts = Hosts::with_engines(&Setup {
            copy_programs: true,
            side_by_side: true,
            ..system.setup(options.swarmr.as_deref())?
        })?;
        let leader = hosts.explain(form_cluster(system, &hosts, options));
        Ok(Self {
            system,
            leader: leader.context(system.name())?,
            hosts,
        })
    }

    fn leader(&self) -> &Host {
        &self.hosts[self.leader]
    }
}

/// Returns the index of the leader's host.
fn form_cluster(system: System, hosts: &Hosts, options: &Options) -> Result<usize> {
    // An engine that has run a container uses more memory.
    engine::warm_up(hosts)?;
    if system == System::Nomad {
        let program = options.nomad.as_deref().context("no Nomad to measure")?;
        return Nomad::start(hosts, program)?.leader();
    }
    let cluster = Swarm { system, hosts };
    cluster.init()?;
    cluster.join()?;
    cluster.leader()
}

fn mb(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}
