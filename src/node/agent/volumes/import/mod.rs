//! Hands a Docker Compose project over to the stack of its name, and takes it back if that fails.
//!
//! - The node owns an import from its beginning. It saves a record before it changes anything, and
//!   continues from that record after a restart.
//! - The client has a lease, within which it must begin the release. A lease that has ended stays so.
//!   The manager that begins the release checks it, and holds the node until its proposal is decided.
//! - Once the data is handed over, only the cluster's state decides: the import is complete if the stack
//!   is deployed, and is undone if there is no stack. Without a manager, the node waits.
//!
//! `survey` describes the project, `containers` stops and starts them, and `data` fills the volumes.

mod containers;
mod data;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_protocol::import::{ImportRequest, StackOutcome};
use swarmr_spec::import::{
    ComposeContainer, ComposeProject, ImportOrder, ImportPhase, ImportProgress, ImportStep,
    ImportTransfer,
};
use swarmr_state::assignment::AssignedLogin;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::Volumes;
use crate::backoff::Backoff;

/// How long the node waits for a client that has fallen silent.
const LEASE: Duration = Duration::from_secs(30);
/// Longer than a manager takes to commit a proposal or to give it up.
const HOLD: Duration = Duration::from_secs(30);
const POLL_PERIOD: Duration = Duration::from_millis(250);
const RETRY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(10));
const MAX_UNFINISHED: usize = 16;

/// Asks a manager about a stack.
#[async_trait]
pub trait StackOutcomes: Send + Sync {
    /// Returns `None` if no manager has a quorum.
    async fn outcome(&self, stack: &str) -> Option<StackOutcome>;
}

/// What is needed to undo an import.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    progress: ImportProgress,
    /// The containers as they were, in the order in which they stop.
    stages: Vec<Vec<ComposeContainer>>,
    transfers: Vec<ImportTransfer>,
    /// The inode of each anonymous volume's directory, which shows where its data is now.
    inodes: BTreeMap<String, u64>,
    /// The last start of each container that the stack has replaced, by its ID.
    replaced: BTreeMap<String, String>,
}

impl Record {
    fn containers(&self) -> impl Iterator<Item = &ComposeContainer> {
        self.stages.iter().flatten()
    }
}

#[derive(Debug)]
struct Import {
    record: Record,
    lease_end: Instant,
    hold_end: Instant,
    is_followed: bool,
}

/// The last import of each project.
#[derive(Debug)]
pub(super) struct Imports {
    /// The file with the records. The lock is held while it is written.
    file: tokio::sync::Mutex<PathBuf>,
    by_project: Mutex<BTreeMap<String, Import>>,
    begun: Notify,
}

