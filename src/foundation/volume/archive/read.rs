//! Reading the entries of a tar archive in the v7, ustar, GNU or pax format.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Range;

use tar::{GnuExtSparseHeader, GnuSparseHeader, Header};

use super::{BLOCK_BYTES, COPY_BYTES, EXTENTS_MAX, acl, padding, pax};
use crate::entry::{Entry, Kind, Metadata, Time, Xattrs};
use crate::error::{Error, Result};
use crate::path::TreePath;

/// Maximum total size of the extended headers of one entry.
const EXTENDED_BYTES_MAX: u64 = 16 << 20;
/// Maximum number of zero bytes accepted after the end-of-archive marker. tar pads an archive to
/// its record size, which is 10 KiB by default.
const TRAILER_BYTES_MAX: u64 = 16 << 20;
const COMPRESSIONS: [(&[u8], &str); 4] = [
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ", "xz"),
    (b"BZh", "bzip2"),
];
const ACLS: [(&[u8], &[u8]); 2] = [
    (b"SCHILY.acl.access", b"system.posix_acl_access"),
    (b"SCHILY.acl.default", b"system.posix_acl_default"),
];

pub(crate) struct Member {
    pub(crate) path: TreePath,
    pub(crate) entry: Entry,
    pub(crate) accessed: Time,
    /// The byte ranges of the file that the entry's data fills, in order.
    extents: Vec<Range<u64>>,
}

/// The values from extended headers, which override the fields of an entry's own header.
#[derive(Clone, Default)]
struct ExtendedHeaders {
    values: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Alternating offsets and lengths, from GNU tar's sparse formats 0.0 and 0.1.
    sparse_map: Vec<u64>,
    bytes: u64,
}

pub(crate) struct ArchiveReader<R> {
    input: R,
    position: u64,
    /// The values from pax global headers, which apply to all later entries.
    defaults: ExtendedHeaders,
    buffer: Vec<u8>,
}

impl<R: Read> ArchiveReader<R> {
    pub(crate) fn new(input: R) -> Self {
        Self {
            input,
            position: 0,
            defaults: ExtendedHeaders::default(),
            buffer: vec![0; COPY_BYTES],
        }
    }

    /// The next entry, or `None` at the end of a complete archive. Call [`Self::content`] after each.
    pub(crate) fn next_member(&mut self) -> Result<Option<Member>> {
        let mut extended = self.defaults.clone();
        let mut has_extended_header = false;
        loop {
            let Some(header) = self.header()? else {
                return if has_extended_header {
                    Err(self.malformed("an extended header has no entry"))
                } else {
                    self.trailer().map(|()| None)
                };
            };
            let flag = header.entry_type().as_byte();
            if !matches!(flag, b'x' | b'g' | b'L' | b'K' | b'V') {
                return self.member(&header, &extended).map(Some);
            }
            // A volume label has no size field.
            let size = match flag {
                b'V' => 0,
                _ => self.field(header.entry_size().ok())?,
            };
            extended.bytes = extended.bytes.saturating_add(size);
            if extended.bytes > EXTENDED_BYTES_MAX {
                return Err(self.malformed("an extended header is too large"));
            }
            let body = self.bytes(size)?;
            let name = || body.split(|byte| *byte == 0).next().unwrap_or(&[]).to_vec();
            match flag {
                b'L' => drop(extended.values.insert(b"path".to_vec(), name())),
                b'K' => drop(extended.values.insert(b"linkpath".to_vec(), name())),
                _ => self.field(extended.add(&body))?,
            }
            match flag {
                b'g' => self.defaults = extended.clone(),
                _ => has_extended_header |= flag != b'V',
            }
        }
    }

    /// Passes the entry's data to `write`, piece by piece, with its offset in the file.
    pub(crate) fn content(
        &mut self,
        member: &Member,
        write: &mut dyn FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut buffer = std::mem::take(&mut self.buffer);
        for extent in &member.extents {
            for offset in extent.clone().step_by(COPY_BYTES) {
                let bytes = &mut buffer[..(extent.end - offset).min(COPY_BYTES as u64) as usize];
                self.read(bytes)?;
                write(offset, bytes)?;
            }
        }
        self.buffer = buffer;
        self.skip_padding()
    }

