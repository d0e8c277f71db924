//! The steps that a client requests of one host. Each can be repeated.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, bail, ensure};
use swarmr_client::Client;
use swarmr_protocol::upgrade::{
    ArtifactChunk, NodeInstallation, PreparedProgram, UpgradeArtifact, UpgradeOrder, UpgradePhase,
    UpgradeProgress, UpgradeReport, UpgradeStep,
};
use swarmr_spec::Digest;
use swarmr_state::ClusterVersion;
use tokio::process::Command;

use crate::process::{Launcher, Process};
use crate::store::{Record, Store, digest_of};
use crate::tool::blocking;
use crate::trial::{Trial, installed_path, is_on_trial};
use crate::{package, subcommand};

/// The file in the state directory by which a host refuses upgrades through the cluster.
const OPT_OUT: &str = "refuse-upgrades";

/// A host's daemon, identified by absolute paths.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    pub socket: PathBuf,
    pub state_dir: PathBuf,
}

impl Host {
    /// Performs a step that came through the cluster, unless the host has opted out.
    pub async fn serve(&self, step: UpgradeStep) -> Result<UpgradeReport> {
        if matches!(step, UpgradeStep::Prepare(_) | UpgradeStep::Start(_)) {
            self.ensure_not_opted_out()?;
        }
        self.perform(step).await
    }

    pub async fn store_chunk(&self, chunk: ArtifactChunk) -> Result<()> {
        self.ensure_not_opted_out()?;
        let store = self.store();
        blocking(move || store.write_chunk(&chunk)).await
    }

    /// Returns the path of a stored artifact, which may not exist.
    pub fn artifact_path(&self, digest: Digest) -> PathBuf {
        self.store().artifact(digest)
    }

    pub(crate) fn store(&self) -> Store {
        Store::new(&self.state_dir)
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(&self.socket, "upgrade")
    }

    pub(crate) async fn perform(&self, step: UpgradeStep) -> Result<UpgradeReport> {
        match step {
            UpgradeStep::Inspect => self.inspect().await.map(UpgradeReport::Installation),
            UpgradeStep::Prepare(artifact) if !self.artifact_path(artifact.digest).exists() => {
                Ok(UpgradeReport::ArtifactMissing)
            }
            UpgradeStep::Prepare(artifact) => {
                self.prepare(artifact).await.map(UpgradeReport::Prepared)
            }
            UpgradeStep::Start(order) => {
                let host = self.clone();
                blocking(move || host.start(order)).await?;
                self.progress().await.map(UpgradeReport::Progress)
            }
            UpgradeStep::Progress => self.progress().await.map(UpgradeReport::Progress),
        }
    }

    async fn progress(&self) -> Result<Option<UpgradeProgress>> {
        let store = self.store();
        blocking(move || store.progress()).await
    }

    fn opt_out_file(&self) -> Option<String> {
        let path = self.state_dir.join(OPT_OUT);
        path.symlink_metadata()
            .is_ok()
            .then(|| path.display().to_string())
    }

    fn ensure_not_opted_out(&self) -> Result<()> {
        match self.opt_out_file() {
            Some(file) => {
                bail!("the host refuses upgrades through the cluster, because {file} exists")
            }
            None => Ok(()),
        }
    }

    fn level(&self) -> Result<u32> {
        let path = self.state_dir.join("VERSION");
        let what = || format!("cannot read {}", path.display());
        fs::read_to_string(&path)
            .with_context(what)?
            .trim()
            .parse()
            .with_context(what)
    }

    async fn inspect(&self) -> Result<NodeInstallation> {
        let daemon = Process::behind(&self.client()).await?;
        let progress = self.progress().await?;
        let executable = daemon.executable()?;
        let installed = installed_path(&executable);
        let package = package::owner(&installed).await?;
        let phase = progress.as_ref().map(|progress| progress.phase);
        if is_on_trial(&executable) && phase != Some(UpgradePhase::Running) {
            let store = self.store();
            let running = daemon.path("exe");
            blocking(move || record_abandoned_trial(&store, &running, &installed)).await?;
        }
        let record = self.store().record()?;
        Ok(NodeInstallation {
            package,
            level: self.level()?,
            previous: record.previous,
            superseded: record.superseded,
            opt_out_file: self.opt_out_file(),
            progress,
        })
    }

