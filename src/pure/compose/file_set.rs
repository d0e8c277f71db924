//! The files of a stack. This crate does no I/O: it reports the files that it still needs, and the
//! caller reads them and calls again.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::config::Payload;

use crate::finding::Findings;
use crate::node::Place;

/// The result of reading a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    Bytes(Vec<u8>),
    /// The file does not exist.
    Missing,
    /// The file exists but cannot be read.
    Unreadable(String),
}

/// The files read so far, by requested path.
pub type Files = BTreeMap<String, Content>;

/// The available files, and the paths that were requested but not read yet.
#[derive(Debug)]
pub(crate) struct FileSet<'a> {
    files: &'a Files,
    pending_reads: RefCell<BTreeSet<String>>,
    /// The files that were read for another purpose, which secrets and configs share.
    provided: RefCell<BTreeMap<String, Payload>>,
}

impl<'a> FileSet<'a> {
    pub(crate) const fn new(files: &'a Files) -> Self {
        Self {
            files,
            pending_reads: RefCell::new(BTreeSet::new()),
            provided: RefCell::new(BTreeMap::new()),
        }
    }

    pub(crate) fn provide(&self, files: impl IntoIterator<Item = (String, Payload)>) {
        self.provided.borrow_mut().extend(files);
    }

    /// Returns the required file of a secret or config.
    pub(crate) fn payload(
        &self,
        path: &str,
        place: &Place,
        key: &str,
        findings: &Findings,
    ) -> Option<Payload> {
        if let Some(payload) = self.provided.borrow().get(path) {
            return Some(payload.clone());
        }
        let bytes = self.file(path, place, key, findings)?;
        Some(Payload(bytes.to_vec().into()))
    }

    /// Returns a required file. `place` and `key` locate the reference to it.
    pub(crate) fn file(
        &self,
        path: &str,
        place: &Place,
        key: &str,
        findings: &Findings,
    ) -> Option<&'a [u8]> {
        match self.files.get(path) {
            Some(Content::Missing) => {
                findings.error(place, key, format!("file {path} does not exist"));
                None
            }
            _ => self.optional_file(path, place, key, findings),
        }
    }

    /// Returns an optional file.
    pub(crate) fn optional_file(
        &self,
        path: &str,
        place: &Place,
        key: &str,
        findings: &Findings,
    ) -> Option<&'a [u8]> {
        match self.files.get(path) {
            None => {
                self.pending_reads.borrow_mut().insert(path.to_owned());
                None
            }
            Some(Content::Bytes(bytes)) => Some(bytes),
            Some(Content::Missing) => None,
            Some(Content::Unreadable(reason)) => {
                findings.error(place, key, format!("cannot read {path}: {reason}"));
                None
            }
        }
    }

    /// Returns a file if it is at hand, without requesting it.
    pub(crate) fn known(&self, path: &str) -> Option<&'a Content> {
        self.files.get(path)
    }

    pub(crate) fn has_pending_reads(&self) -> bool {
        !self.pending_reads.borrow().is_empty()
    }

    /// Returns the paths that the caller must still read.
    pub(crate) fn into_pending_reads(self) -> BTreeSet<String> {
        self.pending_reads.into_inner()
    }
}
