//! A member's directory: its lock, its owner and its format version.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::disk::{DiskFile, DiskPath, Open};
use crate::error::StartError;
use crate::member::MemberId;

/// Format version of the whole directory. Incremented when any file's layout changes.
const FORMAT: &str = "1";
/// Format version of a directory whose files are encrypted, or are about to be.
const SEALED_FORMAT: &str = "2";

/// How long to wait for the lock while a previous process is still stopping.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// A locked directory in a supported format. Unlocked when dropped.
#[derive(Debug)]
pub(crate) struct StoreDir {
    root: DiskPath,
    _lock: Arc<dyn DiskFile>,
}

impl StoreDir {
    /// Creates or opens the directory of member `id`. May block for a few seconds.
    pub(crate) fn open(root: &DiskPath, id: MemberId, is_sealed: bool) -> Result<Self, StartError> {
        root.make_dirs().map_err(at(root))?;
        let lock = lock(root)?;
        check_format(root, id, is_sealed)?;
        let dir = Self {
            root: root.clone(),
            _lock: lock,
        };
        for path in [dir.log(), dir.snapshots()] {
            path.make_dirs().map_err(at(&path))?;
        }
        root.sync_dir().map_err(at(root))?;
        Ok(dir)
    }

    pub(crate) fn log(&self) -> DiskPath {
        self.root.join("log")
    }

    pub(crate) fn snapshots(&self) -> DiskPath {
        self.root.join("snapshots")
    }

    pub(crate) fn loss_marker(&self) -> LossMarker {
        LossMarker(self.root.join("CATCHING-UP"))
    }
}

/// The file that exists while a member lacks entries that it may have acknowledged. Its methods block
/// on the disk.
#[derive(Clone, Debug)]
pub(crate) struct LossMarker(DiskPath);

impl LossMarker {
    pub(crate) fn is_set(&self) -> io::Result<bool> {
        self.0.exists()
    }

    pub(crate) fn set(&self, has_loss: bool) -> io::Result<()> {
        if has_loss {
            return self.0.replace(&[]);
        }
        if self.is_set()? {
            self.0.remove()?;
        }
        self.0.parent().sync_dir()
    }
}

/// Returns the ID of the member that owns a directory, or `None` if it cannot be read.
pub fn member_of(root: &Path) -> Option<MemberId> {
    let text = DiskPath::from(root).join("FORMAT").read().ok()?;
    let text = String::from_utf8(text).ok()?;
    text.lines().nth(1)?.strip_prefix("member ")?.parse().ok()
}

/// Returns a function that adds `path` to an I/O error.
pub(crate) fn at(path: impl AsRef<Path>) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::Io {
        path: path.as_ref().to_owned(),
        source,
    }
}

fn lock(root: &DiskPath) -> Result<Arc<dyn DiskFile>, StartError> {
    let path = root.join("LOCK");
    let file = path.open(Open::Any).map_err(at(&path))?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    while !file.try_lock().map_err(at(&path))? {
        if Instant::now() >= deadline {
            return Err(StartError::InUse {
                dir: root.as_path().to_owned(),
            });
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(file)
}

/// Writes `FORMAT` to a new directory, or validates the existing file.
fn check_format(root: &DiskPath, id: MemberId, is_sealed: bool) -> Result<(), StartError> {
    let path = root.join("FORMAT");
    let text = match path.read() {
        Ok(text) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return initialize(root, id, is_sealed);
        }
        Err(source) => return Err(at(&path)(source)),
    };
    let refuse = || StartError::Format {
        path: path.as_path().to_owned(),
        found: text.trim().replace('\n', ", "),
    };
    let mut lines = text.lines();
    let format = lines.next().and_then(|line| line.strip_prefix("format "));
    if ![Some(FORMAT), Some(SEALED_FORMAT)].contains(&format) {
        return Err(refuse());
    }
    let member = lines
        .next()
        .and_then(|line| line.strip_prefix("member "))
        .and_then(|number| number.parse::<MemberId>().ok())
        .ok_or_else(refuse)?;
    if member != id {
        return Err(StartError::WrongMember {
            dir: root.as_path().to_owned(),
            found: member,
            asked: id,
        });
    }
    if is_sealed && format == Some(FORMAT) {
        return write_format(&path, id, is_sealed);
    }
    Ok(())
}

fn initialize(root: &DiskPath, id: MemberId, is_sealed: bool) -> Result<(), StartError> {
    let path = root.join("FORMAT");
    for part in ["log", "snapshots"] {
        if root.join(part).exists().map_err(at(root))? {
            return Err(StartError::Format {
                path: path.as_path().to_owned(),
                found: "the file is missing, but the directory contains Raft data".into(),
            });
        }
    }
    // Sync the parent directory first, or a crash could lose this whole directory, including a
    // recorded vote. Later starts that find `FORMAT` assume that this sync has happened.
    root.parent().sync_dir().map_err(at(root))?;
    write_format(&path, id, is_sealed)
}

fn write_format(path: &DiskPath, id: MemberId, is_sealed: bool) -> Result<(), StartError> {
    let format = if is_sealed { SEALED_FORMAT } else { FORMAT };
    let text = format!("format {format}\nmember {id}\n");
    path.replace(text.as_bytes()).map_err(at(path))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn open(root: &Path, id: MemberId, is_sealed: bool) -> Result<StoreDir, StartError> {
        StoreDir::open(&root.into(), id, is_sealed)
    }

    #[test]
    fn a_directory_is_opened_again_by_the_same_member_only() {
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path(), 7, false).unwrap());
        drop(open(dir.path(), 7, false).unwrap());
        let error = open(dir.path(), 8, false).unwrap_err();
        assert!(matches!(
            error,
            StartError::WrongMember {
                found: 7,
                asked: 8,
                ..
            }
        ));
    }

    #[test]
    fn older_version_gets_an_error_for_sealed_files() {
        let dir = tempfile::tempdir().unwrap();
        for (is_sealed, format) in [(false, "1"), (true, "2"), (true, "2"), (false, "2")] {
            drop(open(dir.path(), 7, is_sealed).unwrap());
            let text = fs::read_to_string(dir.path().join("FORMAT")).unwrap();
            assert_eq!(text, format!("format {format}\nmember 7\n"));
        }
    }

    #[test]
    fn unknown_format_is_rejected_and_reported() {
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path(), 7, false).unwrap());
        fs::write(dir.path().join("FORMAT"), "format 3\nmember 7\n").unwrap();
        let error = open(dir.path(), 7, false).unwrap_err();
        assert!(error.to_string().contains("format 3"), "{error}");
    }

    #[test]
    fn a_log_without_a_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("log")).unwrap();
        let error = open(dir.path(), 7, false).unwrap_err();
        assert!(matches!(error, StartError::Format { .. }), "{error}");
    }
}
