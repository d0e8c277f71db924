//! Three managers with many nodes: joining, starting tasks, the steady state and a leader's failure.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use testhosts::http::Api;
use testhosts::{Local, LocalNode};

use crate::Row;
use crate::agents::{Agents, Reporting};
use crate::observe::{DEADLINE, cpu_seconds, has_tasks, memory_mb, metric, node_id, wait_for};

const MANAGERS: usize = 3;
const TASKS_PER_AGENT: usize = 30;
const REPLICAS: usize = 100;
/// Interval between checks of the agents' counters, which cost the managers nothing.
const AGENT_POLL: Duration = Duration::from_millis(10);
const MANAGER_POLL: Duration = Duration::from_millis(100);
/// The time for assignments and gossip to reach every node after a phase.
const PAUSE: Duration = Duration::from_secs(3);
const STEADY: Duration = Duration::from_secs(8);
const TERM: &str = "swarmr_raft_term";
const READY: &str = r#"swarmr_nodes{role="worker",state="ready",availability="active"}"#;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Workload {
    NoNetworks,
    /// Each service has an encrypted overlay of its own.
    Overlays,
}

/// A cluster, and what has been measured on it.
struct Run<'a> {
    local: &'a Local,
    agents: Agents,
    size: usize,
    workload: Workload,
    rows: Vec<Row>,
}

/// Runs all phases on a new cluster of `size` agents.
pub(crate) fn measure(swarmr: &Path, size: usize, workload: Workload) -> Result<Vec<Row>> {
    let local = Local::new(swarmr, MANAGERS)?;
    local.form(MANAGERS)?;
    for manager in local.iter() {
        let drain = [
            "node",
            "update",
            "--availability",
            "drain",
            &node_id(manager)?,
        ];
        manager.swarmr(&drain)?.ok()?;
    }
    let mut run = Run {
        local: &local,
        agents: Agents::new(Reporting::EachStep)?,
        size,
        workload,
        rows: Vec::new(),
    };
    local.explain(run.phases())?;
    Ok(run.rows)
}

impl<'a> Run<'a> {
    fn phases(&mut self) -> Result<()> {
        self.phase("join", Self::join)?;
        sleep(PAUSE);
        if self.workload == Workload::Overlays {
            let api = self.api()?;
            for number in 0..self.services() {
                let network = json!({"Name": format!("net{number}"), "Driver": "overlay"});
                api.post("/networks/create", &network)?;
            }
        }
        let term = metric(&self.api()?, TERM)?;
        let versions = self.worker_versions()?;
        let seconds = self.phase("start", Self::start_tasks)?;
        let tasks = self.services() * REPLICAS;
        self.record("start_rate", "tasks/s", tasks as f64 / seconds);
        sleep(PAUSE);
        self.steady()?;

        self.agents.hash_tables();
        let leader = self.leader()?;
        let leader_id = node_id(leader)?;
        let last_term = metric(&leader.api(), TERM)?;
        leader.kill()?;
        self.phase("failover", |run| run.wait_for_sessions(last_term + 1))?;
        // The new leader has judged every node by the time that it gives up on the old one.
        let api = self.api()?;
        let path = format!("/nodes/{leader_id}");
        wait_for(MANAGER_POLL, || {
            Ok(api.get(&path)?["Status"]["State"] == "down")
        })?;
        wait_for(MANAGER_POLL, || has_tasks(&api, "running", tasks))?;
        // Any change of a node's status raises its version, even one that was undone.
        let now = self.worker_versions()?;
        let changed = versions.iter().filter(|(id, it)| now.get(*id) != Some(it));
        let changed: Vec<_> = changed.map(|(id, _)| id.trim_matches('"')).collect();
        self.print_log_lines(&changed);
        self.record("false_downs", "nodes", changed.len() as f64);
        let extra = metric(&api, TERM)?.saturating_sub(term + 1);
        self.record("extra_elections", "terms", extra as f64);
        Ok(())
    }

    /// Prints what the managers logged about `nodes`, because the logs are deleted after the run.
    fn print_log_lines(&self, nodes: &[&str]) {
        for (number, manager) in self.local.iter().enumerate() {
            for line in manager.log(usize::MAX).lines() {
                if nodes.iter().any(|id| line.contains(id)) {
                    eprintln!("  manager {number}: {line}");
                }
            }
        }
    }

