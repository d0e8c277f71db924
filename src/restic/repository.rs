//! The operations on one repository. Each call of restic spends half a second on deriving its key.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::path::Path;

use serde::Deserialize;
use swarmr_spec::protection::{DestinationSpec, Location, Retention};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::command::Invocation;
use crate::error::{Error, ErrorKind, Failure};
use crate::holes;
use crate::process::{Call, Exit, Workload};
use crate::stored::{BackupLabel, StoredBackup, identity_tag};

/// The first version whose `restore` has `--sparse`.
const SPARSE_VERSION: [u32; 2] = [0, 15];

/// What a backup stores.
#[derive(Debug, Clone, Copy)]
pub enum Content<'a> {
    /// The directory `name` in `parent`, with its own owner and mode. It is stored as `/NAME`.
    Directory { parent: &'a Path, name: &'a str },
    /// An open file, which is stored as `/NAME`.
    File { file: &'a File, name: &'a str },
}

/// The last line of `restic backup --json`.
#[derive(Deserialize)]
struct BackupSummary {
    snapshot_id: String,
}

/// One repository of a destination. Reading it takes no lock, so that a full or read-only
/// destination, or the lock of a dead node, never prevents a restore.
#[derive(Debug, Clone)]
pub struct Repository {
    pub(crate) program: OsString,
    url: String,
    spec: DestinationSpec,
    cancel: CancellationToken,
}

impl Repository {
    /// Returns the repository of the cluster's state.
    pub fn of_cluster(spec: &DestinationSpec) -> Result<Self, Error> {
        Self::new(spec, "cluster")
    }

    pub fn of_volume(spec: &DestinationSpec, volume: &str) -> Result<Self, Error> {
        let repository = Self::new(spec, &format!("volumes/{volume}"))?;
        let has_valid_start = volume.starts_with(|first: char| first.is_ascii_alphanumeric());
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
        if !has_valid_start || !volume.bytes().all(is_allowed) {
            let failure = Failure::new(ErrorKind::Invalid, "invalid volume name");
            return Err(repository.error("use", failure));
        }
        Ok(repository)
    }

    fn new(spec: &DestinationSpec, path: &str) -> Result<Self, Error> {
        let repository = Self {
            program: "restic".into(),
            url: format!("{}/{path}", spec.location),
            spec: spec.clone(),
            cancel: CancellationToken::new(),
        };
        match spec.validate() {
            Ok(()) => Ok(repository),
            Err(error) => Err(repository.error("use", Failure::new(ErrorKind::Invalid, error))),
        }
    }

    /// Makes `cancel` end all operations. They return once restic has exited.
    #[must_use]
    pub fn cancelled_by(self, cancel: CancellationToken) -> Self {
        Self { cancel, ..self }
    }

    /// Checks that the repository exists and that the credentials open it. Call it before a
    /// transfer, which takes longer to notice an unreachable destination.
    pub async fn open(&self) -> Result<(), Error> {
        let opened = self.run(Workload::Quick, &["cat", "config", "--no-lock"]);
        opened.await.map(drop).map_err(|it| self.error("open", it))
    }

    pub async fn init(&self) -> Result<(), Error> {
        let created = self.run(Workload::Quick, &["init"]).await;
        created.map(drop).map_err(|it| self.error("create", it))
    }

    /// Makes the password of `other` open the repository too.
    pub async fn add_key(&self, other: &DestinationSpec) -> Result<(), Error> {
        let added = self.run_locking(|| {
            let mut call = self.call(Workload::Quick, &["key", "add"])?;
            let file = call.invocation.secret_file(other.password.expose())?;
            call.invocation.command.args(["--new-password-file", &file]);
            Ok(call)
        });
        let added = added.await.and_then(Exit::success);
        added.map(drop).map_err(|it| self.error("add a key to", it))
    }

