//! The files of an uploaded archive. Their content is in one temporary file without a name, so no
//! path of the archive touches the node, and a crash leaves nothing behind.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use swarmr_api_types::build::MAX_CONTEXT_BYTES;
use tar::EntryType;

/// Maximum memory for the list of files, which is enough for about a million.
const MAX_INDEX_BYTES: usize = 192 << 20;
/// Maximum size of the headers of one entry, which the reader holds in memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;
const MAX_PATH_BYTES: usize = 4096;
const BUFFER_BYTES: usize = 256 << 10;

/// A tree of files. A directory precedes its entries, which are sorted by name, as BuildKit requires.
#[derive(Debug, Clone, Default)]
pub(super) struct Files(pub(super) BTreeMap<PathBuf, Entry>);

#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) kind: Kind,
    pub(super) permissions: u32,
    /// In seconds since 1970.
    pub(super) modified_at: u64,
}

#[derive(Debug, Clone)]
pub(super) enum Kind {
    Directory,
    File(Content),
    Symlink(Vec<u8>),
    Fifo,
    Device {
        is_block: bool,
        major: u32,
        minor: u32,
    },
}

#[derive(Debug, Clone)]
pub(super) enum Content {
    Stored {
        file: Arc<File>,
        offset: u64,
        size: u64,
    },
    Generated(Bytes),
}

impl Content {
    pub(super) fn size(&self) -> u64 {
        match self {
            Self::Stored { size, .. } => *size,
            Self::Generated(bytes) => bytes.len() as u64,
        }
    }

    /// Reads up to `limit` bytes from `start`, which is at most the size.
    pub(super) async fn read(&self, start: u64, limit: u64) -> io::Result<Vec<u8>> {
        let length = limit.min(self.size() - start) as usize;
        match self.clone() {
            _ if length == 0 => Ok(Vec::new()),
            Self::Generated(bytes) => Ok(bytes[start as usize..][..length].to_vec()),
            Self::Stored { file, offset, .. } => {
                let read = move || {
                    let mut bytes = vec![0; length];
                    file.read_exact_at(&mut bytes, offset + start)?;
                    Ok(bytes)
                };
                tokio::task::spawn_blocking(read).await?
            }
        }
    }
}

impl Entry {
    const fn generated(kind: Kind) -> Self {
        Self {
            kind,
            permissions: 0o755,
            modified_at: 0,
        }
    }
}

impl Files {
    /// Reads an archive up to its first empty block, and writes the content to `storage`.
    pub(super) fn unpack(archive: &mut dyn Read, storage: File) -> io::Result<Self> {
        let file = Arc::new(storage);
        let mut writer = BufWriter::with_capacity(BUFFER_BYTES, &*file);
        let allowance = Cell::new(MAX_HEADER_BYTES);
        let mut archive = tar::Archive::new(Metered {
            reader: archive,
            allowance: &allowance,
        });
        let mut files = Self::default();
        let mut offset = 0;
        let mut index_bytes = 0;
        for entry in archive.entries()? {
            let mut entry = entry?;
            let header = entry.header().clone();
            let path = relative(&entry.path()?)?;
            let link = entry.link_name_bytes().unwrap_or_default().into_owned();
            if link.len().max(path.as_os_str().len()) > MAX_PATH_BYTES {
                return Err(io::Error::other("a path in the archive is too long"));
            }
            index_bytes += link.len();
            let kind = match header.entry_type() {
                EntryType::XGlobalHeader => continue,
                _ if path.as_os_str().is_empty() => continue,
                EntryType::Directory => Kind::Directory,
                EntryType::Symlink => Kind::Symlink(link),
                EntryType::Fifo => Kind::Fifo,
                kind @ (EntryType::Block | EntryType::Char) => Kind::Device {
                    is_block: kind == EntryType::Block,
                    major: header.device_major()?.unwrap_or(0),
                    minor: header.device_minor()?.unwrap_or(0),
                },
                EntryType::Link => {
                    let target = files.content(&entry.link_name()?.unwrap_or_default());
                    let missing = || invalid(&path, "is a hard link to no earlier file");
                    Kind::File(target.ok_or_else(missing)?.clone())
                }
                _ => {
                    let size = entry.size();
                    if size > MAX_CONTEXT_BYTES - offset {
                        return Err(invalid(&path, "makes the context too large"));
                    }
                    allowance.set(size);
                    if io::copy(&mut entry, &mut writer)? < size {
                        return Err(invalid(&path, "is incomplete"));
                    }
                    let file = file.clone();
                    let content = Content::Stored { file, offset, size };
                    offset += size;
                    Kind::File(content)
                }
            };
            allowance.set(MAX_HEADER_BYTES);
            for ancestor in path.ancestors().filter(|it| it.parent().is_some()) {
                if files.0.contains_key(ancestor) {
                    break;
                }
                index_bytes += size_of::<(PathBuf, Entry)>() + ancestor.as_os_str().len();
                let directory = Entry::generated(Kind::Directory);
                files.0.insert(ancestor.to_owned(), directory);
                if index_bytes > MAX_INDEX_BYTES {
                    return Err(io::Error::other(
                        "it has too many files: exclude some with .dockerignore",
                    ));
                }
            }
            let entry = Entry {
                kind,
                permissions: header.mode().unwrap_or(0),
                modified_at: header.mtime().unwrap_or(0),
            };
            files.0.insert(path, entry);
        }
        writer.flush()?;
        files.check_parents()?;
        Ok(files)
    }

