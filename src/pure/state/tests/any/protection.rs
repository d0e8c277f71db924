//! Generates operations on destinations, replicas and backups, and on the volumes that they are about.

use std::collections::BTreeSet;

use swarmr_spec::Nanos;
use swarmr_spec::protection::{DestinationSpec, ProtectionSpec, Setting};
use swarmr_spec::secret::SecretPayload;

use super::super::*;
use super::{RandomInput, pick, small_id, version};
use crate::command::NodeObservation;
use crate::objects::node::NodeState;
use crate::objects::protection::{
    BackupOutcome, PlannedProtection, ProtectionChange, ProtectionReport, SettingChange,
};
use crate::objects::volume::{CopyRecord, NodeVolume, VolumeAction};

/// The services of the histories with namespaces mount the first three.
const VOLUMES: [&str; 4] = ["a_v1", "a_v2", "v3", "b_v4"];
const DESTINATIONS: [&str; 2] = ["d1", "d2"];
const REPLICATION_POLICIES: [&str; 3] = ["every=1m", "every=10s,copies=2,auto-failover=5m", "off"];
const BACKUP_POLICIES: [&str; 3] = ["to=d1", "to=d2,keep-last=2", "off"];

/// Gives each volume a replica and a backup run, which random commands alone would rarely reach.
pub(super) fn protect_volumes(state: State) -> State {
    let mut log = Log { state, now: 0 };
    log.worker(2);
    log.worker(3);
    log.apply(operation(ProtectionChange::CreateDestination {
        name: "d1".to_owned(),
        spec: destination_spec("d1", "password"),
    }));
    for name in VOLUMES {
        log.apply(Op::ChangeVolume {
            name: name.to_owned(),
            action: VolumeAction::Bind { node: node(1) },
        });
        log.apply(operation(ProtectionChange::UpdateVolume {
            name: name.to_owned(),
            replicate: SettingChange::Set("every=1m".parse().unwrap()),
            backup: SettingChange::Set("to=d1".parse().unwrap()),
        }));
        let epoch = log.state.group_epoch(name);
        log.apply(operation(ProtectionChange::Plan(vec![
            PlannedProtection::SetReplicas {
                volume: name.to_owned(),
                epoch,
                nodes: [node(2)].into(),
                retiring: BTreeSet::new(),
            },
            PlannedProtection::StartBackup {
                volume: name.to_owned(),
                verify: false,
            },
        ])));
        log.apply(operation(ProtectionChange::Report {
            node: node(2),
            report: replica_report(&log.state, name, epoch, 1),
        }));
    }
    log.apply(list_copies(&log.state, node(1), 0));
    log.state
}

pub(super) fn some_protection_op(state: &State, (kind, seeds): RandomInput) -> Op {
    let [a, b, c, d, ..] = seeds;
    let name = pick(&VOLUMES, a).to_owned();
    let node = node(small_id(b, 3));
    match kind % 21 {
        0 | 1 => {
            let actions = [
                VolumeAction::Bind { node },
                VolumeAction::Move { to: node },
                VolumeAction::CancelMove,
                VolumeAction::Restore { node },
                VolumeAction::Undelete { node },
                VolumeAction::Release,
            ];
            let action = pick(&actions, c);
            Op::ChangeVolume { name, action }
        }
        2 | 3 => list_copies(state, node, c & d),
        4 => Op::ObserveNodes(vec![NodeObservation {
            node,
            state: Some((pick(&[NodeState::Ready, NodeState::Down], c), String::new())),
            description: None,
            addr: None,
        }]),
        5..=8 => operation(ProtectionChange::Plan(vec![some_planned(state, seeds)])),
        9..=13 => operation(some_report(state, seeds)),
        _ => operation(some_request(seeds)),
    }
}

fn operation(change: ProtectionChange) -> Op {
    Op::ChangeProtection(Box::new(change))
}

fn destination_spec(name: &str, password: &'static str) -> DestinationSpec {
    let location = format!("/{name}").parse().unwrap();
    DestinationSpec::new(location, SecretPayload::new(password))
}

/// Reports the volumes that are bound to a node as current. Each bit of `missing` leaves one out.
fn list_copies(state: &State, node: NodeId, missing: u8) -> Op {
    let present = VOLUMES.into_iter().enumerate();
    let present = present.filter(|(place, _)| missing & (1 << place) == 0);
    let copies = present.filter_map(|(_, name)| {
        let binding = state.volume_binding(name).filter(|it| it.node == node)?;
        Some(NodeVolume {
            name: name.to_owned(),
            record: Some(CopyRecord::Current {
                bound_at: binding.since,
            }),
            identity: Some(7),
            ..NodeVolume::default()
        })
    });
    let mut copies: Vec<NodeVolume> = copies.collect();
    copies.sort_by(|one, other| one.name.cmp(&other.name));
    let description = state.node(node).map(|it| NodeDescription {
        volumes: Some(copies),
        ..it.description.clone()
    });
    Op::ObserveNodes(vec![NodeObservation {
        node,
        state: None,
        description,
        addr: None,
    }])
}

fn some_setting_change<T>(setting: Setting<T>, seed: u8) -> SettingChange<T> {
    match seed % 4 {
        0 => SettingChange::Keep,
        1 => SettingChange::Remove,
        _ => SettingChange::Set(setting),
    }
}

