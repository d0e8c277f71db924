//! Writing a tree as a pax archive.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::path::Path;

use rustix::fs::OFlags;
use tar::{EntryType, Header};

use super::{BLOCK_BYTES, COPY_BYTES, EXTENTS_MAX, padding, pax};
use crate::chunks::{is_sparse, next_extent, read_padded};
use crate::entry::Kind;
use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::walk::{Visit, walk};

/// The largest values that a header's octal fields can hold: for user and group IDs, and for sizes
/// and times.
const ID_MAX: u32 = 0o777_7777;
const NUMBER_MAX: u64 = 0o777_7777_7777;

/// Writes the tree as an archive, omitting sockets. A file whose size changes meanwhile is
/// truncated or padded to the size that it had when the walk reached it. The end-of-archive marker
/// is written only on success.
pub fn write(root: &Path, output: impl Write) -> Result<()> {
    let mut archive = ArchiveWriter {
        output: BufWriter::with_capacity(COPY_BYTES, output),
        buffer: vec![0; COPY_BYTES],
    };
    walk(&Inode::root(root)?, &mut |visit| archive.append(&visit))?;
    archive.write(&[0; 2 * BLOCK_BYTES])?;
    archive.output.flush().map_err(Error::Stream)
}

struct ArchiveWriter<W: Write> {
    output: BufWriter<W>,
    buffer: Vec<u8>,
}

/// The content of a regular file.
struct Content {
    file: File,
    extents: Vec<Range<u64>>,
    /// The encoded list of extents that precedes the data of a sparse file, padded to whole blocks.
    /// Empty for other files.
    map: Vec<u8>,
}

impl<W: Write> ArchiveWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.output.write_all(bytes).map_err(Error::Stream)
    }

    fn pad(&mut self, length: u64) -> Result<()> {
        self.write(&[0; BLOCK_BYTES][..padding(length)])
    }

    fn append(&mut self, visit: &Visit<'_>) -> Result<()> {
        let mut entry = visit.inode.entry(visit.path)?;
        if let Some(first) = visit.link_to.filter(|_| entry.kind != Kind::Socket) {
            entry.kind = Kind::HardLink(first.clone());
            entry.metadata.xattrs.clear();
        }
        let mut name = visit.path.with_slashes();
        let mut records = Vec::new();
        let mut link = Vec::new();
        let mut device = 0;
        let mut content = None;
        let mut record = |key: &str, value: &[u8]| pax::append(&mut records, key.as_bytes(), value);
        let entry_type = match entry.kind {
            Kind::Socket => return Ok(()),
            Kind::Fifo => EntryType::Fifo,
            Kind::Directory => {
                name.push(b'/');
                EntryType::Directory
            }
            Kind::File { size } => {
                let opened = Content::open(visit, size)?;
                if !opened.map.is_empty() {
                    record("GNU.sparse.major", b"1");
                    record("GNU.sparse.minor", b"0");
                    record("GNU.sparse.name", &name);
                    record("GNU.sparse.realsize", size.to_string().as_bytes());
                    // Use a placeholder name, so that a reader without support for this format does
                    // not extract the sparse map as content of the real file.
                    name = placeholder(visit.path)?;
                }
                content = Some(opened);
                EntryType::Regular
            }
            Kind::Symlink(target) => {
                link = target;
                EntryType::Symlink
            }
            Kind::HardLink(first) => {
                link = first.with_slashes();
                EntryType::Link
            }
            Kind::CharacterDevice(number) => {
                device = number;
                EntryType::Char
            }
            Kind::BlockDevice(number) => {
                device = number;
                EntryType::Block
            }
        };
        let metadata = entry.metadata;
        let size = content.as_ref().map_or(0, Content::stored);
        let mut header = new_header(entry_type, &name, size);
        let is_sparse = content.as_ref().is_some_and(|it| !it.map.is_empty());
        if name.len() > header.as_old().name.len() && !is_sparse {
            record("path", &name);
        }
        if !fill(&mut header.as_old_mut().linkname, &link) {
            record("linkpath", &link);
        }
        if size > NUMBER_MAX {
            record("size", size.to_string().as_bytes());
        }
        for (key, id) in [("uid", metadata.uid), ("gid", metadata.gid)] {
            if id > ID_MAX {
                record(key, id.to_string().as_bytes());
            }
        }
        record("mtime", pax::format_time(metadata.modified).as_bytes());
        record("atime", pax::format_time(visit.inode.accessed()).as_bytes());
        for (name, value) in &metadata.xattrs {
            pax::append(&mut records, &pax::xattr_key(name), value);
        }
        header.set_mode(metadata.mode);
        header.set_uid(metadata.uid.min(ID_MAX).into());
        header.set_gid(metadata.gid.min(ID_MAX).into());
        header.set_mtime((metadata.modified.seconds.max(0) as u64).min(NUMBER_MAX));
        if let Some(ustar) = header.as_ustar_mut() {
            ustar.set_device_major(rustix::fs::major(device));
            ustar.set_device_minor(rustix::fs::minor(device));
        }
        let length = records.len() as u64;
        self.write_header(new_header(EntryType::XHeader, b"./PaxHeader", length))?;
        self.write(&records)?;
        self.pad(length)?;
        self.write_header(header)?;
        content.map_or(Ok(()), |content| self.write_content(visit.path, &content))
    }

    fn write_header(&mut self, mut header: Header) -> Result<()> {
        header.set_cksum();
        self.write(header.as_bytes())
    }

    fn write_content(&mut self, path: &TreePath, content: &Content) -> Result<()> {
        self.write(&content.map)?;
        for extent in &content.extents {
            for offset in extent.clone().step_by(COPY_BYTES) {
                let length = (extent.end - offset).min(COPY_BYTES as u64) as usize;
                let bytes = &mut self.buffer[..length];
                read_padded(&content.file, offset, bytes).context("read", path)?;
                self.output.write_all(bytes).map_err(Error::Stream)?;
            }
        }
        self.pad(content.stored())
    }
}

