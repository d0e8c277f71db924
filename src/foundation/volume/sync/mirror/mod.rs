//! Incremental copies between two trees on one host.
//!
//! A file's content is shared by `reflink` where the file system allows it, and otherwise copied by
//! `blocks`. An entry that is already equal is not touched, so it keeps its stamp.

mod blocks;
mod history;
mod logs;
mod reflink;
mod round;
mod watch;

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, mem, thread};

use self::history::History;
use self::logs::Logs;
use self::round::Pass;
use self::watch::Watch;
use super::extents::Extent;
use super::index::{Blocks, Hashing};
use super::open_files;
use super::settle::{SETTLE_TIME, tracks_changes};
use crate::entry::Time;
use crate::error::{Context as _, Error, Result};
use crate::inode::{Inode, Stamp};
use crate::path::TreePath;
use crate::selection::Selection;
use crate::walk::{Visit, data_bytes, walk_selection};

pub(super) use history::Version;
pub use reflink::{has_reflinks, shares_blocks};

const LIVE_ROUNDS_MAX: usize = 6;
/// A live round that costs less than copying this many bytes is the last one.
const SMALL_ROUND_COST: u64 = 32 << 20;
/// A transfer that has missed more finished copies than this reads the changed files in full.
const VERSIONS_KEPT: usize = 5;
/// Change times lag behind the clock by less than this.
const CLOCK_TICK: Duration = Duration::from_millis(20);

/// A callback that is called between small steps of a copy, and cancels it by returning an error.
type Proceed<'a> = &'a mut dyn FnMut() -> io::Result<()>;

/// Makes the directory `to` equal to `from`, which must not change meanwhile. It does not flush
/// `to`.
pub fn mirror(from: &Path, to: &Path) -> Result<()> {
    let seed = RandomState::new().hash_one(from);
    Mirror::new(seed).finish(from, to, &mut || Ok(()))
}

