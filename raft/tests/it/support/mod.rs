//! A test cluster in one process: real members and files, a network that can partition, delay and
//! drop messages, and a key-value state machine.

mod net;
mod store;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft::{
    Applied, Config, Former, Member, MemberId, MembershipError, ProposeError, Raft, Role, Seal,
    Sealing, Status, Timing,
};
use tempfile::TempDir;

use self::net::Net;
pub(crate) use self::store::{Store, View, encode};

/// Timing that tolerates a busy host. No test depends on the speed of a failover.
pub(crate) const RELAXED_TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    lease: Duration::from_millis(300),
    election_max: Duration::from_millis(900),
};

/// Timing for tests that need one leader throughout, even if the host stalls for seconds.
pub(crate) const STABLE_TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    lease: Duration::from_secs(5),
    election_max: Duration::from_secs(10),
};

/// Timeout for any event that must happen.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(120);

/// A member of a test cluster.
pub(crate) struct Node {
    pub(crate) raft: Raft,
    pub(crate) view: View,
    pub(crate) gate: Arc<Mutex<()>>,
}

/// A test cluster.
pub(crate) struct Cluster {
    pub(crate) net: Net,
    pub(crate) nodes: BTreeMap<MemberId, Node>,
    pub(crate) timing: Timing,
    pub(crate) snapshot_every: u64,
    pub(crate) keep_behind: u64,
    dir: Dir,
}

enum Dir {
    Own(TempDir),
    Given(PathBuf),
}

impl Cluster {
    pub(crate) fn new(timing: Timing) -> Self {
        Self::in_dir(timing, Dir::Own(tempfile::tempdir().unwrap()))
    }

    /// Creates a cluster in `dir`, which is not deleted afterwards.
    pub(crate) fn at(timing: Timing, dir: PathBuf) -> Self {
        Self::in_dir(timing, Dir::Given(dir))
    }

    fn in_dir(timing: Timing, dir: Dir) -> Self {
        Self {
            net: Net::new(7),
            nodes: BTreeMap::new(),
            timing,
            snapshot_every: 100_000,
            keep_behind: 1_000,
            dir,
        }
    }

    /// Forms a cluster of `size` voters.
    pub(crate) async fn of(size: u64, timing: Timing) -> Self {
        let mut cluster = Self::new(timing);
        cluster.form(size).await;
        cluster
    }

    pub(crate) async fn form(&mut self, size: u64) {
        self.start(1).await;
        self.nodes[&1].raft.initialize(member(1)).await.unwrap();
        for id in 2..=size {
            self.join(id).await;
        }
    }

    pub(crate) fn config(&self, id: MemberId) -> Config {
        let root = match &self.dir {
            Dir::Own(dir) => dir.path(),
            Dir::Given(path) => path.as_path(),
        };
        Config {
            id,
            dir: root.join(format!("member-{id}")),
            timing: self.timing,
            has_joined: false,
            snapshot_every: self.snapshot_every,
            keep_behind: self.keep_behind,
            segment_bytes: 64 << 10,
            sealing: Some(Sealing {
                seal: Seal::new(&[u8::try_from(id).unwrap(); 32]),
                former: Former::Nothing,
            }),
        }
    }

    /// Starts or restarts a member.
    pub(crate) async fn start(&mut self, id: MemberId) {
        self.start_at(id, &member(id).addr).await;
    }

    pub(crate) async fn start_at(&mut self, id: MemberId, addr: &str) {
        let view = View::default();
        let gate = Arc::new(Mutex::new(()));
        let machine = Store {
            view: view.clone(),
            gate: gate.clone(),
        };
        let transport = self.net.transport(id);
        let raft = Raft::start(self.config(id), machine, transport)
            .await
            .unwrap();
        self.net.listen(addr, id, &raft);
        self.nodes.insert(id, Node { raft, view, gate });
    }

    /// Starts a member and makes it a voter.
    pub(crate) async fn join(&mut self, id: MemberId) {
        self.start(id).await;
        self.change(|raft| async move { raft.add_member(member(id), WAIT_LIMIT).await })
            .await;
    }

