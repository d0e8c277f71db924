//! The cluster whose hosts are killed.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;
use testhosts::{Apps, Host, Hosts, IMAGE_WEB_1, Setup, cluster, eventually};

pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(90);
const HOSTS: u8 = 4;
/// Index of the only worker, which is the last host.
const WORKER: usize = 3;
const TASKS: usize = 4;
const STARTS: usize = 5;
/// A local network, for measuring the engines without swarmr.
const NETWORK: &str = "alone";

/// The kind of node to kill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Victim {
    Leader,
    Worker,
    Manager,
}

pub(crate) struct Testbed {
    pub(crate) hosts: Hosts,
    log_level: String,
}

impl Testbed {
    pub(crate) fn new(swarmr: &Path, log_level: &str) -> Result<Self> {
        let hosts = Hosts::with_engines(&Setup::swarmr(HOSTS, swarmr))?;
        let log_level = format!("--log-level={log_level}");
        let testbed = Self { hosts, log_level };
        let result = testbed.form();
        testbed.hosts.explain(result)?;
        Ok(testbed)
    }

    pub(crate) fn tasks(&self) -> usize {
        TASKS
    }

    fn form(&self) -> Result<()> {
        self.hosts
            .each(|host| host.start_daemon(&[&self.log_level]))?;
        let first = &self.hosts[0];
        cluster::init(first)?;
        for (number, host) in self.hosts.iter().enumerate().skip(1) {
            let role = if number == WORKER {
                "worker"
            } else {
                "manager"
            };
            cluster::join_as(first, host, role)?;
        }
        self.ready(first)?;
        first.create_web(TASKS)?;
        self.spread(first)
    }

    /// Returns a host of that kind. Every host has a task.
    pub(crate) fn find(&self, victim: Victim) -> Result<&Host> {
        let by = self
            .hosts
            .iter()
            .find(|host| host.is_on())
            .context("no host is on")?;
        let leader = self.leader(by)?;
        let found = self
            .hosts
            .iter()
            .enumerate()
            .find(|(number, host)| match victim {
                Victim::Leader => host.name() == leader,
                Victim::Worker => *number == WORKER,
                Victim::Manager => *number != WORKER && host.name() != leader,
            });
        Ok(found.context("no such host")?.1)
    }

    fn leader(&self, by: &Host) -> Result<String> {
        eventually("a leader is elected", WAIT_LIMIT, || {
            let format = "{{.Hostname}} {{.ManagerStatus}}";
            let nodes = swarmr(by, &["node", "ls", "--format", format])?;
            let leader_name = |line: &str| line.strip_suffix(" Leader").map(str::to_owned);
            nodes
                .lines()
                .find_map(leader_name)
                .ok_or_else(|| anyhow!("{nodes}"))
        })
    }

    /// Powers a host back on and waits until the cluster has recovered.
    pub(crate) fn restore(&self, lost: &Host) -> Result<()> {
        lost.power_on()?;
        lost.start_engine()?;
        lost.start_daemon(&[&self.log_level])?;
        let by = self.hosts.iter().find(|host| host.name() != lost.name());
        let by = by.context("another host")?;
        self.ready(by)?;
        self.spread(by)
    }

    fn ready(&self, by: &Host) -> Result<()> {
        eventually("all nodes are ready", WAIT_LIMIT, || {
            let states = swarmr(by, &["node", "ls", "--format", "{{.Status}}"])?;
            let ready = states.lines().filter(|state| *state == "Ready").count();
            ensure!(ready == usize::from(HOSTS), "{states}");
            Ok(())
        })
    }

