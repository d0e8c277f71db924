//! The client's files and directories. Each is read and held once, however many services mount it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarmr_spec::config::Payload;

use super::file_name;

/// The paths that have been read. Clones share them.
#[derive(Debug, Clone)]
pub struct LocalPaths {
    read: fn(&str, &str) -> LocalPath,
    /// By the path and the project's directory.
    known: Arc<Mutex<BTreeMap<(String, String), LocalPath>>>,
}

impl LocalPaths {
    /// `read` gets the arguments of [`Self::inspect`].
    pub fn new(read: fn(&str, &str) -> LocalPath) -> Self {
        Self {
            read,
            known: Arc::default(),
        }
    }

    /// Describes a path on the client. `project` is the project's directory.
    pub fn inspect(&self, path: &str, project: &str) -> LocalPath {
        let key = (path.to_owned(), project.to_owned());
        let read = || (self.read)(path, project);
        self.known().entry(key).or_insert_with(read).clone()
    }

    /// Returns the content of each file that has been read, with its path.
    pub(in crate::application) fn contents(&self) -> Vec<(String, Payload)> {
        let mut contents = Vec::new();
        for ((path, _), local) in self.known().iter() {
            for file in local.files() {
                contents.push((format!("{path}{}", file.suffix), file.content.clone()));
            }
        }
        contents
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<(String, String), LocalPath>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A path on the client. Clones share the content of its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalPath {
    Missing,
    File(LocalFile),
    Directory(Arc<[LocalFile]>),
    /// It exists, but cannot be shipped for this reason.
    Unfit {
        is_directory: bool,
        reason: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalFile {
    /// The rest of its path after the mount's source: empty, or with a leading slash.
    pub suffix: String,
    pub content: Payload,
    pub is_executable: bool,
}

impl LocalPath {
    pub fn files(&self) -> &[LocalFile] {
        match self {
            Self::File(file) => std::slice::from_ref(file),
            Self::Directory(files) => files,
            Self::Missing | Self::Unfit { .. } => &[],
        }
    }

    /// Placeholders, which only keep a directory in Git, do not count.
    pub(super) fn has_files(&self) -> bool {
        let is_placeholder = |file: &LocalFile| {
            let name = file_name(&file.suffix);
            [".gitignore", ".gitkeep", ".keep"].contains(&name)
                || (name.starts_with('.') && file.content.0.is_empty())
        };
        match self {
            Self::Missing => false,
            Self::Directory(files) => !files.iter().all(is_placeholder),
            Self::File(_) | Self::Unfit { .. } => true,
        }
    }
}

impl LocalFile {
    pub fn has_private_key(&self) -> bool {
        String::from_utf8_lossy(&self.content.0).contains("PRIVATE KEY-----")
    }
}
