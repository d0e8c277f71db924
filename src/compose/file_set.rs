//! The files that a stack is made of. Nothing here reads them: what is missing is asked for, and the
//! same function is called again with it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::finding::Findings;
use crate::node::Place;

/// What came of reading a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    Bytes(Vec<u8>),
    /// There is none of that name.
    Missing,
    /// It is there and cannot be read.
    Unreadable(String),
}

/// What was read so far, by the path that was asked for.
pub type Files = BTreeMap<String, Content>;

/// Files to take from, and what was missing on it.
#[derive(Debug)]
pub(crate) struct Shelf<'a> {
    files: &'a Files,
    wanted: RefCell<BTreeSet<String>>,
}

impl<'a> Shelf<'a> {
    pub(crate) const fn new(files: &'a Files) -> Self {
        Self {
            files,
            wanted: RefCell::new(BTreeSet::new()),
        }
    }

    /// A file that must be there; `place` and `key` are where it is named.
    pub(crate) fn file(
        &self,
        path: &str,
        place: &Place,
        key: &str,
        findings: &Findings,
    ) -> Option<&'a [u8]> {
        match self.files.get(path) {
            Some(Content::Missing) => {
                findings.error(place, key, format!("there is no file {path}"));
                None
            }
            _ => self.file_if_there(path, place, key, findings),
        }
    }

    /// A file that may be missing.
    pub(crate) fn file_if_there(
        &self,
        path: &str,
        place: &Place,
        key: &str,
        findings: &Findings,
    ) -> Option<&'a [u8]> {
        match self.files.get(path) {
            None => {
                self.wanted.borrow_mut().insert(path.to_owned());
                None
            }
            Some(Content::Bytes(bytes)) => Some(bytes),
            Some(Content::Missing) => None,
            Some(Content::Unreadable(reason)) => {
                findings.error(
                    place,
                    key,
                    format!("the file {path} cannot be read: {reason}"),
                );
                None
            }
        }
    }

    pub(crate) fn wants_more(&self) -> bool {
        !self.wanted.borrow().is_empty()
    }

    /// What has to be read before there is an answer.
    pub(crate) fn into_wanted(self) -> BTreeSet<String> {
        self.wanted.into_inner()
    }
}
