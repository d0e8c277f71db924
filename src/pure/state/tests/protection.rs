//! Backup destinations, backup runs, replicas and failover.

use std::collections::BTreeSet;

use swarmr_spec::Nanos;
use swarmr_spec::namespace::{NamespaceRoles, NamespaceSpec};
use swarmr_spec::protection::{DestinationSpec, ProtectionSpec};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;

use super::*;
use crate::assignment::Stamp;
use crate::command::NodeObservation;
use crate::objects::condition::EngineOutage;
use crate::objects::fence::ENGINE_RESTARTS_WITHIN;
use crate::objects::node::NodeState;
use crate::objects::protection::{
    AssignedProtection, BackupOutcome, BackupSnapshot, BackupStatus, CaptureStage,
    PlannedProtection, ProtectionChange, ProtectionReport, SettingChange, StackVolumes,
};
use crate::objects::volume::{
    Affinity, BindProgress, CopyRecord, DeletedVolume, DeletionReason, NodeVolume, VolumeAction,
    VolumeUse,
};

const SNAPSHOT_AT: Timestamp = Timestamp(500);

impl Log {
    /// Three nodes, and the volume `rows` on node 1 with a replica on node 2 and a backup policy.
    fn protected() -> Self {
        let mut log = Self::started();
        log.worker(2);
        log.worker(3);
        log.protect(ProtectionChange::CreateDestination {
            name: "offsite".to_owned(),
            spec: destination("password"),
        });
        log.act_on_rows(VolumeAction::Bind { node: node(1) });
        log.list_rows(1, Some(log.current_record()));
        log.protect(ProtectionChange::UpdateVolume {
            name: "rows".to_owned(),
            replicate: SettingChange::Set("every=1m".parse().unwrap()),
            backup: SettingChange::Set("to=offsite".parse().unwrap()),
        });
        log.protect(ProtectionChange::Plan(vec![
            PlannedProtection::SetReplicas {
                volume: "rows".to_owned(),
                epoch: log.epoch(),
                nodes: [node(2)].into(),
                retiring: BTreeSet::new(),
            },
        ]));
        log.report_replica(2, log.epoch(), SNAPSHOT_AT);
        log
    }

    #[track_caller]
    fn protect(&mut self, change: ProtectionChange) -> u64 {
        match self.apply(Op::ChangeProtection(Box::new(change))) {
            Reply::Written { version } => version,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn protection_error(&mut self, change: ProtectionChange) -> String {
        match self.apply(Op::ChangeProtection(Box::new(change))) {
            Reply::Rejected(rejected) => rejected.to_string(),
            other => panic!("{other:?}"),
        }
    }

    fn act_on_rows(&mut self, action: VolumeAction) -> Reply {
        let name = "rows".to_owned();
        self.apply(Op::ChangeVolume { name, action })
    }

    fn current_record(&self) -> CopyRecord {
        let bound_at = self.state.volume_binding("rows").unwrap().since;
        CopyRecord::Current { bound_at }
    }

    /// Reports a node's copy of `rows`, or that it has none.
    fn list_rows(&mut self, id: u128, record: Option<CopyRecord>) {
        let copy = record.map(|record| NodeVolume {
            name: "rows".to_owned(),
            record: Some(record),
            identity: Some(7),
            ..NodeVolume::default()
        });
        let mut description = self.state.node(node(id)).unwrap().description.clone();
        description.volumes = Some(copy.into_iter().collect());
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node: node(id),
            state: None,
            description: Some(description),
            addr: None,
        }]));
    }

    fn epoch(&self) -> u64 {
        self.state.protection("rows").unwrap().epoch
    }

    fn report_replica(&mut self, id: u128, epoch: u64, snapshot_at: Timestamp) {
        let report = ProtectionReport::Replica {
            volumes: vec!["rows".to_owned()],
            epoch,
            snapshot_at: Some(snapshot_at),
            error: None,
            bytes_sent: 1,
            pause: Nanos::ZERO,
            sync_request: 0,
            is_holder_at_fault: false,
            missing_images: None,
        };
        self.protect(ProtectionChange::Report {
            node: node(id),
            report,
        });
    }

    fn newest_snapshot(&self) -> Option<Timestamp> {
        self.state.protection("rows").unwrap().newest_snapshot()
    }

    fn request_backup(&mut self) -> u64 {
        self.protect(ProtectionChange::RequestBackup {
            name: "rows".to_owned(),
            verify: false,
            by_operator: false,
            shared: None,
        })
    }

    fn prepare_repositories(&mut self) {
        for repository in self.state.unprepared_repositories() {
            self.protect(ProtectionChange::RepositoryPrepared {
                destination: repository.destination,
                destination_version: repository.destination_version,
                volume: repository.volume,
                error: None,
            });
        }
    }

    fn report_backup(&mut self, id: u128, run: u64, outcome: BackupOutcome) {
        let volume = "rows".to_owned();
        let report = ProtectionReport::Backup {
            volume,
            run,
            outcome,
        };
        self.protect(ProtectionChange::Report {
            node: node(id),
            report,
        });
    }

    fn backup_status(&self) -> &BackupStatus {
        &self.state.protection("rows").unwrap().backup
    }

    fn protection_of(&self, id: u128) -> AssignedProtection {
        let assignment = self
            .state
            .assignment(node(id), Stamp::default(), &BTreeSet::new());
        assignment.unwrap().protection
    }
}