    fn member(&mut self, header: &Header, extended: &ExtendedHeaders) -> Result<Member> {
        let named = extended.get("GNU.sparse.name").or(extended.get("path"));
        let name = named.map_or_else(|| header.path_bytes().into_owned(), <[u8]>::to_vec);
        let path = TreePath::parse(&name)?;
        let link = match extended.get("linkpath") {
            Some(link) => link.to_vec(),
            None => header.link_name_bytes().unwrap_or_default().into_owned(),
        };
        let stored = self.field(extended.number("size", header.entry_size().ok()))?;
        let device = || {
            let major = header.device_major().ok()??;
            let minor = header.device_minor().ok()??;
            Some(rustix::fs::makedev(major, minor))
        };
        let mut extents = Vec::new();
        let kind = match header.entry_type().as_byte() {
            b'0' if name.ends_with(b"/") && stored == 0 => Kind::Directory,
            b'0' | b'7' | b'S' => {
                let size;
                (size, extents) = self.layout(header, extended, stored)?;
                Kind::File { size }
            }
            b'1' => Kind::HardLink(TreePath::parse(&link)?),
            b'2' => Kind::Symlink(link),
            b'3' => Kind::CharacterDevice(self.field(device())?),
            b'4' => Kind::BlockDevice(self.field(device())?),
            b'5' => Kind::Directory,
            b'6' => Kind::Fifo,
            other => {
                return Err(Error::Invalid(format!(
                    "{path} has the tar entry type '{}', which cannot be restored; incremental and \
                     multi-volume archives are not supported",
                    other.escape_ascii()
                )));
            }
        };
        let modified = self.field(extended.time("mtime", header_time(header)))?;
        let id =
            |key, field: io::Result<u64>| u32::try_from(extended.number(key, field.ok())?).ok();
        let metadata = Metadata {
            mode: self.field(header.mode().ok())?,
            uid: self.field(id("uid", header.uid()))?,
            gid: self.field(id("gid", header.gid()))?,
            modified,
            xattrs: extended.xattrs(&path)?,
        };
        Ok(Member {
            path,
            entry: Entry { kind, metadata },
            accessed: self.field(extended.time("atime", Some(modified)))?,
            extents,
        })
    }

    /// Returns the size of a regular file, and the byte ranges of the file that its `stored` bytes
    /// in the archive fill.
    fn layout(
        &mut self,
        header: &Header,
        extended: &ExtendedHeaders,
        mut stored: u64,
    ) -> Result<(u64, Vec<Range<u64>>)> {
        let (size, map) = if header.entry_type().is_gnu_sparse() {
            self.old_sparse_map(header)?
        } else if let Some(major) = extended.get("GNU.sparse.major") {
            self.field((major == b"1").then_some(()))?;
            let start = self.position;
            let map = self.sparse_map()?;
            stored = self.field(stored.checked_sub(self.position - start))?;
            (
                self.field(extended.number("GNU.sparse.realsize", None))?,
                map,
            )
        } else if extended.get("GNU.sparse.size").is_some() {
            let size = self.field(extended.number("GNU.sparse.size", None))?;
            (size, extended.sparse_map.clone())
        } else {
            (stored, vec![0, stored])
        };
        let extents = extents(&map, size, stored);
        let extents = extents.ok_or_else(|| self.malformed("a sparse file has an invalid map"))?;
        Ok((size, extents))
    }

    /// Reads the sparse map of the old GNU format, which is stored in the header and in the blocks
    /// after it. Returns the file's size and the map.
    fn old_sparse_map(&mut self, header: &Header) -> Result<(u64, Vec<u64>)> {
        let add = |map: &mut Vec<u64>, entries: &[GnuSparseHeader]| {
            for entry in entries.iter().filter(|entry| !entry.is_empty()) {
                map.extend([entry.offset().ok()?, entry.length().ok()?]);
            }
            (map.len() <= 2 * EXTENTS_MAX).then_some(())
        };
        let gnu = self.field(header.as_gnu())?;
        let mut map = Vec::new();
        self.field(add(&mut map, &gnu.sparse))?;
        let mut is_extended = gnu.is_extended();
        while is_extended {
            let mut more = GnuExtSparseHeader::new();
            self.read(more.as_mut_bytes())?;
            self.field(add(&mut map, more.sparse()))?;
            is_extended = more.is_extended();
        }
        Ok((self.field(gnu.real_size().ok())?, map))
    }

    /// Reads the sparse map of format 1.0, which precedes the data: a count, then offsets and
    /// lengths, one number per line.
    fn sparse_map(&mut self) -> Result<Vec<u64>> {
        let count = self.line()?;
        self.field((count <= EXTENTS_MAX as u64).then_some(()))?;
        let map = (0..2 * count).map(|_| self.line()).collect::<Result<_>>()?;
        self.skip_padding()?;
        Ok(map)
    }

    fn line(&mut self) -> Result<u64> {
        let mut digits = Vec::new();
        while digits.len() <= 20 {
            let mut byte = [0];
            self.read(&mut byte)?;
            match byte {
                [b'\n'] => return self.field(pax::number(&digits)),
                [digit] => digits.push(digit),
            }
        }
        self.field(None)
    }

