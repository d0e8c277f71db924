//! Samples of backup destinations, replicas and backup runs, from level 4 on.

use golden::{Form, Group};
use swarmr_protocol::replica::{OfferedSnapshot, ReplicaReply, ReplicaRequest, ReplicatedVolume};
use swarmr_spec::protection::{DestinationSpec, ProtectionSpec, Retention, SnapshotCommand};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Digest, Nanos, Timestamp};
use swarmr_state::objects::drill::DrillStep;
use swarmr_state::objects::protection::{
    AssignedBackup, AssignedProtection, AssignedReplica, AssignedReplication, BackupContext,
    BackupOutcome, BackupRun, BackupSnapshot, BackupStatus, CaptureStage, CopyBackup, Destination,
    DestinationAccess, Failover, ImageBackup, ImageBackups, PlannedProtection, ProtectionChange,
    ProtectionReport, ReleaseStamp, Replica, RepositoryAccess, RestoredBackup, SettingChange,
    SnapshotGroup, StackRun, StackVolumes, Timeline, VolumeProtection,
};
use swarmr_state::objects::volume::NamespaceIdentity;
use swarmr_state::{Meta, Op};

use super::samples::{WEB, node};
use super::{check_all_variants, check_sample};

const CHANGES: &str = "state/objects/protection/change.rs";
const SNAPSHOT_AT: Timestamp = Timestamp(5_000);
const RUN: BackupRun = BackupRun {
    id: 9,
    requested_at: Timestamp(4_000),
    verify: true,
};

fn volume() -> String {
    "rows".to_owned()
}

fn destination() -> String {
    "offsite".to_owned()
}

fn destination_spec() -> DestinationSpec {
    let location = "s3:https://storage.test/bucket/shop".parse().unwrap();
    DestinationSpec {
        access_key_id: Some("id".to_owned()),
        secret_access_key: Some(SecretPayload::new("key")),
        ..DestinationSpec::new(location, SecretPayload::new("password"))
    }
}

fn settings() -> ProtectionSpec {
    ProtectionSpec {
        replicate: Some("every=1m,copies=2,auto-failover=5m".parse().unwrap()),
        backup: Some("to=offsite,keep-last=3".parse().unwrap()),
    }
}

pub(super) fn replica_report() -> ProtectionReport {
    ProtectionReport::Replica {
        volumes: vec![volume()],
        epoch: 7,
        snapshot_at: Some(SNAPSHOT_AT),
        error: None,
        bytes_sent: 100,
        pause: Nanos::from_millis(50),
        sync_request: 8,
        is_holder_at_fault: false,
        missing_images: None,
    }
}

pub(super) fn operations() -> Vec<Op> {
    let change = ProtectionChange::RequestSync { name: volume() };
    vec![Op::ChangeProtection(Box::new(change))]
}

fn planned() -> Vec<PlannedProtection> {
    vec![
        PlannedProtection::Declare {
            volume: volume(),
            declared: settings(),
            declarers: ["db".to_owned()].into(),
            companions: vec!["wal".to_owned()],
        },
        PlannedProtection::Forget { volume: volume() },
        PlannedProtection::SetReplicas {
            volume: volume(),
            epoch: 7,
            nodes: [node(2), node(3)].into(),
            retiring: [node(2)].into(),
        },
        PlannedProtection::SetProblem {
            volume: volume(),
            problem: Some("a problem".to_owned()),
        },
        PlannedProtection::StartBackup {
            volume: volume(),
            verify: true,
        },
        PlannedProtection::CancelBackup { volume: volume() },
        PlannedProtection::StartClusterBackup {
            destination: destination(),
            verify: true,
        },
        PlannedProtection::Failover {
            volume: volume(),
            node: None,
            members: None,
        },
        PlannedProtection::SetCopies {
            volume: volume(),
            nodes: [node(1)].into(),
            host_path: Some("/srv".to_owned()),
        },
        PlannedProtection::ShareSnapshot(stack_volumes()),
        PlannedProtection::Operation {
            id: 1,
            step: swarmr_state::objects::volume::OperationStep::Begin,
        },
    ]
}

fn stack_volumes() -> StackVolumes {
    StackVolumes {
        stack: "shop".to_owned(),
        volumes: [volume()].into(),
    }
}

fn backup_snapshot() -> BackupSnapshot {
    BackupSnapshot {
        id: "0123456789ab".to_owned(),
        time: SNAPSHOT_AT,
        volumes: [volume()].into(),
        is_partial: true,
        is_mid_release: true,
        release: Some(ReleaseStamp {
            number: 3,
            created_at: Timestamp(1_000),
        }),
    }
}

