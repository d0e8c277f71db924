//! The steps for replicas and scheduled backups. A copy that they promote or restore must hold every row
//! that was acknowledged before the time that the command states.

use std::time::Duration;

use anyhow::{Context as _, Result};
use swarmr_spec::Timestamp;
use testhosts::Output;

use super::cluster::KILLED;
use super::model::{Desired, Violation};
use super::run::Run;
use super::workload::Workload;
use crate::cluster::helpers::{WAIT_LIMIT, text};
use crate::cluster::replicas::{now, stated_time};

/// The test's hosts share a busy machine, so a pause may take long.
const MAX_PAUSE: &str = "max-pause=9s";

/// A backup that `backup run` has waited for.
#[derive(Debug, Clone, Copy)]
pub(super) struct FinishedBackup {
    taken_at: Timestamp,
    /// No later row is in it.
    last_row: u32,
}

/// Which backup is restored.
#[derive(Debug, Clone, Copy)]
pub(super) enum BackupChoice {
    Newest,
    /// The first that was waited for, by its time.
    First,
}

impl Run {
    pub(super) fn update_volume(&mut self, workload: Workload, flags: &str) -> Result<()> {
        let volume = workload.volume();
        self.command(&format!("swarmr volume update {volume} {flags}"))
            .map(drop)
    }

    pub(super) fn replicate(&mut self, workload: Workload, copies: u32) -> Result<()> {
        let flags = format!("--replicate every=10s,copies={copies},{MAX_PAUSE}");
        self.update_volume(workload, &flags)
    }

    pub(super) fn sync(&mut self, workload: Workload) -> Result<()> {
        let is_stable = self.is_stable(workload)?;
        self.replicate(workload, 1)?;
        let script = format!("swarmr volume sync {}", workload.volume());
        self.take_snapshot(&script, is_stable, WAIT_LIMIT / 2)
            .map(drop)
    }

    /// Cuts off the node that has the workload's volume, unless that is the manager.
    pub(super) fn lose_source(&mut self, workload: Workload) -> Result<()> {
        let node = text(&self.volume(workload).unwrap_or_default(), "/Node");
        let host = self.cluster.hosts.iter().position(|it| it.name() == node);
        match host {
            None | Some(0) => Ok(()),
            Some(host) => self.partition_until_down(host),
        }
    }

    pub(super) fn fail_over(&mut self, workload: Workload, flags: &str) -> Result<()> {
        let was_undisturbed = self.is_undisturbed;
        let before = self.model(workload).clone();
        let words = format!("failover --yes --detach {flags} {}", workload.volume());
        let output = self.change_content(workload, &words)?;
        let model = self.model(workload);
        if model.generation == before.generation {
            return Ok(());
        }
        if !output.succeeded() {
            model.forget_batches();
            return Ok(());
        }
        model.return_to(stated_time(&output.stdout)?);
        // The other of two replicas may run on the node that has been chosen.
        model.may_wait = workload == Workload::Replica || (before.may_wait && !was_undisturbed);
        Ok(())
    }

    pub(super) fn create_destination(&mut self) -> Result<()> {
        // All hosts see this directory under the same path. It is read-only at first if a restore of the
        // cluster has undone its creation.
        let create = "swarmr backup destination ls | grep offsite || { mkdir -p offsite && echo secret >password && \
                      swarmr backup destination create offsite $PWD/offsite --password-file password && \
                      swarmr backup destination update offsite --take-over; }";
        self.command_within(0, create, WAIT_LIMIT).map(drop)
    }

    /// Gives the volume a backup policy. Its first run overlaps the following steps.
    pub(super) fn schedule_backups(&mut self, workload: Workload) -> Result<()> {
        self.create_destination()?;
        let flags = format!("--backup 'to=offsite,schedule=* * * * *,keep-last=100,{MAX_PAUSE}'");
        self.update_volume(workload, &flags)
    }