impl Imports {
    pub(super) fn load(file: PathBuf) -> Self {
        let read = std::fs::read(&file).and_then(|bytes| {
            serde_json::from_slice::<BTreeMap<String, Record>>(&bytes).map_err(Into::into)
        });
        let records = read.unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                tracing::error!(%error, file = %file.display(), "cannot read the imports of Compose projects");
            }
            BTreeMap::new()
        });
        let now = Instant::now();
        let imports = records.into_iter().map(|(project, record)| {
            let import = Import {
                record,
                lease_end: now,
                // A manager may have held the previous process.
                hold_end: now + HOLD,
                is_followed: false,
            };
            (project, import)
        });
        Self {
            file: tokio::sync::Mutex::new(file),
            by_project: Mutex::new(imports.collect()),
            begun: Notify::new(),
        }
    }

    fn with<T>(&self, project: &str, work: impl FnOnce(&mut Import) -> T) -> Option<T> {
        self.by_project.lock().get_mut(project).map(work)
    }

    fn insert(&self, project: &str, record: Record) -> Result<()> {
        let mut imports = self.by_project.lock();
        let is_unfinished = |it: &Import| !it.record.progress.phase.is_final();
        ensure!(
            !imports.get(project).is_some_and(is_unfinished),
            "another import of project {project} has not finished"
        );
        ensure!(
            imports.values().filter(|it| is_unfinished(it)).count() < MAX_UNFINISHED,
            "{MAX_UNFINISHED} other imports have not finished"
        );
        let now = Instant::now();
        let import = Import {
            record,
            lease_end: now + LEASE,
            hold_end: now,
            is_followed: false,
        };
        imports.insert(project.to_owned(), import);
        self.begun.notify_one();
        Ok(())
    }

    /// Returns each unfinished import once.
    fn take_unfollowed(&self) -> Vec<(String, Record)> {
        let mut taken = Vec::new();
        for (project, import) in self.by_project.lock().iter_mut() {
            if !import.is_followed && !import.record.progress.phase.is_final() {
                import.is_followed = true;
                taken.push((project.clone(), import.record.clone()));
            }
        }
        taken
    }

    fn hold(&self, project: &str) -> Result<()> {
        let is_held = self.with(project, |import| {
            let now = Instant::now();
            let is_waiting =
                import.record.progress.phase == ImportPhase::Stopped && now < import.lease_end;
            if is_waiting {
                import.lease_end = now + LEASE;
                import.hold_end = now + HOLD;
            }
            is_waiting
        });
        ensure!(
            is_held == Some(true),
            "the node has given up waiting for the release of {project}"
        );
        Ok(())
    }

    fn renew_lease(&self, project: &str) {
        let now = Instant::now();
        self.with(project, |import| {
            if now < import.lease_end {
                import.lease_end = now + LEASE;
            }
        });
    }

    fn end_lease(&self, project: &str) {
        self.with(project, |import| import.lease_end = Instant::now());
    }

    /// Returns whether a release may yet begin.
    fn awaits_release(&self, project: &str) -> bool {
        let awaits = |it: &mut Import| Instant::now() < it.lease_end.max(it.hold_end);
        self.with(project, awaits) == Some(true)
    }

    async fn abandoned(&self, project: &str) {
        while self.awaits_release(project) {
            sleep(POLL_PERIOD).await;
        }
    }

    /// Shows a record to clients, whether or not the disk has it.
    fn publish(&self, project: &str, record: &Record) {
        self.with(project, |import| import.record = record.clone());
    }

    /// Writes a record to the disk, and only then shows it to clients.
    async fn save(&self, project: &str, record: &Record) -> Result<()> {
        let file = self.file.lock().await;
        let bytes = self.encode(project, record)?;
        let path = file.clone();
        let written = spawn_blocking(move || write_atomically(&path, PRIVATE, &bytes)).await?;
        written.with_context(|| format!("cannot write {}", file.display()))?;
        self.publish(project, record);
        Ok(())
    }

    fn encode(&self, project: &str, record: &Record) -> serde_json::Result<Vec<u8>> {
        let imports = self.by_project.lock();
        let records = imports.iter().map(|(name, it)| (name.as_str(), &it.record));
        let mut records = BTreeMap::from_iter(records);
        records.insert(project, record);
        records.retain(|_, it| it.progress.phase != ImportPhase::Restored);
        serde_json::to_vec(&records)
    }

    /// For the steps that a full disk must not prevent. After a restart, the node repeats them.
    async fn save_if_possible(&self, project: &str, record: &Record) {
        if let Err(error) = self.save(project, record).await {
            tracing::warn!(
                project,
                error = format!("{error:#}"),
                "cannot save the state of an import"
            );
            self.publish(project, record);
        }
    }
}

impl Volumes {
    /// Performs a step of an import. Only [`ImportStep::Inspect`] returns more than the progress.
    pub async fn import(&self, request: ImportRequest) -> Result<ComposeProject> {
        let project = request.project.as_str();
        let imports = &self.imports;
        match request.step {
            ImportStep::Inspect(directory) => return self.survey(project, directory).await,
            ImportStep::Fetch(image) => self.fetch_for_import(image, request.login).await?,
            ImportStep::Begin(order) => self.begin_import(project, order).await?,
            ImportStep::Progress => imports.renew_lease(project),
            ImportStep::Hold => imports.hold(project)?,
            ImportStep::Released => {
                imports.end_lease(project);
                imports.with(project, |import| import.hold_end = Instant::now());
            }
            ImportStep::Settle => imports.end_lease(project),
        }
        Ok(ComposeProject {
            import: imports.with(project, |it| it.record.progress.clone()),
            ..ComposeProject::default()
        })
    }

    async fn fetch_for_import(&self, image: String, login: Option<AssignedLogin>) -> Result<()> {
        let fetcher = self.image_fetcher.get().context("the node is starting")?;
        Ok(Box::pin(fetcher.fetch_ahead(image, login)).await?)
    }

    /// Makes the checks that need the node. The project is still untouched if one fails.
    async fn begin_import(&self, project: &str, order: ImportOrder) -> Result<()> {
        let mut present = self.survey(project, String::new()).await?.containers;
        // The record is written to disk, and needs no values.
        for container in &mut present {
            container.variables.clear();
        }
        let planned: BTreeSet<&String> = order.stages.iter().flatten().collect();
        let ids: BTreeSet<&String> = present.iter().map(|it| &it.id).collect();
        ensure!(
            planned == ids,
            "the containers of project {project} have changed since the import was planned"
        );
        let stages = order.stages.iter().map(|stage| {
            let members = present.iter().filter(|it| stage.contains(&it.id));
            Vec::from_iter(members.cloned())
        });
        let mut record = Record {
            stages: stages.collect(),
            transfers: order.transfers,
            ..Record::default()
        };
        self.check_transfers(&mut record).await?;
        self.imports.insert(project, record)
    }

