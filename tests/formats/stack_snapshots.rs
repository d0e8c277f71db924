//! Samples of the snapshots of stacks, from level 6 on.

use golden::{Form, Group};
use swarmr_spec::namespace::NamespaceSpec;
use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};
use swarmr_state::objects::stack_snapshot::{
    AssignedSnapshot, FirstAttempt, KeptSnapshots, SnapshotCause, SnapshotPart, StackSnapshot,
};
use swarmr_state::objects::volume::{NamespaceIdentity, UnpreparedCopy};

use super::samples::node;
use super::{check_all_variants, check_sample};

pub(super) const ID: &str = "0123456789ab";

pub(super) fn snapshot() -> StackSnapshot {
    StackSnapshot {
        id: ID.to_owned(),
        stack: "shop".to_owned(),
        taken_at: Timestamp(1_000),
        cause: SnapshotCause::BeforeRelease,
        release: Some(2),
        is_mid_release: true,
        volumes: [("shop_rows".to_owned(), node(1))].into(),
    }
}

#[test]
fn stack_snapshot_formats_are_compatible_with_releases() {
    const CODE: &str = "state/objects/stack_snapshot.rs";
    let mut group = Group::open("stack-snapshots", Form::Named);
    let causes = [
        SnapshotCause::BeforeRelease,
        SnapshotCause::Replaced,
        SnapshotCause::Requested,
        SnapshotCause::Copied,
    ];
    check_all_variants(&mut group, (CODE, "SnapshotCause"), &causes);
    let kept = KeptSnapshots {
        stack: "shop".to_owned(),
        namespace: NamespaceIdentity {
            name: "default".to_owned(),
            created_at: None,
        },
        removed_at: Some(Timestamp(2_000)),
        restored_after: 3,
        first_attempt: Some(FirstAttempt {
            release: 4,
            snapshot: ID.to_owned(),
        }),
        snapshots: vec![snapshot()],
    };
    check_sample(&mut group, "kept", &kept);
    let unprepared = UnpreparedCopy {
        stack: "shop".to_owned(),
        volumes: ["shop_rows".to_owned()].into(),
        stopped: [ServiceId::from_bits(1)].into(),
        deleted: [ID.to_owned()].into(),
    };
    check_sample(&mut group, "unprepared-copy", &unprepared);
    let part = SnapshotPart {
        snapshot: ID.to_owned(),
        volume: "shop_rows".to_owned(),
        size: Some(5),
    };
    check_sample(&mut group, "part", &part);
    let assigned = AssignedSnapshot {
        id: ID.to_owned(),
        is_in_use: true,
        is_recorded: true,
        removed_at: Some(Timestamp(2_000)),
    };
    check_sample(&mut group, "assigned", &assigned);
    let namespace = NamespaceSpec {
        name: "previews".to_owned(),
        copy_sources: vec!["shop".to_owned()],
        ..NamespaceSpec::default()
    };
    check_sample(&mut group, "copy-sources", &namespace);
    let job = serde_json::json!({"Name": "shop_scrub", "Swarmr": {"Kind": "job", "OnCopy": true}});
    let job: ServiceSpec = serde_json::from_value(job).unwrap();
    assert!(job.runs_on_copy());
    check_sample(&mut group, "on-copy", &job);
    group.finish();
}
