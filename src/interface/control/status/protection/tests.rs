//! Tests of the findings about replicas and backups, and a state that has both.

use std::collections::BTreeSet;

use swarmr_spec::Role;
use swarmr_spec::protection::DestinationSpec;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::Op;
use swarmr_state::objects::protection::{
    BackupOutcome, PlannedProtection, ProtectionChange, ProtectionReport, SettingChange,
};
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::testing::add_node;

use super::*;
use crate::certificates::testing::{self, apply, cluster};

const SOURCE: NodeId = NodeId::from_bits(1);
const HOLDER: NodeId = NodeId::from_bits(2);

fn change(state: &mut State, change: ProtectionChange) {
    apply(state, Op::ChangeProtection(Box::new(change)));
}

/// Returns a state in which the volume `data` has both policies, but no replica or backup yet.
fn with_policies() -> State {
    let mut state = cluster();
    apply(&mut state, Op::AddNode(Box::new(add_node(2, Role::Worker))));
    let name = "data".to_owned();
    let bind = Op::ChangeVolume {
        name: name.clone(),
        action: VolumeAction::Bind { node: SOURCE },
    };
    apply(&mut state, bind);
    let destination = ProtectionChange::CreateDestination {
        name: "offsite".to_owned(),
        spec: DestinationSpec::new(
            "/mnt/backups".parse().unwrap(),
            SecretPayload::new("password"),
        ),
    };
    change(&mut state, destination);
    let update = ProtectionChange::UpdateVolume {
        name: name.clone(),
        replicate: SettingChange::Set("every=1m".parse().unwrap()),
        backup: SettingChange::Set("to=offsite".parse().unwrap()),
    };
    change(&mut state, update);
    let replicas = PlannedProtection::SetReplicas {
        volume: name.clone(),
        epoch: state.protection(&name).unwrap().epoch,
        nodes: [HOLDER].into(),
        retiring: BTreeSet::new(),
    };
    let backup = PlannedProtection::StartBackup {
        volume: name,
        verify: false,
    };
    change(&mut state, ProtectionChange::Plan(vec![replicas, backup]));
    state
}

fn report_replica(state: &mut State, error: Option<&str>) {
    let report = ProtectionReport::Replica {
        volumes: vec!["data".to_owned()],
        epoch: state.protection("data").unwrap().epoch,
        snapshot_at: Some(testing::at(10)),
        error: error.map(str::to_owned),
        bytes_sent: 4096,
        pause: Nanos::from_millis(250),
        sync_request: 0,
        is_holder_at_fault: false,
        missing_images: None,
    };
    change(
        state,
        ProtectionChange::Report {
            node: HOLDER,
            report,
        },
    );
}

fn report_backup(state: &mut State) {
    let report = ProtectionReport::Backup {
        volume: "data".to_owned(),
        run: state.protection("data").unwrap().backup.run.unwrap().id,
        outcome: BackupOutcome::Succeeded {
            snapshot_at: testing::at(5),
            verified: false,
            warning: None,
        },
    };
    change(
        state,
        ProtectionChange::Report {
            node: SOURCE,
            report,
        },
    );
}

/// Returns a state in which the volume `data` has a replica and a backup.
pub(crate) fn protected() -> State {
    let mut state = with_policies();
    report_replica(&mut state, None);
    report_backup(&mut state);
    state
}

fn findings(state: &State, second: i64) -> StatusReport {
    let mut report = StatusReport {
        at: testing::at(second),
        has_quorum: true,
        ..StatusReport::default()
    };
    describe_volumes(state, &mut report);
    describe_cluster_backups(state, &mut report);
    report
}

fn alert_texts(report: &StatusReport) -> Vec<String> {
    report
        .alerts
        .iter()
        .map(|it| format!("{}: {}", it.id, it.what))
        .collect()
}

