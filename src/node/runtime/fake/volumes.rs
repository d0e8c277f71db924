//! The fake engine's volumes: real directories, laid out as Docker's are.
//!
//! The data of a volume is in `NAME/_data`. The directories are the only record, so a test can also
//! create and remove a volume by hand while the daemon runs.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::{fs, io};

use tempfile::TempDir;

use crate::{EngineVolume, RuntimeError};

/// Name of the optional file in a volume's directory that stores its driver, labels and options.
const SETTINGS: &str = "settings.json";

#[derive(Debug)]
pub(super) enum FakeVolumes {
    Persistent(PathBuf),
    /// A temporary directory, which is created together with the first volume.
    Temporary(OnceLock<TempDir>),
}

impl FakeVolumes {
    pub(super) fn root(&self) -> Option<PathBuf> {
        match self {
            Self::Persistent(root) => Some(root.clone()),
            Self::Temporary(parent) => Some(parent.get()?.path().join("volumes")),
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        let entries = self.root().and_then(|root| fs::read_dir(root).ok());
        let entries = entries.into_iter().flatten().flatten();
        let complete = entries.filter(|entry| entry.path().join("_data").is_dir());
        let mut names: Vec<String> = complete
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect();
        names.sort_unstable();
        names
    }

    pub(super) fn find(&self, name: &str) -> Option<EngineVolume> {
        let directory = self.root().filter(|_| is_valid(name))?.join(name);
        let settings = fs::read(directory.join(SETTINGS)).ok();
        let settings = settings.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let (driver, labels, options) =
            settings.unwrap_or_else(|| ("local".to_owned(), [].into(), [].into()));
        let mountpoint = directory.join("_data");
        mountpoint.is_dir().then(|| EngineVolume {
            name: name.to_owned(),
            driver,
            mountpoint,
            labels,
            options,
        })
    }

    pub(super) fn create(&self, desired: &EngineVolume) -> Result<EngineVolume, RuntimeError> {
        let name = &desired.name;
        if self.find(name).is_none() {
            self.write(desired).map_err(|error| failed(name, &error))?;
        }
        let created = self.find(name);
        created.ok_or_else(|| failed(name, &io::ErrorKind::NotFound.into()))
    }

    fn write(&self, volume: &EngineVolume) -> io::Result<()> {
        if let Self::Temporary(root) = self
            && root.get().is_none()
        {
            let _ = root.set(tempfile::tempdir()?);
        }
        let root = self.root().filter(|_| is_valid(&volume.name));
        let directory = root
            .ok_or(io::ErrorKind::InvalidFilename)?
            .join(&volume.name);
        fs::create_dir_all(&directory)?;
        let settings = serde_json::to_vec(&(&volume.driver, &volume.labels, &volume.options))?;
        fs::write(directory.join(SETTINGS), settings)?;
        fs::create_dir_all(directory.join("_data"))
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), RuntimeError> {
        let root = self.root().filter(|_| is_valid(name));
        let directory = root.map(|root| root.join(name)).filter(|it| it.exists());
        let removed = directory.map_or(Ok(()), fs::remove_dir_all);
        removed.map_err(|error| failed(name, &error))
    }
}

fn is_valid(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric()) && !name.contains('/')
}

fn failed(name: &str, error: &io::Error) -> RuntimeError {
    RuntimeError::Refused(format!("volume {name}: {error}"))
}
