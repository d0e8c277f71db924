//! Kills containers when this node's lease expires, so that a container and its replacement on
//! another node never write to the same disk.
//!
//! The agent extends the lease while it is in contact with the leader. The expiry is a [`Moment`]
//! on this host's own clock. When it passes, every process of the containers is killed directly,
//! because the container engine may be hung. Processes that appear later are killed too.

use crate::critical::exit_on_panic;
use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Maximum interval between checks for lease expiry. It also bounds how long a host that resumes
/// from suspend takes to notice an expiry.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Length of a full container ID. Shorter IDs are never matched against cgroup names, because they
/// could match other containers.
const ID_DIGITS: usize = 64;

/// Milliseconds since boot, including suspend (`CLOCK_BOOTTIME`). This clock cannot be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Moment(pub u64);

impl Moment {
    pub fn now() -> Self {
        let now = clock_gettime(ClockId::Boottime);
        let part = |value: i64, per: u64| u64::try_from(value).unwrap_or(0) * per;
        Self(part(now.tv_sec, 1_000) + part(now.tv_nsec, 1) / 1_000_000)
    }

    #[must_use]
    pub fn after(self, length: Duration) -> Self {
        let length = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(length))
    }

    /// Returns the time from `now` until this moment, or zero if it has passed.
    pub const fn left(self, now: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(now.0))
    }
}

/// The fenced containers and the expiry of their lease.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DesiredFence {
    /// Full container IDs. The containers need not have been started.
    pub containers: BTreeSet<String>,
    pub until: Moment,
}

/// Enforces the lease until it is dropped.
#[derive(Debug)]
pub(crate) struct Fence {
    desired: watch::Sender<DesiredFence>,
    _guard: AbortOnDropHandle<()>,
}

impl Fence {
    /// Must be called in a tokio runtime.
    pub(crate) fn start(desired: DesiredFence) -> Self {
        let desired = watch::Sender::new(desired);
        let guard = tokio::spawn(exit_on_panic(guard(desired.subscribe())));
        Self {
            desired,
            _guard: AbortOnDropHandle::new(guard),
        }
    }

    pub(crate) fn change(&self, desired: DesiredFence) {
        self.desired.send_replace(desired);
    }
}

async fn guard(mut updates: watch::Receiver<DesiredFence>) {
    loop {
        let desired = updates.borrow_and_update().clone();
        let mut left = desired.until.left(Moment::now());
        if left.is_zero() {
            let containers = desired.containers;
            let killed = tokio::task::spawn_blocking(move || kill(&containers)).await;
            if let Ok(killed @ 1..) = killed {
                tracing::warn!(
                    processes = killed,
                    "fencing: no contact with a leader for too long; killed containers that must not run twice"
                );
            }
            left = CHECK_INTERVAL;
        }
        tokio::select! {
            changed = updates.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(left.min(CHECK_INTERVAL)) => {}
        }
    }
}

/// Kills every process of these containers and returns their number.
fn kill(containers: &BTreeSet<String>) -> usize {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let theirs = numbers.filter(|number| is_in_containers(*number, containers));
    let killed = theirs.filter(|number| {
        let process = Pid::from_raw(*number).and_then(|pid| {
            // It may be gone by now.
            pidfd_open(pid, PidfdFlags::empty()).ok()
        });
        // Check again, because the PID may have been reused before the pidfd was opened.
        process.is_some_and(|process| {
            is_in_containers(*number, containers)
                && pidfd_send_signal(process, Signal::KILL).is_ok()
        })
    });
    killed.count()
}

fn is_in_containers(process: i32, containers: &BTreeSet<String>) -> bool {
    let groups = fs::read_to_string(format!("/proc/{process}/cgroup"));
    groups.is_ok_and(|groups| cgroup_matches_container(&groups, containers))
}

/// Returns whether a cgroup belongs to one of these containers or is nested in one. Engines put the
/// ID into its name: `/docker/ID`, `/system.slice/docker-ID.scope`.
fn cgroup_matches_container(groups: &str, containers: &BTreeSet<String>) -> bool {
    let mut whole = containers.iter().filter(|id| id.len() == ID_DIGITS);
    whole.any(|id| groups.contains(id.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_are_identified_by_cgroup() {
        let one = "a1".repeat(32);
        let other = "b2".repeat(32);
        let guarded = BTreeSet::from([one.clone(), String::new(), "a1".to_owned()]);
        for groups in [
            format!("0::/docker/{one}\n"),
            format!("0::/system.slice/docker-{one}.scope/init\n"),
            format!("12:pids:/h1/{one}\n1:name=systemd:/h1/{one}\n"),
        ] {
            assert!(cgroup_matches_container(&groups, &guarded), "{groups}");
        }
        for groups in [format!("0::/docker/{other}\n"), "0::/a1\n".to_owned()] {
            assert!(!cgroup_matches_container(&groups, &guarded), "{groups}");
        }
    }

    #[test]
    fn lease_expires_at_its_deadline() {
        let now = Moment::now();
        let until = now.after(Duration::from_secs(3));
        assert_eq!(until.left(now), Duration::from_secs(3));
        assert_eq!(now.left(until), Duration::ZERO);
        assert!(Moment::now() >= now);
    }
}
