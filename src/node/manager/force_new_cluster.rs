//! Creates the Raft directory of a new single-manager group from what remains of a cluster, for
//! `recover` and `restore`.

use std::path::Path;

use swarmr_raft::{Machine as _, Member, Position, Sealing, StartError};
use swarmr_spec::Timestamp;
use swarmr_state::command::{AddNode, Op, Recovery};
use swarmr_state::encoding::codec;
use swarmr_state::{Command, Reply, State};

use crate::state_machine::StateMachine;

/// An error creating the new group.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("{}", swarmr_net::error_chain(.0))]
    Disk(#[from] StartError),
    #[error("cannot load the cluster state: {0}")]
    State(String),
    #[error(
        "this manager has lost its log: run this command on a manager that has one, or restore a backup"
    )]
    NoLog,
}

/// The source of the state.
#[derive(Debug)]
pub enum Left<'a> {
    /// The log of a stopped manager, and its Raft ID in the old group.
    Log { dir: &'a Path, raft_id: u64 },
    /// A backup's state, and the term in which it was taken.
    Backup { term: u64, state: Box<State> },
}

/// Writes the log of a group whose only member is `node`, and returns its Raft ID. Blocks on the
/// disk.
pub fn begin(
    source: Left<'_>,
    target_dir: &Path,
    sealing: Option<&Sealing>,
    node: AddNode,
    now: Timestamp,
) -> Result<u64, RecoveryError> {
    let (mut machine, states) = StateMachine::new();
    let found = match source {
        Left::Log { dir, raft_id } => swarmr_raft::salvage(dir, raft_id, sealing, &mut machine)?,
        Left::Backup { term, state } => {
            let index = state.index();
            machine.replace(*state);
            Position { term, index }
        }
    };
    if found.index == 0 {
        return Err(RecoveryError::NoLog);
    }
    // Derive the recovery epoch from the clock. The same state may have been recovered before, and
    // nodes never follow an epoch that is older than one they have seen.
    let seconds = u64::try_from(now.0 / 1_000_000_000).unwrap_or(0);
    let newest = seconds.saturating_mul(swarmr_raft::ERA);
    let at = Position {
        term: found.term.max(newest),
        index: found.index + 1,
    };
    let at = at.in_next_era();
    // The new Raft ID is greater than every ID that the old group has assigned or may still assign.
    let raft_id = at.term + at.index;
    let member = Member {
        id: raft_id,
        label: node.id.to_string(),
        addr: node.addr.clone(),
    };
    machine.published(found.index);
    let steady = states.borrow().to_steady_time(now);
    let recover = Command::new(steady, Op::Recover(Box::new(Recovery { node, raft_id })));
    let failed = |error: &dyn std::fmt::Display| RecoveryError::State(error.to_string());
    let bytes = codec::encode(&recover).map_err(|error| failed(&error))?;
    let reply = machine.apply(at.index, at.term, &bytes);
    let reply = reply.map_err(|error| failed(&error))?;
    match codec::decode::<Reply>(&reply) {
        Ok(Reply::Rejected(why)) => return Err(failed(&why)),
        Ok(_) => {}
        Err(error) => return Err(failed(&error)),
    }
    let state = machine.snapshot()().map_err(|error| failed(&error))?;
    swarmr_raft::create_from_snapshot(target_dir, member, sealing, at, &state)?;
    Ok(raft_id)
}