    /// Returns all backups, oldest first.
    pub async fn list(&self) -> Result<Vec<StoredBackup>, Error> {
        let listed = async {
            let arguments = ["snapshots", "--json", "--no-lock"];
            let json = read_all(self.run(Workload::Quick, &arguments).await?)?;
            StoredBackup::parse_list(&json).map_err(|error| {
                let detail = format!("restic's list of backups is not valid: {error}");
                Failure::new(ErrorKind::Other, detail)
            })
        };
        listed.await.map_err(|it| self.error("open", it))
    }

    /// Stores a backup. If the destination is full, `retention` is applied before the error is
    /// returned, because a shorter one could otherwise never free any space.
    pub async fn back_up(
        &self,
        content: Content<'_>,
        label: &BackupLabel,
        retention: Retention,
    ) -> Result<(), Error> {
        let Err(failure) = self.store(content, label).await else {
            return Ok(());
        };
        if failure.kind == ErrorKind::Full {
            let _ = self.remove_old(&label.identity, retention).await;
        }
        Err(self.error("back up to", failure))
    }

    async fn store(&self, content: Content<'_>, label: &BackupLabel) -> Result<(), Failure> {
        let exit = self
            .run_locking(|| self.backup_call(content, label))
            .await?;
        let Some(mut failure) = exit.failure else {
            return Ok(());
        };
        if failure.kind != ErrorKind::Incomplete {
            return Err(failure);
        }
        // restic has stored the rest, which would pass for a complete backup.
        let stdout = read_all(exit.stdout)?;
        let mut lines = stdout.rsplit(|byte| *byte == b'\n');
        let summary = lines.find_map(|line| serde_json::from_slice::<BackupSummary>(line).ok());
        if let Some(BackupSummary { snapshot_id }) = summary {
            let arguments = ["forget", snapshot_id.as_str()];
            let removed = self.run_locking(|| self.call(Workload::Quick, &arguments));
            if removed.await.and_then(Exit::success).is_err() {
                failure.detail += &format!("; remove the rest with `restic forget {snapshot_id}`");
            }
        }
        Err(failure)
    }

    fn backup_call(&self, content: Content<'_>, label: &BackupLabel) -> io::Result<Call> {
        // `--force` reads every file. A write through a shared mapping changes no time stamp.
        let arguments = ["backup", "--json", "--force", "--host", "swarmr"];
        let mut call = self.call(Workload::Background, &arguments)?;
        let command = &mut call.invocation.command;
        command.arg("--time").arg(label.time_argument());
        command.arg("--tag").arg(label.tags().join(","));
        match content {
            Content::Directory { parent, name } => {
                // A missing directory would otherwise look like a missing program.
                std::fs::metadata(parent)?;
                command.current_dir(parent).args(["--", name]);
            }
            Content::File { mut file, name } => {
                file.rewind()?;
                command.args(["--stdin", "--stdin-filename", name]);
                call.stdin = Some(file.try_clone()?);
            }
        }
        Ok(call)
    }

    /// Removes the backups of `identity` that `retention` does not keep, and with `verify` reads and
    /// checks all data. Returns a warning if a lock has postponed the removal to the next run.
    pub async fn maintain(
        &self,
        identity: &str,
        retention: Retention,
        verify: bool,
    ) -> Result<Option<String>, Error> {
        let removed = self.remove_old(identity, retention).await;
        let warning = match removed.map_err(|it| self.error("remove old backups from", it)) {
            Ok(()) => None,
            Err(error) if error.kind() == ErrorKind::Locked => Some(error.to_string()),
            Err(error) => return Err(error),
        };
        if verify {
            let arguments = ["check", "--read-data", "--no-lock"];
            let checked = self.run(Workload::Background, &arguments).await;
            checked.map_err(|it| self.error("verify", it))?;
        }
        Ok(warning)
    }

