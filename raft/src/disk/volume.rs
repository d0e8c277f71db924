//! The content of a simulated disk as a plain value. Tests record a copy after each disk operation,
//! and simulate every possible outcome of a power cut on each copy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Open;
use super::content::Content;

pub(super) type FileId = u64;

/// Files and directories under absolute paths. `/` always exists.
#[derive(Clone, Debug, Default, Hash)]
pub struct Volume {
    files: BTreeMap<FileId, Content>,
    next_file: FileId,
    names: Names,
    /// The directory entries that are durable.
    durable_names: Names,
    /// Unsynced changes to directory entries, oldest first.
    pending: Vec<DirChange>,
}

type Names = BTreeMap<PathBuf, Node>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Node {
    Dir,
    File(FileId),
}

/// A change to the entries of one directory.
#[derive(Clone, Debug, Hash)]
enum DirChange {
    Create(PathBuf, Node),
    Rename(PathBuf, PathBuf, Node),
    Remove(PathBuf),
}

/// A change that a power cut may undo, independently of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced {
    /// A file or directory was created, renamed or removed.
    Name,
    /// A file's length changed. If the data is lost, the new range reads as zeros.
    Length,
    /// Bytes were written within a single sector.
    Sector { bytes: usize },
}

/// The outcome of an unsynced change in a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Lost,
    Kept,
    /// For a sector write: the file ends after this many of its bytes.
    Torn(usize),
}

/// Corruption of data that was synced earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    Flip {
        offset: u64,
        bit: u8,
    },
    Zeros {
        offset: u64,
        length: u64,
    },
    /// The file is truncated at `offset`.
    End {
        offset: u64,
    },
}

impl Volume {
    /// Returns all files as processes read them.
    pub fn files(&self) -> BTreeMap<PathBuf, Arc<Vec<u8>>> {
        let files = self.names.iter().filter_map(|(path, node)| match node {
            Node::Dir => None,
            Node::File(id) => Some((path.clone(), self.files[id].now().clone())),
        });
        files.collect()
    }

    /// Returns the unsynced changes, in the order in which [`cut`](Self::cut) takes their fates.
    pub fn unsynced(&self) -> Vec<Unsynced> {
        let names = self.pending.iter().map(|_| Unsynced::Name);
        let reachable = self.reachable();
        let files = reachable.iter().map(|id| &self.files[id]);
        names.chain(files.flat_map(Content::unsynced)).collect()
    }

    /// Returns the volume after a power cut. `outcomes` has the outcome of each unsynced change, and
    /// changes beyond its end are lost.
    pub fn cut(&self, outcomes: &[Fate]) -> Self {
        let mut outcomes = outcomes.iter().copied();
        let mut names = self.durable_names.clone();
        for (change, outcome) in self.pending.iter().zip(&mut outcomes) {
            if outcome == Fate::Kept {
                change.apply(&mut names);
            }
        }
        let mut found = Self {
            next_file: self.next_file,
            ..Self::default()
        };
        // Parents sort before their children.
        for (path, node) in names {
            if found.is_dir(parent(&path)) {
                found.names.insert(path, node);
            }
        }
        found.durable_names = found.names.clone();
        for id in self.reachable() {
            found.files.insert(id, self.files[&id].cut(&mut outcomes));
        }
        found.free_unlinked(&BTreeMap::new());
        found
    }

    /// Chooses a random outcome for each unsynced change. `below(n)` must return a random number
    /// less than `n`.
    pub fn draw(&self, mut below: impl FnMut(u64) -> u64) -> Vec<Fate> {
        let unsynced = self.unsynced();
        let choose = |_| [Fate::Lost, Fate::Kept][below(2) as usize];
        let mut outcomes: Vec<Fate> = unsynced.iter().map(choose).collect();
        if let (Some(Unsynced::Sector { bytes }), Some(last)) =
            (unsynced.last(), outcomes.last_mut())
            && below(4) == 0
        {
            *last = Fate::Torn(below(*bytes as u64) as usize);
        }
        outcomes
    }

    /// Corrupts a file's durable content and returns whether it changed.
    pub fn damage(&mut self, path: &Path, damage: Damage) -> bool {
        match self.names.get(path) {
            Some(Node::File(id)) => {
                let content = self.files.get_mut(id);
                content.is_some_and(|content| content.damage(damage))
            }
            _ => false,
        }
    }