    /// Records the duration of `work`, which it returns, and the managers' CPU time.
    fn phase(&mut self, name: &str, work: impl FnOnce(&Self) -> Result<()>) -> Result<f64> {
        let started = Instant::now();
        let cpu = self.cpu_seconds()?;
        work(self).with_context(|| format!("phase {name}"))?;
        let seconds = started.elapsed().as_secs_f64();
        let cpu = self.cpu_seconds()? - cpu;
        self.record(name, "s", seconds);
        self.record(&format!("{name}_cpu"), "s", cpu);
        eprintln!("  agents so far: {}", self.agents.totals());
        Ok(seconds)
    }

    fn join(&self) -> Result<()> {
        let leader = self.leader()?;
        self.agents.join(leader, self.size)?;
        self.wait_for_sessions(0)?;
        wait_for(MANAGER_POLL, || {
            Ok(metric(&leader.api(), READY)? == self.size)
        })
    }

    fn start_tasks(&self) -> Result<()> {
        let api = self.api()?;
        for number in 0..self.services() {
            let mut spec = json!({
                "Name": format!("web{number}"),
                "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
                "Mode": {"Replicated": {"Replicas": REPLICAS}},
            });
            if self.workload == Workload::Overlays {
                spec["TaskTemplate"]["Networks"] = json!([{"Target": format!("net{number}")}]);
            }
            api.post("/services/create", &spec)?;
        }
        let tasks = self.services() * REPLICAS;
        wait_for(AGENT_POLL, || Ok(self.agents.started_tasks() >= tasks))?;
        wait_for(MANAGER_POLL, || has_tasks(&api, "running", tasks))
    }

    fn steady(&mut self) -> Result<()> {
        let leader = self.leader()?;
        let started = Instant::now();
        let all = self.cpu_seconds()?;
        let own = cpu_seconds(leader)?;
        sleep(STEADY);
        let percent = |seconds: f64| 100.0 * seconds / started.elapsed().as_secs_f64();
        self.record(
            "steady_cpu",
            "% of a core",
            percent(self.cpu_seconds()? - all),
        );
        self.record(
            "leader_cpu",
            "% of a core",
            percent(cpu_seconds(leader)? - own),
        );
        let memory = self.running().map(|it| memory_mb(it, "VmRSS"));
        self.record("steady_memory", "MB", memory.sum::<Result<f64>>()?);
        self.record("leader_memory", "MB", memory_mb(leader, "VmRSS")?);
        Ok(())
    }

    /// Waits until every agent has its complete assignment from a leader of `term` or later.
    fn wait_for_sessions(&self, term: usize) -> Result<()> {
        wait_for(AGENT_POLL, || {
            Ok(self.agents.in_session_since(term) == self.size)
        })
    }

    fn record(&mut self, name: &str, unit: &'static str, value: f64) {
        let name = match self.workload {
            Workload::NoNetworks => format!("nodes_{name}"),
            Workload::Overlays => format!("overlays_{name}"),
        };
        eprintln!("{} agents, {name}: {value:.2} {unit}", self.size);
        self.rows.push(Row { name, unit, value });
    }

    const fn services(&self) -> usize {
        (self.size * TASKS_PER_AGENT).div_ceil(REPLICAS)
    }

    fn running(&self) -> impl Iterator<Item = &'a LocalNode> + use<'a> {
        self.local.iter().filter(|it| it.is_running())
    }

    fn leader(&self) -> Result<&'a LocalNode> {
        let leads = |it: &&LocalNode| matches!(metric(&it.api(), "swarmr_raft_leader"), Ok(1));
        testhosts::eventually("a manager leads", DEADLINE, || {
            self.running().find(leads).context("no leader")
        })
    }

    fn api(&self) -> Result<Api> {
        Ok(self.leader()?.api().within(DEADLINE))
    }

    fn cpu_seconds(&self) -> Result<f64> {
        self.running().map(cpu_seconds).sum()
    }

    fn worker_versions(&self) -> Result<BTreeMap<String, u64>> {
        let nodes = self.api()?.get("/nodes")?;
        let nodes = nodes.as_array().context("no list of nodes")?.iter();
        let version = |node: &Value| {
            let index = node["Version"]["Index"].as_u64();
            Ok((node["ID"].to_string(), index.context("no version")?))
        };
        let workers = nodes.filter(|it| it["ManagerStatus"].is_null());
        workers.map(version).collect()
    }
}
