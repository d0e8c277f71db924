//! Reads the files and directories that a project mounts.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use swarmr_compose::application::{LocalFile, LocalPath};
use swarmr_spec::config::Payload;
use swarmr_spec::validate::MAX_CONFIG_BYTES;

/// Each file is a mount of its container, and is in the memory of every manager.
const MAX_ENTRIES: usize = 200;
const MAX_MIB: u64 = 8;
const SKIPPED: [&str; 3] = [".git", ".DS_Store", "__pycache__"];

pub(in crate::commands::stack) fn inspect(source: &str, project: &str) -> LocalPath {
    if fs::metadata(source).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return LocalPath::Missing;
    }
    let is_directory = Path::new(source).is_dir();
    match read(source, project) {
        Ok(files) if is_directory => LocalPath::Directory(files.into()),
        Ok(mut files) => files.pop().map_or(LocalPath::Missing, LocalPath::File),
        Err(error) => LocalPath::Unfit {
            is_directory,
            reason: format!("{error:#}"),
        },
    }
}

fn read(source: &str, project: &str) -> anyhow::Result<Vec<LocalFile>> {
    let roots: [PathBuf; 2] = [fs::canonicalize(source)?, fs::canonicalize(project)?];
    let mut files = Vec::new();
    let mut pending = vec![String::new()];
    let mut entries = 0;
    let mut bytes = 0;
    while let Some(suffix) = pending.pop() {
        let path = format!("{source}{suffix}");
        let unreadable = || format!("cannot read {path}");
        let resolved = fs::canonicalize(&path).with_context(unreadable)?;
        ensure!(
            roots.iter().any(|root| resolved.starts_with(root)),
            "the link {path} leaves the project"
        );
        let metadata = fs::metadata(&path).with_context(unreadable)?;
        if metadata.is_dir() {
            for entry in fs::read_dir(&path).with_context(unreadable)? {
                let name = entry?.file_name();
                entries += 1;
                ensure!(
                    entries <= MAX_ENTRIES,
                    "it has more than {MAX_ENTRIES} entries"
                );
                if !SKIPPED.iter().any(|skipped| name == *skipped) {
                    pending.push(format!("{suffix}/{}", name.to_string_lossy()));
                }
            }
            continue;
        }
        ensure!(metadata.is_file(), "{path} is not a regular file");
        ensure!(
            metadata.len() <= MAX_CONFIG_BYTES as u64,
            "{path} is larger than {} KiB",
            MAX_CONFIG_BYTES >> 10
        );
        bytes += metadata.len();
        ensure!(bytes <= MAX_MIB << 20, "it is larger than {MAX_MIB} MiB");
        files.push(LocalFile {
            suffix,
            content: Payload(fs::read(&path).with_context(unreadable)?.into()),
            is_executable: metadata.permissions().mode() & 0o100 != 0,
        });
    }
    files.sort_by(|left, right| left.suffix.cmp(&right.suffix));
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn links_are_followed_only_within_the_project() {
        let directory = tempfile::tempdir().unwrap();
        let project = format!("{}/app", directory.path().display());
        let source = format!("{project}/conf");
        fs::create_dir_all(&source).unwrap();
        fs::write(format!("{project}/inside"), "a").unwrap();
        fs::write(directory.path().join("outside"), "b").unwrap();
        for (target, is_shipped) in [("../inside", true), ("../../outside", false), (".", false)] {
            let link = format!("{source}/link");
            symlink(target, &link).unwrap();
            let found = inspect(&source, &project);
            assert_eq!(
                matches!(found, LocalPath::Directory(_)),
                is_shipped,
                "{found:?}"
            );
            fs::remove_file(link).unwrap();
        }
    }
}