fn changes() -> Vec<ProtectionChange> {
    vec![
        ProtectionChange::CreateDestination {
            name: destination(),
            spec: destination_spec(),
        },
        ProtectionChange::UpdateDestination {
            name: destination(),
            spec: destination_spec(),
        },
        ProtectionChange::RemoveDestination {
            name: destination(),
        },
        ProtectionChange::UpdateVolume {
            name: volume(),
            replicate: SettingChange::Remove,
            backup: SettingChange::Set("to=offsite,keep-last=3".parse().unwrap()),
        },
        ProtectionChange::Failover {
            name: volume(),
            node: node(2),
            snapshot_at: SNAPSHOT_AT,
            force: true,
        },
        ProtectionChange::RequestSync { name: volume() },
        ProtectionChange::RequestBackup {
            name: volume(),
            verify: true,
            by_operator: false,
            shared: None,
        },
        ProtectionChange::RequestClusterBackup {
            destination: destination(),
            verify: true,
        },
        ProtectionChange::RepositoryPrepared {
            destination: destination(),
            destination_version: 3,
            volume: volume(),
            error: Some("an error".to_owned()),
        },
        ProtectionChange::ReportClusterBackup {
            destination: destination(),
            run: 9,
            outcome: BackupOutcome::Failed {
                error: "an error".to_owned(),
            },
        },
        ProtectionChange::Report {
            node: node(2),
            report: ProtectionReport::Backup {
                volume: volume(),
                run: 9,
                outcome: BackupOutcome::Succeeded {
                    snapshot_at: SNAPSHOT_AT,
                    verified: true,
                    warning: Some("a warning".to_owned()),
                },
            },
        },
        ProtectionChange::ContentReplaced {
            name: volume(),
            node: node(1),
        },
        ProtectionChange::Plan(Vec::new()),
        ProtectionChange::CreateReadOnlyDestination {
            name: destination(),
            spec: destination_spec(),
        },
        ProtectionChange::TakeOverDestination {
            name: destination(),
        },
        ProtectionChange::BackupRestored {
            name: volume(),
            backup: Some(RestoredBackup {
                id: "0a".to_owned(),
                time: SNAPSHOT_AT,
            }),
        },
        ProtectionChange::Drill {
            stack: "shop".to_owned(),
            step: DrillStep::Request,
        },
        ProtectionChange::ReportImages {
            destination: destination(),
            images: images(),
        },
        ProtectionChange::RecordSnapshot(super::stack_snapshots::snapshot()),
        ProtectionChange::ReportCapture {
            stack: "shop".to_owned(),
            run: RUN.id,
            snapshot: Some(backup_snapshot()),
            problem: "a problem".to_owned(),
        },
    ]
}

fn images() -> ImageBackups {
    let backup = ImageBackup {
        image: Digest::from_bytes([1; 32]),
        build_name: "shop:swarmr-build-010101010101".to_owned(),
        is_trusted: true,
        stored_at: Some(SNAPSHOT_AT),
    };
    [("shop:latest".to_owned(), backup)].into()
}

fn status() -> BackupStatus {
    BackupStatus {
        run: Some(RUN),
        last_success: Some(SNAPSHOT_AT),
        ..BackupStatus::default()
    }
}

fn protection() -> VolumeProtection {
    let replica = Replica {
        snapshot_at: Some(SNAPSHOT_AT),
        ..Replica::default()
    };
    VolumeProtection {
        name: volume(),
        overrides: settings(),
        declared: settings(),
        declarers: ["db".to_owned()].into(),
        companions: vec!["wal".to_owned()],
        epoch: 7,
        oldest_valid_epoch: 6,
        sync_request: 8,
        replicas: [(node(2), replica)].into(),
        problem: Some("a problem".to_owned()),
        backup: status(),
        destination: Some(destination()),
        prepared_version: Some(3),
        last_failover: Some(Failover {
            from: node(3),
            to: node(1),
            snapshot_at: Timestamp(1_000),
            at: Timestamp(2_000),
            is_automatic: true,
        }),
        ..VolumeProtection::default()
    }
}

pub(super) fn repository() -> RepositoryAccess {
    RepositoryAccess {
        volume: volume(),
        destination: destination(),
        spec: destination_spec(),
        namespace: NamespaceIdentity {
            name: "default".to_owned(),
            created_at: None,
        },
    }
}

fn assigned() -> AssignedProtection {
    let command = SnapshotCommand {
        command: vec!["sync".to_owned()],
        ..SnapshotCommand::default()
    };
    let group = SnapshotGroup {
        volumes: vec![volume()],
        max_pause: Nanos::from_secs(2),
        commands: [(WEB, command)].into(),
        ..SnapshotGroup::default()
    };
    AssignedProtection {
        snapshots: Vec::new(),
        replications: vec![AssignedReplication {
            group: group.clone(),
            epoch: 7,
            oldest_valid_epoch: 6,
            source: node(1),
            source_addr: "192.0.2.1:2377".to_owned(),
            target: node(2),
            every: Nanos::from_secs(60),
            sync_request: 8,
            recorded_snapshot: Some(SNAPSHOT_AT),
            images: Vec::new(),
            host_paths: [].into(),
        }],
        replicas: vec![AssignedReplica {
            volume: volume(),
            recorded_snapshot: Some(SNAPSHOT_AT),
        }],
        backups: vec![AssignedBackup {
            group,
            run: RUN,
            retention: Retention::DEFAULT,
            repositories: vec![repository()],
            contexts: [].into(),
        }],
        backed_up: [].into(),
    }
}

