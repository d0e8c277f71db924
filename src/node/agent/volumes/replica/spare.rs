//! Brings one volume's spare tree up to date: first from a local tree, and then from the source.
//! All calls block.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use swarmr_volume::sync::{Mirror, Target};
use swarmr_volume::{Error, Result, TreeSize};

use super::SCRUB_PERIOD;
use super::store::{SpareTree, read_checksums};
use crate::node::disk::Disk;
use crate::volumes::blocking::Waiter;

/// The most space that replicas leave free for the node's own tasks. On a small disk it is a quarter
/// of the space below which the disk counts as low.
const RESERVE_BYTES_MAX: u64 = 256 << 20;
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// What is kept in memory between the rounds of one volume.
#[derive(Debug)]
pub(super) struct Spare {
    mirror: Mirror,
    /// The index of the spare tree, and that of the newest generation, which becomes the next spare.
    /// An index that meets another tree is rebuilt.
    targets: [Target; 2],
    /// Whether the tree was mirrored since the last generation. Mirroring it again would undo what a
    /// failed round has received.
    is_seeded: bool,
}

#[derive(Debug)]
pub(super) struct Received {
    /// The file content that arrived.
    pub(super) bytes: u64,
    /// The size of the whole tree.
    pub(super) size: TreeSize,
    pub(super) checksums: Option<Vec<u8>>,
}

impl Default for Spare {
    fn default() -> Self {
        Self {
            mirror: Mirror::new(rand::random()),
            targets: Default::default(),
            is_seeded: false,
        }
    }
}

impl Spare {
    /// Mirrors the newest generation into the tree. Without one, an empty tree starts from
    /// `outdated_copy`.
    pub(super) fn seed(
        &mut self,
        tree: &SpareTree,
        outdated_copy: Option<&Path>,
        waiter: &Waiter,
    ) -> Result<()> {
        let is_empty = swarmr_volume::is_empty(&tree.path)?;
        let base = tree.base.as_deref().or(outdated_copy.filter(|_| is_empty));
        let Some(base) = base.filter(|_| is_empty || !self.is_seeded) else {
            return Ok(());
        };
        copy_locally(&mut self.mirror, base, &tree.path, waiter)?;
        let [spare, newest] = &mut self.targets;
        spare.inherit_hashes(newest, &self.mirror);
        self.is_seeded = true;
        Ok(())
    }

    /// Runs one round. On success the tree is verified and flushed.
    pub(super) fn receive(
        &mut self,
        tree: &SpareTree,
        stream: impl Read + Write,
        waiter: &Waiter,
    ) -> Result<Received> {
        let mut guard = WriteGuard::new(&tree.path, waiter);
        let target = &mut self.targets[0];
        target.expect_changes();
        target.scrub(SCRUB_PERIOD);
        let summary = target.receive(&tree.path, stream, &mut |_| guard.check())?;
        Ok(Received {
            bytes: summary.bytes,
            size: target.size(),
            checksums: target.checksums(),
        })
    }

    /// Takes the place of a round: makes the tree equal to the newest generation, and flushes it.
    pub(super) fn keep_previous(&mut self, tree: &SpareTree, waiter: &Waiter) -> Result<Received> {
        let base = tree.base.as_deref();
        let base = base.ok_or_else(|| Error::Stream(ErrorKind::NotFound.into()))?;
        let mut guard = WriteGuard::new(&tree.path, waiter);
        self.mirror.copy(base, &tree.path, &mut || guard.check())?;
        let root = File::open(&tree.path).map_err(Error::Stream)?;
        rustix::fs::syncfs(root).map_err(|error| Error::Stream(error.into()))?;
        Ok(Received {
            bytes: 0,
            size: swarmr_volume::tree_size(&tree.path)?,
            checksums: read_checksums(base).map_err(Error::Stream)?,
        })
    }

    /// Notes that the tree has become the newest generation.
    pub(super) fn committed(&mut self) {
        self.targets.swap(0, 1);
        self.is_seeded = false;
    }
}

/// Makes `to` resemble `from`, so that a round has less to send. It fails only if it is cancelled or
/// lacks space: the round repairs any other defect, including one of `from`.
pub(in crate::volumes) fn copy_locally(
    mirror: &mut Mirror,
    from: &Path,
    to: &Path,
    waiter: &Waiter,
) -> Result<()> {
    let mut guard = WriteGuard::new(to, waiter);
    let mut copy = || {
        if swarmr_volume::is_empty(to)? && !swarmr_volume::has_reflinks(to) {
            let size = swarmr_volume::disk_usage(from, &mut || waiter.check())?;
            check_space(to, size).map_err(Error::Stream)?;
        }
        mirror.copy(from, to, &mut || guard.check())
    };
    match copy() {
        Err(error) if !matches!(error, Error::Stream(_)) && !is_out_of_space(&error) => {
            tracing::warn!(%error, from = %from.display(), "cannot start from a local copy");
            Ok(())
        }
        copied => copied,
    }
}

pub(super) fn is_out_of_space(error: &Error) -> bool {
    match error {
        Error::File { reason, .. } | Error::Stream(reason) => matches!(
            reason.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded
        ),
        _ => false,
    }
}

/// Ends the writing of a tree when it is cancelled, or before it fills the disk.
struct WriteGuard<'a> {
    tree: &'a Path,
    waiter: &'a Waiter,
    next_space_check: Instant,
}

impl<'a> WriteGuard<'a> {
    fn new(tree: &'a Path, waiter: &'a Waiter) -> Self {
        Self {
            tree,
            waiter,
            next_space_check: Instant::now(),
        }
    }

    fn check(&mut self) -> io::Result<()> {
        self.waiter.check()?;
        if Instant::now() < self.next_space_check {
            return Ok(());
        }
        self.next_space_check = Instant::now() + SPACE_CHECK_INTERVAL;
        check_space(self.tree, 0)
    }
}

fn check_space(tree: &Path, size: u64) -> io::Result<()> {
    crate::volumes::space::make_room(tree, size.saturating_add(RESERVE_BYTES_MAX));
    let Some(Disk { bytes, .. }) = Disk::of(tree) else {
        return Ok(());
    };
    let needed = size.saturating_add((bytes.threshold / 4).min(RESERVE_BYTES_MAX));
    if bytes.free >= needed {
        return Ok(());
    }
    let message = format!(
        "not enough disk space: the replica needs {} MiB, and {} MiB are free; free some space in the \
         engine's data directory",
        needed.div_ceil(1 << 20),
        bytes.free >> 20
    );
    Err(io::Error::new(ErrorKind::StorageFull, message))
}
