//! The configuration of other programs in users' home directories, also under sudo.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use nix::unistd::{Uid, User, geteuid};

/// A file or directory of one user.
#[derive(Debug)]
pub(crate) struct UserPath {
    pub(crate) path: PathBuf,
    /// The user who ran sudo, if the path is theirs.
    pub(crate) owner: Option<User>,
}

/// Returns an environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

impl UserPath {
    /// Returns `chosen`, or else `relative` in the home directory. Under sudo these are root's and then
    /// the calling user's, so that a program finds its configuration with and without sudo.
    pub(crate) fn all(chosen: Option<PathBuf>, relative: &str) -> Vec<Self> {
        let invoker = env::var("SUDO_UID").ok().and_then(|uid| uid.parse().ok());
        let invoker = invoker
            .map(Uid::from_raw)
            .filter(|uid| geteuid().is_root() && !uid.is_root())
            .and_then(|uid| User::from_uid(uid).ok().flatten());
        let mut paths: Vec<PathBuf> = match chosen {
            Some(path) => vec![path],
            None => {
                let homes = variable("HOME").map(PathBuf::from).into_iter();
                let theirs = invoker.as_ref().map(|user| user.dir.clone());
                let homes = homes.chain(theirs.filter(|home| home.is_dir()));
                homes.map(|home| home.join(relative)).collect()
            }
        };
        paths.dedup();
        let paths = paths.into_iter().map(|path| {
            let owner = invoker.clone().filter(|user| controls(user, &path));
            Self { path, owner }
        });
        paths.collect()
    }

    /// Runs `work` with the owner's file access, so that new files are theirs and their symbolic
    /// links cannot redirect a write by root. The IDs belong to the calling thread alone.
    #[cfg(target_os = "linux")]
    pub(crate) fn as_owner<T>(&self, work: impl FnOnce() -> T) -> T {
        use nix::unistd::{setfsgid, setfsuid};

        let Some(owner) = &self.owner else {
            return work();
        };
        let gid = setfsgid(owner.gid);
        let uid = setfsuid(owner.uid);
        let result = work();
        setfsuid(uid);
        setfsgid(gid);
        result
    }

    /// Other systems have no such IDs, so `run_client_only` refuses sudo there.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn as_owner<T>(&self, work: impl FnOnce() -> T) -> T {
        work()
    }
}

/// Whether `user` owns `path` or a directory above it.
fn controls(user: &User, path: &Path) -> bool {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut ancestors = path.ancestors();
    ancestors.any(|it| fs::symlink_metadata(it).is_ok_and(|it| it.uid() == user.uid.as_raw()))
}
