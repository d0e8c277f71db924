//! Monitors the host for problems that the operator should know of: low disk space for a manager's
//! log, failing compaction, and key files stored next to the data that they protect. The findings
//! reach the managers in the node's description.

use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use nix::sys::statvfs::statvfs;
use nix::unistd::Uid;
use swarmr_manager::SEGMENT_BYTES;
use swarmr_net::tick;
use swarmr_spec::UnlockKey;
use swarmr_state::backup::BackupKey;
use swarmr_state::objects::condition::{Condition, DiskSpace, Shortage};
use tokio_util::sync::CancellationToken;

use super::Node;
use super::disk_pressure::{CompactionCheck, RaftUsage};

/// Interval between disk space checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Number of disk space checks per scan for key files.
const CHECKS_PER_KEY_SCAN: u32 = 30;
/// Larger files are not scanned for keys.
const KEY_FILE_BYTES_MAX: u64 = 4 << 10;
/// Maximum number of entries scanned per directory. A key is unlikely to be kept in a larger
/// directory.
const FILES_MAX: usize = 1_000;
const KEYS_MAX: usize = 5;

/// The inputs of one check.
struct HostCheck {
    log: PathBuf,
    root: PathBuf,
    /// The previous findings.
    before: Condition,
    usage_before: RaftUsage,
    is_manager: bool,
    diverged_log: PathBuf,
}

/// The results of one check.
#[derive(Default)]
struct Findings {
    shortage: Option<Shortage>,
    /// Whether the log should be compacted, which can be the case without a reported shortage.
    is_space_low: bool,
    usage: RaftUsage,
    exposed_keys: Vec<String>,
    diverged_log: Option<String>,
}

/// Runs the checks until the node stops.
pub(crate) async fn watch(node: Weak<Node>, stopping: CancellationToken) {
    let mut check_count = 0_u32;
    let mut usage = RaftUsage::default();
    let mut compaction = CompactionCheck::default();
    while let Some(check) = node.upgrade().map(|node| HostCheck::at(&node, usage)) {
        let with_keys = check_count.is_multiple_of(CHECKS_PER_KEY_SCAN);
        check_count = check_count.wrapping_add(1);
        let checked = tokio::task::spawn_blocking(move || check.run(with_keys));
        let checked = tokio::select! {
            () = stopping.cancelled() => return,
            checked = checked => checked,
        };
        if let (Ok(found), Some(node)) = (checked, node.upgrade()) {
            usage = found.usage;
            let error = compaction.error(usage, Instant::now());
            node.agent
                .record_attempt("compacting the Raft log", error.as_deref());
            if let Some(manager) = node.manager().filter(|_| found.is_space_low) {
                manager.store().raft().reclaim_space();
            }
            node.agent.found(|condition| {
                if let (Some(shortage), None) = (&found.shortage, &condition.shortage) {
                    tracing::error!(%shortage, "this manager's disk is nearly full");
                }
                condition.shortage = found.shortage;
                condition.exposed_keys = found.exposed_keys;
                condition.diverged_log = found.diverged_log;
            });
        }
        tokio::select! {
            () = stopping.cancelled() => return,
            () = tick::sleep(CHECK_INTERVAL) => {}
        }
    }
}

impl HostCheck {
    fn at(node: &Node, usage_before: RaftUsage) -> Self {
        Self {
            log: node.disk.raft(),
            root: node.disk.root().to_owned(),
            before: node.agent.describe().condition,
            usage_before,
            is_manager: node.manager().is_some(),
            diverged_log: node.disk.diverged_raft(),
        }
    }

    /// Checks the disk space, and scans for key files if `with_keys` is set. Performs blocking I/O.
    fn run(self, with_keys: bool) -> Findings {
        let mut found = Findings {
            exposed_keys: if with_keys {
                exposed_keys(&self.root)
            } else {
                self.before.exposed_keys
            },
            diverged_log: self
                .diverged_log
                .exists()
                .then(|| self.diverged_log.display().to_string()),
            ..Findings::default()
        };
        if self.is_manager {
            let usage = RaftUsage::of(&self.log);
            let before = self.before.shortage;
            let before = before.filter(|_| !usage.has_shrunk(self.usage_before));
            let is_reported = before.is_some();
            let shortage = check_disk_space(&self.log, before);
            found.is_space_low = shortage.is_some();
            found.shortage = shortage.filter(|it| is_reported || !usage.explains(it));
            found.usage = usage;
        }
        found
    }
}