fn destination(password: &'static str) -> DestinationSpec {
    DestinationSpec::new("/backups".parse().unwrap(), SecretPayload::new(password))
}

fn failover(force: bool) -> ProtectionChange {
    ProtectionChange::Failover {
        name: "rows".to_owned(),
        node: node(2),
        snapshot_at: SNAPSHOT_AT,
        force,
    }
}

const fn success() -> BackupOutcome {
    BackupOutcome::Succeeded {
        snapshot_at: SNAPSHOT_AT,
        verified: false,
        warning: None,
    }
}

#[test]
fn only_the_holder_reports_a_replica_and_only_in_the_current_epoch() {
    let mut log = Log::protected();
    log.report_replica(3, log.epoch(), Timestamp(600));
    log.report_replica(2, log.epoch() - 1, Timestamp(600));
    assert_eq!(log.newest_snapshot(), Some(SNAPSHOT_AT));
    assert_eq!(log.protection_of(3), AssignedProtection::default());
}

#[test]
fn a_replica_report_changes_only_the_assignments_of_its_two_nodes() {
    let mut log = Log::protected();
    let before = log.state.index();
    log.report_replica(2, log.epoch(), Timestamp(600));
    let touched = log.state.touched();
    assert!(touched.assignments() <= before);
    let nodes: BTreeSet<NodeId> = touched.single_assignments_since(before).unwrap().collect();
    assert_eq!(nodes, BTreeSet::from([node(1), node(2)]));
    let assigned = log.protection_of(2);
    assert_eq!(
        assigned.replications[0].recorded_snapshot,
        Some(Timestamp(600))
    );
    assert_eq!(assigned.replicas[0].recorded_snapshot, Some(Timestamp(600)));
}

#[test]
fn replaced_content_supersedes_replicas() {
    for action in [VolumeAction::Bind { node: node(3) }, VolumeAction::Release] {
        let mut log = Log::protected();
        let epoch = log.epoch();
        log.act_on_rows(action);
        log.report_replica(2, epoch, SNAPSHOT_AT);
        assert_eq!(log.newest_snapshot(), None, "{action:?}");
        assert!(log.state.failover_plan("rows", None, true).is_err());
    }
    let mut log = Log::protected();
    log.act_on_rows(VolumeAction::Restore { node: node(3) });
    assert_eq!(
        log.newest_snapshot(),
        Some(SNAPSHOT_AT),
        "tasks do not use that copy"
    );
}