#[test]
fn a_volume_is_a_single_point_of_failure_until_a_copy_exists() {
    let report = findings(&with_policies(), 0);
    let expected = UnprotectedVolume {
        name: "data".to_owned(),
        node: "n1".to_owned(),
    };
    assert_eq!(report.unprotected_volumes, [expected]);
    assert!(report.is_healthy(), "{report:?}");

    let mut backed_up = with_policies();
    report_backup(&mut backed_up);
    assert_eq!(findings(&backed_up, 10).unprotected_volumes, []);
    let mut replicated = with_policies();
    report_replica(&mut replicated, None);
    assert_eq!(findings(&replicated, 10).unprotected_volumes, []);
}

#[test]
fn a_replica_is_overdue_after_three_intervals() {
    assert_eq!(
        alert_texts(&findings(&with_policies(), 181)),
        [
            "replica-overdue: the replica of volume data on node n2 has no complete copy after 3 minutes"
        ]
    );
    let mut state = protected();
    assert!(findings(&state, 190).is_healthy());
    report_replica(&mut state, Some("the disk is full"));
    assert_eq!(
        alert_texts(&findings(&state, 191)),
        [
            "replica-failing: the replica of volume data on node n2 cannot be updated: the disk is full",
            "replica-overdue: the replica of volume data on node n2 is 3 minutes old, but is due every 1m",
        ]
    );
}

#[test]
fn a_failing_backup_of_the_state_is_about_its_destination() {
    let mut state = protected();
    let failure = ProtectionChange::ReportClusterBackup {
        destination: "offsite".to_owned(),
        run: state
            .destination("offsite")
            .unwrap()
            .cluster_backup
            .run
            .unwrap()
            .id,
        outcome: BackupOutcome::Failed {
            error: "wrong password".to_owned(),
        },
    };
    change(&mut state, failure);
    let report = findings(&state, 20);
    assert_eq!(
        alert_texts(&report),
        ["backup-failing: the backup of the cluster's state to offsite fails: wrong password"]
    );
    assert_eq!(report.alerts[0].about, "destination/offsite");
}

fn at(text: &str) -> Timestamp {
    format!("2026-{text}:00Z").parse().unwrap()
}

/// Returns the IDs and texts of the alerts about the backups of a volume.
fn alerts(policy: &str, status: &BackupStatus, now: &str) -> Vec<String> {
    let mut report = StatusReport {
        at: at(now),
        ..StatusReport::default()
    };
    let policy: BackupPolicy = policy.parse().unwrap();
    let backups = Backups {
        about: "data".to_owned(),
        title: "volume data to offsite".to_owned(),
        run_command: "swarmr backup run data".to_owned(),
        status,
        policy: Some(&policy),
    };
    backups.describe(&mut report);
    alert_texts(&report)
}

#[test]
fn a_backup_is_overdue_at_its_third_scheduled_time() {
    let mut status = BackupStatus {
        since: Some(at("03-01T10:00")),
        ..BackupStatus::default()
    };
    assert_eq!(alerts("to=offsite", &status, "03-03T23:59"), [""; 0]);
    assert_eq!(
        alerts("to=offsite", &status, "03-04T00:01"),
        ["backup-overdue: the backup of volume data to offsite is overdue: there has been none"]
    );
    status.last_success = Some(at("03-04T00:00"));
    assert_eq!(alerts("to=offsite", &status, "03-04T00:01"), [""; 0]);
    status.error = Some("access denied".to_owned());
    assert_eq!(
        alerts("to=offsite", &status, "03-05T00:01"),
        ["backup-failing: the backup of volume data to offsite fails: access denied"]
    );
}

#[test]
fn verification_is_overdue_only_if_runs_could_have_included_it() {
    let status = BackupStatus {
        since: Some(at("03-01T00:00")),
        last_verified: Some(at("03-01T00:05")),
        last_success: Some(at("03-22T00:00")),
        ..BackupStatus::default()
    };
    assert_eq!(alerts("to=offsite", &status, "03-21T23:59"), [""; 0]);
    let found = alerts("to=offsite", &status, "03-22T00:10");
    assert!(
        found.len() == 1 && found[0].starts_with("backup-unverified"),
        "{found:?}"
    );
    assert_eq!(
        alerts("to=offsite,schedule=@monthly", &status, "03-22T00:10"),
        [""; 0]
    );
}
