//! The faults that are injected into a cluster.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::Signal;

use super::clients::Clients;
use super::site::{MANAGERS, TestCluster, WORKERS};
use crate::cluster::random::Random;

/// The kinds of fault, in the order of the summary table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    LeaderKilled,
    FollowerKilled,
    WorkerKilled,
    ManagersKilled,
    LeaderStopped,
    LeaderCutOff,
    OneWayCut,
    TwoApart,
    DiskFull,
    DiskSlow,
    FlushFails,
    LogDamaged,
    LogCutShort,
    ClockBehind,
}

impl Fault {
    pub(super) const ALL: [Self; 14] = [
        Self::LeaderKilled,
        Self::FollowerKilled,
        Self::WorkerKilled,
        Self::ManagersKilled,
        Self::LeaderStopped,
        Self::LeaderCutOff,
        Self::OneWayCut,
        Self::TwoApart,
        Self::DiskFull,
        Self::DiskSlow,
        Self::FlushFails,
        Self::LogDamaged,
        Self::LogCutShort,
        Self::ClockBehind,
    ];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::LeaderKilled => "leader killed",
            Self::FollowerKilled => "follower killed",
            Self::WorkerKilled => "worker killed",
            Self::ManagersKilled => "all managers killed",
            Self::LeaderStopped => "leader stopped for a while",
            Self::LeaderCutOff => "leader cut off",
            Self::OneWayCut => "a manager cut off one way",
            Self::TwoApart => "two managers apart",
            Self::DiskFull => "a manager's disk full",
            Self::DiskSlow => "leader's disk slow",
            Self::FlushFails => "a log cannot be flushed",
            Self::LogDamaged => "a log damaged",
            Self::LogCutShort => "previous leader's log truncated",
            Self::ClockBehind => "a follower's clock behind",
        }
    }
}

/// The cluster under test and its clients.
#[derive(Debug)]
pub(super) struct FaultInjector<'a> {
    pub(super) site: &'a TestCluster,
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
        let leader = self.site.leader()?;
        let follower = (leader + 1 + self.random.below(MANAGERS - 1)) % MANAGERS;
        let manager = self.random.below(MANAGERS);
        let worker = MANAGERS + self.random.below(WORKERS);
        match fault {
            Fault::LeaderKilled => self.kill(&[leader]),
            Fault::FollowerKilled => self.kill(&[follower]),
            Fault::WorkerKilled => self.kill(&[worker]),
            Fault::ManagersKilled => self.kill(&[0, 1, 2]),
            Fault::LeaderStopped => self.stop(leader),
            Fault::LeaderCutOff => {
                self.cut(leader, &[INBOUND, OUTBOUND])?;
                // The other managers are a majority.
                self.clients.next_write()?;
                self.repair(leader)
            }
            Fault::OneWayCut => {
                let way = [INBOUND, OUTBOUND][self.random.below(2)];
                self.cut(manager, &[way])?;
                self.last();
                self.repair(manager)
            }
            Fault::TwoApart => {
                let other = self.site.host((manager + 1) % MANAGERS).address();
                let from = format!("ip saddr {other}");
                let to = format!("ip daddr {other}");
                self.cut(manager, &[("input", &from), ("output", &to)])?;
                self.last();
                self.repair(manager)
            }
            Fault::DiskFull => self.fill_disk(manager),
            Fault::DiskSlow => self.slow_disk(leader),
            Fault::FlushFails => self.fail_flushes(manager),
            Fault::LogDamaged => self.damage_log(manager),
            Fault::LogCutShort => self.truncate_log(leader),
            Fault::ClockBehind => self.set_clock_back(follower),
        }
    }

    fn kill(&self, victims: &[usize]) -> Result<()> {
        for victim in victims {
            self.site.kill(*victim)?;
        }
        self.clients.record_fault();
        if victims.len() == 1 {
            self.clients.next_write()?;
        }
        for victim in victims {
            self.site.start(*victim)?;
        }
        Ok(())
    }

    fn stop(&mut self, victim: usize) -> Result<()> {
        let daemon = self.site.daemon(victim)?;
        daemon.signal(Signal::SIGSTOP);
        self.clients.record_fault();
        self.last();
        daemon.signal(Signal::SIGCONT);
        Ok(())
    }

    /// Drops packets on a host. Each pair in `lost` is a netfilter hook and a match expression.
    fn cut(&self, victim: usize, lost: &[(&str, &str)]) -> Result<()> {
        let mut rules = "add table inet cut".to_owned();
        for (hook, which) in lost {
            rules += &format!(
                "; add chain inet cut {hook} {{ type filter hook {hook} priority -400; }}; \
                 add rule inet cut {hook} {which} drop"
            );
        }
        self.site.host(victim).run(&["nft", &rules])?.ok()?;
        self.clients.record_fault();
        Ok(())
    }

    fn repair(&self, victim: usize) -> Result<()> {
        let repair = ["nft", "delete table inet cut"];
        self.site.host(victim).run(&repair)?.ok().map(drop)
    }

    /// Restarts a manager with its clock behind; it and the others must still trust each other. No
    /// clock is set ahead, because that manager could become leader and move the cluster's time
    /// forward.
    fn set_clock_back(&self, victim: usize) -> Result<()> {
        self.site.kill(victim)?;
        self.clients.record_fault();
        self.site
            .host(victim)
            .start_fake_daemon_with_clock_offset("-50m")?;
        self.site.wait_until_stable()?;
        self.site.kill(victim)?;
        self.site.start(victim)
    }

    /// Sleeps for the random duration of a fault.
    pub(super) fn last(&mut self) {
        let seconds = 1 + self.random.below(self.longest);
        thread::sleep(Duration::from_secs(seconds as u64));
    }
}
