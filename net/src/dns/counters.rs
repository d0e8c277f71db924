//! Counters of DNS queries by result.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use serde::{Deserialize, Serialize};

use super::Answer;

/// Query counts since the resolver started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answered {
    /// Answered with records from the table.
    pub found: u64,
    /// The name exists but has no records of the requested type.
    pub empty: u64,
    pub not_found: u64,
    /// Refused because the client is on none of the overlays.
    pub refused: u64,
    /// Relayed to upstream servers.
    pub forwarded: u64,
}

#[derive(Debug, Default)]
pub(super) struct QueryCounters {
    found: AtomicU64,
    empty: AtomicU64,
    not_found: AtomicU64,
    refused: AtomicU64,
    forwarded: AtomicU64,
}

impl QueryCounters {
    pub(super) fn record(&self, answer: Answer<'_>) {
        let counter = match answer {
            Answer::V4(_)
            | Answer::V6(_)
            | Answer::Pointer(_)
            | Answer::Served(_)
            | Answer::Alias(_) => &self.found,
            Answer::Empty => &self.empty,
            Answer::NotFound | Answer::NotInZone => &self.not_found,
            Answer::Refused => &self.refused,
            Answer::Forward => &self.forwarded,
        };
        counter.fetch_add(1, Relaxed);
    }

    pub(super) fn read(&self) -> Answered {
        Answered {
            found: self.found.load(Relaxed),
            empty: self.empty.load(Relaxed),
            not_found: self.not_found.load(Relaxed),
            refused: self.refused.load(Relaxed),
            forwarded: self.forwarded.load(Relaxed),
        }
    }
}