    pub(super) fn run_backup(&mut self, workload: Workload) -> Result<()> {
        let is_stable = self.is_stable(workload)?;
        self.schedule_backups(workload)?;
        let script = format!("swarmr backup run {}", workload.volume());
        if let Some(taken_at) = self.take_snapshot(&script, is_stable, WAIT_LIMIT * 2)? {
            let last_row = self.last_row;
            let backups = self.finished_backups.entry(workload).or_default();
            backups.push(FinishedBackup { taken_at, last_row });
        }
        Ok(())
    }

    pub(super) fn restore_backup(
        &mut self,
        workload: Workload,
        choice: BackupChoice,
    ) -> Result<()> {
        let backups = self.finished_backups.get(&workload);
        let backups = backups.cloned().unwrap_or_default();
        let flag = match (choice, backups.first()) {
            (BackupChoice::First, Some(first)) => format!("--time {}", first.taken_at),
            _ => String::new(),
        };
        let is_stable = self.is_stable(workload)?;
        // A fault may keep the service from starting. Earlier releases lack the flag, and never wait.
        let detach = if is_stable {
            ""
        } else {
            "$(swarmr volume restore --help | grep -o -e --detach)"
        };
        let script = format!(
            "swarmr volume restore --stop --force --from offsite {detach} {flag} {}",
            workload.volume()
        );
        let output = self.command_within(0, &script, WAIT_LIMIT)?;
        self.record_content_change(workload, &output);
        self.model(workload).forget_batches();
        if !output.succeeded() {
            // A scheduled backup that runs meanwhile is no reason to refuse.
            let was_refused_for_backup = output.stderr.contains("a backup is reading");
            return check_failure(&output, is_stable && was_refused_for_backup);
        }
        if !is_stable {
            return Ok(());
        }

        let restored_at = stated_time(&output.stdout)?;
        let expected = match choice {
            BackupChoice::Newest => backups.last(),
            BackupChoice::First => backups.first(),
        };
        // restic records whole seconds.
        if let Some(expected) = expected.filter(|it| restored_at < it.taken_at.whole_seconds()) {
            return Err(Violation::FalseSuccess)
                .context(format!("{expected:?} was passed over: {output}"));
        }
        let last_row = self.last_row;
        let model = self.model(workload);
        model.return_to(restored_at);
        model.may_wait = false;
        if let Some(backup) = backups.iter().find(|it| restored_at <= it.taken_at) {
            model.replaced = (backup.last_row + 1..=last_row).collect();
        }
        Ok(())
    }

    /// Returns whether the workload answers in a calm cluster, so that commands for it must succeed.
    fn is_stable(&mut self, workload: Workload) -> Result<bool> {
        let model = self.model(workload);
        let should_run = model.desired == Desired::Running && !model.may_wait;
        Ok(should_run && self.is_undisturbed && self.write(workload, 1)?.is_some())
    }

    /// Runs a command that waits for a new snapshot, and returns the snapshot's time if it succeeds.
    fn take_snapshot(
        &mut self,
        script: &str,
        is_stable: bool,
        stable_limit: Duration,
    ) -> Result<Option<Timestamp>> {
        let limit = if is_stable {
            stable_limit
        } else {
            self.step_timeout()
        };
        let requested_at = now();
        let output = self.command_within(0, script, limit)?;
        if !output.succeeded() {
            return check_failure(&output, is_stable).map(|()| None);
        }
        let taken_at = stated_time(&output.stdout)?;
        if taken_at < requested_at.whole_seconds() {
            return Err(Violation::FalseSuccess)
                .context(format!("it was requested at {requested_at}: {output}"));
        }
        Ok(Some(taken_at))
    }
}

fn check_failure(output: &Output, is_stable: bool) -> Result<()> {
    if !is_stable {
        return Ok(());
    }
    let violation = if output.code == Some(KILLED) {
        Violation::NotConverged
    } else {
        Violation::Refused
    };
    Err(violation).context(output.to_string())
}
