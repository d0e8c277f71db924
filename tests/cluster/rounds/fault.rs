//! The faults that are injected into a cluster.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::Signal;

use super::clients::Clients;
use super::test_cluster::{MANAGERS, TestCluster, WORKERS};
use crate::cluster::random::Random;

/// The kinds of fault, in the order of the summary table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    LeaderKilled,
    FollowerKilled,
    WorkerKilled,
    ManagersKilled,
    LeaderStopped,
    LeaderIsolated,
    OneWayPartition,
    PartialPartition,
    DiskFull,
    DiskSlow,
    FlushFails,
    LogDamaged,
    LogTruncated,
    ClockBehind,
}

impl Fault {
    pub(super) const ALL: [Self; 14] = [
        Self::LeaderKilled,
        Self::FollowerKilled,
        Self::WorkerKilled,
        Self::ManagersKilled,
        Self::LeaderStopped,
        Self::LeaderIsolated,
        Self::OneWayPartition,
        Self::PartialPartition,
        Self::DiskFull,
        Self::DiskSlow,
        Self::FlushFails,
        Self::LogDamaged,
        Self::LogTruncated,
        Self::ClockBehind,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::LeaderKilled => "leader killed",
            Self::FollowerKilled => "follower killed",
            Self::WorkerKilled => "worker killed",
            Self::ManagersKilled => "all managers killed",
            Self::LeaderStopped => "leader stopped for a while",
            Self::LeaderIsolated => "leader cut off",
            Self::OneWayPartition => "a manager cut off one way",
            Self::PartialPartition => "two managers apart",
            Self::DiskFull => "a manager's disk full",
            Self::DiskSlow => "leader's disk slow",
            Self::FlushFails => "a log cannot be flushed",
            Self::LogDamaged => "a log damaged",
            Self::LogTruncated => "previous leader's log truncated",
            Self::ClockBehind => "a follower's clock behind",
        }
    }
}

/// The cluster under test and its clients.
#[derive(Debug)]
pub(super) struct FaultInjector<'a> {
    pub(super) cluster: &'a TestCluster,
    pub(super) clients: &'a Clients,
    pub(super) random: Random,
    /// Maximum duration of a timed fault, in seconds.
    pub(super) longest: usize,
}

/// Matches all incoming packets.
const INBOUND: (&str, &str) = ("input", "iifname eth0");
/// Matches all outgoing packets.
const OUTBOUND: (&str, &str) = ("output", "oifname eth0");

impl FaultInjector<'_> {
    /// Injects a fault, checks its expected effect, and repairs it.
    pub(super) fn inject_and_repair(&mut self, fault: Fault) -> Result<()> {
        let leader = self.cluster.leader()?;
        let follower = (leader + 1 + self.random.below(MANAGERS - 1)) % MANAGERS;
        let manager = self.random.below(MANAGERS);
        let worker = MANAGERS + self.random.below(WORKERS);
        match fault {
            Fault::LeaderKilled => self.kill(&[leader]),
            Fault::FollowerKilled => self.kill(&[follower]),
            Fault::WorkerKilled => self.kill(&[worker]),
            Fault::ManagersKilled => self.kill(&[0, 1, 2]),
            Fault::LeaderStopped => self.stop(leader),
            Fault::LeaderIsolated => {
                self.drop_packets(leader, &[INBOUND, OUTBOUND])?;
                // The other managers are a majority.
                self.clients.next_write()?;
                self.repair(leader)
            }
            Fault::OneWayPartition => {
                let way = [INBOUND, OUTBOUND][self.random.below(2)];
                self.drop_packets(manager, &[way])?;
                self.hold_fault();
                self.repair(manager)
            }
            Fault::PartialPartition => {
                let other = self.cluster.host((manager + 1) % MANAGERS).address();
                let from = format!("ip saddr {other}");
                let to = format!("ip daddr {other}");
                self.drop_packets(manager, &[("input", &from), ("output", &to)])?;
                self.hold_fault();
                self.repair(manager)
            }
            Fault::DiskFull => self.fill_disk(manager),
            Fault::DiskSlow => self.slow_disk(leader),
            Fault::FlushFails => self.fail_flushes(manager),
            Fault::LogDamaged => self.damage_log(manager),
            Fault::LogTruncated => self.truncate_log(leader),
            Fault::ClockBehind => self.set_clock_back(follower),
        }
    }

    fn kill(&self, victims: &[usize]) -> Result<()> {
        for victim in victims {
            self.cluster.kill(*victim)?;
        }
        self.clients.record_fault();
        if victims.len() == 1 {
            self.clients.next_write()?;
        }
        for victim in victims {
            self.cluster.start(*victim)?;
        }
        Ok(())
    }

    fn stop(&mut self, victim: usize) -> Result<()> {
        let daemon = self.cluster.daemon(victim)?;
        daemon.signal(Signal::SIGSTOP);
        self.clients.record_fault();
        self.hold_fault();
        daemon.signal(Signal::SIGCONT);
        Ok(())
    }

    /// Drops packets on a host. Each pair in `lost` is a netfilter hook and a match expression.
    fn drop_packets(&self, victim: usize, lost: &[(&str, &str)]) -> Result<()> {
        let mut rules = "add table inet cut".to_owned();
        for (hook, which) in lost {
            rules += &format!(
                "; add chain inet cut {hook} {{ type filter hook {hook} priority -400; }}; \
                 add rule inet cut {hook} {which} drop"
            );
        }
        self.cluster.host(victim).run(&["nft", &rules])?.ok()?;
        self.clients.record_fault();
        Ok(())
    }

    fn repair(&self, victim: usize) -> Result<()> {
        let repair = ["nft", "delete table inet cut"];
        self.cluster.host(victim).run(&repair)?.ok().map(drop)
    }

    /// Restarts a manager with its clock behind; it and the others must still trust each other. No
    /// clock is set ahead, because that manager could become leader and move the cluster's time
    /// forward.
    fn set_clock_back(&self, victim: usize) -> Result<()> {
        self.cluster.kill(victim)?;
        self.clients.record_fault();
        self.cluster
            .host(victim)
            .start_fake_daemon_with_clock_offset("-50m")?;
        self.cluster.wait_until_stable()?;
        self.cluster.kill(victim)?;
        self.cluster.start(victim)
    }

    /// Sleeps for the random duration of a fault.
    pub(super) fn hold_fault(&mut self) {
        let seconds = 1 + self.random.below(self.longest);
        thread::sleep(Duration::from_secs(seconds as u64));
    }
}
