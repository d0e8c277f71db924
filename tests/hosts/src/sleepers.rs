//! Idle processes that the kernel accounts for like those of containers.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::leftovers::{self, Claim};
use crate::namespace::Namespace;

/// The mount point of the cgroups.
const ROOT: &str = "/sys/fs/cgroup";
/// The controllers that account for a container in cgroup v1, each with its own hierarchy.
const V1_CONTROLLERS: [&str; 4] = ["blkio", "cpuacct", "memory", "pids"];
/// The controllers to enable in the unified hierarchy of cgroup v2.
const V2_CONTROLLERS: [&str; 3] = ["io", "memory", "pids"];
/// Starts the processes, each in its own network namespace. They exit when the pipe to the owner
/// closes.
const SCRIPT: &str = r#"
for _ in $(seq "$COUNT"); do unshare --net sleep infinity >/dev/null 2>&1 & done
echo ready
exec cat >/dev/null
"#;

/// A set of idle processes. Dropping it kills them and removes their cgroups.
#[derive(Debug)]
pub struct Sleepers {
    // Fields are in drop order, because a cgroup can be removed only when it is empty.
    processes: Namespace,
    groups: Cgroups,
}

impl Sleepers {
    pub fn new(count: usize) -> Result<Self> {
        leftovers::sweep()?;
        let groups = Cgroups::new()?;
        let sleepers = Self {
            processes: Namespace::machine(SCRIPT, &[("COUNT", count.to_string())])?,
            groups,
        };
        let found = sleepers.pids().len();
        ensure!(found == count, "{found} of {count} processes exist");
        Ok(sleepers)
    }

    /// Returns their PIDs on this machine.
    #[must_use]
    pub fn pids(&self) -> Vec<i32> {
        let processes = self.processes.processes();
        processes.into_iter().map(|process| process.pid).collect()
    }

    /// Moves a process into the cgroups of a container with this ID.
    pub fn move_to_cgroup(&self, pid: i32, container: &str) -> Result<()> {
        for folder in &self.groups.folders {
            let group = folder.join(container);
            fs::create_dir(&group).with_context(|| format!("make {}", group.display()))?;
            fs::write(group.join("cgroup.procs"), pid.to_string())
                .with_context(|| format!("put process {pid} into {}", group.display()))?;
        }
        Ok(())
    }
}

/// The parent cgroups of the containers' cgroups, one in each hierarchy.
#[derive(Debug)]
struct Cgroups {
    claim: Claim,
    folders: Vec<PathBuf>,
}

impl Cgroups {
    fn new() -> Result<Self> {
        let root = Path::new(ROOT);
        let claim = Claim::new()?;
        let is_unified = root.join("cgroup.controllers").is_file();
        let folders = if is_unified {
            vec![root.join(claim.name())]
        } else {
            V1_CONTROLLERS
                .map(|controller| root.join(controller).join(claim.name()))
                .to_vec()
        };
        let groups = Self { claim, folders };
        for folder in &groups.folders {
            fs::create_dir(folder).with_context(|| format!("make {}", folder.display()))?;
            if is_unified {
                enable_subtree_controllers(folder)?;
            }
        }
        Ok(groups)
    }
}

impl Drop for Cgroups {
    fn drop(&mut self) {
        leftovers::remove_cgroups(self.claim.name());
        let _ = fs::remove_dir_all(self.claim.folder());
    }
}

/// Enables the available controllers for the children of this cgroup.
fn enable_subtree_controllers(folder: &Path) -> Result<()> {
    let found = fs::read_to_string(folder.join("cgroup.controllers"))?;
    let controllers = found
        .split_whitespace()
        .filter(|it| V2_CONTROLLERS.contains(it));
    let controllers: Vec<String> = controllers.map(|it| format!("+{it}")).collect();
    let control = folder.join("cgroup.subtree_control");
    fs::write(&control, controllers.join(" "))
        .with_context(|| format!("write {}", control.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_is_moved_to_cgroups_that_are_removed_on_drop() {
        let sleepers = Sleepers::new(2).unwrap();
        let [first, _] = sleepers.pids()[..] else {
            panic!("{sleepers:?}");
        };
        let id = "a1".repeat(32);
        sleepers.move_to_cgroup(first, &id).unwrap();
        let groups = fs::read_to_string(format!("/proc/{first}/cgroup")).unwrap();
        let folders = sleepers.groups.folders.clone();
        assert_eq!(groups.matches(&id).count(), folders.len(), "{groups}");
        drop(sleepers);
        assert!(folders.iter().all(|folder| !folder.exists()), "{folders:?}");
    }
}
