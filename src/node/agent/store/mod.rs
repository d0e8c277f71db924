//! The agent's persistent state: its last assignment and its task records, which let it resume
//! after a restart without a manager. The contents of tasks' secrets and configs are never stored.
//! The keys and password hashes of routes are, but only encrypted.
//!
//! Writes are asynchronous and coalesced, so no task waits for the disk. That is safe because a
//! lost assignment is sent again, and a lost record is recovered from the engine.

mod assignment;
pub(crate) mod tunnel_keys;

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_spec::TaskId;
use swarmr_state::assignment::Assignment;
use swarmr_state::encoding::codec;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::assignment::CompleteCopy;
use self::tunnel_keys::TunnelKeys;
use crate::task::record::TaskRecord;
use crate::task::status_table::TaskStatusTable;

/// The version of the directory layout. Any other version is rejected.
const VERSION: &str = "1\n";
/// Changes within this interval are combined into one write.
const COALESCE: Duration = Duration::from_millis(200);
/// Delay before a failed write is repeated, unless there is a change to write sooner.
const RETRY: Duration = Duration::from_secs(2);
const SAVE_ACTIVITY: &str = "saving the agent's state";

const ASSIGNMENT: &str = "assignment";
/// The changes since [`ASSIGNMENT`] was written.
const CHANGES: &str = "assignment-changes";
const TASKS: &str = "tasks";
/// The file with the tunnel's private keys.
const TUNNEL: &str = "tunnel";
/// The files that a [`Vault`] encrypts.
pub const SEALED: [&str; 4] = [ASSIGNMENT, CHANGES, TASKS, TUNNEL];

/// Encrypts the agent's files at rest, which protects keys and services' environment variables from
/// an attacker who has only the disk.
pub trait Vault: fmt::Debug + Send + Sync {
    /// Encrypts the content of the file `name`.
    fn seal(&self, name: &str, bytes: &[u8]) -> io::Result<Vec<u8>>;

    /// Decrypts the content of the file `name`. Unencrypted content is returned unchanged.
    fn open(&self, name: &str, bytes: Vec<u8>) -> io::Result<Vec<u8>>;
}

/// Why the agent's directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("cannot {what} {}", path.display())]
    Io {
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(
        "{} has format version {found:?}, expected {VERSION:?}: it was written by another version of swarmr",
        path.display()
    )]
    Version { path: PathBuf, found: String },
}

/// The state loaded from disk.
#[derive(Debug, Default)]
pub(crate) struct PersistedState {
    pub(crate) assignment: Option<Assignment>,
    pub(crate) records: BTreeMap<TaskId, TaskRecord>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct PersistedTasks {
    tasks: Vec<(TaskId, TaskRecord)>,
}

/// The agent's directory.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    dir: PathBuf,
    vault: Option<Arc<dyn Vault>>,
    complete: Arc<Mutex<Option<CompleteCopy>>>,
}

impl Store {
    /// Opens or creates `dir` and loads its contents. An unreadable file is treated as absent,
    /// because the managers and the engine supply its contents again.
    pub(crate) fn open(
        dir: PathBuf,
        vault: Option<Arc<dyn Vault>>,
    ) -> Result<(Self, PersistedState), StoreError> {
        fs::create_dir_all(&dir).map_err(|source| error("create", &dir, source))?;
        let store = Self {
            dir,
            vault,
            complete: Arc::default(),
        };
        store.check_version()?;
        let persisted = PersistedState {
            assignment: store.read_assignment(),
            records: store
                .read::<PersistedTasks>(TASKS)
                .unwrap_or_default()
                .tasks
                .into_iter()
                .collect(),
        };
        Ok((store, persisted))
    }

    pub(crate) fn read_keys(&self) -> Option<TunnelKeys> {
        self.read(TUNNEL)
    }

    pub(crate) fn write_keys(&self, keys: &TunnelKeys) -> anyhow::Result<()> {
        self.write(TUNNEL, keys)
    }

    fn check_version(&self) -> Result<(), StoreError> {
        let path = self.dir.join("VERSION");
        match fs::read_to_string(&path) {
            Ok(found) if found == VERSION => Ok(()),
            Ok(found) => Err(StoreError::Version { path, found }),
            Err(source) if source.kind() == io::ErrorKind::NotFound => {
                write_atomically(&path, PRIVATE, VERSION.as_bytes())
                    .map_err(|source| error("write", &path, source))
            }
            Err(source) => Err(error("read", &path, source)),
        }
    }

