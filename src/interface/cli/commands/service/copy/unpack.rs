//! Extracts a tar archive to the local file system.
//!
//! The archive comes from a container and is untrusted, so nothing is written outside the
//! destination that the user specified.

use std::collections::HashSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};

use tar::{Archive, Entry, EntryType};

/// The permission bits that are kept. A container must not be able to set setuid or setgid here.
const PERMISSIONS: u32 = 0o777;

/// Extracts the archive's `root` entry to `to`, with everything below it. Returns the paths of
/// skipped entries, such as devices.
pub(super) fn unpack(
    tar: impl Read,
    root: &str,
    to: &Path,
    preserve_owners: bool,
) -> io::Result<Vec<String>> {
    let mut archive = Archive::new(tar);
    archive.set_preserve_ownerships(preserve_owners);
    let mut directories = Vec::new();
    let mut skipped = Vec::new();
    let mut root_is_link = false;
    let mut extracted = Extracted::default();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let relative = relative_to_root(&path, root)?;
        // Follow a destination that the user made a symbolic link, but never a link from the archive.
        if root_is_link {
            let message = format!(
                "unsafe archive: entry {} follows a symbolic link at its root",
                path.display()
            );
            return Err(io::Error::other(message));
        }
        root_is_link = relative.as_os_str().is_empty() && entry.header().entry_type().is_symlink();
        if !relative.as_os_str().is_empty() {
            check_inside(to, &to.join(&relative))?;
        }
        let at = if relative.as_os_str().is_empty() {
            to.to_owned()
        } else {
            to.join(&relative)
        };
        extracted.check_distinct(&at)?;
        match entry.header().entry_type() {
            EntryType::Directory => {
                if !at.is_dir() {
                    fs::create_dir(&at)?;
                    directories.push((at.clone(), entry.header().mode()? & PERMISSIONS));
                }
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                // The destination may be a device or a symbolic link. Write to it instead of
                // replacing it.
                if at == to && fs::symlink_metadata(to).is_ok() {
                    overwrite_in_place(&mut entry, to)?
                } else {
                    drop(entry.unpack(&at)?)
                }
            }
            EntryType::Symlink => drop(entry.unpack(&at)?),
            EntryType::Link => link(&entry, root, to, &at)?,
            _ => skipped.push(path.display().to_string()),
        }
        extracted.add(at);
    }
    // Set directory permissions last, because files cannot be created in a read-only directory.
    for (directory, mode) in directories.into_iter().rev() {
        fs::set_permissions(directory, Permissions::from_mode(mode))?;
    }
    Ok(skipped)
}

/// Finds two names that the local file system treats as one, as macOS does if they differ in case.
#[derive(Default)]
struct Extracted {
    paths: HashSet<PathBuf>,
    inodes: HashSet<(u64, u64)>,
}

impl Extracted {
    fn add(&mut self, path: PathBuf) {
        self.inodes.extend(inode(&path));
        self.paths.insert(path);
    }

    fn check_distinct(&self, path: &Path) -> io::Result<()> {
        if self.paths.contains(path)
            || inode(path).is_none_or(|inode| !self.inodes.contains(&inode))
        {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{} would overwrite another copied file, because this file system does not distinguish their \
             names; copy to - for an archive",
            path.display()
        )))
    }
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    let metadata = fs::symlink_metadata(path).ok()?;
    Some((metadata.dev(), metadata.ino()))
}

fn overwrite_in_place(entry: &mut Entry<impl Read>, file: &Path) -> io::Result<()> {
    io::copy(entry, &mut File::create(file)?).map(drop)
}

/// Creates a hard link to a file that was already extracted.
fn link(entry: &Entry<impl Read>, root: &str, to: &Path, at: &Path) -> io::Result<()> {
    let original = entry.link_name()?.unwrap_or_default();
    let original = to.join(relative_to_root(&original, root)?);
    check_inside(to, &original)?;
    if fs::symlink_metadata(at).is_ok() {
        fs::remove_file(at)?;
    }
    fs::hard_link(original, at)
}

/// Returns an archive path relative to `root`. Fails if it is outside `root`.
fn relative_to_root(path: &Path, root: &str) -> io::Result<PathBuf> {
    let refused = || {
        io::Error::other(format!(
            "unsafe archive: entry {} is outside the copied path",
            path.display()
        ))
    };
    let mut parts = Vec::new();
    for part in path.components() {
        match part {
            Component::Normal(part) => parts.push(part),
            Component::CurDir | Component::RootDir => {}
            Component::ParentDir | Component::Prefix(_) => return Err(refused()),
        }
    }
    match parts.first() {
        Some(first) if !root.is_empty() && *first == root => Ok(parts[1..].iter().collect()),
        _ if root.is_empty() => Ok(parts.iter().collect()),
        _ => Err(refused()),
    }
}

