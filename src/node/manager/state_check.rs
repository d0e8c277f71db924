//! Compares the managers' states.
//!
//! Raft's fingerprints show that the managers have applied the same entries. This check shows that
//! the results are the same too, which bad memory or a fault in `apply` can prevent. The leader
//! collects a hash of each state at one log index. A manager that differs from the majority, which
//! may be the leader itself, sets its log aside and catches up. Without a majority it is only
//! reported.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarmr_net::tick;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_spec::NodeId;
use swarmr_state::{Feature, Node, State};
use tokio::time::Instant;
use twox_hash::XxHash3_128;

use crate::leader::Failures;
use crate::peers::ask;
use crate::store::Store;

const ACTIVITY: &str = "comparing the managers' states";
/// The delay of a term's first check, and of the next one if a manager has not answered.
const RETRY_AFTER: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a check is at least this many times as long as the check.
const PAUSE_FACTOR: u32 = 100;
/// How long a manager waits to reach the leader's index.
const APPLY_DEADLINE: Duration = Duration::from_secs(2);
const RESPONSE_DEADLINE: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    /// The answers agree, but some are missing.
    Incomplete,
    Diverged(NodeId),
    NoMajority,
}

/// Runs on the leader until it is cancelled.
pub(crate) async fn run(store: Store, failures: Failures) {
    let mut pause = RETRY_AFTER;
    let mut checked = None;
    loop {
        tick::sleep(pause).await;
        let state = store.state();
        if checked == Some(state.index()) || !state.supports(Feature::StateChecks) {
            continue;
        }
        let (verdict, cost) = check(&store, &state).await;
        pause = RETRY_AFTER.max(cost * PAUSE_FACTOR);
        match verdict {
            Verdict::Same => {
                failures.clear(ACTIVITY);
                checked = Some(state.index());
                pause = pause.max(INTERVAL);
            }
            Verdict::Incomplete => {}
            Verdict::Diverged(node) => match expel(&store, &state, node).await {
                Ok(()) => failures.clear(ACTIVITY),
                Err(error) => failures.failed(ACTIVITY, error),
            },
            Verdict::NoMajority => failures.failed(
                ACTIVITY,
                "they differ, and no majority agrees: start the missing managers, or run swarmr \
                 recover on the one whose state is right",
            ),
        }
    }
}

/// Returns the verdict, and how long it took to hash the state.
async fn check(store: &Store, state: &Arc<State>) -> (Verdict, Duration) {
    let voters = Vec::from_iter(state.nodes().filter(|node| node.member.is_some()));
    let release = state.node(store.here()).map(|own| &own.description.release);
    // Another version may encode the same state differently.
    let is_comparable = |node: &&&Arc<Node>| {
        node.id != store.here() && node.responds() && Some(&node.description.release) == release
    };
    let request = ControlRequest::StateDigest {
        index: state.index(),
    };
    let request = &request;
    let calls = voters.iter().filter(is_comparable).map(|node| async move {
        match ask(
            store.pool(),
            node.id,
            &node.addr,
            request,
            RESPONSE_DEADLINE,
        )
        .await
        {
            Ok(ControlResponse::StateDigest(digest)) => Some((node.id, digest?)),
            _ => None,
        }
    });
    let calls = Vec::from_iter(calls);
    let mut digests = BTreeMap::from_iter(join_all(calls).await.into_iter().flatten());
    let began = Instant::now();
    if !digests.is_empty()
        && let Some(own) = digest(state.clone()).await
    {
        digests.insert(store.here(), own);
    }
    (judge(&digests, voters.len(), store.here()), began.elapsed())
}

fn judge(digests: &BTreeMap<NodeId, u64>, voters: usize, leader: NodeId) -> Verdict {
    let support = |digest: &u64| digests.values().filter(|other| *other == digest).count();
    let majority = digests.values().find(|digest| support(digest) * 2 > voters);
    // Two managers have no majority, and could never go on without one of them giving way.
    let right = majority.or(digests.get(&leader).filter(|_| voters == 2));
    let Some(reference) = right.or(digests.values().next()) else {
        return Verdict::Incomplete;
    };
    match digests.iter().find(|(_, digest)| *digest != reference) {
        Some((node, _)) if right.is_some() => Verdict::Diverged(*node),
        Some(_) => Verdict::NoMajority,
        None if digests.len() == voters => Verdict::Same,
        None => Verdict::Incomplete,
    }
}

async fn expel(store: &Store, state: &State, node: NodeId) -> anyhow::Result<()> {
    tracing::error!(%node, index = state.index(), "a manager's state differs from the majority's");
    let addr = state.node(node).map_or("", |node| &node.addr);
    let request = ControlRequest::Diverged;
    match ask(store.pool(), node, addr, &request, RESPONSE_DEADLINE).await? {
        ControlResponse::Done => Ok(()),
        other => anyhow::bail!("the state of node {node} differs, and it answers {other:?}"),
    }
}

/// Returns the hash of this manager's state at `index`, unless that is not its current one.
pub(crate) async fn digest_at(store: &Store, index: u64) -> Option<u64> {
    store
        .raft()
        .wait_applied(index, APPLY_DEADLINE)
        .await
        .ok()?;
    let state = Some(store.state()).filter(|state| state.index() == index)?;
    digest(state).await
}

async fn digest(state: Arc<State>) -> Option<u64> {
    let hashing = tokio::task::spawn_blocking(move || {
        let mut hasher = Hasher(XxHash3_128::new());
        state.write_snapshot(&mut hasher).ok()?;
        Some(hasher.0.finish_128() as u64)
    });
    hashing.await.ok()?
}

struct Hasher(XxHash3_128);

impl io::Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_or_the_leader_of_two_makes_a_manager_give_way() {
        let node = NodeId::from_bits;
        for (digests, voters, expected) in [
            (&[7, 7, 7][..], 3, Verdict::Same),
            (&[7, 7], 3, Verdict::Incomplete),
            (&[], 1, Verdict::Incomplete),
            (&[7, 8, 7], 3, Verdict::Diverged(node(2))),
            (&[8, 7, 7], 3, Verdict::Diverged(node(1))),
            (&[7, 8], 3, Verdict::NoMajority),
            (&[7, 8, 9], 3, Verdict::NoMajority),
            (&[7, 7, 8, 8], 4, Verdict::NoMajority),
            (&[8, 7], 2, Verdict::Diverged(node(2))),
        ] {
            let answers = (1..).map(node).zip(digests.iter().copied()).collect();
            assert_eq!(judge(&answers, voters, node(1)), expected, "{digests:?}");
        }
    }
}
