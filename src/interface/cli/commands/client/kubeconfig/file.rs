//! Finds, reads and replaces a kubeconfig file.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::document::Kubeconfig;
use crate::connect::user_path::{UserPath, variable};
use crate::output::failure::Failure;

/// A kubeconfig file, and the temporary file that will replace it.
pub(super) struct KubeconfigFile {
    location: UserPath,
    replacement: NamedTempFile,
}

impl KubeconfigFile {
    /// Reads the file, and proves that it can be replaced: the daemon returns a key only once.
    pub(super) fn open(chosen: Option<PathBuf>) -> Result<(Self, Kubeconfig), Failure> {
        let mut locations = UserPath::all(chosen.or_else(from_environment), ".kube/config");
        let mut location = locations.pop().ok_or_else(|| {
            Failure::usage("neither KUBECONFIG nor HOME is set").next("Name a file with --output.")
        })?;
        // A symbolic link stays one.
        if let Ok(target) = location.as_owner(|| fs::canonicalize(&location.path)) {
            location.path = target;
        }
        let path = &location.path;
        let bytes = location.as_owner(|| read(path));
        let bytes = bytes.map_err(|error| failure("read", path, error))?;
        let config = Kubeconfig::parse(&bytes).map_err(|error| {
            failure("read", path, error).next("Repair the file, or name another with --output.")
        })?;
        let replacement = location.as_owner(|| {
            let directory = std::path::absolute(path)?.with_file_name("");
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o700).create(&directory)?;
            NamedTempFile::new_in(directory)
        });
        let replacement = replacement.map_err(|error| failure("write", path, error))?;
        Ok((
            Self {
                location,
                replacement,
            },
            config,
        ))
    }

    /// Replaces the file atomically, and returns its path.
    pub(super) fn save(self, config: &Kubeconfig) -> Result<PathBuf, Failure> {
        let Self {
            location,
            mut replacement,
        } = self;
        let saved = location.as_owner(|| -> io::Result<()> {
            replacement.write_all(config.to_yaml().as_bytes())?;
            replacement.as_file().sync_all()?;
            replacement.persist(&location.path)?;
            Ok(())
        });
        saved.map_err(|error| failure("write", &location.path, error))?;
        Ok(location.path)
    }
}

/// Returns the first file of `KUBECONFIG` that exists, because its entries take precedence.
fn from_environment() -> Option<PathBuf> {
    let listed = variable("KUBECONFIG")?;
    let paths = || std::env::split_paths(&listed).filter(|it| !it.as_os_str().is_empty());
    paths().find(|it| it.is_file()).or_else(|| paths().next())
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    match fs::metadata(path) {
        Ok(found) if found.is_file() => fs::read(path),
        Ok(_) => Err(io::Error::other("it is not a regular file")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn failure(verb: &str, path: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::error(format!("cannot {verb} {}: {error}", path.display()))
}