    /// Waits until each host has a task, and all hosts serve.
    fn spread(&self, by: &Host) -> Result<()> {
        eventually("each host has a task", WAIT_LIMIT, || {
            let each = self
                .hosts
                .iter()
                .map(|host| Ok(host.service_containers("web")?.len()));
            let each = each.collect::<Result<Vec<_>>>()?;
            if each.iter().sum::<usize>() == TASKS && each.contains(&0) {
                let on_swarmr = by.swarmr(&["service", "rebalance", "web"])?;
                ensure!(on_swarmr.succeeded(), "{on_swarmr:?}");
            }
            ensure!(each.iter().all(|count| *count == 1), "{each:?}");
            Ok(())
        })?;
        Apps::new(self.hosts.iter(), 80).wait(TASKS, WAIT_LIMIT)?;
        // Allow for two of the 250 ms periods in which the kernels of new neighbours are probed,
        // and for their answers.
        thread::sleep(Duration::from_secs(3));
        Ok(())
    }

    /// Measures how long the engines alone take to create and start a replacement container,
    /// several times each.
    pub(crate) fn engine_starts(&self) -> Result<Vec<Duration>> {
        // Use a user-defined network, as the task does. It has an embedded resolver, which is slow
        // to set up and which the default network lacks.
        let network = json!({ "Name": NETWORK });
        self.hosts
            .each(|host| host.engine()?.post("/networks/create", &network))?;
        let container = json!({
            "Image": IMAGE_WEB_1,
            "HostConfig": { "NetworkMode": NETWORK },
        });
        let mut times = Vec::new();
        for host in (0..STARTS).flat_map(|_| self.hosts.iter()) {
            let engine = host.engine()?;
            let begin = Instant::now();
            let result = engine.post("/containers/create", &container)?;
            let id = result["Id"].as_str().context("a container has an id")?;
            engine.post(&format!("/containers/{id}/start"), &json!({}))?;
            times.push(begin.elapsed());
            engine.delete(&format!("/containers/{id}?force=1"))?;
        }
        Ok(times)
    }

    /// Starts polling each manager in turn, to detect any node that is declared down and any task
    /// that is replaced.
    pub(crate) fn alarms(&self) -> FalseAlarmWatcher<'_> {
        FalseAlarmWatcher::start(self)
    }
}

pub(crate) struct FalseAlarmWatcher<'a> {
    testbed: &'a Testbed,
    before: Result<BTreeSet<String>>,
    stop: Arc<AtomicBool>,
    watcher: JoinHandle<usize>,
}

impl<'a> FalseAlarmWatcher<'a> {
    fn start(testbed: &'a Testbed) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let apis: Vec<_> = testbed
            .hosts
            .iter()
            .take(WORKER)
            .filter_map(|it| it.swarmr_api().ok())
            .collect();
        let over = stop.clone();
        let watcher = thread::spawn(move || {
            let mut down: BTreeSet<String> = BTreeSet::new();
            let mut number = 0;
            while !over.load(Ordering::SeqCst) {
                for api in &apis {
                    let Ok(nodes) = api.within(Duration::from_secs(1)).get("/nodes") else {
                        continue;
                    };
                    for node in nodes.as_array().into_iter().flatten() {
                        let id = node["ID"].as_str().unwrap_or_default().to_owned();
                        if node["Status"]["State"] == "down" {
                            number += usize::from(down.insert(id));
                        } else {
                            down.remove(&id);
                        }
                    }
                }
                thread::sleep(Duration::from_millis(100));
            }
            number
        });
        Self {
            before: containers(testbed),
            testbed,
            stop,
            watcher,
        }
    }

    /// Returns the number of times that a node was declared down, plus the number of replaced
    /// tasks.
    pub(crate) fn take(self) -> Result<usize> {
        self.stop.store(true, Ordering::SeqCst);
        let down = self
            .watcher
            .join()
            .map_err(|_| anyhow!("the watcher panicked"))?;
        let replaced = containers(self.testbed)?.difference(&self.before?).count();
        Ok(down + replaced)
    }
}

fn containers(testbed: &Testbed) -> Result<BTreeSet<String>> {
    let each = testbed
        .hosts
        .iter()
        .map(|host| host.service_containers("web"));
    Ok(each
        .collect::<Result<Vec<_>>>()?
        .into_iter()
        .flatten()
        .collect())
}

fn swarmr(host: &Host, args: &[&str]) -> Result<String> {
    host.docker_on_swarmr(args)?.ok()
}
