//! The directories and cgroups of sets of hosts, and the cleanup after a killed owner.
//!
//! Processes and networks cannot be left behind (see `namespace`). Files and cgroups can, if the
//! owner was killed.

use std::fs::{self, File, TryLockError};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};

/// Returns the parent directory of all sets of hosts. It is on a real disk, because the engine
/// needs one.
fn base() -> PathBuf {
    std::env::var_os("SWARMR_HOSTS_DIR")
        .map_or_else(|| PathBuf::from("/var/tmp/swarmr-hosts"), PathBuf::from)
}

/// A name and a directory that are reserved as long as this value lives.
#[derive(Debug)]
pub(crate) struct Claim {
    name: String,
    folder: PathBuf,
    // The lock on this file shows that the owner is alive, and the PID in it identifies the owner.
    _owner: File,
}

impl Claim {
    pub(crate) fn new() -> Result<Self> {
        let base = base();
        fs::create_dir_all(&base).with_context(|| format!("create {}", base.display()))?;
        for _ in 0..100 {
            let mut random = [0; 2];
            File::open("/dev/urandom")?.read_exact(&mut random)?;
            let name = format!("sw{:04x}", u16::from_be_bytes(random));
            let folder = base.join(&name);
            if fs::create_dir(&folder).is_err() {
                continue;
            }
            // Another process's sweep would take an unlocked file for that of a dead owner.
            let draft = folder.join("owner.new");
            let mut owner = File::create(&draft)?;
            owner.lock()?;
            writeln!(owner, "{}", std::process::id())?;
            fs::rename(draft, folder.join("owner.pid"))?;
            return Ok(Self {
                name,
                folder,
                _owner: owner,
            });
        }
        bail!("no free name in {}", base.display())
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }
}

/// Removes what dead owners have left behind.
pub fn sweep() -> Result<()> {
    let base = base();
    if !base.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(&base)?.flatten() {
        let folder = entry.path();
        if is_abandoned(&folder) {
            let name = entry.file_name();
            thaw_cgroups(&name.to_string_lossy());
            remove_cgroups(&name.to_string_lossy());
            if let Err(error) = fs::remove_dir_all(&folder) {
                eprintln!("test hosts: remove {}: {error}", folder.display());
            }
        }
    }
    Ok(())
}

/// Returns whether no process holds the lock. A directory without a lock file may still be being
/// created.
fn is_abandoned(folder: &Path) -> bool {
    match File::open(folder.join("owner.pid")) {
        Ok(owner) => !matches!(owner.try_lock(), Err(TryLockError::WouldBlock)),
        Err(_) => fs::metadata(folder)
            .and_then(|metadata| metadata.modified())
            .is_ok_and(|modified| {
                modified
                    .elapsed()
                    .is_ok_and(|age| age > Duration::from_secs(60))
            }),
    }
}

/// Takes the lock that serializes the processes that run from one target directory, such as
/// parallel tests. It is also shared with `SWARMR_TEST_SIDE_BY_SIDE`, and under nextest, whose
/// configuration decides which tests run together. Dropping the file releases it.
pub(crate) fn host_lock(is_shared: bool) -> Result<File> {
    let program = std::env::current_exe()?;
    let folder = program.parent().context("folder of this program")?;
    let host_lock = File::create(folder.join("testhosts.lock"))?;
    let is_set = |name| std::env::var_os(name).is_some();
    let locked = if is_shared || is_set("NEXTEST") || is_set("SWARMR_TEST_SIDE_BY_SIDE") {
        host_lock.lock_shared()
    } else {
        host_lock.lock()
    };
    locked.context("wait for the other test hosts")?;
    Ok(host_lock)
}

/// Thaws the paused containers of a host or a set of hosts. With cgroup v1, a frozen process survives
/// SIGKILL until then.
pub(crate) fn thaw_cgroups(name: &str) {
    let hosts = fs::read_dir("/sys/fs/cgroup/freezer");
    for host in hosts.into_iter().flatten().flatten() {
        let host_name = host.file_name().to_string_lossy().into_owned();
        if host_name != name && !host_name.starts_with(&format!("{name}-")) {
            continue;
        }
        for container in fs::read_dir(host.path()).into_iter().flatten().flatten() {
            let _ = fs::write(container.path().join("freezer.state"), "THAWED");
        }
    }
}

/// Removes the empty cgroups of a set of hosts, in every hierarchy.
pub(crate) fn remove_cgroups(name: &str) {
    let root = Path::new("/sys/fs/cgroup");
    let hierarchies = fs::read_dir(root)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    for hierarchy in hierarchies.chain([root.to_owned()]) {
        for entry in fs::read_dir(hierarchy).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(name) {
                remove_tree(&entry.path());
            }
        }
    }
}

/// Removes a cgroup tree from the bottom up. Only its directories can be removed, not its files.
fn remove_tree(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_tree(&entry.path());
        }
    }
    let _ = fs::remove_dir(folder);
}