    fn read<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        let path = self.dir.join(name);
        let read = fs::read(&path).and_then(|bytes| match &self.vault {
            Some(vault) => vault.open(name, bytes),
            None => Ok(bytes),
        });
        let bytes = match read {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot read an agent state file; starting without it");
                return None;
            }
        };
        codec::decode(&bytes)
            .inspect_err(|error| {
                tracing::warn!(path = %path.display(), %error, "cannot read an agent state file; starting without it");
            })
            .ok()
    }

    /// Writes a file. A failure is also logged.
    fn write<T: Serialize>(&self, name: &str, value: &T) -> anyhow::Result<()> {
        self.write_encoded(name, codec::encode(value).map_err(io::Error::other))
    }

    fn write_encoded(&self, name: &str, encoded: io::Result<Vec<u8>>) -> anyhow::Result<()> {
        let path = self.dir.join(name);
        let written = encoded
            .and_then(|bytes| match &self.vault {
                Some(vault) => vault.seal(name, &bytes),
                None => Ok(bytes),
            })
            .and_then(|bytes| write_atomically(&path, PRIVATE, &bytes));
        if let Err(error) = &written {
            tracing::error!(path = %path.display(), %error, "cannot write an agent state file");
        }
        written.map_err(|error| anyhow!("{}: {error}", path.display()))
    }
}

fn error(what: &'static str, path: &Path, source: io::Error) -> StoreError {
    StoreError::Io {
        what,
        path: path.to_owned(),
        source,
    }
}

