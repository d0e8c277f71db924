//! Disk faults on managers.

use std::fs::{self, OpenOptions};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use testhosts::eventually;

use super::fault::FaultInjector;
use super::test_cluster::{DISK, DISK_SIZE};
use super::tracer::Tracer;
use crate::cluster::helpers::WAIT_LIMIT;

/// The delay of a slow disk's flushes, in microseconds.
const FLUSH_DELAY_MICROS: u32 = 200_000;

impl FaultInjector<'_> {
    /// Fills a manager's disk for a while. Writes may fail meanwhile, but nothing on the disk may
    /// be damaged afterwards.
    pub(super) fn fill_disk(&mut self, victim: usize) -> Result<()> {
        let host = self.cluster.host(victim);
        // Retry, because the file system cannot shrink below its content, which may grow
        // concurrently.
        let fill = format!(
            "for attempt in {{1..20}}; do \
                 used=$(df -k --output=used {DISK} | tail -n 1); \
                 mount -o remount,size=$((used + 64))k {DISK} && break; \
             done; \
             ! head -c 1M /dev/zero >{DISK}/filler"
        );
        host.sh(&fill)?.ok()?;
        self.clients.record_fault();
        self.hold_fault();
        let free = format!("mount -o remount,size={DISK_SIZE} {DISK} && rm {DISK}/filler");
        host.sh(&free)?.ok()?;
        self.cluster.kill(victim)?;
        self.cluster.start(victim)
    }

    pub(super) fn slow_disk(&mut self, victim: usize) -> Result<()> {
        let daemon = self.cluster.daemon(victim)?;
        let tracer =
            Tracer::inject_into_flushes(&daemon, &format!("delay_enter={FLUSH_DELAY_MICROS}"))?;
        self.clients.record_fault();
        self.hold_fault();
        drop(tracer);
        Ok(())
    }

    /// Makes flushes fail. The disk's content is then unknown, so the daemon must exit and recover
    /// from it.
    pub(super) fn fail_flushes(&self, victim: usize) -> Result<()> {
        let daemon = self.cluster.daemon(victim)?;
        let tracer = Tracer::inject_into_flushes(&daemon, "error=EIO")?;
        eventually("the daemon exits", WAIT_LIMIT, || {
            ensure!(!daemon.is_alive(), "it runs");
            Ok(())
        })?;
        drop(tracer);
        self.clients.record_fault();
        self.clients.next_write()?;
        self.cluster.start(victim)
    }

    /// Corrupts a manager's log. A member that may have lost acknowledged entries must not vote.
    pub(super) fn damage_log(&self, victim: usize) -> Result<()> {
        let previous = self.kill_and_wait_for_write(victim)?;
        let log = self.cluster.log(victim)?;
        let mut bytes = fs::read(&log)?;
        let middle = middle_of_records(&bytes);
        bytes[middle] ^= 0x10;
        fs::write(&log, bytes)?;
        let started = self.cluster.start(victim);
        ensure!(started.is_err(), "it participates with a damaged log");
        self.follow_advice(victim, &previous, &log)
    }

    /// Truncates a manager's log. That is indistinguishable from a torn write, so the manager may
    /// rejoin. The victim must be the leader: its successor has every acknowledged entry and probes
    /// each member's progress, whereas a leader that knew the old length would not expect a shorter
    /// log.
    pub(super) fn truncate_log(&self, victim: usize) -> Result<()> {
        let previous = self.kill_and_wait_for_write(victim)?;
        let log = self.cluster.log(victim)?;
        let file = OpenOptions::new().write(true).open(&log)?;
        file.set_len(middle_of_records(&fs::read(&log)?) as u64)?;
        match self.cluster.start(victim) {
            Ok(()) => Ok(()),
            Err(_) => self.follow_advice(victim, &previous, &log),
        }
    }

    /// Kills a manager, waits until the others accept a write, and returns its node ID.
    fn kill_and_wait_for_write(&self, victim: usize) -> Result<String> {
        let id = self.cluster.id(victim)?;
        self.cluster.kill(victim)?;
        self.clients.record_fault();
        self.clients.next_write()?;
        Ok(id)
    }

    /// Checks that the daemon named the damaged file, and follows the advice in its error. Every
    /// second manager is replaced instead, as after the loss of its whole disk.
    fn follow_advice(&self, victim: usize, previous: &str, log: &Path) -> Result<()> {
        let output = self.cluster.host(victim).logs(1);
        let name = log.file_name().context("a log without a name")?;
        let name = name.to_string_lossy();
        for word in [&*name, "damaged", "move the directory raft"] {
            ensure!(output.contains(word), "no mention of {word:?}: {output}");
        }
        if victim.is_multiple_of(2) {
            return self.cluster.replace(victim, previous);
        }
        let raft = log.ancestors().find(|it| it.ends_with("raft"));
        fs::remove_dir_all(raft.context("a log outside its directory")?)?;
        self.cluster.start(victim)
    }
}

/// Returns the middle of a log segment, without the zeros that follow its records.
fn middle_of_records(segment: &[u8]) -> usize {
    segment.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2
}
