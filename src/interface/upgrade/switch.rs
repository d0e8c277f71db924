//! The switch from one program to another, which runs in a process of its own.
//!
//! The installed program stays untouched until the new one has been healthy on trial. Whatever dies
//! before that, the next start of the daemon therefore runs the old program.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::Signal;
use swarmr_client::watch::PollTimer;
use swarmr_protocol::upgrade::{
    ArtifactFormat, UpgradeArtifact, UpgradeOrder, UpgradePhase, UpgradeProgress,
};
use swarmr_spec::Digest;
use tokio::time::Instant;

use crate::health::{HealthCheck, Streak};
use crate::host::Host;
use crate::package;
use crate::process::{Launcher, Process};
use crate::store::{InstalledPackage, Record, Store, digest_of};
use crate::trial::{Trial, installed_path};

/// How long the new program must stay healthy before it is installed.
const TRIAL_DURATION: Duration = Duration::from_secs(3);
/// The return to the old program is not held to a short timeout that was meant for the new one.
const RETURN_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes the progress to the store, whose lock this process has inherited.
struct Journal {
    store: Store,
    record: Record,
    order: UpgradeOrder,
}

impl Journal {
    fn report(&mut self, phase: UpgradePhase, message: String) -> Result<()> {
        let progress = Some(UpgradeProgress {
            attempt: self.order.attempt,
            phase,
            message,
        });
        if self.record.progress != progress {
            self.record.progress = progress;
            self.store.save(&self.record)?;
        }
        Ok(())
    }

    fn note(&mut self, activity: String) {
        // A full disk must not stop the return to the old program.
        drop(self.report(UpgradePhase::Running, activity));
    }
}

struct Switch<'a> {
    journal: &'a mut Journal,
    health: HealthCheck,
    launcher: Launcher,
    /// The daemon that was started last.
    daemon: Process,
    installed: PathBuf,
    /// The format of the package that owns the installed program.
    package: Option<ArtifactFormat>,
    old_pid: i32,
    old_program: Digest,
    old_artifact: UpgradeArtifact,
}

/// Performs the order in the host's record, and records the outcome.
pub(crate) async fn run(host: &Host) -> Result<()> {
    let store = host.store();
    let record = store.record()?;
    let mut journal = Journal {
        order: record.order.context("no upgrade has been ordered")?,
        store,
        record,
    };
    let (phase, message) = match attempt(host, &mut journal).await {
        Ok(outcome) => outcome,
        Err(error) => (UpgradePhase::Reverted, format!("{error:#}")),
    };
    journal.store.prune(&journal.record, None);
    journal.report(phase, message)
}

/// Fails only while the daemon is untouched.
async fn attempt(host: &Host, journal: &mut Journal) -> Result<(UpgradePhase, String)> {
    let previous = journal.record.previous;
    let mut switch = Switch::new(host, journal).await?;
    let artifact = switch.journal.order.artifact;
    let (trial, program) =
        Trial::unpack(&switch.journal.store, artifact, &switch.installed).await?;
    let error = match switch.advance(trial, program).await {
        Ok(warning) => return Ok((UpgradePhase::Done, warning)),
        Err(error) => error,
    };
    let log = switch.launcher.log();
    Ok(match switch.revert().await {
        Ok(()) => {
            switch.journal.record.previous = previous;
            (UpgradePhase::Reverted, format!("{error:#} (see {log})"))
        }
        Err(second) => (
            UpgradePhase::Failed,
            format!("{error:#}; the return to the old program failed too: {second:#} (see {log})"),
        ),
    })
}

impl<'a> Switch<'a> {
    async fn new(host: &Host, journal: &'a mut Journal) -> Result<Self> {
        let client = host.client();
        let daemon = Process::behind(&client).await?;
        let installed = installed_path(&daemon.executable()?);
        let old_program = digest_of(&installed)?;
        let old_artifact = journal
            .store
            .keep(&journal.record, &installed, old_program)?;
        Ok(Self {
            health: HealthCheck::before_switch(&client).await?,
            launcher: Launcher::of(&daemon, &host.state_dir).await?,
            package: package::owner(&installed).await?,
            old_pid: daemon.pid,
            journal,
            daemon,
            installed,
            old_program,
            old_artifact,
        })
    }

    /// Tries and installs the new program. Returns a warning, or an empty text.
    async fn advance(&mut self, trial: Trial, program: Digest) -> Result<String> {
        let order = self.journal.order;
        let timeout = Duration::from_secs(order.timeout_seconds.into());
        self.journal.note("starting the new program".to_owned());
        self.daemon = self
            .launcher
            .start_trial(&self.daemon, &trial.program)
            .await?;
        self.wait_for_health(timeout, TRIAL_DURATION).await?;

        if !order.is_rollback && program != self.old_program {
            self.journal.record.previous = Some(self.old_artifact);
            self.journal.store.save(&self.journal.record)?;
        }
        self.journal.note("installing it".to_owned());
        let is_package = self.package == Some(order.artifact.format);
        if is_package {
            let file = self.journal.store.artifact(order.artifact.digest);
            package::install(order.artifact.format, &file).await?;
            ensure!(
                digest_of(&self.installed)? == program,
                "the package did not replace {}",
                self.installed.display()
            );
        } else {
            trial.install()?;
        }
        // The daemon starts its helper processes by its own path, so it must leave the trial's.
        self.daemon = match self.launcher.successor(&self.daemon).await? {
            Some(started_by_package) => started_by_package,
            None => {
                self.launcher
                    .start_installed(&self.daemon, &self.installed)
                    .await?
            }
        };
        self.wait_for_health(timeout, Duration::ZERO).await?;

        let record = &mut self.journal.record;
        record.package = is_package.then_some(InstalledPackage {
            artifact: order.artifact,
            program,
        });
        if order.is_rollback {
            record.previous = None;
        }
        Ok(match self.package {
            Some(format) if !is_package => format!(
                "the node had no copy of the earlier {format}, so only its program was put back; \
                 the package manager still lists the later version"
            ),
            _ => String::new(),
        })
    }

    async fn revert(&mut self) -> Result<()> {
        self.journal.note("returning to the old program".to_owned());
        if digest_of(&self.installed).ok() != Some(self.old_program) {
            // Not through the package manager, which may be what has failed.
            let (old, _) =
                Trial::unpack(&self.journal.store, self.old_artifact, &self.installed).await?;
            old.install()?;
        }
        // A new daemon that hangs would hold the restart up until its tasks are rescheduled.
        if self.daemon.pid != self.old_pid {
            self.daemon.stop(Signal::KILL).await?;
        }
        self.daemon = self
            .launcher
            .start_installed(&self.daemon, &self.installed)
            .await?;
        self.wait_for_health(RETURN_TIMEOUT, Duration::ZERO).await
    }

    /// Waits until the daemon has been healthy for `duration`, apart from gaps in its contact with the leader.
    async fn wait_for_health(&mut self, timeout: Duration, duration: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        let mut streak = Streak::default();
        let timer = PollTimer::start();
        loop {
            self.daemon.ensure_running()?;
            match self.health.check(self.daemon.pid).await {
                Ok(()) => {
                    if streak.pass(Instant::now()) >= duration {
                        return Ok(());
                    }
                }
                Err(reason) if Instant::now() >= deadline => {
                    let seconds = timeout.as_secs();
                    bail!("the daemon was not healthy within {seconds} s: {reason:#}");
                }
                Err(reason) => {
                    streak.fail(&reason);
                    self.journal
                        .note(format!("waiting for the daemon: {reason:#}"));
                }
            }
            timer.tick().await;
        }
    }
}