    pub(super) fn content(&self, id: FileId) -> io::Result<&Content> {
        self.files.get(&id).ok_or_else(not_found)
    }

    pub(super) fn content_mut(&mut self, id: FileId) -> io::Result<&mut Content> {
        self.files.get_mut(&id).ok_or_else(not_found)
    }

    pub(super) fn exists(&self, path: &Path) -> bool {
        self.names.contains_key(path) || self.is_dir(path)
    }

    /// Looks up or creates the file at `path`, according to `mode`.
    pub(super) fn open(&mut self, path: &Path, mode: Open) -> io::Result<FileId> {
        match (self.names.get(path), mode) {
            (Some(Node::Dir), _) => Err(io::ErrorKind::IsADirectory.into()),
            (Some(Node::File(_)), Open::New) => Err(io::ErrorKind::AlreadyExists.into()),
            (Some(Node::File(id)), _) => {
                let id = *id;
                if mode == Open::Empty {
                    self.content_mut(id)?.set_length(0);
                }
                Ok(id)
            }
            (None, Open::Read | Open::Write) => Err(not_found()),
            (None, Open::New | Open::Empty | Open::Any) => {
                if !self.is_dir(parent(path)) {
                    return Err(not_found());
                }
                let id = self.next_file;
                self.next_file += 1;
                self.files.insert(id, Content::default());
                self.change(DirChange::Create(path.to_owned(), Node::File(id)));
                Ok(id)
            }
        }
    }

    pub(super) fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        if !self.is_dir(dir) {
            return Err(not_found());
        }
        let inside = self.names.keys().filter(|path| parent(path) == dir);
        Ok(inside.cloned().collect())
    }

    pub(super) fn make_dirs(&mut self, dir: &Path) -> io::Result<()> {
        if self.is_dir(dir) {
            return Ok(());
        }
        if self.names.contains_key(dir) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.make_dirs(parent(dir))?;
        self.change(DirChange::Create(dir.to_owned(), Node::Dir));
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let node = *self.names.get(from).ok_or_else(not_found)?;
        if parent(from) != parent(to) || node == Node::Dir {
            return Err(io::ErrorKind::Unsupported.into());
        }
        self.change(DirChange::Rename(from.to_owned(), to.to_owned(), node));
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &Path) -> io::Result<()> {
        match self.names.get(path) {
            Some(Node::File(_)) => {
                self.change(DirChange::Remove(path.to_owned()));
                Ok(())
            }
            Some(Node::Dir) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(not_found()),
        }
    }

    pub(super) fn sync_dir(&mut self, dir: &Path) -> io::Result<()> {
        if !self.is_dir(dir) {
            return Err(not_found());
        }
        for change in self.pending.extract_if(.., |change| change.dir() == dir) {
            change.apply(&mut self.durable_names);
        }
        Ok(())
    }

    /// Frees files that are unlinked and not open.
    pub(super) fn free_unlinked(&mut self, open: &BTreeMap<FileId, usize>) {
        let reachable = self.reachable();
        let is_used = |id: &FileId| reachable.contains(id) || open.contains_key(id);
        self.files.retain(|id, _| is_used(id));
    }

    fn change(&mut self, change: DirChange) {
        change.apply(&mut self.names);
        self.pending.push(change);
    }

    fn is_dir(&self, path: &Path) -> bool {
        path.parent().is_none() || self.names.get(path) == Some(&Node::Dir)
    }

    /// Returns the files that have a directory entry, or may have one again after a power cut.
    fn reachable(&self) -> BTreeSet<FileId> {
        let named = self.names.values().chain(self.durable_names.values());
        let created = self.pending.iter().filter_map(|change| match change {
            DirChange::Create(_, node) | DirChange::Rename(_, _, node) => Some(node),
            DirChange::Remove(_) => None,
        });
        let files = named.chain(created).filter_map(|node| match node {
            Node::Dir => None,
            Node::File(id) => Some(*id),
        });
        files.collect()
    }
}

impl DirChange {
    fn apply(&self, names: &mut Names) {
        match self {
            Self::Create(path, node) => {
                names.insert(path.clone(), *node);
            }
            Self::Rename(from, to, node) => {
                names.remove(from);
                names.insert(to.clone(), *node);
            }
            Self::Remove(path) => {
                names.remove(path);
            }
        }
    }

    fn dir(&self) -> &Path {
        match self {
            Self::Create(path, _) | Self::Rename(path, ..) | Self::Remove(path) => parent(path),
        }
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}
