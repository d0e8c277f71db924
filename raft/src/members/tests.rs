//! Tests a membership change that a crashed leader left unfinished, which the public API cannot
//! produce reliably.

use std::io;
use std::path::Path;
use std::sync::Mutex;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::*;
use crate::types::{Consensus, Membership, Payload};
use crate::{CallKind, Config, Machine, Raft, Transport, TransportError};

const WAIT_LIMIT: Duration = Duration::from_secs(60);
const RELAXED_TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    lease: Duration::from_millis(300),
    election_max: Duration::from_millis(900),
};

/// Proposes the first half of a removal by joint consensus, which a leader of 0.3.0 uses for every change.
pub(crate) async fn begin_joint_removal(consensus: Consensus, id: MemberId) {
    let stored = consensus
        .metrics()
        .borrow_watched()
        .membership_config
        .clone();
    let old = BTreeSet::from_iter(stored.membership().voter_ids());
    let new = &old - &BTreeSet::from([id]);
    let nodes = stored
        .membership()
        .nodes()
        .map(|(id, it)| (*id, it.clone()));
    let joint = Membership::new(vec![old, new], BTreeMap::from_iter(nodes)).unwrap();
    let _ = consensus.append_membership(joint, Payload::Blank, []).await;
}

struct Nothing;

impl Machine for Nothing {
    fn apply(&mut self, _: u64, _: u64, _: &[u8]) -> io::Result<Bytes> {
        Ok(Bytes::new())
    }
    fn published(&mut self, _: u64) {}
    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send> {
        Box::new(|| Ok(Vec::new()))
    }
    fn restore(&mut self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Clone, Default)]
struct MemoryTransport(Arc<Mutex<BTreeMap<MemberId, Raft>>>);

impl Transport for MemoryTransport {
    fn call(
        &self,
        to: &Member,
        _: CallKind,
        request: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let target = self.0.lock().unwrap().get(&to.id).cloned();
        async move {
            let refused = || TransportError::Unreachable("connection refused".into());
            Ok(target.ok_or_else(refused)?.serve(request).await)
        }
        .boxed()
    }
}

impl MemoryTransport {
    async fn start(&self, dir: &Path, id: MemberId) -> Raft {
        let config = Config {
            id,
            dir: dir.join(id.to_string()),
            timing: RELAXED_TIMING,
            has_joined: false,
            snapshot_every: 1000,
            keep_behind: 100,
            segment_bytes: 1 << 20,
            sealing: None,
        };
        let raft = Raft::start(config, Nothing, Arc::new(self.clone())).await;
        let raft = raft.unwrap();
        self.0.lock().unwrap().insert(id, raft.clone());
        raft
    }

    fn kill(&self, id: MemberId) {
        let raft = self.0.lock().unwrap().remove(&id);
        raft.unwrap().abort();
    }
}

fn member(id: MemberId) -> Member {
    Member {
        id,
        label: id.to_string(),
        addr: String::new(),
    }
}

async fn until(raft: &Raft, condition: impl FnMut(&Status) -> bool) {
    let mut status = raft.watch();
    let seen = tokio::time::timeout(WAIT_LIMIT, status.wait_for(condition)).await;
    let seen = seen.map(|seen| seen.map(|_| ()));
    seen.unwrap_or_else(|_| panic!("timed out: {:#?}", raft.status()))
        .expect("stopped");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_a_crashed_leader_left_half_done_is_finished() {
    let dir = tempfile::tempdir().unwrap();
    let transport = MemoryTransport::default();
    let first = transport.start(dir.path(), 1).await;
    first.initialize(member(1)).await.unwrap();
    for id in 2..=4 {
        transport.start(dir.path(), id).await;
        first.add_member(member(id), WAIT_LIMIT).await.unwrap();
    }
    let fourth = transport.0.lock().unwrap()[&4].clone();
    until(&fourth, |status| {
        !status.changing && status.members.len() == 4
    })
    .await;
    // With 2 and 3 down, the removal of 4 reaches 4 but cannot be committed.
    transport.kill(2);
    transport.kill(3);
    let consensus = first.consensus().clone();
    let removal = tokio::spawn(begin_joint_removal(consensus, 4));
    until(&fourth, |status| status.changing).await;
    transport.kill(1);
    removal.await.unwrap();
    // Member 4 has the longest log, so it becomes leader and completes its own removal.
    let second = transport.start(dir.path(), 2).await;
    let third = transport.start(dir.path(), 3).await;
    let rest: Vec<Member> = (1..=3).map(member).collect();
    for raft in [&second, &third] {
        until(raft, |status| !status.changing && status.members == rest).await;
    }
    until(&second, |status| {
        let leader = status.leader.as_ref();
        leader.is_some_and(|leader| [2, 3].contains(&leader.id))
    })
    .await;
}
