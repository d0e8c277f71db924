//! Host problems that a node detects and reports to its operator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Protocol;
use swarmr_spec::{Nanos, ServiceId, TaskId};

use super::floating_ip::FloatingIpReport;
use super::strain::Strain;

/// The problems of a node's host. Empty if there are none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Condition {
    /// How far the host's clock is ahead of the leader's. Negative if it is behind.
    pub clock_ahead: Option<Nanos>,
    /// Set if a manager is running out of disk space for its log.
    pub shortage: Option<Shortage>,
    /// Key files that are stored next to the data that they protect.
    pub exposed_keys: Vec<String>,
    /// Persistent faults of the node's data path, including failed probes of other nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub network_faults: Vec<String>,
    /// The published ports that the node cannot bind, as when a program of its host listens there.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unbound_ports: BTreeSet<(Protocol, u16)>,
    /// Why the node's proxy cannot serve HTTP routes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proxy_faults: Vec<String>,
    /// The node's background activities whose last attempt failed, each with its error.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_loops: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine_outage: Option<EngineOutage>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub low_disks: Vec<LowDisk>,
    #[serde(skip_serializing_if = "is_default")]
    pub memory_pressure: bool,
    /// The routes for which the node's proxy has recently returned many 5xx responses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failing_routes: Vec<FailingRoute>,
    #[serde(skip_serializing_if = "is_default")]
    pub strain: Strain,
    #[serde(skip_serializing_if = "is_default")]
    pub floating_ips: FloatingIpReport,
    /// Whether the node has a fault score above 0. In 0.3.0, whether it lacks so many backends that it
    /// leaves requests to other nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub is_cut_off: bool,
    /// Whether the node is ready and lacks no service. Never set in a cluster without an entry point.
    #[serde(skip_serializing_if = "is_default")]
    pub is_fully_ready: bool,
    /// Whether the host's firewall drops the traffic to and from its containers.
    #[serde(skip_serializing_if = "is_default")]
    pub blocks_containers: bool,
    /// The directory that keeps a manager's log which differed from the others', while it exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub diverged_log: Option<String>,
}

/// A condition that keeps new tasks off a node while another node can take them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impairment {
    EngineDown,
    DiskPressure,
    MemoryPressure,
}

impl Impairment {
    pub const ALL: [Self; 3] = [Self::EngineDown, Self::DiskPressure, Self::MemoryPressure];

    /// Returns its name in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::EngineDown => "engine-down",
            Self::DiskPressure => "disk-pressure",
            Self::MemoryPressure => "memory-pressure",
        }
    }
}

/// A container engine that is down or does not answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineOutage {
    pub reason: String,
    /// The tasks whose containers still run, according to the kernel.
    pub running_tasks: BTreeSet<TaskId>,
}

/// A file system on which less than `threshold` is free. The free amount is left out, because every
/// change of it would be a write on all managers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LowDisk {
    /// The engine's or swarmr's directory on it.
    pub path: String,
    pub resource: Scarce,
    pub threshold: u64,
}

impl fmt::Display for LowDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            path, threshold, ..
        } = self;
        match self.resource {
            Scarce::Bytes => {
                let mib = threshold.div_ceil(1 << 20);
                write!(f, "less than {mib} MiB free for {path}")
            }
            Scarce::Files => write!(f, "fewer than {threshold} inodes free for {path}"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailingRoute {
    pub host: String,
    pub path: String,
    pub service: ServiceId,
    /// The share of 5xx responses.
    pub percent: u8,
}

/// Longer errors are cut off, because a node's description has a size limit.
const ERROR_BYTES_MAX: usize = 1 << 10;

impl Condition {
    pub const fn has(&self, impairment: Impairment) -> bool {
        match impairment {
            Impairment::EngineDown => self.engine_outage.is_some(),
            Impairment::DiskPressure => self.shortage.is_some() || !self.low_disks.is_empty(),
            Impairment::MemoryPressure => self.memory_pressure,
        }
    }

    pub fn impairments(&self) -> impl Iterator<Item = Impairment> {
        Impairment::ALL.into_iter().filter(|it| self.has(*it))
    }

    pub fn is_impaired(&self) -> bool {
        self.impairments().next().is_some()
    }

    /// Records the outcome of an attempt, and returns whether that changed anything. `activity`
    /// completes the phrase "it keeps failing at". Of consecutive errors only the first is kept,
    /// because every change causes a write on all managers.
    pub fn record_attempt(&mut self, activity: &str, error: Option<&str>) -> bool {
        match error {
            None => self.failing_loops.remove(activity).is_some(),
            Some(_) if self.failing_loops.contains_key(activity) => false,
            Some(error) => {
                let error = error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned();
                self.failing_loops.insert(activity.to_owned(), error);
                true
            }
        }
    }
}

/// A file system that is nearly full.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// The directory on that file system.
    pub path: String,
    pub of: Scarce,
    pub free: u64,
    pub wanted: u64,
}

/// The resource that is running out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scarce {
    Bytes,
    /// Free inodes.
    Files,
}

