//! Samples of the operations on volumes, from level 6 on.

use golden::{Form, Group};
use swarmr_spec::{Nanos, ServiceId, TaskId, Timestamp};
use swarmr_state::objects::release_progress::{ReleaseFailure, ReleaseFailureKind};
use swarmr_state::objects::volume::{
    Drain, GroupFailover, Member, MemberRole, MemberStage, Members, OperationChange, OperationSpec,
    OperationStep, QueuedMove, Restore, RestoreSource, VolumeRestore, Work, WorkErrorKind,
};

use super::check_all_variants;
use super::samples::node;

const CODE: &str = "state/objects/volume/operation.rs";
const TIME: Timestamp = Timestamp(1_000);

fn volume() -> String {
    "shop_rows".to_owned()
}

fn members() -> Members {
    Members {
        services: [(ServiceId::from_bits(1), Member::new(MemberRole::Stopped))].into(),
        pods: [TaskId::from_bits(2)].into(),
    }
}

fn sources() -> [RestoreSource; 4] {
    [
        RestoreSource::Upload,
        RestoreSource::Backup {
            destination: "offsite".to_owned(),
            volume: volume(),
            id: "0123abcd".to_owned(),
            time: TIME,
        },
        RestoreSource::Snapshot {
            id: "0123456789ab".to_owned(),
            volume: volume(),
            node: node(2),
            time: TIME,
        },
        RestoreSource::Deleted { id: "1".to_owned() },
    ]
}

fn work() -> [Work; 4] {
    let (from, to) = (node(1), node(2));
    [
        Work::Archive {
            volume: volume(),
            node: from,
        },
        Work::Restore(Restore {
            volumes: vec![VolumeRestore {
                volume: volume(),
                node: from,
                source: RestoreSource::Upload,
            }],
            keep_as: "0123456789ab".to_owned(),
            rerun: [ServiceId::from_bits(3)].into(),
            ..Restore::default()
        }),
        Work::Move {
            volumes: vec![volume()],
            from,
            to,
        },
        Work::Failover {
            groups: vec![GroupFailover {
                volumes: vec![volume()],
                from,
                to,
                snapshot_at: TIME,
            }],
            force: true,
        },
    ]
}

fn steps() -> Vec<OperationStep> {
    let error = || "an error".to_owned();
    let failure = ReleaseFailure {
        kind: ReleaseFailureKind::CrashLoop,
        service: "shop_db".to_owned(),
        task: None,
    };
    vec![
        OperationStep::Begin,
        OperationStep::Progress { done: 1, total: 2 },
        OperationStep::Warn("a warning".to_owned()),
        OperationStep::Prepared,
        OperationStep::Retry,
        OperationStep::Stop(members()),
        OperationStep::Turn(MemberStage::Held, [ServiceId::from_bits(1)].into()),
        OperationStep::Work,
        OperationStep::Replaced {
            volume: volume(),
            is_replaced: true,
        },
        OperationStep::Finish { error: None },
        OperationStep::End {
            error: Some(error()),
            failure: Some(failure.clone()),
        },
        OperationStep::Return {
            error: error(),
            failure,
        },
        OperationStep::Abandon {
            error: error(),
            uncertain: [volume()].into(),
        },
        OperationStep::Fail {
            error: error(),
            kind: WorkErrorKind::NotFound,
        },
        OperationStep::AcceptCopy,
    ]
}

#[test]
fn volume_operation_formats_are_compatible_with_releases() {
    let mut group = Group::open("volume-operations", Form::Named);
    let [archive, ..] = work();
    let changes = [
        OperationChange::Request {
            spec: OperationSpec {
                author: "ci".to_owned(),
                work: archive,
                stacks: ["shop".to_owned()].into(),
                manager: Some(node(1)),
                timeout: Some(Nanos::from_secs(60)),
                drain: Some(Drain {
                    nodes: [node(1)].into(),
                    limit: Some(Nanos::ZERO),
                    queue: vec![QueuedMove {
                        volume: volume(),
                        stacks: ["shop".to_owned()].into(),
                        targets: vec![node(2)],
                    }],
                    targets: vec![node(2)],
                }),
            },
            release: None,
            members: members(),
        },
        OperationChange::Cancel { id: 1 },
        OperationChange::Advance {
            id: 1,
            step: OperationStep::Begin,
        },
    ];
    check_all_variants(&mut group, (CODE, "OperationChange"), &changes);
    check_all_variants(&mut group, (CODE, "OperationStep"), &steps());
    check_all_variants(&mut group, (CODE, "Work"), &work());
    check_all_variants(&mut group, (CODE, "RestoreSource"), &sources());
    group.finish();
}
