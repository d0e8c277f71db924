//! Claims on volumes, which keep operations that would damage each other's data apart.

use super::Conflict;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A transfer, a restore or a removal. It excludes others, and backups.
    Write,
    Backup,
    /// Keeps tasks from starting on the volume. It excludes no other claim.
    HoldTasks,
}

/// The current claims, each with its volume's name.
#[derive(Debug, Clone, Default)]
pub(super) struct Claims(Arc<Mutex<Vec<(String, Purpose)>>>);

/// A claim, which ends when it is dropped.
#[derive(Debug)]
pub(super) struct Claim {
    claims: Claims,
    entry: (String, Purpose),
}

impl Claims {
    pub(super) fn claim(&self, name: &str, purpose: Purpose) -> Result<Claim, Conflict> {
        let mut entries = self.0.lock();
        for (_, existing) in entries.iter().filter(|(volume, _)| volume == name) {
            match (existing, purpose) {
                (Purpose::Write, Purpose::Write | Purpose::Backup) => {
                    return Err(Conflict::BeingWritten(name.to_owned()));
                }
                (Purpose::Backup, Purpose::Write) => {
                    return Err(Conflict::BeingRead(name.to_owned()));
                }
                _ => {}
            }
        }
        let entry = (name.to_owned(), purpose);
        entries.push(entry.clone());
        Ok(Claim {
            claims: self.clone(),
            entry,
        })
    }

    pub(super) fn holds_tasks(&self, name: &str) -> bool {
        self.0
            .lock()
            .iter()
            .any(|(volume, purpose)| volume == name && *purpose == Purpose::HoldTasks)
    }

    /// Returns the claimed volumes, each with a description of its user.
    pub(super) fn users(&self) -> BTreeMap<String, String> {
        let user = |(volume, _): &(String, Purpose)| {
            (volume.clone(), "a backup, restore or move".to_owned())
        };
        self.0.lock().iter().map(user).collect()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut entries = self.claims.0.lock();
        if let Some(position) = entries.iter().position(|entry| *entry == self.entry) {
            entries.swap_remove(position);
        }
    }
}