/// The free capacity of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub bytes: u64,
    /// Free inodes, or `None` if the file system does not count them.
    pub files: Option<u64>,
}

/// Minimum free space for a manager's log. Growth is bounded: a segment is closed at 16 MiB and
/// deleted once a snapshot covers it. This reserve covers several minutes of the managers' own
/// writes, plus working space.
const BYTES_MIN: u64 = 256 << 20;
/// Minimum number of free inodes. Segments and temporary files need only a few.
const FILES_MIN: u64 = 1_000;

impl Shortage {
    /// Checks whether the log in `path` is running out of space. `snapshot_bytes` is the size of
    /// the newest snapshot, and `before` is the previous result. A shortage persists until the free
    /// space exceeds the requirement by an eighth.
    pub fn find(
        path: &str,
        space: DiskSpace,
        snapshot_bytes: u64,
        segment_bytes: u64,
        before: Option<&Self>,
    ) -> Option<Self> {
        // The next snapshot is written before the current one is deleted, and may be twice as
        // large.
        let bytes = BYTES_MIN.max(2 * segment_bytes + snapshot_bytes.saturating_mul(2));
        let evaluate = |of: Scarce, free: u64, wanted: u64| {
            let before = before.filter(|it| it.of == of);
            let enough = wanted + before.map_or(0, |_| wanted / 8);
            // Every reported change causes a write on all managers, so ignore small differences.
            let known =
                before.filter(|it| it.wanted == wanted && it.free.abs_diff(free) < wanted / 8);
            let found = || Self {
                path: path.to_owned(),
                of,
                free,
                wanted,
            };
            (free < enough).then(|| known.cloned().unwrap_or_else(found))
        };
        let files = space
            .files
            .and_then(|free| evaluate(Scarce::Files, free, FILES_MIN));
        evaluate(Scarce::Bytes, space.bytes, bytes).or(files)
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            path, free, wanted, ..
        } = self;
        let mib = |bytes: &u64| bytes >> 20;
        match self.of {
            Scarce::Bytes => write!(
                f,
                "{} MiB free for the log in {path}, {} MiB required",
                mib(free),
                mib(wanted)
            ),
            Scarce::Files => write!(
                f,
                "{free} inodes free for the log in {path}, {wanted} required"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const SEGMENT: u64 = 16 * MIB;

    fn find(
        mib: u64,
        files: Option<u64>,
        snapshot: u64,
        before: Option<&Shortage>,
    ) -> Option<Shortage> {
        let space = DiskSpace {
            bytes: mib * MIB,
            files,
        };
        Shortage::find("/log", space, snapshot, SEGMENT, before)
    }

    #[test]
    fn disk_is_nearly_full_before_the_next_snapshot_cannot_fit() {
        assert_eq!(find(256, None, 0, None), None);
        let shortage = find(255, None, 0, None).unwrap();
        assert_eq!(
            shortage.to_string(),
            "255 MiB free for the log in /log, 256 MiB required"
        );
        // A state of 300 MiB needs more.
        assert_eq!(find(632, None, 300 * MIB, None), None);
        assert_eq!(find(631, None, 300 * MIB, None).unwrap().wanted, 632 * MIB);
    }

    #[test]
    fn inode_shortage_is_detected_where_inodes_are_reported() {
        assert_eq!(find(9_000, Some(1_000), 0, None), None);
        let shortage = find(9_000, Some(999), 0, None).unwrap();
        assert_eq!(shortage.of, Scarce::Files);
        assert_eq!(find(100, Some(999), 0, None).unwrap().of, Scarce::Bytes);
    }

    #[test]
    fn shortage_has_hysteresis_and_updates_on_large_changes() {
        let shortage = find(200, None, 0, None).unwrap();
        assert_eq!(
            find(180, None, 0, Some(&shortage)).as_ref(),
            Some(&shortage)
        );
        assert_eq!(find(100, None, 0, Some(&shortage)).unwrap().free, 100 * MIB);
        assert!(find(287, None, 0, Some(&shortage)).is_some());
        assert_eq!(find(288, None, 0, Some(&shortage)), None);
        // A shortage of inodes does not raise the threshold for bytes.
        let files = find(9_000, Some(1), 0, None).unwrap();
        assert_eq!(find(260, None, 0, Some(&files)), None);
    }
}
