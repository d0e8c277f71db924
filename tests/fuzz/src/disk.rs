//! Targets for on-disk formats: the files of managers and agents, and backups.

use std::fs;
use std::sync::LazyLock;

use golden::known;
use swarmr_state::State;
use swarmr_state::assignment::{Assignment, AssignmentDelta};
use swarmr_state::audit::file as audit;
use swarmr_state::backup::{Backup, BackupKey};
use swarmr_state::encoding::round_trip::again;

use crate::{Target, target};

pub(crate) const TARGETS: &[Target] = &[
    target("log-segment", swarmr_raft::fuzzing::log_segment, segments),
    target(
        "snapshot-description",
        swarmr_raft::fuzzing::snapshot_description,
        || vec![description()],
    ),
    target("state", state, || known("states", "snapshot")),
    target("assignment", again::<Assignment>, || {
        known("states", "assignment-")
    }),
    target("assignment-delta", again::<AssignmentDelta>, || {
        known("states", "delta")
    }),
    target("kept-tasks", swarmr_agent::fuzzing::kept_tasks, || {
        known("agent", "tasks")
    }),
    target("tunnel-keys", swarmr_agent::fuzzing::tunnel_keys, || {
        known("agent", "tunnel")
    }),
    target("node-keys", swarmr_daemon::fuzzing::node_keys, || {
        known("keys", "")
    }),
    target("settings", swarmr_daemon::fuzzing::settings, || {
        known("settings", "")
    }),
    target("backup", backup, || known("backups", "")),
    target("audit-trail", audit_trail, || vec![trail().into_bytes()]),
];

/// Returns the start of a log segment. A truncated tail counts as never acknowledged.
fn segments() -> Vec<Vec<u8>> {
    let file = golden::formats().join("first/disk/raft/log/0000000000000001.log");
    let whole = fs::read(file).into_iter();
    whole.map(|it| it[..it.len().min(6_000)].to_vec()).collect()
}

/// Returns the description of a snapshot up to some entry, in a Raft group of one.
fn description() -> Vec<u8> {
    let last = [
        &[1][..],
        &[3, 0, 0, 0, 0, 0, 0, 0],
        &[5, 0, 0, 0, 0, 0, 0, 0],
    ]
    .concat();
    let member = [5, 0, 0, 0, 0, 0, 0, 0];
    [
        &last[..],
        &[9, 0, 0, 0, 0, 0, 0, 0],
        &last,
        &[4, 0, 0, 0, 0, 0, 0, 0],
        &[1, 1, 0, 0, 0, 1, 0, 0, 0],
        &member,
        &[1, 0, 0, 0],
        &member,
        &[1, 0, 0, 0, b'a', 3, 0, 0, 0, b'b', b':', b'1'],
    ]
    .concat()
}

fn state(bytes: &[u8]) -> Option<()> {
    let read = |bytes: &[u8]| State::from_snapshot(bytes).ok();
    let write = |state: &State| state.to_snapshot().expect("what was read can be written");
    let written = write(&read(bytes)?);
    let again = read(&written).expect("what was written can be read");
    assert_eq!(write(&again), written);
    Some(())
}

fn backup(bytes: &[u8]) -> Option<()> {
    let key = BackupKey::new([7; 32]);
    Backup::read(bytes, &key).ok().map(drop)
}

/// A cluster with entries in its audit log.
static CLUSTER: LazyLock<State> = LazyLock::new(|| {
    let states = known("states", "snapshot");
    let state = states.last().map(|bytes| State::from_snapshot(bytes));
    state.and_then(Result::ok).unwrap_or_default()
});

fn trail() -> String {
    let entries = CLUSTER.trail().entries();
    entries.map(|entry| audit::line(entry) + "\n").collect()
}

fn audit_trail(bytes: &[u8]) -> Option<()> {
    let written = String::from_utf8_lossy(bytes);
    let verified = audit::examine(&written, CLUSTER.trail());
    assert_eq!(verified.head, CLUSTER.trail().head());
    let last = audit::last_number(&written)?;
    let records = audit::records(&written, CLUSTER.trail());
    assert!(records.iter().any(|record| record.number == last));
    Some(())
}
