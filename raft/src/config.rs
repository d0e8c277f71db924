//! A member's startup configuration.

use std::path::PathBuf;
use std::time::Duration;

use crate::disk::DiskPath;
use crate::error::StartError;
use crate::member::MemberId;
use crate::seal::Sealing;

/// Settings of one member.
#[derive(Clone, Debug)]
pub struct Config<Dir = PathBuf> {
    pub id: MemberId,
    /// Directory for the log and the snapshots. Created if absent, and locked while in use. Tests
    /// put it on a simulated disk.
    pub dir: Dir,
    /// Whether this member may have been part of its group before. If so, an empty directory means
    /// that it has lost its log.
    pub has_joined: bool,
    /// The shortest timing. A member lengthens it to fit its network and the disks.
    pub timing: Timing,
    /// Number of entries between snapshots. If the log has grown by less than the size of the last
    /// snapshot, the next one is postponed.
    pub snapshot_every: u64,
    /// Number of entries that are kept in the log although a snapshot covers them, so that a
    /// slightly lagging member can catch up without the snapshot. At most `segment_bytes` of them
    /// are kept.
    pub keep_behind: u64,
    /// Size at which a log segment is closed. Segments are deleted whole. A snapshot is also taken
    /// when the log has grown by two segments and by the size of the last snapshot.
    pub segment_bytes: u64,
    /// Encryption for the log and the snapshots. `None` stores them in plain text.
    pub sealing: Option<Sealing>,
}

/// Heartbeat and election timing. All members must use the same `heartbeat`, because read leases
/// rely on it. They may differ in the timeouts.
///
/// A member grants no vote for `lease` after the last message from a leader. If heartbeats have
/// been regular, a follower starts an election right after that, so a failover takes `lease`, a few
/// round trips and two disk flushes. If they have been irregular, it waits longer, up to
/// `election_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Interval between a leader's heartbeats. At most a third of `lease`. A leader that has been
    /// idle for 20 intervals sends only one in 20.
    pub heartbeat: Duration,
    pub lease: Duration,
    /// Maximum election timeout; at least twice `lease`.
    pub election_max: Duration,
}

impl Timing {
    /// The longest lease that measurements can lead to.
    pub(crate) const ADAPTIVE_LEASE_MAX: Duration = Duration::from_secs(10);

    /// Timing for a local network: failover in about 200 ms.
    pub const fn lan() -> Self {
        Self {
            heartbeat: Duration::from_millis(50),
            lease: Duration::from_millis(150),
            election_max: Duration::from_millis(600),
        }
    }

    /// Timing for members on different continents: round trips up to 300 ms, failover in about 2 s.
    pub const fn wan() -> Self {
        Self {
            heartbeat: Duration::from_millis(400),
            lease: Duration::from_millis(1500),
            election_max: Duration::from_millis(4000),
        }
    }

    /// Lengthens the timeouts so that a follower waits at least `lease` for its leader.
    #[must_use]
    pub fn with_lease_at_least(self, lease: Duration) -> Self {
        let extra = lease.saturating_sub(self.lease);
        Self {
            heartbeat: self.heartbeat,
            lease: self.lease + extra,
            election_max: self.election_max + extra * 2,
        }
    }

    /// Returns the interval between a quiet leader's heartbeats, which is also how long a leader
    /// is idle before it becomes quiet.
    pub(crate) fn quiet_interval(&self) -> Duration {
        self.heartbeat * 20
    }

    /// Returns the timeout for an operation that needs a quorum.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        (self.election_max * 10).clamp(Duration::from_secs(5), Duration::from_secs(60))
    }

    /// Returns the deadline for an append call. It allows for a slow disk, but is short enough that
    /// a lost call does not stall the following ones.
    pub(crate) fn append_deadline(&self, bytes: usize) -> Duration {
        let transmission = Duration::from_micros(bytes as u64);
        (self.election_max * 3 / 2).max(Duration::from_millis(500)) + transmission
    }

    /// Returns the deadline for a call that takes the receiver some time to process.
    pub(crate) fn bulk_deadline(&self) -> Duration {
        (self.election_max * 5).clamp(Duration::from_secs(1), Duration::from_secs(20))
    }

    /// Returns the timeout for the response to a snapshot chunk. For the last chunk, after which
    /// the receiver installs the snapshot, `installed_bytes` is the snapshot's size. Otherwise it
    /// is 0.
    ///
    /// The timeout is not much longer than an installation takes, because the leader sends the
    /// receiver nothing else while it waits. Timing out early is cheap: a receiver that was merely
    /// slow responds immediately when the snapshot is resent.
    pub(crate) fn snapshot_deadline(&self, installed_bytes: u64) -> Duration {
        self.bulk_deadline() * 2 + Duration::from_micros(installed_bytes)
    }

    /// Returns how long after a quorum's acknowledgement the leader may serve reads without
    /// contacting the followers.
    ///
    /// Followers refuse to vote for another leader for at least three heartbeat intervals, even
    /// after a restart. The read lease is three quarters of that, which allows for clock drift. It
    /// does not depend on `lease`, so members may differ in that setting.
    pub(crate) fn read_lease(&self) -> Duration {
        self.heartbeat * 9 / 4
    }
}

impl<Dir: Into<DiskPath>> Config<Dir> {
    /// Converts the directory to a `DiskPath`.
    pub(crate) fn on_disk(self) -> Config<DiskPath> {
        Config {
            id: self.id,
            dir: self.dir.into(),
            has_joined: self.has_joined,
            timing: self.timing,
            snapshot_every: self.snapshot_every,
            keep_behind: self.keep_behind,
            segment_bytes: self.segment_bytes,
            sealing: self.sealing,
        }
    }
}

impl Config<DiskPath> {
    pub(crate) fn openraft(&self) -> Result<openraft::Config, StartError> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let longest = self.timing.with_lease_at_least(Timing::ADAPTIVE_LEASE_MAX);
        let config = openraft::Config {
            cluster_name: "raft".into(),
            // With its timers disabled, openraft uses the intervals below only as timeouts for
            // heartbeats and vote requests, and for its own leader lease. They cannot change later,
            // so they are upper bounds. `network` and `quorum_contact` apply the timing in use.
            enable_tick: false,
            // Its election timer would bypass the pre-vote and the rules in `integrity`.
            enable_elect: false,
            heartbeat_interval: millis(longest.lease),
            election_timeout_min: millis(longest.election_max).saturating_sub(1),
            election_timeout_max: millis(longest.election_max),
            install_snapshot_timeout: millis(longest.bulk_deadline()),
            max_payload_entries: 4096,
            // `compaction` decides on snapshots and purges.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: 1024,
            // A leader sends entries before they are on its own disk. If it resumed the same term
            // after a crash, it could assign one index to two entries, so it must be re-elected.
            enable_leader_restore: Some(false),
            // Resend lost entries to a member whose disk was rolled back (see `serve`). Otherwise
            // it would stay behind until the leader changes.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        };
        if self.snapshot_every == 0 || self.segment_bytes == 0 || self.timing.heartbeat.is_zero() {
            return Err(StartError::Config(
                "snapshot_every, segment_bytes and heartbeat must be greater than zero".into(),
            ));
        }
        let Timing {
            heartbeat,
            lease,
            election_max,
        } = self.timing;
        if heartbeat * 3 > lease || lease * 2 > election_max {
            return Err(StartError::Config(format!(
                "lease {lease:?} must be at least three times heartbeat {heartbeat:?}, and election_max \
                 {election_max:?} at least twice lease"
            )));
        }
        config
            .validate()
            .map_err(|error| StartError::Config(error.to_string()))
    }
}
