//! The order, the choice and the retention of backups, without restic.

use swarmr_spec::protection::BackupPolicy;
use swarmr_state::objects::protection::{BackupSnapshot, ReleaseStamp, Timeline};

use super::*;
use crate::lineage::arrange;
use crate::{Lineage, Position, StoredBackup};

/// A repository. Each backup's ID is the number of its upload.
#[derive(Default)]
struct History {
    backups: Vec<StoredBackup>,
    uploads: u32,
}

/// A backup of `volume` by `cluster`, in the run after a successful one.
fn made(cluster: &str, volume: &str, run: u64, day: u32) -> BackupLabel {
    BackupLabel {
        namespace: Some(NamespaceIdentity {
            name: "default".to_owned(),
            created_at: None,
        }),
        position: Some(Position {
            timeline: Timeline::parse(cluster).unwrap(),
            epoch: 1,
            run,
            previous_run: run - 1,
        }),
        ..label(volume, day)
    }
}

impl History {
    fn of(labels: impl IntoIterator<Item = BackupLabel>) -> Self {
        let mut history = Self::default();
        labels.into_iter().for_each(|label| history.upload(label));
        history
    }

    fn upload(&mut self, mut label: BackupLabel) {
        if label.position.is_some() {
            label = label.after(&self.backups);
        }
        self.uploads += 1;
        self.backups.push(StoredBackup {
            id: self.uploads.to_string(),
            ..label.to_stored()
        });
        self.backups = arrange(self.backups.clone());
    }

    fn candidates(&self, reader: &str) -> String {
        let lineages = Lineage::candidates(&self.backups, Timeline::parse(reader).as_ref());
        Vec::from_iter(lineages.iter().map(|it| it.newest.id.as_str())).join(" ")
    }

    fn expired(&self, label: BackupLabel, retention: Retention) -> String {
        let label = label.after(&self.backups);
        Expiry {
            earlier: &self.backups,
            label: &label,
            retention,
            floor: None,
            verified: None,
            before_failover: None,
            stack_snapshot: None,
        }
        .expired(true)
        .join(" ")
    }
}

/// A volume whose backups are each followed by their retention.
#[derive(Default)]
struct Runs {
    history: History,
    floor: Option<BackupPolicy>,
}

impl Runs {
    fn run(&mut self, policy: &str, day: u32, is_routine: bool) {
        let policy: BackupPolicy = policy.parse().unwrap();
        let label = BackupLabel {
            policy: Some(policy.clone()),
            is_routine,
            ..made("c", "v", u64::from(self.history.uploads) + 1, day)
        }
        .after(&self.history.backups);
        let expired = Expiry {
            earlier: &self.history.backups,
            label: &label,
            retention: policy.retention,
            floor: self.floor.as_ref(),
            verified: None,
            before_failover: None,
            stack_snapshot: None,
        }
        .expired(true);
        self.history.backups.retain(|it| !expired.contains(&it.id));
        self.history.upload(label);
    }

    fn routine(&mut self, policy: &str, day: u32) {
        self.run(policy, day, true);
    }

    fn by_admin(&mut self, policy: &str, day: u32) {
        self.run(policy, day, false);
    }

    fn kept(&self) -> String {
        Vec::from_iter(self.history.backups.iter().map(|it| it.id.as_str())).join(" ")
    }
}

const KEEP_ONE: &str = "to=a,keep-last=1";
const KEEP_THREE: &str = r#"to=a,"schedule=0,1 0 * * *",keep-last=3"#;

#[test]
fn a_schedule_removes_what_its_policy_does_not_keep() {
    let mut runs = Runs::default();
    (1..=6).for_each(|day| runs.routine(KEEP_THREE, day));
    assert_eq!(runs.kept(), "4 5 6");
}

#[test]
fn an_operators_backups_displace_none() {
    let mut runs = Runs::default();
    (1..=3).for_each(|day| runs.routine(KEEP_THREE, day));
    (0..4).for_each(|_| runs.routine(KEEP_THREE, 3));
    assert_eq!(runs.kept(), "1 2 3 4 5 6 7");
    (4..=6).for_each(|day| runs.routine(KEEP_THREE, day));
    assert_eq!(runs.kept(), "8 9 10");
}

#[test]
fn a_shorter_policy_reaches_earlier_backups_only_in_an_admins_run() {
    let mut runs = Runs::default();
    (1..=3).for_each(|day| runs.routine(KEEP_THREE, day));
    runs.routine(KEEP_ONE, 3);
    assert_eq!(runs.kept(), "1 2 3 4");
    runs.routine(KEEP_ONE, 4);
    assert_eq!(runs.kept(), "2 3 5");
    runs.by_admin(KEEP_ONE, 4);
    assert_eq!(runs.kept(), "6");
}

#[test]
fn the_clusters_retention_is_a_floor_also_in_an_admins_run() {
    let mut runs = Runs {
        floor: Some(KEEP_THREE.parse().unwrap()),
        ..Runs::default()
    };
    (1..=4).for_each(|day| runs.routine(KEEP_ONE, day));
    assert_eq!(runs.kept(), "2 3 4");
    (0..3).for_each(|_| runs.routine(KEEP_ONE, 4));
    runs.by_admin(KEEP_ONE, 4);
    assert_eq!(runs.kept(), "3 4 8");
}