fn some_request([a, b, c, d, e, _]: [u8; 6]) -> ProtectionChange {
    let name = pick(&VOLUMES, a).to_owned();
    let node = node(small_id(b, 3));
    let destination = pick(&DESTINATIONS, b).to_owned();
    let spec = destination_spec(&destination, pick(&["password", "another"], d));
    let verify = d % 2 == 0;
    match c % 12 {
        0 => ProtectionChange::CreateDestination {
            name: destination,
            spec,
        },
        1 => ProtectionChange::UpdateDestination {
            name: destination,
            spec,
        },
        2 => ProtectionChange::RemoveDestination { name: destination },
        3 => ProtectionChange::RequestClusterBackup {
            destination,
            verify,
        },
        4 => ProtectionChange::RequestBackup {
            name,
            verify,
            by_operator: false,
            shared: None,
        },
        5 => ProtectionChange::RequestSync { name },
        6 => ProtectionChange::ContentReplaced { name, node },
        7 | 8 => ProtectionChange::UpdateVolume {
            name,
            replicate: some_setting_change(pick(&REPLICATION_POLICIES, d).parse().unwrap(), d),
            backup: some_setting_change(pick(&BACKUP_POLICIES, e).parse().unwrap(), e),
        },
        _ => ProtectionChange::Failover {
            name,
            node,
            snapshot_at: Timestamp(i64::from(d % 3)),
            force: e % 4 > 0,
        },
    }
}

fn replica_report(state: &State, volume: &str, epoch: u64, seed: u8) -> ProtectionReport {
    ProtectionReport::Replica {
        volumes: state.protection_group(volume).into_iter().collect(),
        epoch,
        snapshot_at: (!seed.is_multiple_of(5)).then_some(Timestamp(seed.into())),
        error: seed
            .is_multiple_of(4)
            .then(|| "the disk is full".to_owned()),
        bytes_sent: seed.into(),
        pause: Nanos::ZERO,
        sync_request: state.protection(volume).map_or(0, |it| it.sync_request),
        is_holder_at_fault: seed.is_multiple_of(8),
        missing_images: None,
    }
}

/// Returns a report of a node or the leader, which is sometimes stale or from the wrong node.
fn some_report(state: &State, [a, b, c, d, e, _]: [u8; 6]) -> ProtectionChange {
    let volume = pick(&VOLUMES, a).to_owned();
    let node = node(small_id(b, 3));
    let destination = pick(&DESTINATIONS, b).to_owned();
    let stored = state.destination(&destination);
    let error = (e % 3 == 0).then(|| "unreachable".to_owned());
    let outcome = match error.clone() {
        Some(error) => BackupOutcome::Failed { error },
        None => BackupOutcome::Succeeded {
            snapshot_at: Timestamp(e.into()),
            verified: e % 2 == 0,
            warning: None,
        },
    };
    match c % 6 {
        0 => ProtectionChange::ReportClusterBackup {
            run: version(stored.and_then(|it| Some(it.cluster_backup.run?.id)), d),
            destination,
            outcome,
        },
        1 | 2 => ProtectionChange::RepositoryPrepared {
            destination_version: version(stored.map(|it| it.meta.version), d),
            destination,
            volume,
            error,
        },
        3 => {
            let due = state.protection(&volume).and_then(|it| it.backup.run);
            let run = version(due.map(|it| it.id), d);
            let report = ProtectionReport::Backup {
                volume,
                run,
                outcome,
            };
            ProtectionChange::Report { node, report }
        }
        _ => {
            let epoch = version(Some(state.group_epoch(&volume)), d);
            let report = replica_report(state, &volume, epoch, e);
            ProtectionChange::Report { node, report }
        }
    }
}

fn some_planned(state: &State, [a, b, c, d, e, f]: [u8; 6]) -> PlannedProtection {
    let volume = pick(&VOLUMES, a).to_owned();
    let verify = d % 2 == 0;
    match c % 10 {
        0 | 1 => {
            let other = pick(&VOLUMES, b).to_owned();
            PlannedProtection::Declare {
                declared: ProtectionSpec {
                    replicate: Some(pick(&REPLICATION_POLICIES, d).parse().unwrap()),
                    backup: Some(pick(&BACKUP_POLICIES, e).parse().unwrap()),
                },
                declarers: [pick(&["a_s1", "b_s3", "s4"], f).to_owned()].into(),
                companions: (other != volume).then_some(other).into_iter().collect(),
                volume,
            }
        }
        2 => PlannedProtection::Forget { volume },
        3 | 4 => PlannedProtection::SetReplicas {
            epoch: version(state.protection(&volume).map(|it| it.epoch), d),
            nodes: [node(small_id(b, 3)), node(small_id(e, 3))].into(),
            retiring: [node(small_id(f, 5))].into(),
            volume,
        },
        5 => PlannedProtection::SetProblem {
            volume,
            problem: (e % 2 == 0).then(|| "no node is eligible".to_owned()),
        },
        6 => PlannedProtection::StartBackup { volume, verify },
        7 => PlannedProtection::CancelBackup { volume },
        8 => PlannedProtection::StartClusterBackup {
            destination: pick(&DESTINATIONS, b).to_owned(),
            verify,
        },
        _ => PlannedProtection::Failover {
            volume,
            node: None,
            members: None,
        },
    }
}

/// Returns whether a node receives access only to the repositories of its own volumes, and never a
/// destination's password.
pub(super) fn assigns_only_own_repositories(state: &State, to: NodeId) -> bool {
    let backups = state.assigned_backups(to, state.protections.keys());
    let mut repositories = backups.iter().flat_map(|it| &it.repositories);
    repositories.all(|access| {
        let destination = state.destination(&access.destination);
        state.volume_node(&access.volume) == Some(to)
            && destination.is_some_and(|it| it.spec.password != access.spec.password)
    })
}