#[test]
fn an_undelete_supersedes_replicas_only_once_it_has_succeeded() {
    let mut log = Log::protected();
    let epoch = log.epoch();
    log.act_on_rows(VolumeAction::Undelete { node: node(1) });
    assert_eq!(log.newest_snapshot(), Some(SNAPSHOT_AT));
    log.protect(ProtectionChange::ContentReplaced {
        name: "rows".to_owned(),
        node: node(1),
    });
    log.report_replica(2, epoch, SNAPSHOT_AT);
    assert_eq!(log.newest_snapshot(), None);
    assert!(log.state.failover_plan("rows", None, true).is_err());
}

#[test]
fn a_restore_supersedes_replicas_only_once_it_has_succeeded() {
    let mut log = Log::protected();
    let epoch = log.epoch();
    log.act_on_rows(VolumeAction::Restore { node: node(1) });
    log.observe(1, NodeState::Down);
    assert!(log.state.failover_plan("rows", None, false).is_ok());
    log.protect(ProtectionChange::ContentReplaced {
        name: "rows".to_owned(),
        node: node(1),
    });
    log.report_replica(2, epoch, SNAPSHOT_AT);
    assert_eq!(log.newest_snapshot(), None);
    assert!(log.state.failover_plan("rows", None, true).is_err());
}

#[test]
fn an_unbound_volume_waits_for_every_node_after_a_recovery() {
    let mut log = Log::started();
    log.worker(2);
    log.worker(3);
    let recovery = crate::command::Recovery {
        node: add_node(1, Role::Manager),
        raft_id: 9,
    };
    log.apply(Op::Recover(Box::new(recovery)));
    let used = VolumeUse {
        name: "rows".to_owned(),
        writable: true,
        affinity: Affinity::Binds,
        nodes: None,
    };
    let awaited = |log: &Log| log.state.unreported_volume(&used).map(|it| it.node);
    log.list_rows(1, None);
    log.now += Nanos::from_secs(86_400).0;
    log.observe(2, NodeState::Down);
    log.ready(2);
    assert_eq!(awaited(&log), Some(node(2)), "it has listed no volumes");
    log.list_rows(2, None);
    assert_eq!(awaited(&log), Some(node(3)));
    log.list_rows(2, Some(CopyRecord::Current { bound_at: 50 }));
    assert_eq!(awaited(&log), None, "the data was found");
    log.list_rows(2, None);
    log.apply(Op::RemoveNode {
        id: node(3),
        force: true,
    });
    assert_eq!(awaited(&log), None);
}

#[test]
fn loss_advice_names_only_a_usable_replica_and_a_finished_backup() {
    let mut log = Log::protected();
    let run = log.request_backup();
    assert_eq!(log.state.loss_advice("rows"), None);
    let suggests =
        |log: &Log, command: &str| log.state.loss_advice("rows").unwrap().contains(command);
    log.observe(1, NodeState::Down);
    assert!(suggests(&log, "volume failover rows --yes`"));
    log.observe(2, NodeState::Down);
    assert!(!suggests(&log, "volume failover"));
    assert!(!suggests(&log, "volume restore"));
    log.report_backup(1, run, success());
    assert!(suggests(&log, "restore rows --from offsite --time 0s`"));
}

#[test]
fn no_request_to_a_failed_node_supersedes_replicas() {
    let mut log = Log::protected();
    log.observe(1, NodeState::Down);
    for action in [
        VolumeAction::Restore { node: node(1) },
        VolumeAction::Bind { node: node(1) },
    ] {
        let reply = log.act_on_rows(action);
        assert!(matches!(reply, Reply::Rejected(_)), "{action:?}: {reply:?}");
        assert_eq!(log.newest_snapshot(), Some(SNAPSHOT_AT), "{action:?}");
    }
}

