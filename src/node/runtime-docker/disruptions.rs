//! Finds frozen and disconnected containers in the kernel, which also knows what was done without
//! the engine. All calls block.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::{fs, io};

use rustix::process::{Pid, Signal, kill_process};
use swarmr_net::inside::has_address;
use swarmr_net::overlay::{LinkChanges, disconnected_addresses};
use swarmr_os::freezer::Freezer;
use swarmr_runtime::counters::kernel::Kernel;
use swarmr_runtime::disruption::{Disruption, RunningContainer};
use swarmr_state::objects::task::ContainerStatus;

use crate::probe::open_network_namespace;

#[derive(Debug, Default)]
pub(crate) struct Detector {
    link_changes: Option<LinkChanges>,
    /// The main processes of the containers that were found connected since a link last changed.
    connected: BTreeSet<i64>,
}

impl Detector {
    pub(crate) fn check(&mut self, containers: &[RunningContainer]) -> Vec<Option<Disruption>> {
        let mut known = std::mem::take(&mut self.connected);
        if self.link_changes.as_ref().is_none_or(LinkChanges::take) {
            known.clear();
        }
        if self.link_changes.is_none() {
            self.link_changes = LinkChanges::open().ok();
        }
        let check = |container: &RunningContainer| {
            let pid = container.status.pid;
            if container.overlays.is_empty() {
                return suspension(&container.status);
            }
            let disconnected = if known.contains(&pid) {
                Ok(None)
            } else {
                disconnected_address(container)
            };
            match disconnected {
                Ok(Some(address)) => return Some(Disruption::Disconnected(address)),
                Ok(None) => drop(self.connected.insert(pid)),
                Err(error) => tracing::debug!(pid, %error, "cannot check a container's interfaces"),
            }
            suspension(&container.status)
        };
        containers.iter().map(check).collect()
    }
}

fn disconnected_address(container: &RunningContainer) -> io::Result<Option<Ipv4Addr>> {
    let namespace = open_network_namespace(&container.status).map_err(io::Error::other)?;
    let expected = Vec::from_iter(container.overlays.iter().map(|it| it.address));
    let missing = disconnected_addresses(namespace, &expected)?;
    // Without its bridge, the node reports the network, and a new container would fare no better.
    let mut overlays = container.overlays.iter();
    let lost = overlays.find(|it| missing.contains(&it.address) && has_address(it.gateway.into()));
    Ok(lost.map(|it| it.address))
}

fn suspension(container: &ContainerStatus) -> Option<Disruption> {
    if freezer(container)?.is_frozen().unwrap_or(false) {
        return Some(Disruption::Frozen);
    }
    // The process's own file would add up the times of all its threads.
    let pid = container.pid;
    let stat = fs::read_to_string(format!("/proc/{pid}/task/{pid}/stat")).ok()?;
    is_stopped(&stat).then_some(Disruption::Stopped)
}

/// A debugger's stop is `t`, and is left alone.
fn is_stopped(stat: &str) -> bool {
    // The state follows the program's name, which may contain anything.
    stat.rsplit_once(") ")
        .is_some_and(|(_, rest)| rest.starts_with('T'))
}

/// Thaws a container's cgroup, and continues its processes if the main one is stopped.
pub(crate) fn resume(container: &ContainerStatus) -> io::Result<()> {
    let Some(freezer) = freezer(container) else {
        return Ok(());
    };
    if freezer.is_frozen()? {
        freezer.thaw()?;
    }
    if suspension(container) != Some(Disruption::Stopped) {
        return Ok(());
    }
    let members = fs::read_to_string(freezer.0.with_file_name("cgroup.procs"))?;
    // The main process may be in a child cgroup.
    let pids = members.lines().filter_map(|it| it.parse().ok());
    for pid in pids
        .chain(i32::try_from(container.pid))
        .filter_map(Pid::from_raw)
    {
        // It may have exited. The next check shows whether the container runs.
        let _ = kill_process(pid, Signal::CONT);
    }
    Ok(())
}

/// Returns `None` if the PID no longer belongs to the container.
fn freezer(container: &ContainerStatus) -> Option<Freezer> {
    let path = Kernel::default().freezer(&container.id.to_string(), container.pid);
    path.map(Freezer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_read_after_the_programs_name() {
        assert!(is_stopped("7 (httpd) T 1 7"));
        assert!(!is_stopped("7 (httpd) t 1 7"));
        assert!(!is_stopped("7 (a) T (b) S 1 7"));
    }
}
