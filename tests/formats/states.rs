//! Golden samples of the data that is derived from operations: snapshots, assignments and backups.

use std::collections::BTreeSet;

use golden::{Form, Group};
use swarmr_spec::{ConfigId, Timestamp};
use swarmr_state::assignment::{Assignment, AssignmentCache, AssignmentDelta, Stamp};
use swarmr_state::backup::{Backup, BackupKey, SALT_BYTES};
use swarmr_state::{Command, Op, Origin, Reply, State};

use super::check_sample;
use super::samples::{config, node, origin, setup_ops};

/// Builds a cluster with every kind of object.
fn state() -> State {
    let mut state = State::default();
    let mut apply = |op, origin: Option<Origin>| {
        let index = state.index() + 1;
        let at = Timestamp(1_000 * i64::try_from(index).unwrap());
        let command = Command {
            origin: origin.map(Box::new),
            ..Command::new(at, op)
        };
        state.apply(index, command)
    };
    for op in setup_ops() {
        let op_text = format!("{op:?}");
        let reply = apply(op, None);
        assert!(!matches!(reply, Reply::Rejected(_)), "{op_text}: {reply:?}");
        if let Reply::Planned { skipped, .. } = reply {
            assert_eq!(skipped, 0, "{op_text}");
        }
    }
    // A client's request leaves an audit record even if it is rejected.
    for operation in [1, 2] {
        let create = Op::CreateConfig {
            id: ConfigId::from_bits(8 + operation),
            spec: Box::new(config("asked-for", "YQ==")),
        };
        let reply = apply(create, Some(origin(operation)));
        assert_eq!(matches!(reply, Reply::Rejected(_)), operation == 2);
    }
    state
}

/// Returns a node's assignment.
pub(super) fn assignment(of: u128) -> Assignment {
    let stamp = Stamp {
        term: 3,
        revision: 4,
    };
    state()
        .assignment(node(of), stamp, &BTreeSet::new())
        .unwrap()
}

#[test]
fn snapshot_and_assignment_formats_are_compatible_with_releases() {
    let state = state();
    let mut group = Group::open("states", Form::Named);
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        Ok(State::from_snapshot(bytes)?.to_snapshot()?)
    };
    group.check_sample("snapshot", state.to_snapshot().unwrap(), reencode);
    for (name, number) in [("assignment-manager", 1), ("assignment-worker", 2)] {
        check_sample(&mut group, name, &assignment(number));
    }
    let mut cache = AssignmentCache::default();
    cache.update(&state, &BTreeSet::new());
    let parts = cache.assignment(&state, node(2), Stamp::default());
    let delta = AssignmentDelta::between(None, &parts.unwrap());
    check_sample(&mut group, "delta", &delta);
    group.finish();
}

#[test]
fn backups_of_every_release_are_opened() {
    let mut group = Group::open("backups", Form::Exact);
    let key = BackupKey::new([7; 32]);
    let salt = [9; SALT_BYTES];
    let write = |state: &State, term, at| Backup::write(state, term, at, &key, salt);
    let written = write(&state(), 3, Timestamp(50_000)).unwrap();
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        let (backup, state) = Backup::read(bytes, &key)?;
        Ok(write(&state, backup.term, backup.taken_at)?)
    };
    group.check_sample("backup", written, reencode);
    group.finish();
}