#[test]
fn a_replica_survives_a_lost_volume_unless_only_a_restored_state_knows_it() {
    let mut log = Log::protected();
    assert_eq!(log.state.surviving_snapshot("rows"), None, "it is not lost");
    log.act_on_rows(VolumeAction::Bind { node: node(3) });
    log.report_replica(2, log.epoch(), SNAPSHOT_AT);
    log.apply(Op::RemoveNode {
        id: node(3),
        force: true,
    });
    assert_eq!(log.state.surviving_snapshot("rows"), Some(SNAPSHOT_AT));
    let recovery = crate::command::Recovery {
        node: add_node(2, Role::Manager),
        raft_id: 9,
    };
    log.apply(Op::Recover(Box::new(recovery)));
    assert_eq!(log.state.surviving_snapshot("rows"), None);
}

#[test]
fn the_end_of_a_restore_has_no_audit_record_of_its_own() {
    let is_audited = |change| Op::ChangeProtection(Box::new(change)).is_audited();
    assert!(!is_audited(ProtectionChange::ContentReplaced {
        name: "rows".to_owned(),
        node: node(1),
    }));
    assert!(is_audited(failover(false)));
}

#[test]
fn updates_of_different_settings_do_not_undo_each_other() {
    let mut log = Log::protected();
    log.protect(ProtectionChange::UpdateVolume {
        name: "rows".to_owned(),
        replicate: SettingChange::Set("off".parse().unwrap()),
        backup: SettingChange::Keep,
    });
    assert!(log.state.backup_policy("rows").is_some());
    log.protect(ProtectionChange::UpdateVolume {
        name: "rows".to_owned(),
        replicate: SettingChange::Keep,
        backup: SettingChange::Remove,
    });
    let expected = ProtectionSpec {
        replicate: Some("off".parse().unwrap()),
        backup: None,
    };
    assert_eq!(log.state.protection("rows").unwrap().overrides, expected);
}

#[test]
fn a_failover_is_pending_until_the_target_reports_the_promoted_copy() {
    let mut log = Log::protected();
    log.list_rows(2, Some(CopyRecord::Moved));
    let error = log.protection_error(failover(false));
    assert!(
        error.contains("node n1 is ready and has its data"),
        "{error}"
    );
    log.observe(1, NodeState::Down);
    log.protect(failover(false));
    assert!(log.state.is_outdated_copy("rows", node(1)));

    // The old copy disappears first. The replica must outlive that.
    log.list_rows(2, None);
    let binding = log.state.volume_binding("rows").unwrap();
    assert_eq!(binding.node, node(2));
    assert_eq!(binding.identity, Some(7));
    assert_eq!(binding.promoted_snapshot, Some(SNAPSHOT_AT));
    assert_eq!(log.state.bound_copy_problem("rows"), None);
    assert_eq!(
        log.protection_of(2).replicas[0].recorded_snapshot,
        Some(SNAPSHOT_AT)
    );
    // A restore may take the place of the promotion, but it may fail too.
    let restored = log.act_on_rows(VolumeAction::Restore { node: node(2) });
    assert_eq!(restored, Reply::Done);
    assert!(log.state.is_being_promoted("rows"));

    log.list_rows(2, Some(log.current_record()));
    let binding = log.state.volume_binding("rows").unwrap();
    assert_eq!(binding.promoted_snapshot, None);
    assert_eq!(binding.progress, BindProgress::Listed);
    assert_eq!(log.protection_of(2), AssignedProtection::default());
}

#[test]
fn a_restored_state_does_not_promote_over_a_later_copy() {
    let mut log = Log::protected();
    let index = log.state.index();
    let recovery = crate::command::Recovery {
        node: add_node(3, Role::Manager),
        raft_id: 9,
    };
    log.apply(Op::Recover(Box::new(recovery)));
    log.observe(1, NodeState::Down);
    assert!(log.state.failover_plan("rows", None, false).is_ok());
    log.list_rows(
        2,
        Some(CopyRecord::Current {
            bound_at: index + 50,
        }),
    );
    let error = log.protection_error(failover(true));
    assert!(error.contains("swarmr volume bind rows n2"), "{error}");
    assert!(log.protection_of(2).replications.is_empty());
}