    async fn prepare(&self, artifact: UpgradeArtifact) -> Result<PreparedProgram> {
        let store = self.store();
        let _lock = store.lock()?;
        let mut record = store.record()?;
        // The client withdraws an upgrade that was refused or interrupted before it began.
        if record.superseded == Some(artifact) {
            record.previous = record.superseded.take();
            let store = store.clone();
            let record = record.clone();
            blocking(move || store.save(&record)).await?;
        }
        let prepared = self.try_program(artifact, &record).await;
        let is_pending = prepared.as_ref().is_ok_and(|it| !it.is_current);
        blocking(move || {
            // A new upgrade begins. Its rollback must not take a node that it has not reached back
            // to a still older program.
            if is_pending
                && record.previous.is_some_and(|it| it != artifact)
                && !is_resumed(&record, artifact)
            {
                record.superseded = record.previous.take();
                store.save(&record)?;
            }
            store.prune(&record, is_pending.then_some(artifact));
            Ok(())
        })
        .await?;
        prepared
    }

    async fn try_program(
        &self,
        artifact: UpgradeArtifact,
        record: &Record,
    ) -> Result<PreparedProgram> {
        let daemon = Process::behind(&self.client()).await?;
        // The switch would find its problems only after other nodes have been upgraded.
        Launcher::of(&daemon, &self.state_dir).await?;
        let executable = daemon.executable()?;
        let installed = installed_path(&executable);
        if let Some(format) = package::owner(&installed).await? {
            ensure!(
                format == artifact.format || record.previous == Some(artifact),
                "{} belongs to a package, so the artifact must be a {format}",
                installed.display()
            );
        }
        let (trial, program) = Trial::unpack(&self.store(), artifact, &installed).await?;
        let version = trial.version().await?;
        let level = trial.level().await;
        let supported = level.unwrap_or(ClusterVersion::THIRD.number());
        let needed = self.level()?;
        ensure!(
            supported >= needed,
            "the node's data has format level {needed}, but {version} supports at most level {supported}; \
             a level cannot be lowered"
        );
        let is_current = executable == installed
            && !is_unfinished(record)
            && blocking(move || digest_of(&installed)).await? == program;
        Ok(PreparedProgram {
            version,
            level,
            is_current,
        })
    }

    /// Starts the process of the switch. Blocks.
    fn start(&self, order: UpgradeOrder) -> Result<()> {
        let store = self.store();
        if store.record()?.order == Some(order) {
            return Ok(());
        }
        let lock = store.lock()?;
        ensure!(
            store.artifact(order.artifact.digest).exists(),
            "the node does not have the artifact: prepare it first"
        );
        let record = Record {
            order: Some(order),
            progress: Some(UpgradeProgress {
                attempt: order.attempt,
                phase: UpgradePhase::Running,
                message: "unpacking the new program".to_owned(),
            }),
            superseded: None,
            ..store.record()?
        };
        store.save(&record)?;
        // This process's own program, even if its file is gone. The child inherits the lock as its
        // standard input, so the lock is never free in between.
        Command::new("/proc/self/exe")
            .arg0("swarmr")
            .args([subcommand::NAME, subcommand::SWITCH])
            .args([&self.socket, &self.state_dir])
            .env_remove("NOTIFY_SOCKET")
            .current_dir("/")
            .stdin(lock)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(drop)
            .context("cannot start the process that replaces the daemon")
    }
}

/// A switch that died during its trial has left the new program running, without recording what a
/// rollback returns to. That is the program that is still installed.
fn record_abandoned_trial(store: &Store, running: &Path, installed: &Path) -> Result<()> {
    let _lock = store.lock()?;
    let mut record = store.record()?;
    let digest = digest_of(installed)?;
    if record.order.is_some_and(|order| order.is_rollback) || digest_of(running)? == digest {
        return Ok(());
    }
    record.previous = Some(store.keep(&record, installed, digest)?);
    store.save(&record)
}

/// Whether the latest switch stopped halfway. The caller holds the lock, so none is running.
fn is_unfinished(record: &Record) -> bool {
    let phase = record.progress.as_ref().map(|it| it.phase);
    matches!(phase, Some(UpgradePhase::Running | UpgradePhase::Failed))
}

fn is_resumed(record: &Record, artifact: UpgradeArtifact) -> bool {
    is_unfinished(record) && record.order.is_some_and(|it| it.artifact == artifact)
}
