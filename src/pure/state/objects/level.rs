//! The cluster's format level, which keeps managers of different releases from diverging.
//!
//! A manager that replays a log entry that it does not understand diverges from the others
//! permanently. The state therefore has a level, and operations that need a higher one are not
//! proposed. The leader raises the level as soon as all managers support the next one. The level
//! never decreases, because the data on the managers' disks has been converted to it.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::feature::Feature;
use super::node::NodeDescription;

/// A format level. A release needs a new one if it writes anything that the previous release cannot
/// read, or would interpret differently. [`Feature`] lists what each level enables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(u32);

impl ClusterVersion {
    /// The level of releases that predate format levels.
    pub const FIRST: Self = Self(1);
    pub const SECOND: Self = Self(2);
    pub const THIRD: Self = Self(3);
    pub const FOURTH: Self = Self(4);
    pub const FIFTH: Self = Self(5);
    pub const SIXTH: Self = Self(6);
    /// The level of the previous release, and the lowest at which a cluster runs. Data of a lower
    /// level is only replayed, and then raised to this one.
    pub const OLDEST_LIVE: Self = Self::FIFTH;
    /// The newest level that this build supports.
    pub const NEWEST: Self = Self::SIXTH;

    pub const fn number(self) -> u32 {
        self.0
    }

    #[inline]
    pub const fn supports(self, feature: Feature) -> bool {
        self.0 >= feature.level().0
    }
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for ClusterVersion {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

/// The swarmr release that a node reports.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Release {
    /// The newest level that it supports.
    pub level: ClusterVersion,
    pub version: String,
}

impl Release {
    pub fn of_this_program() -> Self {
        Self {
            level: ClusterVersion::NEWEST,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

/// The cluster's level is newer than this build supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster is at level {0}, but this version of swarmr supports at most level {newest}: upgrade swarmr on this node",
    newest = ClusterVersion::NEWEST
)]
pub struct NotUnderstood(pub ClusterVersion);

/// A node runs a release that cannot share a cluster with this one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "swarmr on node {hostname} is too old for this cluster: install version {version} there, and restart its daemon",
    version = env!("CARGO_PKG_VERSION")
)]
pub struct NodeTooOld {
    pub hostname: String,
}

impl NodeDescription {
    /// Checks that the node's release can run beside this one.
    pub fn check_release(&self) -> Result<(), NodeTooOld> {
        if self.level() < ClusterVersion::OLDEST_LIVE {
            let hostname = self.hostname.clone();
            return Err(NodeTooOld { hostname });
        }
        Ok(())
    }

    /// Returns the newest level that the node supports.
    pub fn level(&self) -> ClusterVersion {
        let release = self.release.as_ref();
        release.map_or(ClusterVersion::FIRST, |release| release.level)
    }

    /// Returns whether the node's release has a feature.
    #[inline]
    pub fn supports(&self, feature: Feature) -> bool {
        self.level().supports(feature)
    }
}