#[test]
fn only_a_forced_failover_gives_up_a_later_replica() {
    let mut log = Log::protected();
    let recovery = crate::command::Recovery {
        node: add_node(3, Role::Manager),
        raft_id: 9,
    };
    log.apply(Op::Recover(Box::new(recovery)));
    log.observe(1, NodeState::Down);
    let mut description = log.state.node(node(3)).unwrap().description.clone();
    description.deleted_volumes.retained.push(DeletedVolume {
        id: "0123456789ab".to_owned(),
        name: "rows".to_owned(),
        namespace: None,
        deleted_at: Timestamp(log.now) + Nanos::from_secs(60),
        reason: DeletionReason::Outdated,
        size: None,
        bound_at: Some(log.state.index() + 50),
    });
    log.apply(Op::ObserveNodes(vec![NodeObservation {
        node: node(3),
        state: None,
        description: Some(description),
        addr: None,
    }]));

    let error = log.protection_error(failover(false));
    assert!(error.contains("undelete rows --id 0123456789ab"), "{error}");
    log.protect(failover(true));
    assert_eq!(log.state.volume_node("rows"), Some(node(2)));
}

#[test]
fn a_move_prefers_the_node_with_a_replica() {
    let mut log = Log::protected();
    let bind = VolumeAction::Bind { node: node(2) };
    log.apply(Op::ChangeVolume {
        name: "other".to_owned(),
        action: bind,
    });
    assert_eq!(log.state.move_targets("rows").unwrap(), [node(2), node(3)]);
}

#[test]
fn a_node_gets_only_the_derived_password_and_only_while_a_run_is_due() {
    let mut log = Log::protected();
    let run = log.request_backup();
    assert!(
        log.protection_of(1).backups.is_empty(),
        "it is not prepared"
    );
    log.prepare_repositories();
    let backups = log.protection_of(1).backups;
    assert_eq!(backups[0].run.id, run);
    let password = &backups[0].repositories[0].spec.password;
    assert_eq!(
        password,
        &SecretPayload::new("h0ZCFH-KBzzg3EzTVyPYFZD0jr7oXjLKoMRs6SCRuI4")
    );
    assert!(log.protection_of(2).backups.is_empty());
    log.report_backup(1, run, success());
    assert!(log.protection_of(1).backups.is_empty());
}

#[test]
fn a_run_stays_due_until_its_own_success() {
    let mut log = Log::protected();
    let first = log.request_backup();
    let second = log.request_backup();
    log.report_backup(2, second, success());
    assert_eq!(
        log.backup_status().completed_run,
        0,
        "another node's report"
    );
    log.report_backup(1, first, success());
    assert_eq!(log.backup_status().completed_run, first);
    let error = "unreachable".to_owned();
    log.report_backup(1, second, BackupOutcome::Failed { error });
    let status = log.backup_status();
    assert_eq!(status.run.map(|it| it.id), Some(second));
    assert_eq!(status.failed_run, second);
    log.report_backup(1, second, success());
    assert_eq!(log.backup_status().run, None);
    assert_eq!(log.backup_status().error, None);
}

#[test]
fn backups_of_a_released_volume_do_not_count_for_its_successor() {
    let mut log = Log::protected();
    let run = log.request_backup();
    log.report_backup(1, run, success());
    log.act_on_rows(VolumeAction::Release);
    assert_eq!(log.backup_status().last_success, Some(SNAPSHOT_AT));
    log.create(1, isolation::with_volume(named("db"), "rows"));
    log.placed(1, 1, 1, 3);
    assert_eq!(log.state.volume_node("rows"), Some(node(3)));
    assert_eq!(log.backup_status().last_success, None);
}

