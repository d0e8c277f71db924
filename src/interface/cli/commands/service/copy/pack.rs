//! Packs local files and directories into a tar archive.

use std::fs::{self, File};
use std::io::{self, Read as _, Write};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use tar::{Builder, Header};

use super::pipe::Writer;

/// Archives `source` recursively under the name `root`, or only its contents if `root` is `None`.
/// Entries are owned by root unless `preserve_owners` is set.
pub(super) fn pack(
    source: &Path,
    root: Option<&str>,
    preserve_owners: bool,
    to: Writer,
) -> io::Result<()> {
    to.run(|to| {
        let mut tar = Builder::new(to);
        let mut pending = match root {
            Some(root) => vec![(source.to_owned(), PathBuf::from(root))],
            None => list_entries(source, Path::new(""))?,
        };
        while let Some((path, name)) = pending.pop() {
            let with_path = |error: io::Error| {
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            };
            if add(&mut tar, &path, &name, preserve_owners).map_err(with_path)? {
                pending.extend(list_entries(&path, &name).map_err(with_path)?);
            }
        }
        tar.finish()
    })
}

/// Lists a directory's entries, with their names in the archive.
fn list_entries(directory: &Path, name: &Path) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let entries = fs::read_dir(directory)?;
    let named =
        entries.map(|entry| entry.map(|entry| (entry.path(), name.join(entry.file_name()))));
    named.collect()
}

/// Appends one entry, and returns whether it is a directory.
fn add(
    tar: &mut Builder<&mut dyn Write>,
    path: &Path,
    name: &Path,
    preserve_owners: bool,
) -> io::Result<bool> {
    let found = fs::symlink_metadata(path)?;
    let kind = found.file_type();
    if kind.is_socket() {
        // Skip sockets: nothing would listen on the copy.
        return Ok(false);
    }
    let mut header = Header::new_gnu();
    header.set_metadata(&found);
    if found.mtime() < 0 {
        // The tar crate does not extend the sign, and the engine rejects the resulting huge number.
        header.as_old_mut().mtime[..4].fill(0xff);
    }
    if !preserve_owners {
        header.set_uid(0);
        header.set_gid(0);
    }
    if kind.is_symlink() {
        tar.append_link(&mut header, name, fs::read_link(path)?)?;
    } else if kind.is_file() {
        // Write exactly the size in the header, even if the file changes meanwhile.
        let padded_content = File::open(path)?.chain(io::repeat(0)).take(found.len());
        tar.append_data(&mut header, name, padded_content)?;
    } else {
        tar.append_data(&mut header, name, io::empty())?;
    }
    Ok(kind.is_dir())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn a_time_before_1970_is_a_negative_number() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let time = UNIX_EPOCH - Duration::from_secs(1_000);
        file.as_file().set_modified(time).unwrap();
        let mut bytes = Vec::<u8>::new();
        let writer: &mut dyn Write = &mut bytes;
        add(
            &mut Builder::new(writer),
            file.path(),
            Path::new("old"),
            false,
        )
        .unwrap();
        let header = Header::from_byte_slice(&bytes[..512]);
        assert_eq!(header.as_old().mtime[..], (-1_000_i128).to_be_bytes()[4..]);
    }
}
