//! A directory whose files are all replaced in one step, in the layout that the kubelet uses.
//!
//! The files are in a hidden directory `..N`, to which the link `..data` points. Each visible name
//! is a link through `..data`, so replacing that one link publishes a new version.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Component, Path};

use swarmr_runtime::confinement::Confinement;

use crate::task::files::ContainerFile;
use crate::worker::memory::{remove, set_owner, write};

const DATA: &str = "..data";
const NEXT_DATA: &str = "..data_tmp";

/// Makes `files` the content of the directory `root`. Changes nothing if they already are, so that
/// applications that watch it do not reload.
pub(crate) fn publish(
    root: &Path,
    files: &[ContainerFile],
    confinement: Confinement,
) -> io::Result<()> {
    let mut keep = BTreeSet::new();
    for file in files {
        keep.insert(first_component(&file.path)?);
    }
    let names = keep.clone();
    create_directory(root, confinement)?;
    if !has_same_files(&root.join(DATA), files) {
        let version = format!("..{:016x}", rand::random::<u64>());
        create_directory(&root.join(&version), confinement)?;
        for file in files {
            let path = root.join(&version).join(&file.path);
            create_directory(path.parent().unwrap_or(root), confinement)?;
            write(&path, file, confinement)?;
        }
        // A crash may have left this link. If it cannot be removed, creating it fails.
        drop(fs::remove_file(root.join(NEXT_DATA)));
        symlink(version, root.join(NEXT_DATA))?;
        fs::rename(root.join(NEXT_DATA), root.join(DATA))?;
    }
    for name in names
        .iter()
        .filter(|name| fs::symlink_metadata(root.join(name)).is_err())
    {
        symlink(Path::new(DATA).join(name), root.join(name))?;
    }
    keep.extend([DATA.into(), fs::read_link(root.join(DATA))?.into()]);
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        // Any other entry is the mount point of another volume, or the source of a subpath.
        let is_ours = entry.file_type()?.is_symlink()
            || entry.file_name().as_encoded_bytes().starts_with(b"..");
        if is_ours && !keep.contains(&entry.file_name()) {
            remove(&entry.path())?;
        }
    }
    Ok(())
}

pub(crate) fn is_published(root: &Path) -> bool {
    root.join(DATA).is_dir()
}

/// Returns the first component of a file's path, after checking that the path stays in the
/// directory.
fn first_component(path: &str) -> io::Result<OsString> {
    let components = || Path::new(path).components();
    let is_plain = components().all(|it| matches!(it, Component::Normal(_)));
    match components().next() {
        Some(first) if is_plain && !path.starts_with("..") => Ok(first.as_os_str().to_owned()),
        _ => Err(io::Error::other(format!("invalid file name {path:?}"))),
    }
}

fn has_same_files(directory: &Path, files: &[ContainerFile]) -> bool {
    let is_current = |file: &ContainerFile| {
        fs::read(directory.join(&file.path)).is_ok_and(|data| data == *file.data.expose())
    };
    count_files(directory).is_ok_and(|count| count == files.len()) && files.iter().all(is_current)
}

fn count_files(directory: &Path) -> io::Result<usize> {
    let counts = fs::read_dir(directory)?.map(|entry| {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            count_files(&entry.path())
        } else {
            Ok(1)
        }
    });
    counts.sum()
}

/// Creates a directory and its missing parents, readable by all whatever the umask.
fn create_directory(path: &Path, confinement: Confinement) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_directory(parent, confinement)?;
    }
    fs::create_dir(path)?;
    let directory = File::open(path)?;
    set_owner(&directory, 0, 0, confinement)?;
    directory.set_permissions(Permissions::from_mode(0o755))
}

#[cfg(test)]
mod tests {
    use swarmr_spec::secret::SecretPayload;

    use super::*;

    fn put(root: &Path, files: &[(&str, &'static str)]) -> io::Result<()> {
        let files = files.iter().map(|(path, text)| ContainerFile {
            path: (*path).to_owned(),
            uid: 0,
            gid: 0,
            mode: 0o644,
            data: SecretPayload::new(*text),
        });
        publish(root, &files.collect::<Vec<_>>(), Confinement::default())
    }

    #[test]
    fn a_new_version_replaces_all_files_through_one_link() {
        let folder = tempfile::tempdir().unwrap();
        let root = &folder.path().join("directory");
        let version = || fs::read_link(root.join(DATA)).unwrap();
        put(root, &[("a", "1"), ("deep/b", "2")]).unwrap();
        assert_eq!(fs::read(root.join("deep/b")).unwrap(), b"2");
        assert_eq!(
            fs::read_link(root.join("a")).unwrap(),
            Path::new("..data/a")
        );
        let first = version();
        put(root, &[("a", "1"), ("deep/b", "2")]).unwrap();
        assert_eq!(version(), first);
        put(root, &[("a", "1")]).unwrap();
        assert!(!root.join("deep").is_symlink() && !root.join(first).exists());
        put(root, &[("a", "3")]).unwrap();
        assert_eq!(fs::read(root.join("a")).unwrap(), b"3");
        put(root, &[]).unwrap();
        assert_eq!(fs::read_dir(root).unwrap().count(), 2);
    }

    #[test]
    fn paths_that_leave_the_directory_or_are_reserved_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let root = &folder.path().join("directory");
        let absolute = folder.path().join("x");
        for path in [
            "",
            "../x",
            "a/../../x",
            "..data",
            absolute.to_str().unwrap(),
        ] {
            assert!(put(root, &[(path, "")]).is_err(), "{path}");
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