#[test]
fn wrong_clocks_change_neither_the_newest_nor_the_expired() {
    let history = History::of([
        made("c", "v", 1, 5),
        made("c", "v", 2, 28),
        made("c", "v", 3, 1),
    ]);
    assert_eq!(history.candidates("c"), "3");
    assert_eq!(history.expired(made("c", "v", 4, 6), keep_last(2)), "2 1");
}

#[test]
fn cut_off_node_neither_leads_nor_removes() {
    let mut promoted = made("c", "v", 2, 2);
    promoted.position.as_mut().unwrap().epoch = 2;
    let mut history = History::of([made("c", "v", 1, 1), promoted]);
    assert_eq!(history.expired(made("c", "v", 2, 3), keep_last(1)), "");
    history.upload(made("c", "v", 2, 3));
    assert_eq!(history.candidates("c"), "2");
}

#[test]
fn failed_attempts_do_not_count() {
    let history = History::of([1, 2, 3, 3, 3].map(|run| made("c", "v", run, 1)));
    assert_eq!(history.expired(made("c", "v", 3, 1), keep_last(3)), "5 4 3");
}

#[test]
fn periods_keep_their_newest_backup_and_the_verified_one_stays() {
    // 5 January 2026 is a Monday.
    let history = History::of((1..=13).map(|day| made("c", "v", day.into(), day)));
    let retention = Retention {
        daily: 2,
        weekly: 3,
        ..Retention::default()
    };
    let next = made("c", "v", 14, 14).after(&history.backups);
    let expiry = Expiry {
        earlier: &history.backups,
        label: &next,
        retention,
        floor: None,
        verified: Some(label("", 7).time),
        before_failover: None,
        stack_snapshot: None,
    };
    assert_eq!(expiry.expired(true).join(" "), "12 10 9 8 6 5 3 2 1");
    assert_eq!(expiry.expired(false).join(" "), "10 9 8 6 5 3 2 1");
}

#[test]
fn reused_name_is_ambiguous_until_it_is_restored() {
    let mut history = History::of([made("c", "old", 1, 1), made("c", "blank", 2, 2)]);
    assert_eq!(history.candidates("c"), "1 2");
    history.upload(BackupLabel {
        is_restored: true,
        ..made("c", "blank", 3, 3)
    });
    history.upload(made("c", "blank", 4, 4));
    assert_eq!(history.candidates("c"), "4");
}

#[test]
fn restored_cluster_continues_the_old_one_only_while_that_is_silent() {
    let mut history = History::of([made("c", "v", 9, 1), made("c-5", "v", 2, 2)]);
    assert_eq!(
        [history.candidates("new"), history.candidates("c")],
        ["2", "1"]
    );
    history.upload(made("c", "v", 10, 3));
    assert_eq!(
        [history.candidates("new"), history.candidates("c-5")],
        ["2 3", "2"]
    );
}

#[test]
fn another_clusters_restored_copy_replaces_nothing() {
    let staging = BackupLabel {
        is_restored: true,
        ..made("staging", "copy", 1, 2)
    };
    assert_eq!(
        History::of([made("c", "v", 1, 1), staging]).candidates("c"),
        "1 2"
    );
}

#[test]
fn backups_of_level_4_join_their_volumes_lineage() {
    let old = |day| BackupLabel {
        position: None,
        ..made("c", "v", 1, day)
    };
    let mut history = History::of([old(1), old(20)]);
    assert_eq!(history.expired(made("c", "v", 5, 2), keep_last(2)), "1");
    history.upload(made("c", "v", 5, 2));
    assert_eq!(history.candidates("c"), "3");
    history.upload(old(21));
    assert_eq!(history.candidates("c"), "4");
}

fn of_stack(run: u32, is_partial: bool) -> BackupLabel {
    let label = made("c", "a", run.into(), run);
    BackupLabel {
        stack: Some("shop".to_owned()),
        snapshot: Some(BackupSnapshot {
            id: format!("s{run}"),
            time: label.time,
            volumes: ["rows", "uploads"].map(str::to_owned).into(),
            is_partial,
            is_mid_release: run == 1,
            release: Some(ReleaseStamp {
                number: 3,
                created_at: label.time,
            }),
        }),
        ..label
    }
}

#[test]
fn tags_describe_the_snapshot_of_a_stack() {
    for label in [of_stack(1, false), of_stack(2, true)] {
        let stored = label.to_stored();
        assert_eq!(
            (stored.stack, stored.snapshot),
            (label.stack, label.snapshot)
        );
    }
}

#[test]
fn retention_keeps_the_parts_of_snapshots_that_the_other_volumes_have() {
    let retention = Retention {
        last: 1,
        ..Retention::default()
    };
    let history = History::of([of_stack(1, false), of_stack(2, false), of_stack(3, true)]);
    assert_eq!(history.expired(of_stack(4, true), retention), "3 1");
    // Another volume has failed to store its part of the second snapshot.
    let label = of_stack(4, false).after(&history.backups);
    let expiry = Expiry {
        earlier: &history.backups,
        label: &label,
        retention,
        floor: None,
        verified: None,
        before_failover: None,
        stack_snapshot: Some(of_stack(1, false).time),
    };
    assert_eq!(expiry.expired(true), ["3", "2"]);
}
