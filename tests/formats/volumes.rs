//! Samples of volume bindings, moves and displaced tasks, and the bindings that an upgrade creates.

use std::collections::BTreeSet;

use golden::{Form, Group};
use serde_json::json;
use swarmr_plan::WorkQueue;
use swarmr_spec::{Nanos, NodeId, Role, ServiceId, Timestamp};
use swarmr_state::DocumentContent;
use swarmr_state::assignment::AssignedPod;
use swarmr_state::assignment::Stamp;
use swarmr_state::command::ServiceAction;
use swarmr_state::command::{NodeObservation, RaiseLevel, Recovery, TaskReport};
use swarmr_state::objects::level::{ClusterVersion, Release};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{Displaced, Replacement, TaskState, Waiting};
use swarmr_state::objects::volume::{
    BindCause, NodeVolume, Pass, TransferReport, TransferStatus, VolumeAction, VolumeProblem,
    VolumeWait,
};
use swarmr_state::objects::volume::{
    CopyRecord, DeletedVolume, DeletedVolumes, DeletionReason, PersistentVolume, Storage,
    StoredRecord, VolumeSource,
};
use swarmr_state::{Change, Command, Op, Reply, State, Task};

use super::samples::{add_node, description, node, setup_ops, spec, task};
use super::{check_all_variants, check_sample};

pub(super) fn transfer_report() -> TransferReport {
    TransferReport {
        volume: "rows".to_owned(),
        id: 7,
        pass: Pass::Live,
        status: TransferStatus::Progress {
            copied: 1,
            total: 2,
        },
    }
}

pub(super) fn operations() -> Vec<Op> {
    let volume = Box::new(VolumeWait {
        volume: "rows".to_owned(),
        node: node(2),
        hostname: "n2".to_owned(),
        problem: VolumeProblem::Moving {
            to: "n3".to_owned(),
        },
        remedy: None,
        loss_advice: None,
    });
    let waits = |waiting| Change::SetWaiting {
        task: task(1),
        waiting: Some(Box::new(waiting)),
    };
    vec![
        Op::ChangeVolume {
            name: "rows".to_owned(),
            action: VolumeAction::Move { to: node(3) },
        },
        Op::ReportTransfer {
            node: node(3),
            report: Box::new(transfer_report()),
        },
        Op::NoteSilences(vec![(node(2), Nanos::from_secs(2))]),
        Op::Plan(vec![
            Change::BindVolumes { task: task(1) },
            Change::SetDisplaced {
                task: task(1),
                displaced: Displaced::Revocable,
            },
            Change::Reinstate { task: task(1) },
            waits(Waiting::Volume(volume)),
            waits(Waiting::NodeDown(Replacement::At(Timestamp(9_000)))),
        ]),
    ]
}

/// A cluster of the previous level, in which `db` and `other` each run on their own node with a volume
/// named `rows`.
struct Cluster {
    state: State,
}

impl Cluster {
    fn before_the_upgrade() -> Self {
        let mut cluster = Self {
            state: State::default(),
        };
        setup_ops().into_iter().for_each(|op| cluster.apply(op));
        // Only this test's services should be planned.
        for id in cluster.state.services().map(|it| it.id).collect::<Vec<_>>() {
            cluster.apply(Op::RemoveService { id });
        }
        for number in 1..=3 {
            let id = node(number);
            let version = cluster.state.node(node(number)).unwrap().meta.version;
            let mut spec = cluster.state.node(id).unwrap().spec.clone();
            spec.availability = swarmr_spec::Availability::Active;
            cluster.apply(Op::UpdateNode {
                id,
                version,
                spec,
                drain_limit: None,
            });
            let state = Some((NodeState::Ready, String::new()));
            cluster.apply(Op::ObserveNodes(vec![NodeObservation {
                node: id,
                state,
                description: None,
                addr: None,
            }]));
        }
        for (number, name) in [(2, "db"), (1, "other")] {
            cluster.apply(Op::CreateService {
                id: ServiceId::from_bits((number + 10) << 64 | (number + 10)),
                spec: Box::new(spec(json!({
                    "Name": name,
                    "TaskTemplate": {
                        "ContainerSpec": {"Image": "db:1", "Mounts": [{"Source": "rows", "Target": "/data"}]},
                        "Placement": {"Constraints": [format!("node.id=={}", node(number))]}
                    }
                }))),
                login: None,
            });
            cluster.plan();
        }
        for name in ["other", "db"] {
            let task = cluster.task_of(name);
            cluster.apply(Op::Report(vec![TaskReport {
                node: task.node.unwrap(),
                task: task.id,
                state: TaskState::Running,
                at: Timestamp(1_000),
                message: String::new(),
                err: String::new(),
                container: None,
            }]));
        }
        cluster
    }

