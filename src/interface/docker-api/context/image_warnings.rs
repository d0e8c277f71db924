//! Warnings from resolving an image tag, kept for the service create or update that follows.
//!
//! Docker's client reads only the digest and the platforms from the response of `/distribution`,
//! but it prints the warnings of a create or an update.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarmr_spec::{Digest, image};

/// How long warnings are kept. The service write follows immediately, unless the client has given
/// up.
const LIFETIME: Duration = Duration::from_secs(30);
const ENTRIES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct PendingWarnings(Mutex<VecDeque<Entry>>);

#[derive(Debug)]
struct Entry {
    image: (String, Option<Digest>),
    warnings: Vec<String>,
    at: Instant,
}

impl PendingWarnings {
    /// Stores the warnings for `reference`, the image that the client will write into the spec.
    pub(crate) fn keep(&self, reference: &str, warnings: Vec<String>) {
        let image = key(reference);
        let mut entries = self.0.lock();
        if warnings.is_empty() {
            entries.retain(|entry| entry.image != image);
            return;
        }
        if entries.len() >= ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back(Entry {
            image,
            warnings,
            at: Instant::now(),
        });
    }

    /// Removes and returns the warnings of the latest tag resolution that resulted in this image.
    pub(crate) fn take(&self, reference: &str) -> Vec<String> {
        let image = key(reference);
        let mut entries = self.0.lock();
        entries.retain(|entry| entry.at.elapsed() < LIFETIME);
        let position = entries.iter().rposition(|entry| entry.image == image);
        let entry = position.and_then(|position| entries.remove(position));
        entry.map(|entry| entry.warnings).unwrap_or_default()
    }
}

/// Returns a canonical lookup key for an image, because clients normalize names in different ways.
fn key(reference: &str) -> (String, Option<Digest>) {
    (image::familiar(reference), image::digest(reference))
}
