//! Collects the paths that inotify reports while a snapshot is taken.

use std::collections::HashMap;
use std::mem::{self, MaybeUninit};
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, thread};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;

use crate::budget::Budget;
use crate::inode::Inode;
use crate::path::TreePath;
use crate::selection::Selection;
use crate::walk::Visit;

/// The kernel queues 16,384 events by default.
const READ_INTERVAL: Duration = Duration::from_millis(10);
/// A reader that has not emptied the queue after this many events cannot keep up.
const EVENTS_PER_READ_MAX: usize = 1 << 20;
const BUFFER_BYTES: usize = 16 << 10;

/// The number of directories that this process watches.
static WATCHED: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug)]
pub(super) struct Watch(Mutex<State>);

#[derive(Debug)]
struct State {
    inotify: OwnedFd,
    /// The device and inode number of the root.
    root: (u64, u64),
    /// Half of the user's limit, which other programs share.
    watched_max: usize,
    /// The path of each watch descriptor. That of a renamed directory is stale until it is visited
    /// again, but its new path is selected recursively until then.
    directories: HashMap<i32, TreePath>,
    selection: Selection,
    budget: Budget,
    tracks_opens: bool,
    /// Whether an event may have been missed.
    is_broken: bool,
}

impl Watch {
    /// Returns `None` if inotify is unavailable. The first round must visit everything.
    pub(super) fn start(root: &Inode) -> Option<Arc<Self>> {
        let limit = fs::read_to_string("/proc/sys/fs/inotify/max_user_watches").ok()?;
        let watch = Arc::new(Self(Mutex::new(State {
            inotify: inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?,
            root: root.stamp().file_id(),
            watched_max: limit.trim().parse::<usize>().ok()? / 2,
            directories: HashMap::new(),
            selection: Selection::everything(),
            budget: Budget::default(),
            tracks_opens: false,
            is_broken: false,
        })));
        let weak = Arc::downgrade(&watch);
        let reader = thread::Builder::new().spawn(move || {
            while weak.upgrade().is_some_and(|watch| !watch.read().is_broken) {
                thread::sleep(READ_INTERVAL);
            }
        });
        reader.ok().map(|_| watch)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the state after all events so far.
    fn read(&self) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        state.is_broken = state.is_broken || state.read_events().is_none();
        state
    }

    /// Must be called for every entry of a round, and for a directory before it is listed.
    pub(super) fn observe(&self, visit: &Visit<'_>) {
        let mut state = self.lock();
        state.is_broken = state.is_broken || state.add_watch(visit).is_none();
    }

    pub(super) fn stop(&self) {
        self.lock().is_broken = true;
    }

    /// Makes the next round visit a path.
    pub(super) fn select(&self, path: &TreePath) {
        self.lock().selection.insert(path);
    }

    /// From now on, opening a file selects it, and what is selected stays so.
    pub(super) fn track_opens(&self) {
        self.read().tracks_opens = true;
    }

    pub(super) fn tracks_opens(&self) -> bool {
        self.lock().tracks_opens
    }

    /// Returns what a round that begins now must visit.
    pub(super) fn next_selection(&self, root: &Inode) -> Selection {
        let mut state = self.read();
        if state.is_broken || state.root != root.stamp().file_id() {
            Selection::everything()
        } else if state.tracks_opens {
            state.selection.clone()
        } else {
            mem::take(&mut state.selection)
        }
    }

    pub(super) fn has_selected(&self, path: &TreePath) -> bool {
        let is_selected = || self.read().selection.contains(path);
        // The kernel queues an event just after its change.
        is_selected() || {
            thread::sleep(READ_INTERVAL);
            is_selected()
        }
    }
}

impl State {
    fn add_watch(&mut self, visit: &Visit<'_>) -> Option<()> {
        // Another file system may be changed by other hosts.
        if visit.inode.stamp().device != self.root.0 {
            return None;
        }
        if !visit.inode.stat.is_dir() {
            return Some(());
        }
        let events = WatchFlags::ALL_EVENTS - WatchFlags::ACCESS - WatchFlags::CLOSE_NOWRITE;
        let descriptor = inotify::add_watch(&self.inotify, visit.inode.proc_path(), events).ok()?;
        // The directory may have changed since it was inspected.
        if visit.inode.duplicate().ok()?.stamp() != visit.inode.stamp() {
            self.selection.insert(visit.path);
        }
        let is_known = self
            .directories
            .insert(descriptor, visit.path.clone())
            .is_some();
        (is_known || WATCHED.fetch_add(1, Ordering::Relaxed) < self.watched_max).then_some(())
    }

    fn read_events(&mut self) -> Option<()> {
        let mut buffer = [MaybeUninit::uninit(); BUFFER_BYTES];
        let mut reader = inotify::Reader::new(&self.inotify, &mut buffer);
        for _ in 0..EVENTS_PER_READ_MAX {
            let event = match reader.next() {
                Err(Errno::AGAIN) => return Some(()),
                event => event.ok()?,
            };
            let flags = event.events();
            if flags.intersects(ReadFlags::QUEUE_OVERFLOW | ReadFlags::UNMOUNT) {
                return None;
            }
            let is_directory = flags.contains(ReadFlags::ISDIR);
            if flags.contains(ReadFlags::OPEN) && (is_directory || !self.tracks_opens) {
                continue;
            }
            let directory = self.directories.get(&event.wd())?;
            let path = match event.file_name() {
                Some(name) => directory.join(name.to_bytes()).ok()?,
                None => directory.clone(),
            };
            if !self.selection.contains(&path) {
                self.budget.add_entry(path.bytes()).ok()?;
            }
            let replacing =
                ReadFlags::CREATE | ReadFlags::DELETE | ReadFlags::MOVED_FROM | ReadFlags::MOVED_TO;
            self.selection.insert(&path).is_recursive |= flags.intersects(replacing);
        }
        None
    }
}

impl Drop for State {
    fn drop(&mut self) {
        WATCHED.fetch_sub(self.directories.len(), Ordering::Relaxed);
    }
}
