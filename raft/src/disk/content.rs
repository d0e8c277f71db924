//! The content of one simulated file: the bytes that processes read, the durable bytes, and the
//! unsynced changes between them.

use std::sync::Arc;

use bytes::Bytes;

use super::volume::{Damage, Fate, Unsynced};

/// The unit that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Content {
    now: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
    /// Unsynced changes, oldest first.
    pending: Vec<Change>,
}

/// A change that reaches the disk atomically. The file's length is persisted independently of its
/// data.
#[derive(Clone, Debug, Hash)]
enum Change {
    Length(u64),
    /// A write within a single sector.
    Bytes {
        offset: u64,
        bytes: Bytes,
    },
}

impl Content {
    /// Returns the content that processes read.
    pub(super) fn now(&self) -> &Arc<Vec<u8>> {
        &self.now
    }

    pub(super) fn length(&self) -> u64 {
        self.now.len() as u64
    }

    pub(super) fn set_length(&mut self, bytes: u64) {
        if bytes != self.length() {
            self.change(Change::Length(bytes));
        }
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) {
        let mut rest = Bytes::copy_from_slice(bytes);
        let end = offset + bytes.len() as u64;
        if !rest.is_empty() && end > self.length() {
            self.change(Change::Length(end));
        }
        let mut offset = offset;
        while !rest.is_empty() {
            let sector_remaining = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
            let bytes = rest.split_to(sector_remaining.min(rest.len()));
            let next = offset + bytes.len() as u64;
            self.change(Change::Bytes { offset, bytes });
            offset = next;
        }
    }

    fn change(&mut self, change: Change) {
        change.apply(Arc::make_mut(&mut self.now));
        self.pending.push(change);
    }

    pub(super) fn sync(&mut self) {
        let durable = Arc::make_mut(&mut self.durable);
        for change in self.pending.drain(..) {
            change.apply(durable);
        }
    }

    /// Simulates a failed sync. Every second change reaches the disk. The rest never will, but
    /// remain readable from the cache.
    pub(super) fn sync_half(&mut self) {
        let durable = Arc::make_mut(&mut self.durable);
        for change in self.pending.drain(..).step_by(2) {
            change.apply(durable);
        }
    }

    pub(super) fn drop_cache(&mut self) {
        let mut now = (*self.durable).clone();
        for change in &self.pending {
            change.apply(&mut now);
        }
        self.now = Arc::new(now);
    }

    pub(super) fn unsynced(&self) -> impl Iterator<Item = Unsynced> {
        self.pending.iter().map(|change| match change {
            Change::Length(_) => Unsynced::Length,
            Change::Bytes { bytes, .. } => Unsynced::Sector { bytes: bytes.len() },
        })
    }

    /// Returns the content after a power cut. `outcomes` specifies which unsynced changes reached the
    /// disk.
    pub(super) fn cut(&self, outcomes: &mut impl Iterator<Item = Fate>) -> Self {
        let mut found = self.durable.clone();
        let mut end = None;
        for (change, outcome) in self.pending.iter().zip(outcomes) {
            match (change, outcome) {
                (_, Fate::Lost) | (Change::Length(_), Fate::Torn(_)) => {}
                (change, Fate::Kept) => change.apply(Arc::make_mut(&mut found)),
                (Change::Bytes { offset, bytes }, Fate::Torn(length)) => {
                    let bytes = bytes.slice(..length.min(bytes.len()));
                    end = Some(offset + bytes.len() as u64);
                    let offset = *offset;
                    Change::Bytes { offset, bytes }.apply(Arc::make_mut(&mut found));
                }
            }
        }
        if let Some(end) = end {
            // A torn write cannot truncate data that was already durable.
            let length = self.durable.len().max(end as usize);
            Arc::make_mut(&mut found).truncate(length);
        }
        Self {
            now: found.clone(),
            durable: found,
            pending: Vec::new(),
        }
    }

    /// Corrupts the durable bytes and returns whether they changed.
    pub(super) fn damage(&mut self, damage: Damage) -> bool {
        let before = self.durable.clone();
        let bytes = Arc::make_mut(&mut self.durable);
        match damage {
            Damage::Flip { offset, bit } => {
                if let Some(byte) = bytes.get_mut(offset as usize) {
                    *byte ^= 1 << (bit % 8);
                }
            }
            Damage::Zeros { offset, length } => {
                let from = (offset as usize).min(bytes.len());
                let to = from.saturating_add(length as usize).min(bytes.len());
                bytes[from..to].fill(0);
            }
            Damage::End { offset } => bytes.truncate(offset as usize),
        }
        let is_changed = before != self.durable;
        self.drop_cache();
        is_changed
    }
}

impl Change {
    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Self::Length(bytes) => to.resize(*bytes as usize, 0),
            Self::Bytes { offset, bytes } => {
                let from = *offset as usize;
                let end = from + bytes.len();
                if end > to.len() {
                    to.resize(end, 0);
                }
                to[from..end].copy_from_slice(bytes);
            }
        }
    }
}
