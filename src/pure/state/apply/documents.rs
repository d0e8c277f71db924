//! Writes documents together with the native operations that they imply.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::Timestamp;
use swarmr_spec::kubernetes::claim_volume;

use super::{Applied, not_found};
use crate::State;
use crate::command::{DocumentChange, DocumentWrite, Op, Reply};
use crate::objects::account_token::ACCOUNTS;
use crate::objects::document::{
    CLAIMS, Document, DocumentContent, DocumentKey, PERSISTENT_VOLUMES,
};
use crate::objects::meta::Meta;
use crate::objects::rejected::{Kind, Rejected};

impl State {
    pub(super) fn write_documents(
        &mut self,
        index: u64,
        at: Timestamp,
        write: DocumentWrite,
    ) -> Applied {
        self.check_unchanged_documents(&write)?;
        self.check_document_changes(&write.changes)?;
        let added = write
            .changes
            .iter()
            .filter(|it| it.version.is_none() && it.content.is_some());
        let namespaces = added.map(|it| &it.key.namespace);
        let mut missing = namespaces.filter(|it| !it.is_empty() && self.namespace(it).is_none());
        // An effect may create the namespace.
        let creates = |name: &str| {
            let mut effects = write.effects.iter();
            effects.any(|it| matches!(it, Op::WriteNamespace { spec, .. } if spec.name == name))
        };
        if let Some(name) = missing.find(|name| !creates(name)) {
            return Err(not_found(Kind::Namespace, name));
        }
        // Only effects can fail from here on.
        let before = (!write.effects.is_empty()).then(|| self.clone());
        for change in write.changes {
            self.change_document(index, at, change.key, change.content);
        }
        if let Some(before) = before {
            let mut effects = write.effects.into_iter();
            let applied = effects.try_for_each(|effect| self.apply_effect(index, at, effect));
            if let Err(rejected) = applied.and_then(|()| self.check_selector_routes(&before)) {
                *self = before;
                return Err(rejected);
            }
        }
        Ok(Reply::Written { version: index })
    }

    fn check_unchanged_documents(&self, write: &DocumentWrite) -> Result<(), Rejected> {
        for change in &write.changes {
            if self.document(&change.key).map(|it| it.meta.version) != change.version
                || self.abandons_local_volume(change, write.seen)
            {
                return Err(Rejected::DocumentChanged {
                    name: change.key.to_string(),
                });
            }
        }
        for effect in &write.effects {
            // This replaces all of a pod's own labels and annotations, and names no version.
            if let Op::SetTaskMetadata { task, .. } = effect
                && self
                    .task(*task)
                    .is_some_and(|it| it.meta.version > write.seen)
            {
                return Err(Rejected::DocumentChanged {
                    name: format!("task {task}"),
                });
            }
        }
        let mut guards = write.guards.iter();
        match guards.find(|it| self.documents.written(&it.resource, &it.namespace) > write.seen) {
            Some(guard) => Err(Rejected::DocumentChanged {
                name: format!("one of the {}", guard.resource),
            }),
            None => Ok(()),
        }
    }

    /// Returns whether a change gives a PersistentVolume to a claim whose local volume a pod got after
    /// log index `seen`.
    fn abandons_local_volume(&self, change: &DocumentChange, seen: u64) -> bool {
        let DocumentChange { key, content, .. } = change;
        if key.resource != CLAIMS || content.as_ref().is_none_or(|it| it.storage.is_none()) {
            return false;
        }
        let volume = claim_volume(&key.namespace, &key.name);
        self.local_claim(&volume).is_some()
            && self
                .volume(&volume)
                .is_some_and(|it| it.meta.version > seen)
    }

