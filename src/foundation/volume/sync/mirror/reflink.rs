//! Shares the ranges of a file whose addresses on the device differ from the copy's. Nothing is
//! read: a write to a shared block goes to a new address, so equal addresses mean equal content.
//!
//! Cloning the whole file instead would take ten times as long for each extent, and block its
//! writers meanwhile.

use std::fs::File;
use std::ops::Range;
use std::path::Path;

use rustix::fs::{FallocateFlags, IFlags, Mode, OFlags};
use rustix::io::Errno;

use super::Content;
use super::round::FileCopy;
use crate::error::{Context as _, Result};
use crate::sync::extents::{self, Extent};
use crate::sync::ranges::append;
use crate::sync::settle::{BTRFS, XFS};

const FILE_SYSTEMS: [u32; 2] = [XFS, BTRFS];
/// Maximum size of one step, during which the source's writers wait.
const STEP_BYTES: u64 = 4 << 20;
/// A multiple of every block size.
const ALIGNMENT: u64 = 64 << 10;

/// Whether a [`Mirror`](super::Mirror) shares blocks between the files on this directory's file
/// system, so that a copy takes almost no space.
pub fn has_reflinks(directory: &Path) -> bool {
    let probe = || {
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        let source = rustix::fs::open(directory, flags, Mode::RUSR)?;
        let target = rustix::fs::open(directory, flags, Mode::RUSR)?;
        rustix::fs::ioctl_ficlone(target, source)
    };
    let file_system = rustix::fs::statfs(directory);
    file_system.is_ok_and(|it| FILE_SYSTEMS.contains(&(it.f_type as u32))) && probe().is_ok()
}

/// Whether a copy of the tree `from` in the directory `to` would take almost no space.
pub fn shares_blocks(from: &Path, to: &Path) -> bool {
    let device = |path: &Path| rustix::fs::stat(path).map(|it| it.st_dev).ok();
    device(from) == device(to) && has_reflinks(to)
}

impl FileCopy<'_> {
    pub(super) fn share_extents(&mut self, known: Content, is_live: bool) -> Result<Content> {
        let path = self.path;
        let size = self.source.stat.len();
        let source = self.source.open(OFlags::RDONLY).context("open", path)?;
        if self.target.stat.len() == 0 && size > 0 {
            copy_no_cow_flag(&source, self.target.file());
        }
        self.resize()?;
        let present = self.present_extents(known)?;
        let wanted = extents::list(&source, 0..size).context("list the extents of", path)?;
        let difference = Difference::between(&wanted, &present, size);
        for hole in difference.holes {
            (self.proceed)()?;
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            rustix::fs::fallocate(self.target, flags, hole.start, hole.end - hole.start)
                .context("write", path)?;
            self.note_write(hole);
        }
        if !is_live {
            // The copy's new extents would only serve a later round, and the writers are waiting.
            for range in difference.changed {
                self.share(&source, range)?;
            }
            return Ok(Content::Unknown);
        }
        let mut extents = difference.equal;
        for range in difference.changed {
            self.share(&source, range.clone())?;
            // The source may have changed since it was listed.
            extents.extend(self.list_target(range)?);
        }
        extents.sort_by_key(|extent| extent.range.start);
        Ok(Content::Extents { extents, size })
    }

    /// Returns the extents of the resized copy.
    fn present_extents(&self, known: Content) -> Result<Vec<Extent>> {
        let size = self.source.stat.len();
        let Content::Extents {
            mut extents,
            size: previous_size,
        } = known
        else {
            return self.list_target(0..size);
        };
        if previous_size != size {
            let valid = previous_size.min(size) / ALIGNMENT * ALIGNMENT;
            extents.retain(|extent| extent.range.start < valid);
            if let Some(last) = extents.last_mut() {
                last.range.end = last.range.end.min(valid);
            }
            extents.extend(self.list_target(valid..size)?);
        }
        Ok(extents)
    }

    fn list_target(&self, range: Range<u64>) -> Result<Vec<Extent>> {
        extents::list(self.target.file(), range).context("list the extents of", self.path)
    }

    /// The kernel copies what it cannot share.
    fn share(&mut self, source: &File, range: Range<u64>) -> Result<()> {
        self.note_write(range.clone());
        let mut source_offset = range.start;
        let mut target_offset = range.start;
        while source_offset < range.end {
            (self.proceed)()?;
            let length = STEP_BYTES.min(range.end - source_offset) as usize;
            let shared = rustix::fs::copy_file_range(
                source,
                Some(&mut source_offset),
                self.target,
                Some(&mut target_offset),
                length,
            );
            match shared {
                // The source has shrunk.
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error).context("copy", self.path),
            }
        }
        Ok(())
    }
}

/// Btrfs shares blocks only between files that agree in `chattr +C`, which must be set while a file
/// is empty. After a failure the content is copied instead.
fn copy_no_cow_flag(source: &File, target: &File) {
    if let Ok(wanted) = rustix::fs::ioctl_getflags(source)
        && let Ok(mut flags) = rustix::fs::ioctl_getflags(target)
        && flags.contains(IFlags::NOCOW) != wanted.contains(IFlags::NOCOW)
    {
        flags.toggle(IFlags::NOCOW);
        let _ = rustix::fs::ioctl_setflags(target, flags);
    }
}

/// The ranges of a file, by what its copy needs.
#[derive(Default)]
struct Difference {
    equal: Vec<Extent>,
    changed: Vec<Range<u64>>,
    /// Holes in the source where the copy has content.
    holes: Vec<Range<u64>>,
}

/// What a file has from some offset up to `end`.
struct Segment {
    end: u64,
    is_hole: bool,
    address: Option<u64>,
}

impl Difference {
    fn between(mut source: &[Extent], mut target: &[Extent], size: u64) -> Self {
        let mut difference = Self::default();
        let mut offset = 0;
        while offset < size {
            let wanted = Segment::at(offset, &mut source);
            let present = Segment::at(offset, &mut target);
            let range = offset..wanted.end.min(present.end).min(size);
            offset = range.end;
            if wanted.is_hole {
                if !present.is_hole {
                    append(&mut difference.holes, range);
                }
            } else if wanted.address.is_some() && wanted.address == present.address {
                let address = wanted.address;
                difference.equal.push(Extent { range, address });
            } else {
                append(&mut difference.changed, range);
            }
        }
        difference
    }
}

impl Segment {
    /// Drops the extents that end before `offset`, and returns what begins there.
    fn at(offset: u64, extents: &mut &[Extent]) -> Self {
        while let [first, rest @ ..] = *extents
            && first.range.end <= offset
        {
            *extents = rest;
        }
        match extents.first() {
            Some(Extent { range, address }) if range.start <= offset => Self {
                end: range.end,
                is_hole: false,
                address: address.map(|address| address + (offset - range.start)),
            },
            next => Self {
                end: next.map_or(u64::MAX, |extent| extent.range.start),
                is_hole: true,
                address: None,
            },
        }
    }
}
