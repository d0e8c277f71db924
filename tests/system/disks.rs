//! What administrators do to the managers' disks, and what must hold afterwards.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use testhosts::eventually;

use super::cluster::{Fault, HOSTS, STATE_DIR};
use super::model::{Model, Violation};
use super::run::Run;
use super::workload::Workload;
use crate::cluster::helpers::{WAIT_LIMIT, text};

/// The parts of a state directory that belong to the cluster.
const PARTS: &str = "VERSION node tls raft agent";

/// What a user may expect of the managers.
#[derive(Default)]
pub(super) struct DiskModel {
    /// The configs whose creation was acknowledged.
    pub(super) acknowledged: BTreeSet<String>,
    last_config: u32,
    /// Unset when the managers change, because their copies then belong to another group.
    pub(super) saved: Option<SavedDisks>,
    /// Whether a disk was changed since the cluster last settled.
    is_tampered: bool,
}

#[derive(Clone)]
pub(super) struct SavedDisks {
    managers: Vec<usize>,
    acknowledged: BTreeSet<String>,
    models: BTreeMap<Workload, Model>,
}

/// A change to one manager's disk that the manual calls safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tampering {
    LoseLog,
    TruncateLog,
    PutBack,
}

impl Run {
    fn managers(&self) -> Result<Vec<usize>> {
        let nodes = eventually("the nodes are listed", WAIT_LIMIT, || self.cluster.nodes())?;
        let is_manager = |host: &usize| {
            let name = self.cluster.hosts[*host].name();
            let node = nodes
                .iter()
                .find(|it| text(it, "/Description/Hostname") == name);
            node.is_some_and(|node| text(node, "/Spec/Role") == "manager")
        };
        Ok((0..HOSTS).filter(is_manager).collect())
    }

    /// Runs a script until it succeeds.
    fn insist(&self, host: usize, script: &str) -> Result<String> {
        let outcome = eventually(script, WAIT_LIMIT, || {
            self.cluster.run_on(host, script, WAIT_LIMIT)?.ok()
        });
        outcome.context(Violation::NotConverged)
    }

    /// Lets a manager whose disk was changed catch up, before a step that needs the others' quorum.
    pub(super) fn check_tampered_disks(&mut self) -> Result<()> {
        if self.disks.is_tampered {
            self.settle()?;
        }
        Ok(())
    }

    pub(super) fn promote_all(&mut self) -> Result<()> {
        self.settle()?;
        self.disks.saved = None;
        self.insist(0, "swarmr node promote h2 h3")?;
        self.disks.is_tampered = true;
        self.settle()
    }

    pub(super) fn write_config(&mut self, host: usize) -> Result<()> {
        self.disks.last_config += 1;
        let name = format!("fact-{}", self.disks.last_config);
        let script = format!("echo x | swarmr config create {name} -");
        if self
            .command_within(host, &script, self.step_timeout())?
            .succeeded()
        {
            self.disks.acknowledged.insert(name);
        }
        Ok(())
    }

    /// Cuts the power of all managers, and copies their disks.
    pub(super) fn save_disks(&mut self) -> Result<()> {
        self.settle()?;
        let managers = self.managers()?;
        for host in &managers {
            self.inject(Fault::DaemonKilled, *host)?;
        }
        for host in &managers {
            self.insist(
                *host,
                &format!("tar -C {STATE_DIR} -cf disk-{host}.tar {PARTS}"),
            )?;
        }
        self.disks.saved = Some(SavedDisks {
            managers,
            acknowledged: self.disks.acknowledged.clone(),
            models: self.models.clone(),
        });
        self.settle()
    }

    fn put_disk_back(&mut self, host: usize) -> Result<()> {
        let script = format!(
            "(cd {STATE_DIR} && rm -rf {PARTS} audit) && tar -C {STATE_DIR} -xf disk-{host}.tar"
        );
        self.insist(host, &script).map(drop)
    }