/// Checks the free space for the log. Keeps the previous result if the file system cannot be
/// queried.
fn check_disk_space(log: &Path, before: Option<Shortage>) -> Option<Shortage> {
    let Ok(disk) = statvfs(log) else {
        return before;
    };
    // Some file systems report no capacity.
    if disk.blocks() == 0 {
        return None;
    }
    // Root can also use the reserved blocks.
    let blocks = if Uid::effective().is_root() {
        disk.blocks_free()
    } else {
        disk.blocks_available()
    };
    let space = DiskSpace {
        bytes: blocks.saturating_mul(disk.fragment_size()),
        files: (disk.files() > 0).then(|| disk.files_free()),
    };
    let snapshot_bytes = newest_bytes(&log.join("snapshots")).unwrap_or(0);
    let path = log.display().to_string();
    Shortage::find(&path, space, snapshot_bytes, SEGMENT_BYTES, before.as_ref())
}

/// Returns the size of the newest file in a directory.
fn newest_bytes(folder: &Path) -> io::Result<u64> {
    let mut newest = (SystemTime::UNIX_EPOCH, 0);
    for entry in fs::read_dir(folder)? {
        // Skip files that are deleted concurrently.
        if let Ok(file) = entry.and_then(|entry| entry.metadata()) {
            newest = newest.max((file.modified()?, file.len()));
        }
    }
    Ok(newest.1)
}

/// Finds files that contain an unlock key or a backup key, in the state directory or its parent.
fn exposed_keys(root: &Path) -> Vec<String> {
    let folders = [Some(root), root.parent()];
    let files = folders.into_iter().flatten().flat_map(files_in);
    let with_key = files.filter(|file| holds_key(file));
    with_key
        .take(KEYS_MAX)
        .map(|file| file.display().to_string())
        .collect()
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries
        .take(FILES_MAX)
        .filter(|entry| {
            let file = entry.metadata();
            file.is_ok_and(|file| file.is_file() && file.len() <= KEY_FILE_BYTES_MAX)
        })
        .map(|entry| entry.path())
        .collect();
    files.sort();
    files
}

fn holds_key(file: &Path) -> bool {
    let text = fs::read_to_string(file).unwrap_or_default();
    let mut words = text.split_whitespace();
    words.any(|word| UnlockKey::parse(word).is_ok() || word.parse::<BackupKey>().is_ok())
}

#[cfg(test)]
mod tests {
    use swarmr_state::objects::condition::Scarce;

    use super::*;

    #[test]
    fn key_scan_finds_only_key_files_next_to_the_data() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("state");
        fs::create_dir_all(root.join("node")).unwrap();
        fs::write(root.join("VERSION"), "2\n").unwrap();
        fs::write(root.join("node/keys"), "not inspected").unwrap();
        fs::write(folder.path().join("notes"), "SWMKEY-1- is how it begins").unwrap();
        assert_eq!(exposed_keys(&root), Vec::<String>::new());

        let unlock = root.join("key");
        let backup = folder.path().join("backup.key");
        let instructions = format!("provide the key:\n\n    {}\n", UnlockKey::from_bits([1, 2]));
        fs::write(&unlock, instructions).unwrap();
        fs::write(&backup, BackupKey::new([7; 32]).reveal()).unwrap();
        let found = [unlock, backup].map(|file| file.display().to_string());
        assert_eq!(exposed_keys(&root), found);
    }

    #[test]
    fn missing_directory_keeps_the_previous_shortage() {
        let short = Shortage {
            path: "/log".to_owned(),
            of: Scarce::Bytes,
            free: 1,
            wanted: 2,
        };
        let gone = Path::new("/nonexistent/raft");
        assert_eq!(check_disk_space(gone, Some(short.clone())), Some(short));
        assert_eq!(check_disk_space(gone, None), None);
    }
}
