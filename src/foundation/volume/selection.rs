//! A part of a tree, to which a walk is limited.

use std::collections::BTreeMap;

use crate::error::{Context as _, Result};
use crate::inode::Inode;
use crate::path::TreePath;

/// An entry, and some or all of the entries below it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selection {
    /// Whether everything below the entry is selected, regardless of `children`.
    pub(crate) is_recursive: bool,
    pub(crate) children: BTreeMap<Vec<u8>, Self>,
}

impl Selection {
    pub(crate) const fn everything() -> Self {
        Self {
            is_recursive: true,
            children: BTreeMap::new(),
        }
    }

    /// Selects a path and the directories above it, and returns the selection below it.
    pub(crate) fn insert(&mut self, path: &TreePath) -> &mut Self {
        path.names().fold(self, |parent, name| {
            parent.children.entry(name.to_vec()).or_default()
        })
    }

    pub(crate) fn contains(&self, path: &TreePath) -> bool {
        path.names().try_fold(self, Self::child).is_some()
    }

    /// Returns the sorted names in a directory that are selected. Others are not even listed.
    pub(crate) fn names_in(&self, directory: &Inode, path: &TreePath) -> Result<Vec<Vec<u8>>> {
        if self.is_recursive {
            return directory.names(path);
        }
        let mut names = Vec::new();
        for name in self.children.keys() {
            if directory.child_stamp(name).context("list", path)?.is_some() {
                names.push(name.clone());
            }
        }
        Ok(names)
    }

    pub(crate) fn child(&self, name: &[u8]) -> Option<&Self> {
        if self.is_recursive {
            Some(self)
        } else {
            self.children.get(name)
        }
    }
}
