//! Claims on volumes, which keep operations that would damage each other's data apart.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::lock;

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
    pub(super) fn claim(&self, name: &str, purpose: Purpose) -> Result<Claim, String> {
        let mut entries = lock(&self.0);
        for (_, existing) in entries.iter().filter(|(volume, _)| volume == name) {
            match (existing, purpose) {
                (Purpose::Write, Purpose::Write | Purpose::Backup) => {
                    return Err(format!(
                        "a restore or an earlier transfer is still writing to volume {name}"
                    ));
                }
                (Purpose::Backup, Purpose::Write) => {
                    return Err(format!(
                        "a backup is reading volume {name}; wait until it has finished"
                    ));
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
        lock(&self.0)
            .iter()
            .any(|(volume, purpose)| volume == name && *purpose == Purpose::HoldTasks)
    }

    /// Returns the claimed volumes, each with a description of its user.
    pub(super) fn users(&self) -> BTreeMap<String, String> {
        let user = |(volume, _): &(String, Purpose)| {
            (volume.clone(), "a backup, restore or move".to_owned())
        };
        lock(&self.0).iter().map(user).collect()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut entries = lock(&self.claims.0);
        if let Some(position) = entries.iter().position(|entry| *entry == self.entry) {
            entries.swap_remove(position);
        }
    }
}