    async fn remove_old(&self, identity: &str, retention: Retention) -> Result<(), Failure> {
        if retention.rules().next().is_none() {
            return Ok(());
        }
        let tag = identity_tag(identity);
        let removed = self.run_locking(|| {
            // By default, each path would keep its own set, and nodes differ in their paths.
            let arguments = ["forget", "--prune", "--group-by", "", "--tag", &tag];
            let mut call = self.call(Workload::Background, &arguments)?;
            for (rule, count) in retention.rules() {
                call.invocation.command.arg(format!("--{rule}={count}"));
            }
            Ok(call)
        });
        removed.await.and_then(Exit::success).map(drop)
    }

    /// Extracts a backup into `target`, an empty directory that no other process may change.
    /// `written` receives the approximate number of bytes so far.
    pub async fn restore(
        &self,
        backup: &StoredBackup,
        target: &Path,
        written: watch::Sender<u64>,
    ) -> Result<(), Error> {
        let restored = self.extract(backup, target, written).await;
        restored.map_err(|it| self.error("restore from", it))
    }

    async fn extract(
        &self,
        backup: &StoredBackup,
        target: &Path,
        written: watch::Sender<u64>,
    ) -> Result<(), Failure> {
        let keeps_holes = self.version().await? >= SPARSE_VERSION;
        let mut call = self.call(Workload::Foreground, &["restore", "--no-lock"])?;
        let command = &mut call.invocation.command;
        command.args(keeps_holes.then_some("--sparse"));
        command.arg("--target").arg(target).args(["--", &backup.id]);
        call.written = Some(written);
        call.run(&self.cancel).await?.success()?;
        if !keeps_holes {
            let target = target.to_owned();
            let cancel = self.cancel.clone();
            let punching = tokio::task::spawn_blocking(move || holes::punch_tree(&target, &cancel));
            punching.await.map_err(io::Error::other)??;
        }
        Ok(())
    }

    /// Returns one file of a backup, in memory.
    pub async fn read_file(&self, backup: &StoredBackup, name: &str) -> Result<File, Error> {
        let path = format!("/{name}");
        let arguments = ["dump", "--no-lock", "--", &backup.id, &path];
        let dumped = self.run(Workload::Foreground, &arguments).await;
        dumped.map_err(|it| self.error("read from", it))
    }

    /// Returns restic's major and minor version.
    async fn version(&self) -> Result<[u32; 2], Failure> {
        let stdout = read_all(self.run(Workload::Quick, &["version"]).await?)?;
        let text = String::from_utf8_lossy(&stdout);
        let mut numbers = text.split([' ', '.']).skip(1).map(str::parse);
        match [numbers.next(), numbers.next()] {
            [Some(Ok(major)), Some(Ok(minor))] => Ok([major, minor]),
            _ => Err(Failure::new(ErrorKind::Other, "unknown version of restic")),
        }
    }

    /// Runs a command that takes a lock. If the repository is locked, removes the stale locks and
    /// runs it once more.
    async fn run_locking(&self, call: impl Fn() -> io::Result<Call>) -> Result<Exit, Failure> {
        let first = call()?;
        let exit = first.run(&self.cancel).await?;
        if exit.failure.as_ref().map(|it| it.kind) != Some(ErrorKind::Locked) {
            return Ok(exit);
        }
        self.run(Workload::Quick, &["unlock"]).await?;
        let second = call()?;
        second.run(&self.cancel).await
    }

    async fn run(&self, workload: Workload, arguments: &[&str]) -> Result<File, Failure> {
        let call = self.call(workload, arguments)?;
        call.run(&self.cancel).await?.success()
    }

    fn call(&self, workload: Workload, arguments: &[&str]) -> io::Result<Call> {
        let mut invocation = Invocation::new(&self.program);
        invocation.set_repository(&self.url, &self.spec)?;
        let is_remote = !matches!(self.spec.location, Location::Path(_));
        invocation.set_cache(is_remote && workload != Workload::Quick);
        invocation.command.arg("--quiet").args(arguments);
        Ok(Call {
            invocation,
            workload,
            stdin: None,
            written: None,
        })
    }

    fn error(&self, action: &'static str, failure: Failure) -> Error {
        Error {
            action,
            repository: self.url.clone(),
            failure,
        }
    }
}

fn read_all(mut file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}