    /// Takes every import to its end, also those of an earlier process. Never returns.
    pub async fn run_imports(&self, managers: &dyn StackOutcomes) {
        let mut running = FuturesUnordered::new();
        loop {
            for (project, record) in self.imports.take_unfollowed() {
                running.push(self.follow_import(project, record, managers));
            }
            tokio::select! {
                () = self.imports.begun.notified() => {}
                Some(()) = running.next() => {}
            }
        }
    }

    async fn follow_import(
        &self,
        project: String,
        mut record: Record,
        managers: &dyn StackOutcomes,
    ) {
        let project = project.as_str();
        let has_client = self
            .imports
            .with(project, |it| Instant::now() < it.lease_end);
        if has_client == Some(true)
            && let Err(error) = self.hand_over(project, &mut record).await
        {
            record.progress.error = format!("{error:#}");
        }
        if record.progress.phase == ImportPhase::Stopped
            && self.is_deployed(project, managers).await
        {
            record.replaced = self.last_starts(project, &record).await;
            record.progress.phase = ImportPhase::Imported;
            tracing::info!(project, "imported a Compose project");
        } else {
            self.take_back(project, &mut record).await;
            record.progress.phase = ImportPhase::Restored;
            tracing::warn!(project, "undid the import of a Compose project");
        }
        self.imports.save_if_possible(project, &record).await;
    }

    async fn hand_over(&self, project: &str, record: &mut Record) -> Result<()> {
        if let Err(error) = self.imports.save(project, record).await {
            // Nothing has changed, so there is nothing to undo.
            *record = Record::default();
            return Err(error);
        }
        self.stop_project(record).await?;
        record.progress.phase = ImportPhase::Copying;
        self.imports.save(project, record).await?;
        tokio::select! {
            filled = self.fill_volumes(record) => filled?,
            () = self.imports.abandoned(project) => bail!("the client has gone"),
        }
        record.progress.phase = ImportPhase::Stopped;
        self.imports.save(project, record).await.inspect_err(|_| {
            record.progress.phase = ImportPhase::Copying;
        })
    }

    async fn is_deployed(&self, project: &str, managers: &dyn StackOutcomes) -> bool {
        self.imports.abandoned(project).await;
        loop {
            match managers.outcome(project).await {
                Some(StackOutcome::Deployed) => return true,
                Some(StackOutcome::Absent) => return false,
                Some(StackOutcome::Pending) | None => sleep(POLL_PERIOD).await,
            }
        }
    }

    async fn take_back(&self, project: &str, record: &mut Record) {
        if record.progress.phase == ImportPhase::Stopping {
            // The engine may still be stopping a container, which would look as if it needed no start.
            if let Err(error) = self.stop_project(record).await {
                tracing::debug!(project, %error, "cannot finish stopping a Compose project");
            }
            // No volume was touched.
            record.transfers.clear();
        }
        record.progress.phase = ImportPhase::Restoring;
        self.imports.save_if_possible(project, record).await;
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        while let Err(error) = self.restore_project(project, record).await {
            record.progress.problem = format!("{error:#}");
            self.imports.publish(project, record);
            sleep(backoff.pause()).await;
        }
        let removed = self.remove_filled_volumes(record).await;
        record.progress.problem = removed
            .err()
            .map_or_else(String::new, |it| format!("{it:#}"));
    }

    async fn restore_project(&self, project: &str, record: &Record) -> Result<()> {
        self.check_no_task_writes(project, record).await?;
        self.return_moved_data(record).await?;
        self.start_project(record).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stopped() -> Record {
        let mut record = Record::default();
        record.progress.phase = ImportPhase::Stopped;
        record
    }

    #[tokio::test(start_paused = true)]
    async fn a_release_begins_only_within_the_lease() {
        let directory = tempfile::tempdir().unwrap();
        let imports = Imports::load(directory.path().join("imports.json"));
        imports.insert("shop", stopped()).unwrap();
        assert!(imports.insert("shop", stopped()).is_err());
        imports.hold("shop").unwrap();
        // The client is interrupted while its release is being proposed.
        imports.end_lease("shop");
        assert!(imports.awaits_release("shop"));
        imports.renew_lease("shop");
        assert!(imports.hold("shop").is_err());
        sleep(HOLD).await;
        assert!(!imports.awaits_release("shop"));
    }

    #[tokio::test]
    async fn the_next_process_continues_an_import_without_its_client() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("imports.json");
        let imports = Imports::load(file.clone());
        imports.insert("shop", stopped()).unwrap();
        imports.save("shop", &stopped()).await.unwrap();
        let next = Imports::load(file);
        assert_eq!(next.take_unfollowed().len(), 1);
        assert!(next.take_unfollowed().is_empty());
        assert!(next.hold("shop").is_err());
    }
}