impl Content {
    fn open(visit: &Visit<'_>, size: u64) -> Result<Self> {
        let file = visit
            .inode
            .open(OFlags::RDONLY)
            .context("open", visit.path)?;
        let mut extents = Vec::<Range<u64>>::new();
        let mut map = Vec::new();
        if !is_sparse(&file, size) {
            extents.push(0..size);
            return Ok(Self { file, extents, map });
        }
        let mut from = 0;
        let block = BLOCK_BYTES as u64;
        while let Some(extent) = next_extent(&file, from, size).context("read", visit.path)? {
            // GNU tar reads each extent from the start of a block.
            from = if extents.len() + 2 < EXTENTS_MAX {
                extent.end.next_multiple_of(block).min(size)
            } else {
                size
            };
            extents.push(extent.start - extent.start % block..from);
        }
        // GNU tar takes the file's size from the last extent.
        extents.push(size..size);
        map.extend_from_slice(format!("{}\n", extents.len()).as_bytes());
        for Range { start, end } in &extents {
            map.extend_from_slice(format!("{start}\n{}\n", end - start).as_bytes());
        }
        map.resize(map.len().next_multiple_of(BLOCK_BYTES), 0);
        Ok(Self { file, extents, map })
    }

    fn stored(&self) -> u64 {
        let data = self.extents.iter().map(|extent| extent.end - extent.start);
        self.map.len() as u64 + data.sum::<u64>()
    }
}

fn placeholder(path: &TreePath) -> Result<Vec<u8>> {
    Ok([b"./GNUSparseFile.0/", path.split()?.1].concat())
}

fn new_header(entry_type: EntryType, name: &[u8], size: u64) -> Header {
    let mut header = Header::new_ustar();
    header.set_entry_type(entry_type);
    fill(&mut header.as_old_mut().name, name);
    header.set_size(if size > NUMBER_MAX { 0 } else { size });
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header
}

/// Copies as much of `text` into `field` as fits, and returns whether all of it did.
fn fill(field: &mut [u8], text: &[u8]) -> bool {
    let length = text.len().min(field.len());
    field[..length].copy_from_slice(&text[..length]);
    length == text.len()
}