/// Like [`mirror`], and then flushes `to`. `proceed` cancels the copy by returning an error.
pub fn copy_durably(from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<()> {
    let seed = RandomState::new().hash_one(from);
    Mirror::new(seed).finish(from, to, proceed)?;
    super::flush_tree(to)
}

/// What earlier copies have shown about two trees. It is only a cache: a new `Mirror` continues
/// from whatever is on disk, also after a copy that failed.
#[derive(Debug)]
pub struct Mirror {
    seed: u64,
    /// Chosen in the first round.
    method: Option<Method>,
    records: BTreeMap<TreePath, Record>,
    rounds: u64,
    /// The last rounds that finished a copy, oldest first.
    finished: [u64; VERSIONS_KEPT],
    /// The number of entries that the last round found.
    visited: usize,
    /// When the last round began, if it visited only what the watch had selected.
    partial_round_at: Option<Time>,
    watch: Weak<Watch>,
    logs: Logs,
}

#[derive(Debug, Clone, Copy)]
pub struct MirrorOptions {
    /// Whether the copy stays while the source is in use, so that it should not share write-ahead logs.
    pub is_lasting: bool,
    /// A tree with this many entries is watched, so that [`Mirror::finish`] need not walk it.
    pub watched_entries_min: usize,
}

impl Default for MirrorOptions {
    fn default() -> Self {
        Self {
            is_lasting: false,
            watched_entries_min: 4096,
        }
    }
}

/// Keeps the source of a mirror watched, from [`Mirror::prepare`] to [`Mirror::verify`]. Once it is
/// dropped, [`Mirror::finish`] walks the whole tree.
#[derive(Debug)]
pub struct Preparation {
    watch: Option<Arc<Watch>>,
}

impl Drop for Preparation {
    fn drop(&mut self) {
        // The watch's thread may keep it alive for a moment.
        if let Some(watch) = &self.watch {
            watch.stop();
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct Method {
    hashing: Hashing,
    has_reflinks: bool,
}

/// An entry of the source and its copy, when they were last made equal.
#[derive(Debug)]
struct Record {
    source: Stamp,
    target: Stamp,
    /// Whether every later change to the source is certain to change its stamp.
    is_settled: bool,
    is_directory: bool,
    /// Whether the source has other names.
    is_linked: bool,
    /// Whether the last round compared the extents, and did not rely on stamps.
    was_shared: bool,
    content: Content,
    /// Only the first name of a regular file has one.
    history: Option<History>,
    /// The last round that found the entry.
    round: u64,
}

/// What is known about the content of a regular file.
#[derive(Debug, Default)]
enum Content {
    #[default]
    Unknown,
    Blocks(Blocks),
    Extents {
        extents: Vec<Extent>,
        size: u64,
    },
}

impl Mirror {
    /// `seed` seeds the block hashes and must be random.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            method: None,
            records: BTreeMap::new(),
            rounds: 0,
            finished: [0; VERSIONS_KEPT],
            visited: 0,
            partial_round_at: None,
            watch: Weak::new(),
            logs: Logs::default(),
        }
    }

    /// Like [`mirror`], but skips the files that an earlier copy in either direction left equal. A
    /// write to `to` within a clock tick of the copy may go unnoticed by the next one.
    pub fn copy(&mut self, from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<()> {
        let result = self.run_round(from, to, Writers::Running, proceed);
        // Nothing asks for the history of such a copy.
        self.finished.fill(self.rounds);
        self.forget_extents();
        result.map(drop)
    }

    /// Copies a tree that may change meanwhile, in rounds, to leave little for [`Self::finish`].
    pub fn prepare(
        &mut self,
        from: &Path,
        to: &Path,
        options: MirrorOptions,
        proceed: Proceed<'_>,
    ) -> Result<Preparation> {
        self.forget_extents();
        self.watch = Weak::new();
        let root = Inode::root(from)?;
        let may_watch = tracks_changes(&root);
        let start_watch = |mirror: &mut Self| {
            let is_large = mirror.records.len() >= options.watched_entries_min;
            let watch = (may_watch && is_large).then(|| Watch::start(&root))??;
            mirror.watch = Arc::downgrade(&watch);
            Some(watch)
        };
        let mut preparation = Preparation {
            watch: start_watch(self),
        };
        let mut cost = self.run_round(from, to, Writers::Running, proceed)?;
        let has_other_logs = options.is_lasting
            && self.method.is_some_and(|method| method.has_reflinks)
            && self
                .logs
                .update(&self.records, &root, self.finished[VERSIONS_KEPT - 1]);
        if has_other_logs || preparation.watch.is_none() {
            // Either needs another round that visits everything.
            self.watch = Weak::new();
            preparation.watch = start_watch(self);
            if has_other_logs || preparation.watch.is_some() {
                cost = u64::MAX;
            }
        }
        self.converge(from, to, cost, proceed)?;
        if self.logs.are_unsettled(&self.records) {
            thread::sleep(SETTLE_TIME);
            self.converge(from, to, u64::MAX, proceed)?;
        }
        Ok(preparation)
    }

    /// Lets [`Self::finish`] rely on the watch, if there is one, and should be called just before.
    ///
    /// Writes through mappings and asynchronous writes cause no events. They need an open file, so
    /// the files that are open now or are opened later count as changed. The caller must be allowed
    /// to inspect the writers in `/proc`.
    pub fn catch_up(&mut self, from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<()> {
        let Some(watch) = self.watch.upgrade() else {
            return Ok(());
        };
        self.run_round(from, to, Writers::Running, proceed)?;
        watch.track_opens();
        let Ok(writable) = open_files::writable_inodes() else {
            self.watch = Weak::new();
            return Ok(());
        };
        self.select(&watch, |record| writable.contains(&record.source.inode));
        self.converge(from, to, u64::MAX, proceed)
    }

    /// Makes `to` equal to `from`, which must not change meanwhile. After [`Self::catch_up`], the copy
    /// counts only once [`Self::verify`] has succeeded.
    pub fn finish(&mut self, from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<()> {
        if !self
            .watch
            .upgrade()
            .is_some_and(|watch| watch.tracks_opens())
        {
            self.watch = Weak::new();
        }
        let result = self.run_round(from, to, Writers::Paused, proceed);
        self.finished.rotate_left(1);
        self.finished[VERSIONS_KEPT - 1] = self.rounds;
        // Otherwise `verify` does this, because it goes through all records.
        if self.partial_round_at.is_none() {
            self.forget_extents();
        }
        result.map(drop)
    }

    /// Fails with [`Error::Mismatch`] if an entry of `from` has changed since the last round read it.
    pub fn check_unchanged(&self, from: &Path, proceed: Proceed<'_>) -> Result<()> {
        let root = Inode::root(from)?;
        let selection = match self.watch.upgrade() {
            Some(watch) if self.partial_round_at.is_some() && watch.tracks_opens() => {
                watch.next_selection(&root)
            }
            _ => Selection::everything(),
        };
        let mut found = 0;
        walk_selection(
            &root,
            &selection,
            &mut |visit| match self.records.get(visit.path) {
                Some(record) if record.source == visit.inode.stamp() => {
                    found += usize::from(record.round == self.rounds);
                    proceed().map_err(Error::Stream)
                }
                _ => Err(changed(visit.path)),
            },
        )?;
        if found != self.visited {
            return Err(changed(&TreePath::default()));
        }
        Ok(())
    }

    /// Checks the entries that [`Self::finish`] skipped, while `from` may change again. Each must have
    /// its old stamp, or a later change that was reported. Otherwise this fails with
    /// [`Error::Mismatch`], and the copy must be repeated without [`Self::catch_up`].
    pub fn verify(
        &mut self,
        from: &Path,
        preparation: Preparation,
        proceed: Proceed<'_>,
    ) -> Result<()> {
        let (Some(finished_at), Some(watch)) = (self.partial_round_at, &preparation.watch) else {
            return Ok(());
        };
        self.forget_extents();
        // The directories above the current entry, as far as they still exist.
        let mut directories = vec![Inode::root(from)?];
        for (path, record) in &self.records {
            proceed().map_err(Error::Stream)?;
            let Some((depth, name)) = path.names().enumerate().last() else {
                continue;
            };
            directories.truncate(depth + 1);
            let Some(parent) = directories.get(depth) else {
                continue;
            };
            let stamp = parent.child_stamp(name).context("inspect", path)?;
            if record.round != self.rounds && stamp != Some(record.source) {
                let was_missed = stamp.is_some_and(|stamp| {
                    stamp.file_id() == record.source.file_id() && stamp.changed < finished_at
                });
                if was_missed || !watch.has_selected(path) {
                    return Err(changed(path));
                }
            }
            if record.is_directory {
                let child = parent.child(name).context("open", path)?;
                directories.extend(child.filter(|child| child.stat.is_dir()));
            }
        }
        Ok(())
    }

    pub(super) const fn version(&self) -> Version {
        Version {
            seed: self.seed,
            round: self.rounds,
        }
    }

    /// Returns the ranges in which a file of the copy may differ from an earlier version, if that is known.
    pub(super) fn writes_after(
        &self,
        version: Version,
        file: &Visit<'_>,
    ) -> Option<Vec<Range<u64>>> {
        let record = self.records.get(file.path)?;
        let is_current = version.seed == self.seed && record.target == file.inode.stamp();
        record
            .history
            .as_ref()
            .filter(|_| is_current)?
            .writes_after(version.round)
    }

    /// Returns the previous path, the path and the stamp of each file of the copy that was ever renamed.
    pub(super) fn renamed_files(&self) -> impl Iterator<Item = (&TreePath, &TreePath, Stamp)> {
        self.records.iter().filter_map(|(path, record)| {
            Some((
                record.history.as_ref()?.renamed_from.as_ref()?,
                path,
                record.target,
            ))
        })
    }

    /// Returns the files that the last round has left with the same blocks, with the stamps of the source
    /// and the copy.
    pub(super) fn shared_files(&self) -> impl Iterator<Item = (&TreePath, Stamp, Stamp)> {
        self.records
            .iter()
            .filter(|(_, record)| record.was_shared && record.round == self.rounds)
            .map(|(path, record)| (path, record.source, record.target))
    }

    /// Runs live rounds until one is small or no longer shrinks. `cost` is that of the previous one.
    fn converge(
        &mut self,
        from: &Path,
        to: &Path,
        mut cost: u64,
        proceed: Proceed<'_>,
    ) -> Result<()> {
        for _ in 1..LIVE_ROUNDS_MAX {
            if cost < SMALL_ROUND_COST {
                break;
            }
            let previous = mem::replace(
                &mut cost,
                self.run_round(from, to, Writers::Running, proceed)?,
            );
            if cost > previous / 4 * 3 {
                break;
            }
        }
        Ok(())
    }

    /// Returns the round's cost.
    fn run_round(
        &mut self,
        from: &Path,
        to: &Path,
        writers: Writers,
        proceed: Proceed<'_>,
    ) -> Result<u64> {
        // A failed round has used up its events, so it ends the watch.
        let watch = mem::take(&mut self.watch).upgrade();
        self.partial_round_at = None;
        let began = Time::ago(CLOCK_TICK);
        let source = Inode::root(from)?;
        let method = match self.method {
            Some(method) => method,
            None => {
                let bytes = data_bytes(&source, &mut || proceed().map_err(Error::Stream))?;
                *self.method.insert(Method {
                    hashing: Hashing::new(self.seed, bytes, 0),
                    has_reflinks: has_reflinks(to),
                })
            }
        };
        let selection = watch
            .as_ref()
            .map_or_else(Selection::everything, |watch| watch.next_selection(&source));
        let mut pass = Pass {
            source: &source,
            target: &Inode::root(to)?,
            method,
            selection: &selection,
            watch: watch.as_deref(),
            is_live: matches!(writers, Writers::Running),
        };
        let mut outcome = pass.run(self, proceed)?;
        let with_links;
        if let Some(watch) = &watch {
            // A new hard link causes no event for the file's old name.
            let linked = &outcome.newly_linked;
            if !linked.is_empty()
                && self.select(watch, |record| {
                    !record.is_linked && linked.contains(&record.source.inode)
                })
                && !pass.is_live
            {
                with_links = watch.next_selection(&source);
                pass.selection = &with_links;
                outcome = pass.run(self, proceed)?;
            }
            self.watch = Arc::downgrade(watch);
        }
        self.visited = outcome.visited;
        self.partial_round_at = (!pass.selection.is_recursive).then_some(began);
        Ok(outcome.cost)
    }

    /// Makes the next round visit the entries that match, and returns whether there are any.
    fn select(&self, watch: &Watch, matches: impl Fn(&Record) -> bool) -> bool {
        let mut has_any = false;
        for (path, _) in self.records.iter().filter(|(_, record)| matches(record)) {
            watch.select(path);
            has_any = true;
        }
        has_any
    }

    /// A file system may relocate extents without changing a stamp, so they are not kept for long.
    fn forget_extents(&mut self) {
        for record in self.records.values_mut() {
            if matches!(record.content, Content::Extents { .. }) {
                record.content = Content::Unknown;
            }
        }
    }
}

#[derive(Clone, Copy)]
enum Writers {
    Running,
    Paused,
}

fn changed(path: &TreePath) -> Error {
    Error::Mismatch(format!("{path} changed during the copy"))
}

impl Record {
    /// Returns how many bytes later rounds have written to the copy, if that is known.
    fn written_after(&self, round: u64) -> Option<u64> {
        let writes = self.history.as_ref()?.writes_after(round)?;
        Some(writes.iter().map(|range| range.end - range.start).sum())
    }

    /// Whether these two files are certain to be equal.
    fn proves_equal(&self, source: Stamp, target: Stamp) -> bool {
        let is_same = self.source == source && self.target == target;
        let is_reversed = self.source == target && self.target == source;
        self.is_settled && (is_same || is_reversed)
    }

    /// Returns the recorded content of the file with this stamp.
    fn into_content_of(self, stamp: Stamp) -> Content {
        match self.content {
            content if self.target == stamp => content,
            content @ Content::Blocks(_) if self.is_settled && self.source == stamp => content,
            _ => Content::Unknown,
        }
    }
}

impl Content {
    const fn is_copied(&self) -> bool {
        matches!(self, Self::Blocks(_))
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Unknown => 0,
            Self::Blocks(blocks) => size_of_val(blocks.as_slice()),
            Self::Extents { extents, .. } => size_of_val(extents.as_slice()),
        }
    }
}
