//! The hosts that run the daemon, the clients on the first of them, and the faults.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use testhosts::{Host, Hosts, Output, Setup, eventually};

pub(super) use super::engine::Application;
use super::engine::Engine;
use super::network::NARROW_MTU;
use super::workload::quote;
use crate::cluster::helpers::{WAIT_LIMIT, list, text};

pub(super) const HOSTS: usize = 3;
pub(super) const STATE_DIR: &str = "/var/lib/swarmr";
/// Both of a host's disks are a tmpfs of this size, which uses only as much memory as its content.
const DISK_SIZE: &str = "8g";
/// The client's own exit code if it was killed at its deadline.
pub(super) const KILLED: i32 = 137;

/// A fault that lasts until it is repaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    DaemonKilled,
    Partitioned,
    /// The host's packets do not reach the host `to`.
    Cut {
        to: usize,
    },
    /// The host's link drops large packets.
    Narrowed,
    Throttled,
    LowStateDisk,
    FullStateDisk,
    FullVolumeDisk,
    /// Its containers keep running.
    EngineStopped,
    /// Its containers die with it.
    EngineCrashed,
    EngineHung,
}

impl Fault {
    /// Returns the condition that the node must report.
    pub(super) const fn condition(self) -> Option<&'static str> {
        match self {
            Self::DaemonKilled
            | Self::Partitioned
            | Self::Cut { .. }
            | Self::Narrowed
            | Self::Throttled => None,
            Self::LowStateDisk | Self::FullStateDisk | Self::FullVolumeDisk => {
                Some("disk-pressure")
            }
            Self::EngineStopped | Self::EngineCrashed | Self::EngineHung => Some("engine-down"),
        }
    }

    pub(super) const fn affects_engine(self) -> bool {
        matches!(
            self,
            Self::EngineStopped | Self::EngineCrashed | Self::EngineHung
        )
    }

    pub(super) const fn affects_state_disk(self) -> bool {
        matches!(self, Self::LowStateDisk | Self::FullStateDisk)
    }
}

pub(super) struct Cluster {
    pub(super) hosts: Hosts,
    pub(super) engine: Engine,
    /// The directory of the clients' files.
    pub(super) files: PathBuf,
}

impl Cluster {
    /// Forms a cluster whose only manager is the first host.
    pub(super) fn start(swarmr: &Path, engine: Engine, kubectl: &Path) -> Result<Self> {
        Self::with_hosts(HOSTS, swarmr, engine, kubectl)
    }

    pub(super) fn with_hosts(
        count: usize,
        swarmr: &Path,
        engine: Engine,
        kubectl: &Path,
    ) -> Result<Self> {
        let hosts = Hosts::new(&Setup::swarmr(u8::try_from(count)?, swarmr))?;
        let files = hosts[0].folder().join("home");
        std::os::unix::fs::symlink(kubectl, hosts[0].folder().join("bin/kubectl"))?;
        let cluster = Self {
            hosts,
            engine,
            files,
        };
        cluster.hosts.each(|host| {
            let volumes = engine.volumes_directory(host);
            // Unless its data directory is a shared mount, the engine covers it with one.
            let data = host.folder().join("engine");
            shell(host, &format!("mount --bind --make-shared {0} {0}", data.display()))?;
            host.sh(&format!(
                "for disk in {STATE_DIR} {volumes}; do \
                     mkdir -p $disk && mount -t tmpfs -o size={DISK_SIZE},mode=700 disk $disk || exit; \
                 done"
            ))?
            .ok()?;
            engine.install(host)?;
            engine.start_daemon(host)
        })?;
        let address = cluster.hosts[0].address();
        cluster
            .run(
                &format!("swarmr init --advertise-addr {address} --daemon-timeout 5s"),
                WAIT_LIMIT,
            )?
            .ok()?;
        (1..count).try_for_each(|host| cluster.join(host))?;
        cluster.wait_for_nodes()?;
        eventually(
            "the cluster has the format level of the Kubernetes API",
            WAIT_LIMIT,
            || {
                cluster
                    .run("swarmr kubeconfig && swarmr backup key >key", WAIT_LIMIT)?
                    .ok()
            },
        )?;
        Ok(cluster)
    }

    fn join(&self, host: usize) -> Result<()> {
        let token = self.run("swarmr join-token -q worker", WAIT_LIMIT)?.ok()?;
        let manager = format!("{}:2377", self.hosts[0].address());
        self.hosts[host]
            .swarmr(&["join", "--token", &token, &manager])?
            .ok()
            .map(drop)
    }

    pub(super) fn rejoin(&self, host: usize) -> Result<()> {
        let name = self.hosts[host].name();
        eventually("the node leaves", WAIT_LIMIT, || {
            self.run_on(host, "swarmr leave --force", WAIT_LIMIT)?.ok()
        })?;
        eventually("the node is removed", WAIT_LIMIT, || {
            self.run(&format!("swarmr node rm --force {name}"), WAIT_LIMIT)?
                .ok()
        })?;
        self.join(host)?;
        self.wait_for_nodes()
    }

    /// Runs a shell command on the first host, and kills it at the deadline.
    pub(super) fn run(&self, script: &str, deadline: Duration) -> Result<Output> {
        self.run_on(0, script, deadline)
    }

