//! The operations on one repository. Each call of restic spends half a second on deriving its key.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::path::Path;

use serde::Deserialize;
use swarmr_spec::protection::{DestinationSpec, Location};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::command::Invocation;
use crate::error::{Error, ErrorKind, Failure};
use crate::holes;
use crate::process::{Call, Exit, Workload};
use crate::retention::Expiry;
use crate::stored::{BackupLabel, StoredBackup};

/// The first version whose `restore` has `--sparse`.
const SPARSE_VERSION: [u32; 2] = [0, 15];

/// Limits the length of a command line. The next run removes the rest.
const REMOVALS_MAX: usize = 1000;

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

/// An element of the output of `restic key list --json`.
#[derive(Deserialize)]
struct ListedKey {
    id: String,
    current: bool,
}

/// One repository of a destination. Reading it takes no lock, so that a full or read-only
/// destination, or the lock of a dead node, never prevents a restore.
#[derive(Debug, Clone)]
pub struct Repository {
    pub(crate) program: OsString,
    url: String,
    spec: DestinationSpec,
    cancel: CancellationToken,
    key_hint: Option<String>,
    skips_unchanged: bool,
}

impl Repository {
    /// Returns the repository of the cluster's state.
    pub fn of_cluster(spec: &DestinationSpec) -> Result<Self, Error> {
        Self::new(spec, "cluster")
    }