#[test]
fn protection_formats_are_compatible_with_releases() {
    let mut group = Group::open("protection", Form::Named);
    check_all_variants(&mut group, (CHANGES, "ProtectionChange"), &changes());
    check_all_variants(&mut group, (CHANGES, "PlannedProtection"), &planned());
    let stored = Destination {
        name: destination(),
        meta: Meta::new(3, Timestamp(1_000)),
        spec: destination_spec(),
        cluster_backup: status(),
        images: [].into(),
        access: DestinationAccess::Writable,
    };
    check_sample(&mut group, "destination", &stored);
    check_sample(&mut group, "volume", &protection());
    check_sample(&mut group, "assigned", &assigned());
    let request = ReplicaRequest {
        volumes: vec![volume()],
        epoch: 7,
        sync_request: 8,
        protocol_version: 0,
        nonempty: None,
        held: [].into(),
    };
    check_sample(&mut group, "request", &request);
    let request = ReplicaRequest {
        protocol_version: 1,
        ..request
    };
    check_sample(&mut group, "request-with-version", &request);
    let request = ReplicaRequest {
        nonempty: Some([volume()].into()),
        ..request
    };
    check_sample(&mut group, "request-with-nonempty", &request);
    let held = swarmr_protocol::replica::HeldRound {
        bound_at: 9,
        round: 3,
    };
    let request = ReplicaRequest {
        held: [(volume(), held)].into(),
        ..request
    };
    check_sample(&mut group, "request-with-round", &request);
    let replicated = ReplicatedVolume {
        identity: Some(11),
        ..ReplicatedVolume::default()
    };
    let bound = ReplicatedVolume {
        bound_at: Some(9),
        ..replicated.clone()
    };
    check_sample(&mut group, "replicated-with-binding", &bound);
    let offered = OfferedSnapshot {
        taken_at: SNAPSHOT_AT,
        pause: Nanos::from_millis(50),
        volumes: [(volume(), replicated)].into(),
        emptied: [].into(),
    };
    let replies = [
        ReplicaReply::Preparing,
        ReplicaReply::Accepted(offered.clone()),
        ReplicaReply::Refused("a reason".to_owned()),
        ReplicaReply::Accepted(OfferedSnapshot {
            emptied: [volume()].into(),
            ..offered
        }),
    ];
    check_all_variants(
        &mut group,
        ("protocol/replica.rs", "ReplicaReply"),
        &replies,
    );
    let from = Timeline {
        cluster: "c1".to_owned(),
        recovered_at: Some(SNAPSHOT_AT),
    };
    let context = BackupContext {
        timeline: Some(from.clone()),
        ..BackupContext::default()
    };
    check_sample(&mut group, "context", &context);
    let access = DestinationAccess::Restored { from };
    check_sample(
        &mut group,
        "restored-destination",
        &Destination {
            access,
            images: images(),
            ..stored
        },
    );
    let unbound = VolumeProtection {
        restored_epoch: Some(6),
        copies: [(node(1), CopyBackup::default())].into(),
        host_path: Some("/srv".to_owned()),
        awaits_restore: true,
        abandoned_copies: [node(2)].into(),
        backup: BackupStatus {
            verified_snapshot: Some(SNAPSHOT_AT),
            is_scheduled: true,
            ..status()
        },
        ..protection()
    };
    check_sample(&mut group, "unbound", &unbound);
    let restored = VolumeProtection {
        discarded: Some((Timestamp(1_000), SNAPSHOT_AT)),
        ..protection()
    };
    check_sample(&mut group, "volume-with-discarded", &restored);
    let failing = Replica {
        failing_since: Some(SNAPSHOT_AT),
        missing_images: [("db:1".to_owned(), "a reason".to_owned())].into(),
        ..Replica::default()
    };
    check_sample(&mut group, "failing-replica", &failing);
    let with_paths = AssignedReplication {
        host_paths: ["/srv".to_owned()].into(),
        ..assigned().replications.remove(0)
    };
    check_sample(&mut group, "replication-with-host-paths", &with_paths);
    let with_policies = BackupContext {
        by_operator: true,
        policy: settings().backup_policy().cloned(),
        cluster_policy: settings().backup_policy().cloned(),
        ..context
    };
    check_sample(&mut group, "context-with-policies", &with_policies);
    let request = ProtectionChange::RequestBackup {
        name: volume(),
        verify: false,
        by_operator: true,
        shared: None,
    };
    check_sample(&mut group, "operator-backup", &request);
    let status = BackupStatus {
        by_operator: true,
        ..status()
    };
    check_sample(&mut group, "operator-backup-status", &status);
    let request = ProtectionChange::RequestBackup {
        name: volume(),
        verify: false,
        by_operator: false,
        shared: Some(stack_volumes()),
    };
    check_sample(&mut group, "stack-backup", &request);
    let status = BackupStatus {
        stack_run: Some(StackRun {
            stack: "shop".to_owned(),
            stage: CaptureStage::Captured(backup_snapshot()),
            is_repeat: true,
        }),
        stack_snapshot_at: Some(SNAPSHOT_AT),
        ..status
    };
    check_sample(&mut group, "stack-backup-status", &status);
    group.finish();
}