    pub(super) fn run_on(&self, host: usize, script: &str, deadline: Duration) -> Result<Output> {
        let mut output = Output::of(&mut self.command(host, script, deadline)?)?;
        script.clone_into(&mut output.command);
        output.code = output.code.or(Some(KILLED));
        Ok(output)
    }

    pub(super) fn command(&self, host: usize, script: &str, deadline: Duration) -> Result<Command> {
        let mut command = self.hosts[host].command()?;
        let script = format!("cd {}; {script}", quote(&self.files.to_string_lossy()));
        command
            .env("DOCKER_HOST", "unix:///run/swarmr/docker.sock")
            .args([
                "timeout",
                "--signal=KILL",
                &deadline.as_secs_f64().to_string(),
            ])
            .args(["bash", "-o", "pipefail", "-c", &script]);
        Ok(command)
    }

    /// Reads from the API of the first host, with a short deadline, because it may have no quorum.
    pub(super) fn get(&self, path: &str) -> Result<Value> {
        self.hosts[0]
            .swarmr_api()?
            .within(Duration::from_secs(2))
            .get(path)
    }

    pub(super) fn nodes(&self) -> Result<Vec<Value>> {
        list(
            &self.hosts[0].swarmr_api()?.within(Duration::from_secs(2)),
            "/nodes",
        )
    }

    pub(super) fn wait_for_nodes(&self) -> Result<()> {
        eventually("all nodes are ready", WAIT_LIMIT, || {
            let nodes = self.nodes()?;
            let states: Vec<String> = nodes.iter().map(|it| text(it, "/Status/State")).collect();
            let expected = vec!["ready"; self.hosts.iter().count()];
            ensure!(states == expected, "they are {states:?}");
            Ok(())
        })
    }

    /// Replaces the first host's state with the cluster's backup. Its engine keeps everything.
    pub(super) fn restore(&self) -> Result<Output> {
        let host = &self.hosts[0];
        host.kill_daemon()?;
        host.sh(&format!(
            "cd {STATE_DIR} && rm -rf VERSION node tls raft audit agent"
        ))?
        .ok()?;
        self.engine.start_daemon(host)?;
        let address = host.address();
        self.run(
            &format!("swarmr restore --key-file key --advertise-addr {address} cluster.backup"),
            WAIT_LIMIT,
        )
    }

    pub(super) fn inject(&self, fault: Fault, host: usize) -> Result<()> {
        let host = &self.hosts[host];
        match fault {
            Fault::DaemonKilled => host.kill_daemon(),
            Fault::Partitioned => host.link_down(),
            Fault::Cut { to } => host.set_cut(&self.hosts[to], true),
            Fault::Narrowed => host.limit_link_mtu(NARROW_MTU),
            Fault::Throttled => shell(
                host,
                "tc qdisc add dev eth0 root tbf rate 16mbit burst 64kb latency 50ms",
            ),
            Fault::LowStateDisk => shrink_disk(host, STATE_DIR, 100 << 10),
            Fault::FullStateDisk => shrink_disk(host, STATE_DIR, 0),
            Fault::EngineCrashed => self.engine.crash(host),
            Fault::FullVolumeDisk => shrink_disk(host, &self.engine.volumes_directory(host), 0),
            Fault::EngineStopped => self.engine.set_stopped(host, true),
            Fault::EngineHung => self.engine.set_hung(host, true),
        }
    }

    pub(super) fn repair(&self, fault: Fault, host: usize) -> Result<()> {
        let host = &self.hosts[host];
        let grow = |disk: &str| shell(host, &format!("mount -o remount,size={DISK_SIZE} {disk}"));
        match fault {
            Fault::DaemonKilled => self.engine.start_daemon(host),
            Fault::Partitioned => host.link_up(),
            Fault::Cut { to } => host.set_cut(&self.hosts[to], false),
            Fault::Narrowed => host.restore_link_mtu(),
            Fault::Throttled => shell(host, "tc qdisc del dev eth0 root"),
            Fault::LowStateDisk | Fault::FullStateDisk => grow(STATE_DIR),
            Fault::FullVolumeDisk => grow(&self.engine.volumes_directory(host)),
            Fault::EngineStopped | Fault::EngineCrashed => self.engine.set_stopped(host, false),
            Fault::EngineHung => self.engine.set_hung(host, false),
        }
    }

    /// Returns the lines of all daemons' logs that contain `pattern`.
    pub(super) fn log_lines(&self, pattern: &str) -> Vec<String> {
        let logs: Vec<String> = self
            .hosts
            .iter()
            .map(|host| host.logs(usize::MAX))
            .collect();
        let lines = logs.iter().flat_map(|log| log.lines());
        lines
            .filter(|line| line.contains(pattern))
            .map(str::to_owned)
            .collect()
    }
}

fn shell(host: &Host, script: &str) -> Result<()> {
    host.sh(script)?.ok().map(drop)
}

/// Shrinks a tmpfs until `free_kib` are left. That is retried, because its content may grow meanwhile.
fn shrink_disk(host: &Host, disk: &str, free_kib: u64) -> Result<()> {
    eventually("the disk shrinks", WAIT_LIMIT, || {
        // The size 0 would mean no limit.
        let size = format!("$(( $(df -k --output=used {disk} | tail -n 1) + {free_kib} + 1 ))k");
        shell(host, &format!("mount -o remount,size={size} {disk}"))
    })
}
