//! Saves the assignment. Every node has the routes, ports and names of the whole cluster, so while only
//! those change, just the changes since the last complete copy are written.
//!
//! Releases that know only the complete copy find it current after a shutdown. After a crash, it still has
//! the node's own tasks.

use std::fs;
use std::sync::Arc;

use swarmr_state::assignment::{Assignment, ListChanges, SplitAssignment};
use swarmr_state::encoding::codec;

use super::{ASSIGNMENT, CHANGES, Store, VERSION};

/// A complete copy is written instead of changes that exceed its size divided by this.
const CHANGES_DIVISOR: usize = 16;

/// The complete copy that this process has written last.
#[derive(Debug)]
pub(super) struct CompleteCopy {
    assignment: SplitAssignment,
    bytes: usize,
    is_encrypted: bool,
}

impl Store {
    pub(super) fn read_assignment(&self) -> Option<Assignment> {
        let complete = SplitAssignment::from(self.read::<Assignment>(ASSIGNMENT)?);
        let changes = self.read::<ListChanges>(CHANGES);
        let changed = changes.and_then(|it| it.applied_to(&complete));
        Some(changed.unwrap_or_else(|| complete.into()))
    }

    /// Writes the assignment, and returns whether that is final. It is not if the routes' secrets
    /// had to be left out, because encryption is enabled only once the node has learned the
    /// cluster's format level.
    pub(super) fn write_assignment(&self, assignment: &Assignment) -> anyhow::Result<bool> {
        let mut persisted = without_payloads(assignment);
        let routing = &mut persisted.routing;
        let has_secrets = !routing.certificates.is_empty() || !routing.passwords.is_empty();
        let is_encrypted = self.encrypts();
        let withholds = has_secrets && !is_encrypted;
        if withholds {
            routing.certificates.clear();
            routing.passwords.clear();
        }
        let persisted = SplitAssignment::from(persisted);
        match self.encode_changes(&persisted, is_encrypted) {
            Some(changes) => self.write_encoded(CHANGES, Ok(changes))?,
            None => self.write_complete(persisted.into(), is_encrypted)?,
        }
        Ok(!withholds || self.vault.is_none())
    }

    /// Makes the next write a complete copy. Returns whether the one on disk is outdated.
    pub(super) fn end_changes(&self) -> bool {
        *self.complete.lock() = None;
        self.dir.join(CHANGES).exists()
    }

    fn encode_changes(&self, assignment: &SplitAssignment, is_encrypted: bool) -> Option<Vec<u8>> {
        let guard = self.complete.lock();
        let complete = guard
            .as_ref()
            .filter(|it| it.is_encrypted == is_encrypted)?;
        let changes = ListChanges::between(&complete.assignment, assignment)?;
        let encoded = codec::encode(&changes).ok()?;
        (encoded.len() <= complete.bytes / CHANGES_DIVISOR).then_some(encoded)
    }

    fn write_complete(&self, assignment: Assignment, is_encrypted: bool) -> anyhow::Result<()> {
        // A write that fails may have replaced the file nevertheless.
        *self.complete.lock() = None;
        let encoded = codec::encode(&assignment).map_err(std::io::Error::other);
        let bytes = encoded.as_ref().map_or(0, Vec::len);
        self.write_encoded(ASSIGNMENT, encoded)?;
        // If they remain, they are ignored, because they name another copy.
        let _ = fs::remove_file(self.dir.join(CHANGES));
        *self.complete.lock() = Some(CompleteCopy {
            assignment: assignment.into(),
            bytes,
            is_encrypted,
        });
        Ok(())
    }

    fn encrypts(&self) -> bool {
        let probe = VERSION.as_bytes();
        let sealed = self.vault.as_ref().map(|it| it.seal(ASSIGNMENT, probe));
        matches!(sealed, Some(Ok(sealed)) if sealed != probe)
    }
}

/// Strips secret and config payloads, tokens, and the credentials of registries and backup
/// destinations, which must never reach a worker's disk. The references stay, so that tasks know
/// what to wait for.
fn without_payloads(assignment: &Assignment) -> Assignment {
    let mut persisted = assignment.clone();
    for file in &mut persisted.files {
        file.data = None;
    }
    for login in &mut persisted.logins {
        login.auth = None;
    }
    persisted.protection.backups.clear();
    for pod in persisted
        .tasks
        .iter_mut()
        .filter_map(|task| task.pod.as_mut())
    {
        let pod = Arc::make_mut(pod);
        pod.token = None;
        pod.audience_tokens.clear();
    }
    persisted
}

#[cfg(test)]
mod tests {
    use swarmr_spec::ServiceId;
    use swarmr_state::assignment::{AssignedCertificate, NetworkService};

    use super::*;
    use crate::network::desired::tests::assignment;

    fn add_service(assignment: &mut Assignment, number: u128) {
        let services = &mut assignment.networks[0].services;
        services.push(Arc::new(NetworkService {
            service: ServiceId::from_bits(number),
            ..(*services[0]).clone()
        }));
        assignment.stamp.revision += 1;
    }

    /// Returns a store that has written an assignment with many services.
    fn saved() -> (tempfile::TempDir, Store, Assignment) {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(dir.path().to_owned(), None).unwrap();
        let mut assignment = assignment();
        (2..200).for_each(|number| add_service(&mut assignment, number));
        store.write_assignment(&assignment).unwrap();
        (dir, store, assignment)
    }

    fn complete_copy(store: &Store) -> Assignment {
        store.read(ASSIGNMENT).unwrap()
    }

    #[test]
    fn most_changes_of_other_services_leave_the_complete_copy_alone() {
        let (_dir, store, mut assignment) = saved();
        let mut rewritten = 0;
        for number in 200..230 {
            add_service(&mut assignment, number);
            assignment.networks[0].services.remove(1);
            store.write_assignment(&assignment).unwrap();
            assert_eq!(store.read_assignment().as_ref(), Some(&assignment));
            rewritten += usize::from(complete_copy(&store) == assignment);
        }
        assert!((1..=3).contains(&rewritten), "{rewritten}");
    }

    #[test]
    fn the_complete_copy_follows_own_tasks_and_a_shutdown() {
        let (_dir, store, mut assignment) = saved();
        assignment.tasks.pop();
        add_service(&mut assignment, 200);
        store.write_assignment(&assignment).unwrap();
        assert_eq!(complete_copy(&store), assignment);

        add_service(&mut assignment, 201);
        store.write_assignment(&assignment).unwrap();
        assert!(store.end_changes());
        store.write_assignment(&assignment).unwrap();
        assert_eq!(complete_copy(&store), assignment);
        assert!(!store.end_changes());
    }

    #[test]
    fn changes_of_an_earlier_copy_are_ignored() {
        let (_dir, store, mut assignment) = saved();
        add_service(&mut assignment, 200);
        store.write_assignment(&assignment).unwrap();
        add_service(&mut assignment, 201);
        store.write(ASSIGNMENT, &assignment).unwrap();
        assert_eq!(store.read_assignment(), Some(assignment));
    }

    #[test]
    fn a_removed_private_key_needs_a_complete_copy() {
        let mut certified = assignment();
        certified.routing.certificates.push(AssignedCertificate {
            host: "shop.test".to_owned(),
            pem: Default::default(),
        });
        let certified = SplitAssignment::from(certified);
        let plain = SplitAssignment::from(assignment());
        assert!(ListChanges::between(&plain, &certified).is_some());
        assert!(ListChanges::between(&certified, &plain).is_none());
    }
}