    fn upgrade(&mut self) {
        let described = |number: u128| {
            let mut description = description(&format!("n{number}"));
            description.release = Some(Release {
                level: ClusterVersion::THIRD,
                version: "1.3.0".to_owned(),
            });
            let rows = NodeVolume {
                name: "rows".to_owned(),
                driver: "local".to_owned(),
                shared: false,
                host_path: None,
                ..NodeVolume::default()
            };
            description.volumes = Some(if number < 3 { vec![rows] } else { Vec::new() });
            (node(number), description)
        };
        let nodes = (1..=3).map(described).collect();
        let seen = self.state.index();
        self.apply(Op::RaiseLevel(Box::new(RaiseLevel {
            level: ClusterVersion::THIRD,
            seen,
            nodes,
        })));
    }

    fn apply(&mut self, op: Op) {
        let index = self.state.index() + 1;
        let text = format!("{op:?}");
        let reply = self.state.apply(index, Command::new(Timestamp(1_000), op));
        assert!(!matches!(reply, Reply::Rejected(_)), "{text}: {reply:?}");
    }

    fn plan(&mut self) -> Vec<Change> {
        let changes = WorkQueue::new_leader()
            .pass(&self.state, Timestamp(1_000))
            .changes;
        self.apply(Op::Plan(changes.clone()));
        changes
    }

    fn task_of(&self, service: &str) -> Task {
        let service = self.state.find_service(service).unwrap();
        Task::clone(self.state.tasks_of(service.id).next().unwrap())
    }

    fn bound_node(&self, service: &str) -> Option<NodeId> {
        self.state.task_volumes(&self.task_of(service))[0].bound_node()
    }
}

#[test]
fn an_upgrade_binds_each_service_to_its_running_task_and_restarts_nothing() {
    let mut cluster = Cluster::before_the_upgrade();
    assert_eq!(cluster.bound_node("db"), None);
    cluster.upgrade();
    assert_eq!(cluster.bound_node("db"), Some(node(2)));
    assert_eq!(cluster.bound_node("other"), Some(node(1)));
    assert_eq!(
        cluster.state.volume_binding("rows").unwrap().cause,
        BindCause::Upgrade
    );
    assert_eq!(cluster.plan(), []);
}

#[test]
fn volume_state_format_is_compatible_with_releases() {
    let mut cluster = Cluster::before_the_upgrade();
    cluster.upgrade();
    let id = cluster.state.find_service("db").unwrap().id;
    cluster.apply(Op::RemoveService { id });
    cluster.apply(operations().remove(0));
    let state = cluster.state;
    let mut group = Group::open("volumes", Form::Named);
    let reencode = |bytes: &[u8]| -> anyhow::Result<Vec<u8>> {
        Ok(State::from_snapshot(bytes)?.to_snapshot()?)
    };
    group.check_sample("snapshot", state.to_snapshot().unwrap(), reencode);
    let assignment = state
        .assignment(node(3), Stamp::default(), &BTreeSet::new())
        .unwrap();
    assert_eq!(assignment.volume_transfers.len(), 1);
    check_sample(&mut group, "assignment", &assignment);
    let actions = [
        VolumeAction::Bind { node: node(1) },
        VolumeAction::Release,
        VolumeAction::Move { to: node(1) },
        VolumeAction::CancelMove,
        VolumeAction::Remove {
            node: Some(node(1)),
        },
        VolumeAction::Backup { node: node(1) },
        VolumeAction::Restore { node: node(1) },
        VolumeAction::Undelete { node: node(1) },
        VolumeAction::Purge,
    ];
    check_all_variants(
        &mut group,
        ("state/objects/volume/mod.rs", "VolumeAction"),
        &actions,
    );
    group.finish();
}