    /// Checks that keys and UIDs stay unique, and that the documents stay within their total size.
    fn check_document_changes(&self, changes: &[DocumentChange]) -> Result<(), Rejected> {
        let mut keys = BTreeSet::new();
        let mut uids = BTreeSet::new();
        let mut added = 0;
        let mut freed = 0;
        for DocumentChange { key, content, .. } in changes {
            let uid = content
                .as_ref()
                .map(|it| it.uid.as_str())
                .filter(|it| !it.is_empty());
            let is_taken = uid.is_some_and(|uid| {
                !uids.insert(uid) || self.document_by_uid(uid).is_some_and(|it| it.key != *key)
            });
            if !keys.insert(key) || is_taken {
                return Err(Rejected::Invalid {
                    field: key.to_string(),
                    problem: "another document has the same name or UID".to_owned(),
                });
            }
            added += content.as_ref().map_or(0, DocumentContent::size);
            freed += self.document(key).map_or(0, |it| it.content.size());
        }
        // Marking a document for deletion makes it larger, and must stay possible.
        let is_cleanup = changes
            .iter()
            .all(|it| it.version.is_some() && it.content.as_ref().is_none_or(|it| it.deleting));
        if added > freed
            && !is_cleanup
            && self.documents.bytes() + added - freed > Document::TOTAL_BYTES_MAX
        {
            return Err(Rejected::Conflict {
                problem: format!(
                    "the cluster's Kubernetes objects would exceed {} MiB in total; delete some, such as old Helm releases",
                    Document::TOTAL_BYTES_MAX >> 20
                ),
            });
        }
        Ok(())
    }

    /// Stores or removes a document, and marks what depends on it.
    pub(super) fn change_document(
        &mut self,
        index: u64,
        at: Timestamp,
        key: DocumentKey,
        content: Option<DocumentContent>,
    ) {
        if self.document_users.has(&key) || key.is_token_key() || key.resource == ACCOUNTS {
            self.touched.mark_all_assignments(index);
        }
        if key.resource == CLAIMS || key.resource == PERSISTENT_VOLUMES {
            self.touch_waiting(index);
            self.touched.mark_all_assignments(index);
        }
        let Some(content) = content else {
            self.documents.remove(&key, index);
            if key.resource == CLAIMS {
                self.forget_unlisted_copies(index, at, &claim_volume(&key.namespace, &key.name));
            }
            return self.route_document_written(index, &key);
        };
        let previous = self
            .document(&key)
            .filter(|it| it.content.uid == content.uid);
        let mut meta = previous.map_or(Meta::new(index, at), |it| it.meta);
        meta.write(index, at);
        let document = Arc::new(Document { key, meta, content });
        self.documents.insert(document.clone());
        self.route_document_written(index, &document.key);
    }

    fn apply_effect(&mut self, index: u64, at: Timestamp, effect: Op) -> Result<(), Rejected> {
        if !is_effect(&effect) {
            return Err(Rejected::Invalid {
                field: "effect".to_owned(),
                problem: "a write of documents cannot include this operation".to_owned(),
            });
        }
        match self.execute(index, at, effect) {
            // The client did not choose this version, so the proposer computes the effect again.
            Reply::Rejected(Rejected::Stale { kind, name, .. }) => Err(Rejected::DocumentChanged {
                name: format!("{kind} {name}"),
            }),
            Reply::Rejected(rejected) => Err(rejected),
            _ => Ok(()),
        }
    }
}

const fn is_effect(op: &Op) -> bool {
    matches!(
        op,
        Op::CreateService { .. }
            | Op::UpdateService { .. }
            | Op::RemoveService { .. }
            | Op::RunJob { .. }
            | Op::SteerService { .. }
            | Op::CreateNetwork { .. }
            | Op::UpdateNode { .. }
            | Op::RemoveNode { .. }
            | Op::ChangeVolume { .. }
            | Op::WriteNamespace { .. }
            | Op::RemoveNamespace { .. }
            | Op::WriteSelectorService { .. }
            | Op::RemoveSelectorService { .. }
            | Op::WriteNetworkPolicy { .. }
            | Op::RemoveNetworkPolicy { .. }
            | Op::DeleteTask { .. }
            | Op::SetTaskMetadata { .. }
    )
}