    /// Performs a change on the current leader, and retries after the leader changes that a busy
    /// host causes. Returns the leader on which it succeeded.
    pub(crate) async fn change<F>(&self, change: impl Fn(Raft) -> F) -> MemberId
    where
        F: Future<Output = Result<(), MembershipError>>,
    {
        let deadline = Instant::now() + WAIT_LIMIT;
        loop {
            let leader = self.leader().await;
            let error = match change(self.nodes[&leader].raft.clone()).await {
                Ok(()) => return leader,
                Err(error) => error,
            };
            let is_transient = matches!(
                error,
                MembershipError::NotLeader { .. }
                    | MembershipError::NoQuorum
                    | MembershipError::Unknown
                    | MembershipError::NotCaughtUp(_)
                    | MembershipError::TransferFailed
                    | MembershipError::WouldLoseQuorum { .. }
            );
            assert!(is_transient && Instant::now() < deadline, "{error}");
        }
    }

    /// Removes a member, and also succeeds if an earlier attempt did. Returns the leader on which
    /// it succeeded.
    pub(crate) async fn remove(&self, id: MemberId) -> MemberId {
        self.change(|raft| async move {
            match raft.remove_member(id).await {
                Err(MembershipError::UnknownMember(_)) => Ok(()),
                result => result,
            }
        })
        .await
    }

    /// Stops a member abruptly, like a crash.
    pub(crate) fn kill(&mut self, id: MemberId) {
        self.net.forget(id);
        if let Some(node) = self.nodes.remove(&id) {
            node.raft.abort();
        }
    }

    /// Waits for a leader that has a quorum, and returns its ID.
    pub(crate) async fn leader(&self) -> MemberId {
        self.leader_and_read_index().await.0
    }

    /// Like [`Self::leader`], but also returns an index that covers every acknowledged write. Asking
    /// for it afterwards could fail, because a busy host can cost the leader its quorum at any time.
    async fn leader_and_read_index(&self) -> (MemberId, u64) {
        let deadline = Instant::now() + WAIT_LIMIT;
        loop {
            for (id, node) in &self.nodes {
                if node.raft.status().is_leader()
                    && let Ok(index) = node.raft.read_barrier_confirmed().await
                {
                    return (*id, index);
                }
            }
            assert!(
                Instant::now() < deadline,
                "no leader: {:#?}",
                self.statuses()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) fn statuses(&self) -> Vec<Status> {
        self.nodes.values().map(|node| node.raft.status()).collect()
    }

    pub(crate) fn followers(&self) -> Vec<MemberId> {
        let followers = self
            .nodes
            .iter()
            .filter(|(_, node)| node.raft.status().role == Role::Follower);
        followers.map(|(id, _)| *id).collect()
    }

    /// Sets a key on the current leader, retrying until the write is acknowledged.
    pub(crate) async fn set(&self, key: u64, value: u64) -> Applied {
        let deadline = Instant::now() + WAIT_LIMIT;
        loop {
            let leader = self.leader().await;
            match self.nodes[&leader].raft.propose(encode(key, value)).await {
                Ok(applied) => return applied,
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
    }

    /// Waits until all members have caught up, asserts that their states are equal, and returns the
    /// state.
    pub(crate) async fn converged_values(&self) -> BTreeMap<u64, u64> {
        let (leader, index) = self.leader_and_read_index().await;
        for node in self.nodes.values() {
            node.raft.wait_applied(index, WAIT_LIMIT).await.unwrap();
        }
        let expected = self.values(leader);
        for id in self.nodes.keys() {
            assert_eq!(
                self.values(*id),
                expected,
                "member {id} and leader {leader}"
            );
        }
        expected
    }

    pub(crate) fn values(&self, id: MemberId) -> BTreeMap<u64, u64> {
        self.nodes[&id].view.lock().unwrap().values.clone()
    }

    /// Waits for a condition on a member's status.
    pub(crate) async fn until(
        &self,
        id: MemberId,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> Status {
        let deadline = Instant::now() + WAIT_LIMIT;
        loop {
            let status = self.nodes[&id].raft.status();
            if condition(&status) {
                return status;
            }
            assert!(Instant::now() < deadline, "timed out: {status:#?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

pub(crate) fn member(id: MemberId) -> Member {
    Member {
        id,
        label: format!("node-{id}"),
        addr: format!("member-{id}:1"),
    }
}

/// Returns whether a proposal was definitely not applied.
pub(crate) fn was_refused(error: &ProposeError) -> bool {
    !matches!(error, ProposeError::Unknown)
}

/// Returns the leader that an error names.
pub(crate) fn leader_hint(error: &MembershipError) -> Option<MemberId> {
    match error {
        MembershipError::NotLeader { leader } => leader.as_ref().map(|leader| leader.id),
        _ => None,
    }
}