#[test]
fn volume_record_format_is_compatible_with_releases() {
    let mut cluster = Cluster::before_the_upgrade();
    cluster.upgrade();
    let id = cluster.state.find_service("db").unwrap().id;
    cluster.apply(Op::RemoveService { id });
    cluster.apply(operations().remove(0));

    let mut manager = add_node(1, Role::Manager);
    manager.description.release = Some(Release {
        level: ClusterVersion::FOURTH,
        version: "1.4.0".to_owned(),
    });
    cluster.apply(Op::Recover(Box::new(Recovery {
        node: manager,
        raft_id: 77,
    })));
    let state = cluster.state;
    assert_eq!(state.volume_move("rows"), None, "it may have finished");
    assert_eq!(state.volume_binding("rows").unwrap().recovery, Some(77));

    let mut group = Group::open("volume-records", Form::Named);
    let assignment = state
        .assignment(node(3), Stamp::default(), &BTreeSet::new())
        .unwrap();
    assert!(assignment.volumes[0].is_outdated);
    check_sample(&mut group, "assigned", &assignment.volumes);
    let deleted = DeletedVolume {
        id: "0123456789ab".to_owned(),
        name: "rows".to_owned(),
        namespace: Some(assignment.volumes[0].namespace.clone()),
        deleted_at: Timestamp(1_000),
        reason: DeletionReason::Removed,
        size: Some(5),
        bound_at: None,
    };
    let report = DeletedVolumes {
        retained: vec![deleted.clone()],
        evicted: vec![deleted.clone()],
        snapshot_parts: Vec::new(),
    };
    check_sample(&mut group, "deleted", &report);
    let replica = DeletedVolume {
        bound_at: Some(9),
        ..deleted
    };
    check_sample(&mut group, "deleted-replica", &replica);
    let mut binding = state.volume_binding("rows").unwrap().clone();
    binding.created_at = Some(Timestamp(2_000));
    check_sample(&mut group, "binding-with-time", &binding);
    let records = [
        CopyRecord::Current { bound_at: 5 },
        CopyRecord::Sending {
            move_id: 6,
            recovery: Some(77),
        },
        CopyRecord::Moved,
        CopyRecord::Released,
        CopyRecord::Partial,
        CopyRecord::Restored,
    ];
    check_all_variants(
        &mut group,
        ("state/objects/volume/record.rs", "CopyRecord"),
        &records,
    );
    group.finish();

    let mut files = Group::open("volume-record-files", Form::Json);
    for (number, record) in records.iter().enumerate() {
        let reencode =
            |bytes: &[u8]| serde_json::to_vec(&serde_json::from_slice::<StoredRecord>(bytes)?);
        let stored = StoredRecord {
            state: *record,
            identity: u64::MAX,
            since: Timestamp(1_000),
        };
        let written = serde_json::to_vec(&stored).unwrap();
        files.check_sample(&format!("record-{number}"), written, reencode);
    }
    files.finish();
}

pub(super) fn suspensions() -> Vec<Op> {
    let id = super::samples::WEB;
    [
        ServiceAction::Suspend { manager: node(1) },
        ServiceAction::EndSuspension,
    ]
    .map(|steer| Op::SteerService { id, steer })
    .into()
}

#[test]
fn persistent_volume_formats_are_compatible_with_releases() {
    let path = || "/srv/disk".to_owned();
    let sources = [
        VolumeSource::HostPath {
            path: path(),
            creates: true,
        },
        VolumeSource::Local { path: path() },
        VolumeSource::Nfs {
            server: "files".to_owned(),
            path: path(),
            options: vec!["hard".to_owned()],
            read_only: true,
        },
        VolumeSource::Provisioned {
            volume: "pvc-data".to_owned(),
        },
    ];
    let pod = AssignedPod {
        volumes: [
            ("pvc-a".to_owned(), None),
            ("pvc-b".to_owned(), Some(sources[0].clone())),
        ]
        .into(),
        ..AssignedPod::default()
    };
    let volumes = sources.map(|source| {
        Storage::Volume(Box::new(PersistentVolume {
            source,
            claim_uid: "uid-1".to_owned(),
            constraints: vec!["node.hostname in (a)".to_owned()],
        }))
    });
    let claims = [
        Storage::Unbound,
        Storage::Claim {
            volume: "disk".to_owned(),
        },
    ];
    let contents = claims
        .into_iter()
        .chain(volumes)
        .map(|storage| DocumentContent {
            storage: Some(storage),
            ..DocumentContent::default()
        });
    let mut group = Group::open("persistent-volumes", Form::Named);
    check_sample(&mut group, "documents", &Vec::from_iter(contents));
    check_sample(&mut group, "pod", &pod);
    check_sample(&mut group, "no-node", &VolumeProblem::NoNode);
    group.finish();
}