    /// Changes the disk of one of three managers. A lost log leaves the daemon down, so that it meets the
    /// following faults.
    pub(super) fn tamper(&mut self, host: usize, tampering: Tampering) -> Result<()> {
        if self.disks.is_tampered || tampering != Tampering::LoseLog {
            self.settle()?;
        }
        let has_copy = self
            .disks
            .saved
            .as_ref()
            .is_some_and(|it| it.managers.len() == HOSTS);
        let has_log = |host| self.cluster.hosts[host].sh(&format!("test -d {STATE_DIR}/raft/log"));
        let are_all_managers = (0..HOSTS).all(|host| has_log(host).is_ok_and(|it| it.succeeded()));
        if !are_all_managers || (tampering == Tampering::PutBack && !has_copy) {
            return Ok(());
        }
        self.inject(Fault::DaemonKilled, host)?;
        self.disks.is_tampered = true;
        self.has_succeeded = true;
        let remove_log = format!("rm -rf {STATE_DIR}/raft");
        if tampering == Tampering::LoseLog {
            return self.insist(host, &remove_log).map(drop);
        }
        self.insist((host + 1) % HOSTS, "swarmr node ls")?;
        if tampering == Tampering::PutBack {
            self.put_disk_back(host)?;
        } else {
            let newest = format!("$(ls {STATE_DIR}/raft/log/*.log | tail -n 1)");
            self.insist(host, &format!("truncate --size 8K {newest}"))?;
        }
        if self.repair(|_| true).is_err() {
            // The log is damaged, and the manual says to move it away.
            self.insist(host, &remove_log)?;
            self.cluster.repair(Fault::DaemonKilled, host)?;
        }
        self.settle()
    }

    /// Puts back a majority of the managers, and lets it elect a leader before the others return.
    pub(super) fn put_majority_back(&mut self) -> Result<()> {
        let Some(saved) = self.disks.saved.clone() else {
            return Ok(());
        };
        self.settle()?;
        for host in &saved.managers {
            self.inject(Fault::DaemonKilled, *host)?;
        }
        let majority = &saved.managers[..=saved.managers.len() / 2];
        for host in majority {
            self.put_disk_back(*host)?;
        }
        self.repair(|(_, host)| majority.contains(&host))?;
        self.insist(0, "swarmr node ls")?;
        self.disks.acknowledged = saved.acknowledged;
        self.disks.is_tampered = true;
        self.has_succeeded = true;
        self.return_models_to(&saved.models);
        Ok(())
    }

    /// Starts a copy of the first manager's disk on another host, for a few seconds.
    pub(super) fn run_clone(&mut self) -> Result<()> {
        self.settle()?;
        self.insist(0, &format!("tar -C {STATE_DIR} -cf clone.tar {PARTS}"))?;
        let script = r#"export SWARMR_STATE_DIR=$PWD/clone SWARMR_SOCKET=/run/clone.sock
            rm -rf clone && mkdir clone && tar -C clone -xf clone.tar
            sed -i 's/"listen": ".*"/"listen": "0.0.0.0:2378"/' clone/node/settings.json
            swarmr daemon --engine fake 2>clone.log & trap "kill -9 $!" EXIT
            for _ in $(seq 200); do swarmr -H unix://$SWARMR_SOCKET info &>/dev/null && break; sleep 0.1; done
            swarmr -H unix://$SWARMR_SOCKET status"#;
        let status = self.command_within(1, script, WAIT_LIMIT)?.stdout;
        if !status.contains("this host is a clone") {
            return Err(Violation::SplitBrain).context(status);
        }
        Ok(())
    }

    /// Checks that the managers agree and have every acknowledged write, and that each node applies a new
    /// assignment. All faults must have ended.
    pub(super) fn check_managers(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.disks.is_tampered) {
            return Ok(());
        }
        let mut answers = BTreeSet::new();
        for host in self.managers()? {
            let listed = self.insist(host, "swarmr config ls --format '{{.Name}}'")?;
            let names = listed.lines().filter(|name| name.starts_with("fact-"));
            answers.insert(BTreeSet::from_iter(names.map(str::to_owned)));
            let has_caught_up = format!("! test -e {STATE_DIR}/raft/CATCHING-UP");
            self.insist(host, &has_caught_up)?;
        }
        let [names] = Vec::from_iter(&answers)[..] else {
            return Err(Violation::SplitBrain).context(format!("the managers list {answers:?}"));
        };
        let lost = &self.disks.acknowledged - names;
        if !lost.is_empty() {
            return Err(Violation::DataLost).context(format!("the configs {lost:?}"));
        }
        self.disks.last_config += 1;
        let name = format!("probe-{}", self.disks.last_config);
        let image = self.cluster.engine.application().image;
        self.insist(
            0,
            &format!("swarmr service create -d --name {name} --mode global {image}"),
        )?;
        let applied = eventually("every ready node runs its new task", WAIT_LIMIT, || {
            let list = format!("swarmr service ps --format '{{{{.CurrentState}}}}' {name}");
            let states = self.cluster.run(&list, WAIT_LIMIT)?.ok()?;
            ensure!(states.matches("Running").count() == HOSTS, "{states}");
            Ok(())
        });
        applied.context(Violation::IgnoredAssignment)?;
        self.insist(0, &format!("swarmr service rm {name}"))
            .map(drop)
    }
}
