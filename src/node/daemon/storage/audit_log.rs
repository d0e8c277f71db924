//! The audit log on a manager's disk. It receives all records, while the replicated state keeps
//! only the latest. Files are named after their first record's number, and the oldest are deleted.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use swarmr_state::audit::file;
use swarmr_state::{AuditLog, State};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Size at which a new file is started.
const FILE_BYTES: u64 = 4 << 20;
/// Number of files kept, about 50,000 records in total.
const FILES_MAX: usize = 4;
/// Minimum interval between writes. Records that arrive meanwhile are written together.
const PAUSE: Duration = Duration::from_millis(50);
/// Number of pending records that triggers an early write. At 20,000 writes per second the state's
/// buffer fills in 100 ms, and records that it drops would be missing here.
const PENDING_MAX: u64 = AuditLog::LENGTH as u64 / 8;
/// Delay after a failed write. The disk may be full.
const RETRY: Duration = Duration::from_secs(10);

/// Appends new records from the state until the node stops. `report` receives the error of each
/// attempt, or `None`.
pub(crate) async fn run_writer(
    folder: PathBuf,
    mut states: watch::Receiver<Arc<State>>,
    report: impl Fn(Option<&str>),
    stopping: CancellationToken,
) {
    // The number of the last record on disk, once it is known.
    let mut written = None;
    loop {
        let state = states.borrow_and_update().clone();
        let head = state.trail().head().number;
        let mut pause = None;
        if state.cluster().is_none() {
            // This node is not a manager. If it becomes one, the records may come from a different
            // Raft group, so forget the last record's number.
            written = None;
            report(None);
        } else if written.is_none_or(|written| written < head) {
            let folder = folder.clone();
            let writing =
                tokio::task::spawn_blocking(move || write(&folder, written, state.trail()));
            pause = Some(PAUSE);
            // After a failure, the last record's number is read from the disk again.
            written = match writing.await {
                Ok(Ok(last)) => {
                    report(None);
                    Some(last)
                }
                Ok(Err(error)) => {
                    let error = format!("{error:#}");
                    tracing::warn!(error, "cannot write the audit log");
                    report(Some(&error));
                    pause = Some(RETRY);
                    None
                }
                Err(error) => {
                    tracing::error!(%error, "the audit log writer failed");
                    report(Some(&error.to_string()));
                    pause = Some(RETRY);
                    None
                }
            };
        }
        let next_change = async {
            match (pause, written) {
                (None, _) => states.changed().await.is_ok(),
                // The last write failed, so wait for the full retry delay.
                (Some(_), None) => std::future::pending().await,
                (Some(_), Some(written)) => {
                    let threshold = written.saturating_add(PENDING_MAX);
                    let is_due = |state: &Arc<State>| state.trail().head().number > threshold;
                    states.wait_for(is_due).await.is_ok()
                }
            }
        };
        tokio::select! {
            () = stopping.cancelled() => return,
            () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            is_open = next_change => if !is_open { return },
        }
    }
}

/// Appends the records after `last` and returns the new last record's number.
fn write(folder: &Path, last: Option<u64>, audit_log: &AuditLog) -> anyhow::Result<u64> {
    let what = || format!("{}", folder.display());
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .with_context(what)?;
    let mut files = files(folder).with_context(what)?;
    let last = match last {
        Some(last) => last,
        None => truncate_torn_line(&files).with_context(what)?,
    };
    let mut lines = String::new();
    let mut first = None;
    let mut newest = last;
    for entry in audit_log.after(last) {
        first.get_or_insert(entry.record.number);
        newest = entry.record.number;
        lines.push_str(&file::line(entry));
        lines.push('\n');
    }
    let Some(first) = first else {
        return Ok(last);
    };
    let has_space = |path: &PathBuf| fs::metadata(path).is_ok_and(|it| it.len() < FILE_BYTES);
    if !files.last().is_some_and(has_space) {
        files.push(folder.join(format!("{first:020}")));
    }
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(files.last().with_context(what)?)
        .with_context(what)?;
    file.write_all(lines.as_bytes()).with_context(what)?;
    let excess = files.len().saturating_sub(FILES_MAX);
    for oldest in &files[..excess] {
        fs::remove_file(oldest).with_context(what)?;
    }
    Ok(newest)
}