/// Persists changes since `written`, at most once per [`COALESCE`]. Writes once more when
/// cancelled. Failures are reported in `node_description`.
pub(crate) async fn persist_loop(
    store: Store,
    mut written: Option<Arc<Assignment>>,
    mut assignment: watch::Receiver<Option<Arc<Assignment>>>,
    statuses: Arc<TaskStatusTable>,
    node_description: watch::Sender<NodeDescription>,
    stop: CancellationToken,
) {
    let mut changes = statuses.changes();
    let mut is_incomplete = false;
    loop {
        let stopping = tokio::select! {
            () = stop.cancelled() => true,
            Ok(()) = assignment.changed() => false,
            Ok(()) = changes.changed() => false,
            () = tokio::time::sleep(RETRY), if is_incomplete => false,
            else => true,
        };
        if !stopping {
            tokio::select! {
                () = stop.cancelled() => {}
                () = tokio::time::sleep(COALESCE) => {}
            }
        }
        changes.mark_unchanged();
        let newest = assignment.borrow_and_update().clone();
        let is_changed = match (&newest, &written) {
            (Some(newest), Some(written)) => !Arc::ptr_eq(newest, written),
            (newest, _) => newest.is_some(),
        };
        let records = PersistedTasks {
            tasks: statuses.records().into_iter().collect(),
        };
        let is_last = stopping || stop.is_cancelled();
        let current = newest.clone();
        let store = store.clone();
        let done = tokio::task::spawn_blocking(move || {
            let is_outdated = is_last && store.end_changes();
            let to_write = current.filter(|_| is_changed || is_outdated);
            let saved = to_write.map_or(Ok(true), |it| store.write_assignment(&it));
            let recorded = store.write(TASKS, &records);
            saved.and_then(|is_final| recorded.map(|()| is_final))
        })
        .await;
        let done = done.unwrap_or_else(|error| Err(error.into()));
        is_incomplete = !matches!(done, Ok(true));
        let error = done.err().map(|error| format!("{error:#}"));
        node_description
            .send_if_modified(|it| it.condition.record_attempt(SAVE_ACTIVITY, error.as_deref()));
        if !is_incomplete {
            written = newest;
        }
        if is_last {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::protection::{DestinationSpec, Retention};
    use swarmr_spec::secret::SecretPayload;
    use swarmr_spec::{Nanos, NodeId, Timestamp};
    use swarmr_state::objects::protection::{
        AssignedBackup, BackupRun, RepositoryAccess, SnapshotGroup,
    };
    use swarmr_state::objects::volume::NamespaceIdentity;

    use super::*;
    use crate::network::desired::tests::assignment;

    #[test]
    fn credentials_of_a_backup_destination_are_not_written() {
        let repository = RepositoryAccess {
            volume: "rows".to_owned(),
            destination: "offsite".to_owned(),
            spec: DestinationSpec::new("/backups".parse().unwrap(), SecretPayload::new("sesame")),
            namespace: NamespaceIdentity {
                name: "default".to_owned(),
                created_at: None,
            },
        };
        let mut assignment = assignment();
        assignment.protection.backups.push(AssignedBackup {
            group: SnapshotGroup {
                volumes: vec!["rows".to_owned()],
                max_pause: Nanos::from_secs(2),
                commands: BTreeMap::new(),
                ..SnapshotGroup::default()
            },
            run: BackupRun {
                id: 1,
                requested_at: Timestamp(1),
                verify: false,
            },
            retention: Retention::DEFAULT,
            repositories: vec![repository],
            contexts: BTreeMap::new(),
        });
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(dir.path().to_owned(), None).unwrap();
        store.write_assignment(&assignment).unwrap();
        let written = fs::read(dir.path().join(ASSIGNMENT)).unwrap();
        assert!(!String::from_utf8_lossy(&written).contains("sesame"));
    }

    #[test]
    fn written_state_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let (store, persisted) = Store::open(dir.path().join("agent"), None).unwrap();
        assert!(persisted.assignment.is_none() && persisted.records.is_empty());
        let task = TaskId::from_bits(7);
        let records = PersistedTasks {
            tasks: vec![(task, TaskRecord::new(Timestamp(3)))],
        };
        store.write(TASKS, &records).unwrap();
        let (_, persisted) = Store::open(dir.path().join("agent"), None).unwrap();
        assert_eq!(
            persisted.records.get(&task),
            Some(&TaskRecord::new(Timestamp(3)))
        );
    }

    #[tokio::test]
    async fn a_failed_write_is_reported_and_retried_until_it_succeeds() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(dir.path().to_owned(), None).unwrap();
        let tasks = dir.path().join(TASKS);
        let stop = CancellationToken::new();
        fs::create_dir(&tasks).unwrap();
        let (assign, assignment) = watch::channel(None);
        let (node_description, mut described) = watch::channel(NodeDescription::default());
        let statuses = TaskStatusTable::new(NodeId::from_bits(1), BTreeMap::new());
        tokio::spawn(persist_loop(
            store,
            None,
            assignment,
            statuses,
            node_description,
            stop,
        ));
        assign.send_replace(None);
        let steps = async {
            let is_failing =
                |it: &NodeDescription| it.condition.failing_loops.contains_key(SAVE_ACTIVITY);
            described.wait_for(is_failing).await.unwrap();
            fs::remove_dir(&tasks).unwrap();
            described.wait_for(|it| !is_failing(it)).await.unwrap();
        };
        let deadline = Duration::from_secs(60);
        tokio::time::timeout(deadline, steps).await.unwrap();
        assert!(tasks.is_file());
    }

    #[test]
    fn corrupt_file_is_treated_as_absent() {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(dir.path().to_owned(), None).unwrap();
        fs::write(store.dir.join(ASSIGNMENT), [1, 0xff, 3]).unwrap();
        let (_, persisted) = Store::open(dir.path().to_owned(), None).unwrap();
        assert!(persisted.assignment.is_none());
    }

    #[test]
    fn another_versions_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("VERSION"), "2\n").unwrap();
        let refused = Store::open(dir.path().to_owned(), None).unwrap_err();
        assert!(matches!(refused, StoreError::Version { .. }), "{refused}");
    }

    #[test]
    fn agent_state_format_is_compatible_with_releases() {
        fn round_trip<T: Serialize + serde::de::DeserializeOwned>(
            bytes: &[u8],
        ) -> Result<Vec<u8>, codec::DecodeError> {
            let value: T = codec::decode(bytes)?;
            Ok(codec::encode(&value).unwrap())
        }
        let records = PersistedTasks {
            tasks: vec![(TaskId::from_bits(7), TaskRecord::new(Timestamp(3)))],
        };
        let key = serde_json::json!([{"key": "ab".repeat(32), "since": Timestamp(3)}]);
        let keys: TunnelKeys = serde_json::from_value(key).unwrap();
        let mut group = golden::Group::open("agent", golden::Form::Named);
        let written = codec::encode(&records).unwrap();
        group.check_sample("tasks", written, round_trip::<PersistedTasks>);
        let written = codec::encode(&keys).unwrap();
        group.check_sample("tunnel", written, round_trip::<TunnelKeys>);
        group.finish();
    }
}
