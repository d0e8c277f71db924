//! Records of recent client operations and their outcomes. They deduplicate retries and form the
//! tail of the audit log.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};
use swarmr_spec::{Digest, OperationId, Timestamp};

use super::record::{Link, Record};
use super::subject::Subject;
use crate::command::Reply;
use crate::command::origin::{Access, Origin, Refusal};
use crate::objects::rejected::Rejected;

/// The most recent audit records.
#[derive(Debug, Clone, Default)]
pub struct AuditLog {
    /// Oldest first.
    entries: Vector<Arc<Entry>>,
    /// Maps each operation's ID to the number of its record.
    numbers: OrdMap<OperationId, u64>,
    /// The position in the hash chain that precedes the oldest entry.
    base: Link,
    /// The latest time of a record that has been evicted.
    forgotten: Option<Timestamp>,
}

/// A record with its hash in the chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub record: Record,
    /// The record as it is written to disk.
    pub json: Box<str>,
    pub hash: Digest,
    /// The request's digest, as in [`Origin`]. It is not part of the audit log, because the request
    /// may contain a secret.
    digest: u64,
}

/// The snapshot format. Hashes are recomputed on load.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Stored {
    base: Link,
    forgotten: Option<Timestamp>,
    records: Vec<(Record, u64)>,
}

impl AuditLog {
    /// Number of records kept in the state. Managers write all records to disk.
    pub const LENGTH: usize = 2_048;

    /// Returns the entries, oldest first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Arc<Entry>> {
        self.entries.iter()
    }

    /// Returns the entries after record `number`.
    pub fn after(&self, number: u64) -> impl Iterator<Item = &Arc<Entry>> {
        let known = number.saturating_sub(self.base.number);
        let known = usize::try_from(known).unwrap_or(usize::MAX);
        self.entries.iter().skip(known)
    }

    pub fn find(&self, operation: OperationId) -> Option<&Arc<Entry>> {
        self.entry(*self.numbers.get(&operation)?)
    }

    /// Returns the time of the newest evicted record. Operations up to that time may no longer have
    /// a record here.
    pub const fn forgotten(&self) -> Option<Timestamp> {
        self.forgotten
    }

    /// Returns the head of the chain.
    pub fn head(&self) -> Link {
        let last = self.entries.last();
        last.map_or(self.base, |entry| entry.link())
    }

    /// Returns a record's position in the hash chain, or `None` if the record has been evicted.
    pub fn link(&self, number: u64) -> Option<Link> {
        if number == self.base.number {
            Some(self.base)
        } else {
            self.entry(number).map(|entry| entry.link())
        }
    }

    fn entry(&self, number: u64) -> Option<&Arc<Entry>> {
        let index = number.checked_sub(self.base.number)?.checked_sub(1)?;
        self.entries.get(usize::try_from(index).ok()?)
    }

    /// Returns the reply to a retry of an operation, or `None` if the operation is new.
    pub fn answered(&self, origin: &Origin, subject: &Subject) -> Option<Reply> {
        let operation = origin.operation;
        let entry = self.find(operation)?;
        let record = &entry.record;
        Some(match &record.refused {
            _ if !entry.is_of(origin.digest) => Reply::Rejected(Rejected::KeyInUse { operation }),
            Some(refused) => Reply::Rejected(refused.clone()),
            // A manager that proposes the operation again uses the same object ID. A client's retry
            // has generated a new ID, which names no object and must not be returned to the client.
            None if record.object != subject.id => {
                Reply::Rejected(Rejected::DoneBefore { operation })
            }
            None => match record.version {
                Some(version) => Reply::Written { version },
                None => Reply::Done,
            },
        })
    }

    pub fn add(&mut self, at: Timestamp, origin: Origin, subject: Subject, reply: &Reply) {
        let (version, refused) = match reply {
            Reply::Written { version } => (Some(*version), None),
            Reply::Rejected(refused) => (None, Some(refused.clone())),
            Reply::Done | Reply::Planned { .. } => (None, None),
        };
        let digest = origin.digest;
        let record = Record {
            number: self.head().number.saturating_add(1),
            at,
            operation: origin.operation,
            by: origin.by,
            from: origin.from,
            manager: origin.manager,
            action: subject.action,
            object: subject.id,
            name: subject.name,
            version,
            refused,
        };
        self.push(record, digest);
    }

    pub(crate) fn add_refusal(&mut self, at: Timestamp, refusal: Refusal) {
        // The refusal is already recorded: this is a retry after a lost reply.
        if self.numbers.contains_key(&refusal.origin.operation) {
            return;
        }
        let subject = Subject {
            action: refusal.request.into(),
            id: String::new(),
            name: String::new(),
        };
        let why = refusal.why;
        let reply = Reply::Rejected(Rejected::Denied { why });
        self.add(at, refusal.origin, subject, &reply);
    }

    pub(crate) fn add_access(&mut self, at: Timestamp, access: Access) {
        if self.numbers.contains_key(&access.origin.operation) {
            return;
        }
        let subject = Subject {
            action: access.action.into(),
            id: String::new(),
            name: access.name,
        };
        self.add(at, access.origin, subject, &Reply::Done);
    }

    fn push(&mut self, record: Record, digest: u64) {
        let json = record.json().into_boxed_str();
        let Link { number, hash } = self.head().next(&json);
        self.numbers.insert(record.operation, number);
        self.entries.push_back(Arc::new(Entry {
            record,
            json,
            hash,
            digest,
        }));
        if self.entries.len() > Self::LENGTH
            && let Some(oldest) = self.entries.pop_front()
        {
            self.base = oldest.link();
            // Times of records decrease when the clock is set back.
            self.forgotten = self.forgotten.max(Some(oldest.record.at));
            self.numbers.remove(&oldest.record.operation);
        }
    }

    /// Returns whether the index matches the entries.
    pub(crate) fn is_indexed(&self) -> bool {
        let mut entries = self.entries.iter();
        self.numbers.len() == self.entries.len()
            && entries.all(|entry| {
                let found = self.find(entry.record.operation);
                found.is_some_and(|found| Arc::ptr_eq(found, entry))
            })
    }

    pub(crate) fn to_stored(&self) -> Stored {
        let entries = self.entries.iter();
        Stored {
            base: self.base,
            forgotten: self.forgotten,
            records: entries
                .map(|entry| (entry.record.clone(), entry.digest))
                .collect(),
        }
    }

    pub(crate) fn from_stored(stored: Stored) -> Self {
        let mut audit_log = Self {
            base: stored.base,
            forgotten: stored.forgotten,
            ..Self::default()
        };
        for (record, digest) in stored.records {
            audit_log.push(record, digest);
        }
        audit_log
    }
}

impl Entry {
    /// Returns whether the entry matches a request with this digest. Only requests with a
    /// client-supplied idempotency key have a digest; entries of other requests always match.
    pub const fn is_of(&self, digest: u64) -> bool {
        self.digest == 0 || self.digest == digest
    }

    pub const fn link(&self) -> Link {
        Link {
            number: self.record.number,
            hash: self.hash,
        }
    }
}
