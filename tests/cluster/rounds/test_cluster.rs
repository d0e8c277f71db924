//! A cluster in which each daemon has a host with its own link, clock and disk.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use testhosts::http::Api;
use testhosts::{Host, Hosts, Output, Process, Setup, eventually};

use crate::cluster::helpers::{
    RESPONSE_TIMEOUT, WAIT_LIMIT, check_converged, check_engine_containers, replicated_state_at,
    text,
};

pub(super) const MANAGERS: usize = 3;
pub(super) const WORKERS: usize = 2;
const NODES: usize = MANAGERS + WORKERS;
const REPLICAS: usize = 6;
/// Where a daemon's disk is mounted on its host.
pub(super) const DISK: &str = "/var/lib/swarmr";
/// Size of a disk. It is a tmpfs, which uses only as much memory as its content.
pub(super) const DISK_SIZE: &str = "16g";

/// The cluster's hosts, managers first.
#[derive(Debug)]
pub(super) struct TestCluster {
    hosts: Hosts,
}

impl TestCluster {
    /// Forms a cluster of three managers and two workers, with tasks on them.
    pub(super) fn new() -> Result<Self> {
        let setup = Setup::swarmr(u8::try_from(NODES)?, env!("CARGO_BIN_EXE_swarmr"));
        let cluster = Self {
            hosts: Hosts::new(&setup)?,
        };
        cluster.hosts.explain(cluster.form())?;
        Ok(cluster)
    }

    fn form(&self) -> Result<()> {
        self.hosts.each(|host| {
            let mount = format!(
                "mkdir -p {DISK} && mount -t tmpfs -o size={DISK_SIZE},mode=700 disk {DISK}"
            );
            host.sh(&mount)?.ok()?;
            host.start_fake_daemon(&[])
        })?;
        let address = self.hosts[0].address();
        self.command(0, &format!("init --advertise-addr {address}"))?;
        for index in 1..NODES {
            self.join(index, 0)?;
        }
        let create = format!("service create -d --name web --replicas {REPLICAS} web:1");
        self.command(0, &create)?;
        self.wait_until_stable()
    }

    /// Joins a daemon through the manager `by`, in the role that its index implies.
    fn join(&self, index: usize, by: usize) -> Result<()> {
        let role = if index < MANAGERS {
            "manager"
        } else {
            "worker"
        };
        let token = self.command(by, &format!("join-token -q {role}"))?;
        let address = self.hosts[by].address();
        self.command(index, &format!("join --token {token} {address}:2377"))?;
        Ok(())
    }

    /// Runs a command whose arguments are separated by single spaces.
    fn command(&self, index: usize, words: &str) -> Result<String> {
        let words: Vec<&str> = words.split(' ').collect();
        self.hosts[index].swarmr(&words).and_then(Output::ok)
    }

    pub(super) fn host(&self, index: usize) -> &Host {
        &self.hosts[index]
    }

    pub(super) fn api(&self, index: usize) -> Result<Api> {
        Ok(self.hosts[index].swarmr_api()?.within(RESPONSE_TIMEOUT))
    }

    pub(super) fn daemon(&self, index: usize) -> Result<Process> {
        let daemon = self.hosts[index].daemon();
        daemon.with_context(|| format!("no daemon runs on {}", self.hosts[index].name()))
    }

    /// Returns the leader's index.
    pub(super) fn leader(&self) -> Result<usize> {
        eventually("a leader is elected", WAIT_LIMIT, || {
            let leader = self.api(0)?.leader()?;
            let found = self.hosts.iter().position(|host| host.address() == leader);
            found.with_context(|| format!("the leader's address {leader} is no host's"))
        })
    }

    /// Returns a daemon's node ID.
    pub(super) fn id(&self, index: usize) -> Result<String> {
        let info = self.api(index)?.get("/info")?;
        Ok(text(&info, "/Swarm/NodeID"))
    }

    /// Kills a daemon, unless it has already exited.
    pub(super) fn kill(&self, index: usize) -> Result<()> {
        let host = &self.hosts[index];
        match host.daemon() {
            Some(_) => host.kill_daemon(),
            None => Ok(()),
        }
    }

    pub(super) fn start(&self, index: usize) -> Result<()> {
        self.hosts[index].start_fake_daemon(&[])
    }

    /// Removes a manager that no longer starts, and joins an empty one in its place.
    pub(super) fn replace(&self, index: usize, previous: &str) -> Result<()> {
        let by = (index + 1) % MANAGERS;
        self.command(by, &format!("node rm --force {previous}"))?;
        let clear = format!("rm -rf {DISK}/*");
        self.hosts[index].sh(&clear)?.ok()?;
        self.start(index)?;
        self.join(index, by)
    }

    /// Returns the newest segment of a manager's log.
    pub(super) fn log(&self, index: usize) -> Result<PathBuf> {
        let folder = self.hosts[index].path(&format!("{DISK}/raft/log"))?;
        let files = fs::read_dir(&folder).with_context(|| folder.display().to_string())?;
        let files = files.flatten().map(|file| file.path());
        let logs = files.filter(|file| file.extension().is_some_and(|it| it == "log"));
        logs.max().context("a manager without a log")
    }

    /// Waits until every manager sees all nodes ready, all managers reachable, and one leader.
    pub(super) fn wait_until_stable(&self) -> Result<()> {
        eventually("the cluster is stable", WAIT_LIMIT, || {
            for index in 0..MANAGERS {
                let stable = self.api(index)?.ensure_stable(NODES, MANAGERS);
                stable.with_context(|| format!("as {} sees it", self.hosts[index].name()))?;
            }
            Ok(())
        })
    }

    /// Waits until all managers have the same state.
    pub(super) fn wait_for_same_state(&self) -> Result<()> {
        eventually("all managers hold the same", WAIT_LIMIT, || {
            let first = replicated_state_at(&self.api(0)?)?;
            for index in 1..MANAGERS {
                let other = replicated_state_at(&self.api(index)?)?;
                ensure!(other == first, "one has {first}, another {other}");
            }
            Ok(())
        })
    }

    /// Waits until every task is running exactly once.
    pub(super) fn wait_for_tasks(&self) -> Result<()> {
        let state_dirs = self.hosts.iter().map(|host| host.path(DISK));
        let state_dirs = state_dirs.collect::<Result<Vec<PathBuf>>>()?;
        let api = self.api(0)?;
        eventually("each task runs once", WAIT_LIMIT, || {
            check_engine_containers(&state_dirs, &check_converged(&api, "web", REPLICAS)?)
        })
    }

    /// Fails if any daemon has panicked.
    pub(super) fn check_no_panics(&self) -> Result<()> {
        for host in self.hosts.iter() {
            let log = host.logs(usize::MAX);
            let panicked = log.lines().position(|line| line.contains("panicked"));
            if let Some(index) = panicked {
                let lines: Vec<&str> = log.lines().skip(index).take(20).collect();
                bail!("{} panicked:\n{}", host.name(), lines.join("\n"));
            }
        }
        Ok(())
    }
}