/// Rejects a path that escapes `to` through a symbolic link.
fn check_inside(to: &Path, path: &Path) -> io::Result<()> {
    let directory = path.parent().unwrap_or(to).canonicalize()?;
    if directory.starts_with(to.canonicalize()?) {
        Ok(())
    } else {
        let message = format!(
            "unsafe archive: {} leaves the destination through a symbolic link",
            path.display()
        );
        Err(io::Error::other(message))
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use tar::{Builder, Header};

    use super::super::{pack, pipe};
    use super::*;

    #[test]
    fn two_names_for_one_local_file_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let to = directory.path().join("to");
        // The link gives a file two names on any file system.
        let archive = tar(&[
            ("d", EntryType::Directory, ""),
            ("d/alias", EntryType::Symlink, "."),
            ("d/file", EntryType::Regular, "first"),
            ("d/alias/file", EntryType::Regular, "second"),
        ]);
        let error = unpack(archive.as_slice(), "d", &to, false).unwrap_err();
        assert!(error.to_string().contains("would overwrite"), "{error}");
        assert_eq!(fs::read_to_string(to.join("file")).unwrap(), "first");
    }

    /// Builds an archive from entries of (name, type, content or link target).
    fn tar(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut tar = Builder::new(Vec::new());
        for (name, kind, content) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o644);
            header.set_size(0);
            // Set the name directly, because the builder rejects paths that a container could send.
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            if matches!(kind, EntryType::Link | EntryType::Symlink) {
                header.set_link_name_literal(content).unwrap();
            } else {
                header.set_size(content.len() as u64);
            }
            header.set_cksum();
            tar.append(
                &header,
                if header.size().unwrap() > 0 {
                    content.as_bytes()
                } else {
                    b""
                },
            )
            .unwrap();
        }
        tar.into_inner().unwrap()
    }

    #[tokio::test]
    async fn an_archive_is_extracted_under_the_new_name() {
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path);
        let long = "n".repeat(150);
        fs::create_dir_all(at("from/sub")).unwrap();
        fs::write(at("from/sub").join(&long), "deep").unwrap();
        fs::write(at("from/file"), "text").unwrap();
        fs::set_permissions(at("from/file"), Permissions::from_mode(0o750)).unwrap();
        fs::set_permissions(at("from/sub"), Permissions::from_mode(0o500)).unwrap();
        std::os::unix::fs::symlink("file", at("from/link")).unwrap();

        let (writer, chunks) = pipe::writer();
        let source = at("from");
        let packing =
            tokio::task::spawn_blocking(move || pack::pack(&source, Some("new"), false, writer));
        let chunks: Vec<_> = chunks.collect().await;
        packing.await.unwrap().unwrap();
        let tar: Vec<u8> = chunks.into_iter().flat_map(Result::unwrap).collect();
        let skipped = unpack(&tar[..], "new", &at("to"), false).unwrap();
        assert!(skipped.is_empty());
        assert_eq!(fs::read(at("to/sub").join(&long)).unwrap(), b"deep");
        assert_eq!(fs::read_link(at("to/link")).unwrap(), Path::new("file"));
        let mode = |path: &str| fs::metadata(at(path)).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode("to/file"), mode("to/sub")), (0o750, 0o500));
    }

    #[test]
    fn nothing_is_written_outside_the_destination() {
        let directory = tempfile::tempdir().unwrap();
        let outside = directory.path().join("outside");
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("secret"), "kept").unwrap();
        let up = outside.to_str().unwrap();
        let secret = format!("{up}/secret");
        let root = ("src", EntryType::Directory, "");
        for (entries, reason) in [
            (
                vec![root, ("src/../x", EntryType::Regular, "bad")],
                "outside the copied path",
            ),
            (
                vec![root, ("other/x", EntryType::Regular, "bad")],
                "outside the copied path",
            ),
            (
                vec![
                    root,
                    ("src/a", EntryType::Symlink, up),
                    ("src/a/x", EntryType::Regular, "bad"),
                ],
                "through a symbolic link",
            ),
            (
                vec![
                    root,
                    ("src/a", EntryType::Symlink, up),
                    ("src/b", EntryType::Link, "src/a/secret"),
                ],
                "through a symbolic link",
            ),
            (
                vec![root, ("src/b", EntryType::Link, &secret)],
                "outside the copied path",
            ),
            (
                vec![
                    ("src", EntryType::Symlink, up),
                    ("src/x", EntryType::Regular, "bad"),
                ],
                "symbolic link at its root",
            ),
            (
                vec![
                    ("src", EntryType::Symlink, &secret),
                    ("src", EntryType::Regular, "bad"),
                ],
                "symbolic link at its root",
            ),
        ] {
            let to = tempfile::tempdir().unwrap();
            let unpacked = unpack(&tar(&entries)[..], "src", &to.path().join("to"), false);
            let error = unpacked.unwrap_err().to_string();
            assert!(error.contains(reason), "{entries:?}: {error}");
        }
        let left: Vec<_> = fs::read_dir(&outside).unwrap().collect();
        assert_eq!(left.len(), 1);
        assert_eq!(fs::read(secret).unwrap(), b"kept");
    }

    #[test]
    fn an_existing_file_is_overwritten_in_place() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let link = directory.path().join("link");
        fs::write(&file, "former text").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let tar = tar(&[("hosts", EntryType::Regular, "new")]);
        unpack(&tar[..], "hosts", &link, false).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
    }
}