/// Truncates a partial line left by a crash or a full disk, and returns the last complete record's
/// number.
fn truncate_torn_line(files: &[PathBuf]) -> io::Result<u64> {
    for path in files.iter().rev() {
        let mut bytes = fs::read(path)?;
        let end = bytes.iter().rposition(|byte| *byte == b'\n');
        let complete = end.map_or(0, |end| end + 1);
        if complete < bytes.len() {
            let file = OpenOptions::new().write(true).open(path)?;
            file.set_len(complete as u64)?;
            bytes.truncate(complete);
        }
        // A new file may hold only a torn first line.
        if let Some(last) = file::last_number(&String::from_utf8_lossy(&bytes)) {
            return Ok(last);
        }
    }
    Ok(0)
}

/// Reads the whole audit log, oldest first.
pub(crate) fn read(folder: &Path) -> anyhow::Result<String> {
    let mut text = String::new();
    let what = || format!("{}", folder.display());
    for path in files(folder).with_context(what)? {
        let bytes = fs::read(&path).with_context(what)?;
        text.push_str(&String::from_utf8_lossy(&bytes));
    }
    Ok(text)
}

fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort_unstable();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{NodeId, OperationId, ServiceId, Timestamp};
    use swarmr_state::{Command, Op, Origin};

    use super::*;

    fn state_of(records: u128) -> State {
        let mut state = State::default();
        for operation in 1..=records {
            let origin = Origin {
                operation: OperationId::from_bits(operation),
                digest: 0,
                by: "uid:0".to_owned(),
                from: "socket".to_owned(),
                manager: NodeId::from_bits(1),
            };
            let id = ServiceId::from_bits(1);
            let command = Command {
                origin: Some(Box::new(origin)),
                ..Command::new(Timestamp(0), Op::RemoveService { id })
            };
            state.apply(state.index() + 1, command);
        }
        state
    }

    fn problems(folder: &Path, state: &State) -> Vec<String> {
        let written = read(folder).unwrap();
        file::examine(&written, state.trail()).problems
    }

    #[test]
    fn records_are_written_once_and_a_torn_line_is_rewritten() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("audit");
        assert_eq!(write(&folder, None, state_of(2).trail()).unwrap(), 2);
        let state = state_of(5);
        assert_eq!(write(&folder, Some(2), state.trail()).unwrap(), 5);
        assert_eq!(write(&folder, Some(5), state.trail()).unwrap(), 5);
        let complete = read(&folder).unwrap();
        assert_eq!(complete.lines().count(), 5);
        assert_eq!(problems(&folder, &state), [""; 0]);

        let path = &files(&folder).unwrap()[0];
        fs::write(path, &complete[..complete.len() - 9]).unwrap();
        assert_eq!(write(&folder, None, state.trail()).unwrap(), 5);
        assert_eq!(read(&folder).unwrap(), complete);
    }

    #[test]
    fn the_first_line_of_a_file_may_be_torn_too() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let state = state_of(5);
        write(folder, None, state_of(4).trail()).unwrap();
        let next = folder.join(format!("{:020}", 5));
        fs::write(next, "0123").unwrap();
        assert_eq!(write(folder, None, state.trail()).unwrap(), 5);
        assert_eq!(read(folder).unwrap().lines().count(), 5);
        assert_eq!(problems(folder, &state), [""; 0]);
    }

    #[test]
    fn oldest_files_are_deleted_to_free_space() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let state = state_of(8);
        for last in 0..7 {
            write(folder, Some(last), state_of(u128::from(last) + 1).trail()).unwrap();
            let path = files(folder).unwrap().pop().unwrap();
            let file = OpenOptions::new().write(true).open(path).unwrap();
            // The file is sparse, so it uses no disk space.
            file.set_len(FILE_BYTES).unwrap();
        }
        write(folder, Some(7), state.trail()).unwrap();
        let names = files(folder).unwrap();
        let names: Vec<_> = names.iter().map(|path| path.file_name().unwrap()).collect();
        assert_eq!(names.len(), FILES_MAX);
        assert_eq!(names[0], "00000000000000000005");
    }
}