    pub fn of_images(spec: &DestinationSpec) -> Result<Self, Error> {
        Self::new(spec, "images")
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
            key_hint: None,
            skips_unchanged: false,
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

    /// Lets a backup skip the files whose inode, size and times are those of the previous one. Every write
    /// must change them, which one through a shared mapping does not.
    #[must_use]
    pub fn skipping_unchanged(self, skips_unchanged: bool) -> Self {
        Self {
            skips_unchanged,
            ..self
        }
    }

    /// Makes restic try this key first, and so derive no other.
    #[must_use]
    pub fn with_key_hint(self, key_hint: Option<String>) -> Self {
        Self { key_hint, ..self }
    }

    /// Returns the ID of the key that the password opens, if restic reports it.
    pub async fn key_id(&self) -> Option<String> {
        let listed = self.run(Workload::Quick, &["key", "list", "--json", "--no-lock"]);
        let json = read_all(listed.await.ok()?).ok()?;
        let keys: Vec<ListedKey> = serde_json::from_slice(&json).ok()?;
        keys.into_iter().find(|key| key.current).map(|key| key.id)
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

    /// Returns all backups by lineage, oldest first.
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

    pub async fn back_up(&self, content: Content<'_>, label: &BackupLabel) -> Result<(), Error> {
        let stored = self.store(content, label).await;
        stored.map_err(|it| self.error("back up to", it))
    }

    /// Stores a backup that a user has requested. If the destination is full, applies the retention
    /// policy and tries again, because a shorter policy could otherwise never free any space.
    pub async fn back_up_making_room(
        &self,
        content: Content<'_>,
        expiry: Expiry<'_>,
    ) -> Result<(), Error> {
        let stored = self.back_up(content, expiry.label).await;
        if !stored
            .as_ref()
            .is_err_and(|it| it.kind() == ErrorKind::Full)
        {
            return stored;
        }
        // The caller's list may be a remembered one.
        let Ok(earlier) = self.list().await else {
            return stored;
        };
        let listed = Expiry {
            earlier: &earlier,
            ..expiry
        };
        let expired = listed.expired(false);
        // A backup that is kept must be intact before an older one makes way for it.
        if expired.is_empty()
            || self.check(true).await.is_err()
            || self.remove(&expired).await.is_err()
        {
            return stored;
        }
        self.back_up(content, expiry.label).await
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
        let arguments = ["backup", "--json", "--host", "swarmr"];
        let mut call = self.call(Workload::Background, &arguments)?;
        let command = &mut call.invocation.command;
        // Otherwise restic compares the files with its newest backup of the same path.
        command.args((!self.skips_unchanged).then_some("--force"));
        command.arg("--time").arg(label.time_argument());
        // One argument holds at most 128 KiB, and a state can need many images.
        for tag in label.tags() {
            command.arg("--tag").arg(tag);
        }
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

    /// Checks the repository after a backup, and only then applies the retention policy. Returns a
    /// warning if old backups could not be removed.
    pub async fn maintain(
        &self,
        expiry: Expiry<'_>,
        verify: bool,
    ) -> Result<Option<String>, Error> {
        // restic does not upload what its index lists, so a new backup can depend on a lost file.
        self.check(verify).await?;
        self.apply_retention(expiry, verify).await
    }

    /// The second half of [`Self::maintain`], for a repository that has passed its check.
    pub async fn apply_retention(
        &self,
        mut expiry: Expiry<'_>,
        is_verified: bool,
    ) -> Result<Option<String>, Error> {
        if is_verified {
            expiry.verified = Some(expiry.label.time);
        }
        match self.remove(&expiry.expired(true)).await {
            Err(error) if matches!(error.kind(), ErrorKind::Damaged | ErrorKind::Cancelled) => {
                Err(error)
            }
            removed => Ok(removed.err().map(|error| error.to_string())),
        }
    }

    /// Checks that every file exists which a backup needs, and with `read_data` that its content is intact.
    pub async fn check(&self, read_data: bool) -> Result<(), Error> {
        let error = |failure| self.error("verify", failure);
        // With `--read-data`, restic would keep retrying a missing file instead of reporting it.
        self.run(Workload::Background, &["check", "--no-lock"])
            .await
            .map_err(error)?;
        if read_data {
            let arguments = ["check", "--no-lock", "--read-data"];
            self.run(Workload::Background, &arguments)
                .await
                .map_err(error)?;
        }
        Ok(())
    }

    /// Removes backups and their data. Before 0.19, restic exits with 0 if it cannot delete a backup,
    /// and `forget --prune` then destroys its data. A separate `prune` spares whatever is still listed.
    pub async fn remove(&self, ids: &[impl AsRef<str> + Sync]) -> Result<(), Error> {
        let ids: Vec<&str> = ids.iter().take(REMOVALS_MAX).map(AsRef::as_ref).collect();
        if ids.is_empty() {
            return Ok(());
        }
        let error = |failure| self.error("remove old backups from", failure);
        let arguments = [&["forget", "--"], &ids[..]].concat();
        let forgotten = self
            .run_locking(|| self.call(Workload::Background, &arguments))
            .await;
        let failure = forgotten.and_then(Exit::success).err();
        if let Some(failure) = failure.filter(|it| {
            matches!(
                it.kind,
                ErrorKind::Locked | ErrorKind::Full | ErrorKind::Cancelled
            )
        }) {
            return Err(error(failure));
        }
        let mut remaining = self.list().await?;
        remaining.retain(|backup| ids.contains(&backup.id.as_str()));
        if remaining.len() < ids.len() {
            let pruned = self
                .run_locking(|| self.call(Workload::Background, &["prune"]))
                .await;
            pruned.and_then(Exit::success).map_err(error)?;
        }
        remaining.first().map_or(Ok(()), |backup| {
            let detail = format!(
                "the destination did not delete backup {:.8}; check its \
                 permissions and object locks",
                backup.id
            );
            Err(error(Failure::new(ErrorKind::Other, detail)))
        })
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
        self.dump(backup, name, None).await
    }

    /// Like [`Self::read_file`], but writes to the empty file `target`, if there is one.
    pub async fn dump(
        &self,
        backup: &StoredBackup,
        name: &str,
        target: Option<File>,
    ) -> Result<File, Error> {
        let path = format!("/{name}");
        let arguments = ["dump", "--no-lock", "--", &backup.id, &path];
        let dumped = async {
            let mut call = self.call(Workload::Foreground, &arguments)?;
            call.stdout = target;
            call.run(&self.cancel).await?.success()
        };
        dumped.await.map_err(|it| self.error("read from", it))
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
        if let Some(id) = &self.key_hint {
            invocation.command.env("RESTIC_KEY_HINT", id);
        }
        invocation.command.arg("--quiet").args(arguments);
        Ok(Call {
            invocation,
            workload,
            stdin: None,
            stdout: None,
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
