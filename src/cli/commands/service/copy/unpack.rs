//! Extracts a tar archive to the local file system.
//!
//! The archive comes from a container and is untrusted, so nothing is written outside the
//! destination that the user specified.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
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
    owners: bool,
) -> io::Result<Vec<String>> {
    let mut archive = Archive::new(tar);
    archive.set_preserve_ownerships(owners);
    let (mut folders, mut left_out) = (Vec::new(), Vec::new());
    let mut root_is_link = false;
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let place = below(&path, root)?;
        // The destination may be a link of the user's, which is followed. One from the archive is not.
        if root_is_link {
            let message = format!("it holds {} after a link at its root", path.display());
            return Err(io::Error::other(message));
        }
        root_is_link = place.as_os_str().is_empty() && entry.header().entry_type().is_symlink();
        if !place.as_os_str().is_empty() {
            check_inside(to, &to.join(&place))?;
        }
        let at = match place.as_os_str().is_empty() {
            true => to.to_owned(),
            false => to.join(&place),
        };
        match entry.header().entry_type() {
            EntryType::Directory => {
                if !at.is_dir() {
                    fs::create_dir(&at)?;
                    folders.push((at, entry.header().mode()? & PERMISSIONS));
                }
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                // The destination may be a device or a symbolic link. Write to it instead of
                // replacing it.
                match at == to && fs::symlink_metadata(to).is_ok() {
                    true => fill(&mut entry, to)?,
                    false => drop(entry.unpack(&at)?),
                }
            }
            EntryType::Symlink => drop(entry.unpack(&at)?),
            EntryType::Link => link(&entry, root, to, &at)?,
            _ => left_out.push(path.display().to_string()),
        }
    }
    // Set directory permissions last, because files cannot be created in a read-only directory.
    for (folder, mode) in folders.into_iter().rev() {
        fs::set_permissions(folder, Permissions::from_mode(mode))?;
    }
    Ok(left_out)
}

fn fill(entry: &mut Entry<impl Read>, file: &Path) -> io::Result<()> {
    io::copy(entry, &mut File::create(file)?).map(drop)
}

/// Creates a hard link to a file that was already extracted.
fn link(entry: &Entry<impl Read>, root: &str, to: &Path, at: &Path) -> io::Result<()> {
    let original = entry.link_name()?.unwrap_or_default();
    let original = to.join(below(&original, root)?);
    check_inside(to, &original)?;
    if fs::symlink_metadata(at).is_ok() {
        fs::remove_file(at)?;
    }
    fs::hard_link(original, at)
}

/// Returns an archive path relative to `root`. Fails if it is outside `root`.
fn below(path: &Path, root: &str) -> io::Result<PathBuf> {
    let refused = || io::Error::other(format!("it holds the path {}", path.display()));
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
    let folder = path.parent().unwrap_or(to).canonicalize()?;
    match folder.starts_with(to.canonicalize()?) {
        true => Ok(()),
        false => {
            let message = format!("a link leads {} out of it", path.display());
            Err(io::Error::other(message))
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use tar::{Builder, Header};

    use super::super::{pack, pipe};
    use super::*;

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
    async fn what_is_packed_is_unpacked_under_its_new_name() {
        let folder = tempfile::tempdir().unwrap();
        let at = |path: &str| folder.path().join(path);
        let long = "n".repeat(150);
        fs::create_dir_all(at("from/sub")).unwrap();
        fs::write(at("from/sub").join(&long), "deep").unwrap();
        fs::write(at("from/file"), "text").unwrap();
        fs::set_permissions(at("from/file"), Permissions::from_mode(0o750)).unwrap();
        fs::set_permissions(at("from/sub"), Permissions::from_mode(0o500)).unwrap();
        std::os::unix::fs::symlink("file", at("from/link")).unwrap();

        let (writer, pieces) = pipe::writer();
        let source = at("from");
        let packing =
            tokio::task::spawn_blocking(move || pack::pack(&source, Some("new"), false, writer));
        let pieces: Vec<_> = pieces.collect().await;
        packing.await.unwrap().unwrap();
        let tar: Vec<u8> = pieces.into_iter().flat_map(Result::unwrap).collect();
        let left_out = unpack(&tar[..], "new", &at("to"), false).unwrap();
        assert!(left_out.is_empty());
        assert_eq!(fs::read(at("to/sub").join(&long)).unwrap(), b"deep");
        assert_eq!(fs::read_link(at("to/link")).unwrap(), Path::new("file"));
        let mode = |path: &str| fs::metadata(at(path)).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode("to/file"), mode("to/sub")), (0o750, 0o500));
    }

    #[test]
    fn nothing_leaves_the_place_that_was_named() {
        let folder = tempfile::tempdir().unwrap();
        let outside = folder.path().join("outside");
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("secret"), "kept").unwrap();
        let up = outside.to_str().unwrap();
        let secret = format!("{up}/secret");
        let root = ("src", EntryType::Directory, "");
        for entries in [
            vec![root, ("src/../x", EntryType::Regular, "bad")],
            vec![root, ("other/x", EntryType::Regular, "bad")],
            vec![
                root,
                ("src/a", EntryType::Symlink, up),
                ("src/a/x", EntryType::Regular, "bad"),
            ],
            vec![
                root,
                ("src/a", EntryType::Symlink, up),
                ("src/b", EntryType::Link, "src/a/secret"),
            ],
            vec![root, ("src/b", EntryType::Link, &secret)],
            vec![
                ("src", EntryType::Symlink, up),
                ("src/x", EntryType::Regular, "bad"),
            ],
            vec![
                ("src", EntryType::Symlink, &secret),
                ("src", EntryType::Regular, "bad"),
            ],
        ] {
            let to = tempfile::tempdir().unwrap();
            let unpacked = unpack(&tar(&entries)[..], "src", &to.path().join("to"), false);
            assert!(unpacked.is_err(), "{entries:?}");
        }
        let left: Vec<_> = fs::read_dir(&outside).unwrap().collect();
        assert_eq!(left.len(), 1);
        assert_eq!(fs::read(secret).unwrap(), b"kept");
    }

    #[test]
    fn a_file_that_is_there_is_written_and_not_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (file, link) = (folder.path().join("file"), folder.path().join("link"));
        fs::write(&file, "former text").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let tar = tar(&[("hosts", EntryType::Regular, "new")]);
        unpack(&tar[..], "hosts", &link, false).unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"new");
    }
}