    fn check_parents(&self) -> io::Result<()> {
        for path in self.0.keys() {
            let parent = path.parent().and_then(|it| self.0.get(it));
            if parent.is_some_and(|it| !matches!(it.kind, Kind::Directory)) {
                return Err(invalid(path, "is not in a directory"));
            }
        }
        Ok(())
    }

    /// Returns the content of a regular file.
    pub(super) fn content(&self, path: &Path) -> Option<&Content> {
        match &self.0.get(&relative(path).ok()?)?.kind {
            Kind::File(content) => Some(content),
            _ => None,
        }
    }

    pub(super) fn directory_modes(&self) -> impl Iterator<Item = (&Path, u32)> {
        let entries = self.0.iter();
        let directories = entries.filter(|(_, entry)| matches!(entry.kind, Kind::Directory));
        directories.map(|(path, entry)| (path.as_path(), entry.permissions & 0o7777))
    }

    /// Adds a file at the top.
    pub(super) fn add(&mut self, name: &str, content: Vec<u8>) {
        let kind = Kind::File(Content::Generated(content.into()));
        self.0.insert(name.into(), Entry::generated(kind));
    }

    /// Removes a directory, and returns it as a tree of its own.
    pub(super) fn split_off(&mut self, directory: &Path) -> io::Result<Self> {
        let Some(Kind::Directory) = self.0.remove(directory).map(|it| it.kind) else {
            return Err(invalid(directory, "is not a directory of the archive"));
        };
        let mut inside = Self::default();
        self.0.retain(|path, entry| {
            let Ok(path) = path.strip_prefix(directory) else {
                return true;
            };
            inside.0.insert(path.to_owned(), entry.clone());
            false
        });
        Ok(inside)
    }
}

fn relative(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|it| it == Component::ParentDir) {
        return Err(invalid(path, "is outside the context"));
    }
    let names = path.components();
    Ok(names
        .filter(|it| matches!(it, Component::Normal(_)))
        .collect())
}

fn invalid(path: &Path, problem: &str) -> io::Error {
    io::Error::other(format!("{} {problem}", path.display()))
}

/// A reader that fails when it has used up an allowance.
struct Metered<'a> {
    reader: &'a mut dyn Read,
    allowance: &'a Cell<u64>,
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        let left = self.allowance.get().checked_sub(length as u64);
        let left = left.ok_or_else(|| io::Error::other("a header of the archive is too long"))?;
        self.allowance.set(left);
        Ok(length)
    }
}
