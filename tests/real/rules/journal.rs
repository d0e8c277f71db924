//! A file that containers on all hosts append to, which shows the order of their actions.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::test_cluster::TestCluster;

pub(super) struct Journal(TempDir);

impl Journal {
    pub(super) fn new() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777))?;
        fs::write(directory.path().join("journal"), "")?;
        Ok(Self(directory))
    }

    /// The directory that containers see as `/shared`.
    pub(super) fn directory(&self) -> &Path {
        self.0.path()
    }

    /// The value of `--mount` that makes the journal `/shared/journal`.
    pub(super) fn mount(&self) -> String {
        format!("type=bind,src={},dst=/shared", self.directory().display())
    }

    /// Writes a script that containers can run as `/shared/NAME`. In it, `note TEXT` appends a line
    /// to the journal, and `idle` waits for a signal.
    pub(super) fn script(&self, name: &str, body: &str) -> Result<()> {
        let path = self.directory().join(name);
        let functions = "note() { echo \"$*\" >>/shared/journal; }\n\
                         idle() { while :; do sleep 3600 & wait $!; done; }";
        fs::write(&path, format!("#!/bin/sh\n{functions}\n{body}\n"))?;
        Ok(fs::set_permissions(
            path,
            fs::Permissions::from_mode(0o755),
        )?)
    }

    pub(super) fn lines(&self) -> Result<Vec<String>> {
        let text = fs::read_to_string(self.directory().join("journal"))?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// Waits for as many lines as `expected` has, checks them, and empties the journal.
    pub(super) fn expect_lines(&self, cluster: &TestCluster, expected: &[&str]) -> Result<()> {
        let lines = self.take(cluster, expected.len())?;
        ensure!(lines == expected, "{lines:?} instead of {expected:?}");
        Ok(())
    }

    /// Waits for at least `count` lines, and empties the journal.
    pub(super) fn take(&self, cluster: &TestCluster, count: usize) -> Result<Vec<String>> {
        let lines = cluster.until(&format!("the journal has {count} lines"), || {
            let lines = self.lines()?;
            ensure!(lines.len() >= count, "it has {lines:?}");
            Ok(lines)
        })?;
        fs::write(self.directory().join("journal"), "")?;
        Ok(lines)
    }
}