#[test]
fn a_stopped_service_does_not_fail_over_automatically() {
    for replicas in [0, 1] {
        let mut log = Log::protected();
        let mut spec = isolation::with_volume(named("db"), "rows");
        spec.swarmr.get_or_insert_default().strict_single = true;
        spec.mode = spec.mode.scaled(replicas).unwrap();
        log.create(1, spec);
        log.protect(ProtectionChange::UpdateVolume {
            name: "rows".to_owned(),
            replicate: SettingChange::Set("every=1m,auto-failover=1h".parse().unwrap()),
            backup: SettingChange::Set("to=offsite".parse().unwrap()),
        });
        log.observe(1, NodeState::Down);
        let since = log.state.node(node(1)).unwrap().status.since;
        log.apply(Op::NodeFenced {
            node: node(1),
            since,
        });
        let failover = log.state.automatic_failover("rows", since);
        assert_eq!(failover.is_some(), replicas > 0, "{failover:?}");
    }
}

#[test]
fn a_volume_fails_over_once_its_task_has_died_with_the_engine() {
    for running_tasks in [BTreeSet::new(), BTreeSet::from([task(1)])] {
        let has_died = running_tasks.is_empty();
        let mut log = Log::protected();
        let mut spec = isolation::with_volume(named("db"), "rows");
        spec.swarmr.get_or_insert_default().strict_single = true;
        log.create(1, spec);
        log.running(1, 1, 1);
        log.protect(ProtectionChange::UpdateVolume {
            name: "rows".to_owned(),
            replicate: SettingChange::Set("every=1m,auto-failover=1h".parse().unwrap()),
            backup: SettingChange::Set("to=offsite".parse().unwrap()),
        });
        let mut description = log.state.node(node(1)).unwrap().description.clone();
        description.condition.engine_outage = Some(EngineOutage {
            reason: "it does not answer".to_owned(),
            running_tasks,
        });
        log.apply(Op::ObserveNodes(vec![NodeObservation {
            node: node(1),
            state: None,
            description: Some(description),
            addr: None,
        }]));
        let since = log.state.node(node(1)).unwrap().engine_down_since.unwrap();
        assert!(log.state.automatic_failover("rows", since).is_none());
        let later = since + ENGINE_RESTARTS_WITHIN;
        let failover = log.state.automatic_failover("rows", later).unwrap();
        assert_eq!(failover.is_ok(), has_died, "{failover:?}");
    }
}

#[test]
fn new_credentials_need_the_repositories_to_be_prepared_again() {
    let mut log = Log::protected();
    log.request_backup();
    log.prepare_repositories();
    assert!(log.state.unprepared_repositories().is_empty());
    let version = log.protect(ProtectionChange::UpdateDestination {
        name: "offsite".to_owned(),
        spec: destination("another"),
    });
    assert_eq!(
        log.state.unprepared_repositories()[0].destination_version,
        version
    );
}

#[test]
fn a_destination_in_use_cannot_be_removed() {
    let name = "offsite".to_owned();
    assert_eq!(
        Log::protected().protection_error(ProtectionChange::RemoveDestination { name }),
        "backup destination offsite is in use by the backup policy of volume rows; remove that first"
    );
}

#[test]
fn the_volume_of_a_removed_node_is_lost_and_gets_a_target() {
    let mut log = Log::protected();
    log.act_on_rows(VolumeAction::Bind { node: node(3) });
    log.request_backup();
    assert!(!log.state.is_volume_lost("rows"));
    log.apply(Op::RemoveNode {
        id: node(3),
        force: true,
    });
    log.state = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert!(log.state.is_volume_lost("rows"));
    assert_eq!(
        log.state.restore_target("rows"),
        Ok(node(2)),
        "node 1 has an old copy"
    );
}

#[test]
fn a_namespace_sees_no_credential_and_no_other_volume() {
    let mut log = Log::protected();
    let spec = NamespaceSpec {
        name: "shop".to_owned(),
        ..NamespaceSpec::default()
    };
    log.apply(Op::WriteNamespace {
        version: None,
        spec: Box::new(spec),
    });
    let roles = NamespaceRoles([("shop".to_owned(), ClientRole::Operator)].into());
    let view = log.state.restricted_to(&roles);
    assert_eq!(view.protections().count(), 0);
    let spec = &view.destination("offsite").unwrap().spec;
    assert!(spec.password.expose().is_empty());
    assert_eq!(spec.location.to_string(), "");
}