    /// Reads and validates the next header. Returns `None` for a block of zeros, which starts the
    /// end-of-archive marker.
    fn header(&mut self) -> Result<Option<Header>> {
        let mut header = Header::new_old();
        let is_first = self.position == 0;
        header.as_mut_bytes().fill(0);
        let read = self.read(header.as_mut_bytes());
        let bytes = header.as_bytes();
        let sum = bytes[..148].iter().chain(&[b' '; 8]).chain(&bytes[156..]);
        let is_valid = header.cksum().ok() == Some(sum.map(|byte| u32::from(*byte)).sum());
        let compression = COMPRESSIONS.iter().find(|it| bytes.starts_with(it.0));
        if let Some((_, name)) = compression.filter(|_| is_first && !is_valid) {
            return Err(Error::Invalid(format!(
                "the archive is compressed; pipe it through {name} -dc"
            )));
        }
        read?;
        match (is_valid, is_first) {
            (true, _) => Ok(Some(header)),
            _ if *bytes == [0; BLOCK_BYTES] => Ok(None),
            (false, true) => Err(Error::Invalid("the input is not a tar archive".to_owned())),
            (false, false) => Err(self.malformed("a header has a wrong checksum")),
        }
    }

    /// Checks that only zeros follow the first empty block. Anything else is a damaged header or a
    /// second archive, whose files would be lost silently.
    fn trailer(&mut self) -> Result<()> {
        let mut rest = self.bytes(BLOCK_BYTES as u64)?;
        let read = (&mut self.input)
            .take(TRAILER_BYTES_MAX)
            .read_to_end(&mut rest);
        let read = read.map_err(Error::Stream)? as u64;
        if read < TRAILER_BYTES_MAX && rest.iter().all(|byte| *byte == 0) {
            Ok(())
        } else {
            Err(self.malformed("data follows the end-of-archive marker"))
        }
    }

    fn bytes(&mut self, length: u64) -> Result<Vec<u8>> {
        let mut bytes = vec![0; length as usize];
        self.read(&mut bytes)?;
        self.skip_padding()?;
        Ok(bytes)
    }

    fn skip_padding(&mut self) -> Result<()> {
        self.read(&mut [0; BLOCK_BYTES][..padding(self.position)])
    }

    fn read(&mut self, bytes: &mut [u8]) -> Result<()> {
        match self.input.read_exact(bytes) {
            Ok(()) => {
                self.position += bytes.len() as u64;
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(Error::Invalid(
                "the archive is truncated: it has no end-of-archive marker".to_owned(),
            )),
            Err(error) => Err(Error::Stream(error)),
        }
    }

    fn field<T>(&self, value: Option<T>) -> Result<T> {
        value.ok_or_else(|| self.malformed("a header has an invalid field"))
    }

    fn malformed(&self, what: &str) -> Error {
        Error::Invalid(format!(
            "the archive is damaged before byte {}: {what}",
            self.position
        ))
    }
}

/// Returns a header's modification time. The GNU format writes a time before 1970 in two's
/// complement. The `tar` crate returns its low bytes as an unsigned number, so the cast restores
/// the sign.
fn header_time(header: &Header) -> Option<Time> {
    Some(Time {
        seconds: header.mtime().ok()? as i64,
        nanos: 0,
    })
}

/// Converts a sparse map to byte ranges. Returns `None` unless the ranges are in order, fit in the
/// file, and add up to `stored` bytes.
fn extents(map: &[u64], size: u64, mut stored: u64) -> Option<Vec<Range<u64>>> {
    let mut extents = Vec::new();
    let mut end = 0;
    for pair in map.chunks(2) {
        let [offset, length] = *pair else {
            return None;
        };
        if offset < end {
            return None;
        }
        end = offset.checked_add(length)?;
        stored = stored.checked_sub(length)?;
        extents.push(offset..end);
    }
    (end <= size && stored == 0).then_some(extents)
}

impl ExtendedHeaders {
    fn add(&mut self, header: &[u8]) -> Option<()> {
        for (key, value) in pax::parse(header)? {
            match key {
                b"GNU.sparse.offset" | b"GNU.sparse.numbytes" | b"GNU.sparse.map" => {
                    for number in value.split(|byte| *byte == b',') {
                        self.sparse_map.push(pax::number(number)?);
                    }
                }
                _ => drop(self.values.insert(key.to_vec(), value.to_vec())),
            }
        }
        Some(())
    }

    fn get(&self, key: &str) -> Option<&[u8]> {
        let value = self.values.get(key.as_bytes())?;
        (!value.is_empty()).then_some(value)
    }

    fn number(&self, key: &str, field: Option<u64>) -> Option<u64> {
        self.get(key).map_or(field, pax::number)
    }

    fn time(&self, key: &str, field: Option<Time>) -> Option<Time> {
        self.get(key).map_or(field, pax::parse_time)
    }

    fn xattrs(&self, path: &TreePath) -> Result<Xattrs> {
        let named = self.values.iter();
        let mut xattrs: Xattrs = named
            .filter_map(|(key, value)| Some((pax::xattr_name(key)?, value.clone())))
            .collect();
        for (key, name) in ACLS {
            if let Some(text) = self.values.get(key).filter(|text| !text.is_empty())
                && !xattrs.contains_key(name)
            {
                let acl = acl::to_xattr(text).ok_or_else(|| {
                    Error::Invalid(format!(
                        "the ACL of {path} does not use numeric IDs; create the archive with tar --xattrs"
                    ))
                })?;
                xattrs.insert(name.to_vec(), acl);
            }
        }
        Ok(xattrs)
    }
}
