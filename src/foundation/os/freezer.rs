//! The kernel's cgroup freezer, which pauses processes without their container engine.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// The control file of cgroup v1.
const V1_FILE: &str = "freezer.state";
/// The control file of cgroup v2.
const V2_FILE: &str = "cgroup.freeze";

/// The freezer of one cgroup, identified by its control file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Freezer(pub PathBuf);

impl Freezer {
    /// Begins to freeze the processes. With cgroup v1 it may have to be repeated until
    /// [`Self::is_frozen`].
    pub fn freeze(&self) -> io::Result<()> {
        self.write(if self.is_v1() { "FROZEN" } else { "1" })
    }

    /// Succeeds if the cgroup no longer exists.
    pub fn thaw(&self) -> io::Result<()> {
        match self.write(if self.is_v1() { "THAWED" } else { "0" }) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            written => written,
        }
    }

    /// Whether all processes have stopped.
    pub fn is_frozen(&self) -> io::Result<bool> {
        let has_line = |path: &Path, expected: &str| {
            fs::read_to_string(path).map(|text| text.lines().any(|line| line == expected))
        };
        if self.is_v1() {
            has_line(&self.0, "FROZEN")
        } else {
            has_line(&self.0.with_file_name("cgroup.events"), "frozen 1")
        }
    }

    /// Whether this process may use the freezer.
    pub fn is_writable(&self) -> bool {
        self.open().is_ok()
    }

    fn is_v1(&self) -> bool {
        self.0.ends_with(V1_FILE)
    }

    fn open(&self) -> io::Result<File> {
        if !self.is_v1() && !self.0.ends_with(V2_FILE) {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        File::options().write(true).open(&self.0)
    }

    fn write(&self, state: &str) -> io::Result<()> {
        self.open()?.write_all(state.as_bytes())
    }
}
