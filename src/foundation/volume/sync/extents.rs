//! Where a file's content is on its device, as the `FIEMAP` ioctl reports it.

use std::fs::File;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::{io, thread};

use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

const FS_IOC_FIEMAP: Opcode = opcode::read_write::<Header>(b'f', 11);
/// Makes the kernel write the file's dirty pages first.
const FLAG_SYNC: u32 = 0x1;
const EXTENT_LAST: u32 = 0x1;
const EXTENT_UNWRITTEN: u32 = 0x800;
const EXTENT_MERGED: u32 = 0x1000;
const EXTENT_SHARED: u32 = 0x2000;
const EXTENTS_PER_CALL: usize = 256;
/// Limits the memory for one range, to about 500 MiB.
const EXTENTS_MAX: usize = 16 << 20;
/// Listing takes a few microseconds for each extent, and a database can have one for each page. A
/// file that is larger than this is therefore listed in equal parts by several threads.
const PART_BYTES: u64 = 64 << 20;
const PART_ALIGNMENT: u64 = 1 << 20;
const THREADS_MAX: usize = 4;

/// Consecutive bytes of a file that are not a hole.
#[derive(Debug, Clone)]
pub(super) struct Extent {
    pub(super) range: Range<u64>,
    /// The address of the first byte on the device. `None` if the content has no plain address, for
    /// example because it is compressed.
    pub(super) address: Option<u64>,
}

/// The kernel's `struct fiemap`.
#[repr(C)]
#[derive(Default)]
struct Header {
    start: u64,
    length: u64,
    flags: u32,
    mapped: u32,
    capacity: u32,
    reserved: u32,
}

/// The kernel's `struct fiemap_extent`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct RawExtent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved_wide: [u64; 2],
    flags: u32,
    reserved: [u32; 3],
}

#[repr(C)]
struct Request {
    header: Header,
    extents: [RawExtent; EXTENTS_PER_CALL],
}

/// Writes the file's dirty pages to disk, and returns its extents within `range`, in order.
pub(super) fn list(file: &File, range: Range<u64>) -> io::Result<Vec<Extent>> {
    let length = range.end.saturating_sub(range.start);
    if length <= PART_BYTES {
        return list_part(file, range);
    }
    let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let part_bytes = length
        .div_ceil(cores.min(THREADS_MAX) as u64)
        .next_multiple_of(PART_ALIGNMENT);
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for number in 0..length.div_ceil(part_bytes) {
            let start = range.start + number * part_bytes;
            let part = start..range.end.min(start.saturating_add(part_bytes));
            threads
                .push(thread::Builder::new().spawn_scoped(scope, move || list_part(file, part))?);
        }
        let mut extents = Vec::new();
        for thread in threads {
            let part = thread.join();
            extents.extend(part.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(extents)
    })
}

/// Writes the file's dirty pages. Unlike `fdatasync`, it flushes neither the journal nor the disk's cache.
pub(super) fn write_back(file: &File) -> io::Result<()> {
    list_part(file, 0..1).map(drop)
}

fn list_part(file: &File, range: Range<u64>) -> io::Result<Vec<Extent>> {
    let mut request = Request {
        header: Header::default(),
        extents: [RawExtent::default(); EXTENTS_PER_CALL],
    };
    let mut extents = Vec::new();
    let mut position = range.start;
    while position < range.end {
        request.header = Header {
            start: position,
            length: range.end - position,
            flags: if position == range.start {
                FLAG_SYNC
            } else {
                0
            },
            ..Header::default()
        };
        let found = fiemap(file, &mut request)?;
        for raw in found {
            let start = raw.logical.max(position);
            let end = raw.logical.saturating_add(raw.length).min(range.end);
            let is_plain = raw.flags & !(EXTENT_LAST | EXTENT_MERGED | EXTENT_SHARED) == 0;
            // Preallocated space reads as zeros, like a hole.
            if start < end && raw.flags & EXTENT_UNWRITTEN == 0 {
                extents.push(Extent {
                    range: start..end,
                    address: is_plain.then(|| raw.physical + (start - raw.logical)),
                });
            }
            position = position.max(end);
        }
        if found.len() < EXTENTS_PER_CALL {
            break;
        }
        if position == request.header.start || extents.len() > EXTENTS_MAX {
            return Err(io::Error::other("the file has too many extents"));
        }
    }
    Ok(extents)
}

#[expect(unsafe_code, reason = "no dependency has a safe form of this ioctl")]
fn fiemap<'a>(file: &File, request: &'a mut Request) -> io::Result<&'a [RawExtent]> {
    request.header.capacity = EXTENTS_PER_CALL as u32;
    // SAFETY: the kernel reads the header, and writes it and at most `capacity` extents after it.
    // `Request` has that layout and size, and any bytes are valid for its fields.
    unsafe { ioctl(file, Updater::<FS_IOC_FIEMAP, Request>::new(&mut *request)) }?;
    Ok(&request.extents[..EXTENTS_PER_CALL.min(request.header.mapped as usize)])
}