#[test]
fn a_sync_after_a_restore_has_a_greater_id_than_the_lost_ones() {
    let sync = |log: &mut Log| {
        let name = "rows".to_owned();
        log.protect(ProtectionChange::RequestSync { name })
    };
    let mut log = Log::protected();
    let backup = log.state.clone();
    let first = sync(&mut log);
    let lost = sync(&mut log);
    assert!(lost > first);

    log.state = backup;
    log.now += Nanos::from_secs(1).0;
    let id = sync(&mut log);
    assert!(id > lost, "{id} after {lost}");
    assert_eq!(log.state.protection("rows").unwrap().sync_request, id);
}

impl Log {
    fn request_stack_backup(&mut self) -> u64 {
        let run = self.protect(ProtectionChange::RequestBackup {
            name: "rows".to_owned(),
            verify: false,
            by_operator: false,
            shared: Some(StackVolumes {
                stack: "shop".to_owned(),
                volumes: ["rows", "without-policy"].map(str::to_owned).into(),
            }),
        });
        self.prepare_repositories();
        run
    }

    fn report_capture(&mut self, run: u64, time: Option<Timestamp>) {
        self.protect(ProtectionChange::ReportCapture {
            stack: "shop".to_owned(),
            run,
            snapshot: time.map(|time| BackupSnapshot {
                time,
                volumes: ["rows".to_owned()].into(),
                ..BackupSnapshot::default()
            }),
            problem: "a node is down".to_owned(),
        });
    }

    fn assigned_stage(&self) -> CaptureStage {
        let assigned = self.protection_of(1);
        assigned.backups[0].stack_run().unwrap().stage.clone()
    }
}

#[test]
fn run_of_a_stack_uploads_the_first_capture_of_that_run() {
    let mut log = Log::protected();
    let replaced = log.request_stack_backup();
    let run = log.request_stack_backup();
    log.report_capture(replaced, Some(Timestamp(1)));
    assert_eq!(log.assigned_stage(), CaptureStage::Pending);
    assert!(log.protection_of(1).backed_up.contains("rows"));
    log.report_capture(run, Some(SNAPSHOT_AT));
    log.report_capture(run, None);
    assert!(matches!(log.assigned_stage(), CaptureStage::Captured(_)));
    log.report_backup(1, run, success());
    let status = log.backup_status();
    assert_eq!((status.run, status.warning.as_deref()), (None, None));
    assert_eq!(status.stack_snapshot_at, Some(SNAPSHOT_AT));
}

#[test]
fn run_whose_snapshot_was_lost_is_repeated_once() {
    let mut log = Log::protected();
    let run = log.request_stack_backup();
    log.report_capture(run, Some(Timestamp(1)));
    log.report_backup(1, run, success());
    assert_eq!(log.backup_status().last_success, None);
    let (_, repeat) = log.backup_status().pending_capture().unwrap();
    assert!(repeat > run);
    log.report_capture(repeat, Some(Timestamp(2)));
    log.report_backup(1, repeat, success());
    let status = log.backup_status();
    assert_eq!(
        (status.completed_run, status.stack_snapshot_at),
        (repeat, None)
    );
    assert!(status.warning.is_some());
}

#[test]
fn volume_that_could_not_be_captured_is_backed_up_alone_with_a_warning() {
    let mut log = Log::protected();
    let run = log.request_stack_backup();
    log.report_capture(run, None);
    log.report_backup(1, run, success());
    let status = log.backup_status();
    assert_eq!(status.completed_run, run);
    assert!(
        status
            .warning
            .as_ref()
            .unwrap()
            .ends_with("stack shop: a node is down")
    );
}
