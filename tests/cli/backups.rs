//! Tests of the commands for backups and replicas: what they send, and when they report success.

use std::fs;

use serde_json::{Value, json};

use super::canned::{Canned, NODE};

const EARLIER: &str = "2026-11-23T02:00:00Z";
const LATER: &str = "2026-11-23T02:30:00.000000001Z";
const VOLUMES: &str = "GET /swarmr/v1/volumes";

/// A daemon that accepts a backup of `db` as run 7, and then shows these states in turn.
fn backing_up(states: &[Value]) -> Canned {
    let list =
        |state| json!({"Volumes": [{"Name": "db", "Backups": {"State": state}}]}).to_string();
    let lists: Vec<String> = states.iter().map(list).collect();
    let responses: Vec<(u16, &str)> = lists.iter().map(|it| (200, it.as_str())).collect();
    Canned::start(&[
        (
            "POST /swarmr/v1/volumes/db/backups",
            &[(200, r#"{"ID":7}"#)],
        ),
        (VOLUMES, &responses),
        ("GET /swarmr/v1/coverage", &[(200, "[]")]),
    ])
}

fn restore_events(last: &Value) -> String {
    let backup = json!({"ID": "0123456789abcdef", "Destination": "offsite", "Time": LATER});
    let started = json!({"Started": {"Backup": backup, "Node": "h1"}});
    let progress = json!({"Progress": {"Done": 1, "Total": 2}});
    format!("{started}\n{progress}\n{last}\n")
}

fn restored() -> String {
    restore_events(&json!({"Restored": {"NodeID": NODE, "Hostname": "h1", "Warnings": []}}))
}

fn failover_plan() -> Value {
    json!({"Volumes": ["db"], "Services": [], "From": "h2", "To": "h1", "ToID": NODE,
        "SnapshotAt": LATER, "Lost": 61_200_000_000_i64})
}

#[test]
fn backup_run_ignores_the_results_of_earlier_runs() {
    let earlier = json!({"DueSince": LATER, "LastSuccess": EARLIER, "CompletedRun": 5,
        "FailedRun": 6, "Error": "an old error"});
    let succeeded = json!({"LastSuccess": LATER, "CompletedRun": 7});
    let daemon = backing_up(&[earlier.clone(), succeeded]);
    assert_eq!(
        daemon.output("backup run db"),
        format!("backed up volume db as of {LATER}\n")
    );

    let result = backing_up(&[earlier]).run_line("backup run -q --wait-timeout 1ms db");
    assert_eq!(result.code, 124, "{result:?}");
    assert_eq!(result.stdout, "");
    assert!(
        result.stderr.contains("volume db: backing up"),
        "{result:?}"
    );
}

#[test]
fn backup_run_fails_with_the_error_of_its_attempt() {
    let failed = json!({"DueSince": LATER, "FailedRun": 7, "Error": "wrong password"});
    backing_up(&[failed]).assert_fails(
        "backup run db",
        1,
        "cannot back up volume db: wrong password",
    );
}

#[test]
fn a_purge_says_that_it_leaves_the_replicas() {
    let replica = json!({"Node": "h2", "NodeID": NODE, "SnapshotAt": LATER});
    let volume = json!({"Name": "db", "Replication": {"Replicas": [replica]}});
    let daemon = Canned::with_json(&[
        ("GET /swarmr/v1/volumes/db", volume),
        ("DELETE /swarmr/v1/volumes/db", json!({})),
    ]);
    assert_eq!(daemon.run_line("volume rm db").stderr, "");
    let result = daemon.run_line("volume rm --purge db");
    assert_eq!(result.code, 0, "{result:?}");
    assert_eq!(result.stdout, "db\n");
    for expected in ["replicas of db on h2", "swarmr volume rm --deleted db"] {
        assert!(result.stderr.contains(expected), "{result:?}");
    }
}

#[test]
fn credentials_are_read_from_files() {
    let files = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = files.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let password = file("password", "open sesame\r\n");
    let key = file("key", "secret\n");
    let request = "POST /swarmr/v1/backup-destinations";
    let daemon = Canned::with_json(&[
        (request, json!({})),
        ("GET /swarmr/v1/backup-destinations", json!([])),
    ]);
    let create = "backup destination create offsite s3:https://s3.test/bucket";
    let flags = format!("--password-file {password} --access-key-id id --secret-key-file {key}");
    assert_eq!(daemon.output(&format!("{create} {flags}")), "offsite\n");
    assert_eq!(
        daemon.sent(request),
        json!({"Name": "offsite", "Location": "s3:https://s3.test/bucket", "Credentials":
            {"Password": "open sesame", "AccessKeyID": "id", "SecretAccessKey": "secret"}})
    );
    daemon.output(&format!(
        "backup destination update offsite --secret-key-file {key}"
    ));
    assert_eq!(
        daemon.sent(request),
        json!({"Credentials": {"SecretAccessKey": "secret"}})
    );

    let empty = file("empty", "\n");
    daemon.assert_fails(&format!("{create} --password-file {empty}"), 2, "is empty");
    daemon.assert_fails(
        &format!("{create} --password-file {empty}.absent"),
        1,
        "cannot read",
    );
    assert_eq!(daemon.received().len(), 3);
}

#[test]
fn flags_that_would_have_no_effect_are_refused() {
    let daemon = Canned::start(&[]);
    for (line, flag) in [
        (
            "backup destination create offsite /backups",
            "--password-file",
        ),
        ("backup destination update offsite", "--password-file"),
        ("backup run --detach --wait-timeout 1s", "--wait-timeout"),
        ("-n team backup destination ls", "--namespace"),
        ("restore --from /backups", "--password-file"),
        (
            "restore --from /backups --password-file p --dry-run",
            "--dry-run",
        ),
        (
            "restore --from /backups --password-file p --key-file k",
            "--key-file",
        ),
        ("restore file", "--key-file"),
        ("backup verify file", "--key-file"),
        ("restore file --key-file k --time 1h", "--time"),
        ("restore file --key-file k --region eu", "--region"),
        ("volume update db", "--replicate"),
        ("volume restore db --time 1h", "--from"),
        ("volume restore db --source other", "--from"),
        ("volume restore db -i db.tar --time 1h", "--time"),
        ("volume restore db --from offsite --time=", "--time"),
        ("volume restore db --from offsite --time 1h --id 01", "--id"),
        ("volume restore db --lost", "--lost"),
        ("volume failover db --from h2", "--from"),
        ("volume restore --lost --id 01", "--id"),
    ] {
        daemon.assert_fails(line, 2, flag);
    }
    assert!(daemon.received().is_empty());
}

#[test]
fn a_restore_succeeds_only_with_its_last_event() {
    let request = "POST /swarmr/v1/volumes/copy/restore-backup";
    let line = "volume restore copy --from offsite --source db --time 2h";
    let daemon = Canned::start(&[(request, &[(200, &restored())])]);
    assert_eq!(
        daemon.output(line),
        format!("restored volume copy on node h1 from backup 01234567 of {LATER}\n")
    );
    assert_eq!(
        daemon.sent(request),
        json!({"Destination": "offsite", "Source": "db", "Time": "2h"})
    );

    let failed = restore_events(&json!({"Failed": {"Status": 500, "Message": "the disk is full"}}));
    Canned::start(&[(request, &[(200, &failed)])]).assert_fails(line, 1, "the disk is full");
    let truncated = restore_events(&json!({"Progress": {"Done": 2, "Total": 2}}));
    Canned::start(&[(request, &[(200, &truncated)])]).assert_fails(line, 7, "may or may not");
}

#[test]
fn a_restore_succeeds_only_if_its_services_are_back() {
    let operation = |phase: &str, error: &str| {
        let volume = json!({"Name": "db", "Node": "h1", "NodeID": NODE,
            "SourceID": "0123456789abcdef", "Time": LATER});
        json!({"ID": 4, "Kind": "restore", "Volumes": [volume], "Phase": phase, "Error": error})
            .to_string()
    };
    let daemon = |error: &str| {
        Canned::start(&[
            ("GET /swarmr/v1/volume-operations", &[(200, "[]")]),
            (
                "POST /swarmr/v1/volume-operations",
                &[(200, &operation("waiting", ""))],
            ),
            (
                "GET /swarmr/v1/volume-operations/4",
                &[
                    (200, &operation("starting", "")),
                    (200, &operation("ended", error)),
                ],
            ),
        ])
    };
    let line = "volume restore db --from offsite --stop";
    let restored = format!("restored volume db on node h1 from backup 01234567 of {LATER}\n");
    for (flag, error, code) in [("", "", 0), ("", "web is not back", 1), (" -d", "later", 0)] {
        let result = daemon(error).run_line(&format!("{line}{flag}"));
        assert_eq!(
            (result.code, &result.stdout),
            (code, &restored),
            "{result:?}"
        );
    }
}

fn restore_operation(id: u64, phase: &str) -> Value {
    let volume = json!({"Name": "db", "Node": "h1", "NodeID": NODE, "Time": LATER});
    json!({"ID": id, "Kind": "restore", "Volumes": [volume], "Phase": phase})
}

fn restore_that_is_seen_as(responses: &[(u16, &str)]) -> Canned {
    let begun = restore_operation(4, "waiting").to_string();
    Canned::start(&[
        ("GET /swarmr/v1/volume-operations", &[(200, "[]")]),
        ("POST /swarmr/v1/volume-operations", &[(200, &begun)]),
        ("GET /swarmr/v1/volume-operations/4", responses),
    ])
}

#[test]
fn a_restore_whose_work_fails_exits_with_the_code_of_the_cause() {
    for (kind, code) in [
        ("invalid", 1),
        ("not_found", 3),
        ("conflict", 4),
        ("unreachable", 6),
    ] {
        let mut ended = restore_operation(4, "ended");
        ended["Error"] = json!("no download");
        ended["ErrorKind"] = json!(kind);
        let daemon = restore_that_is_seen_as(&[(200, &ended.to_string())]);
        daemon.assert_fails("volume restore db --from offsite", code, "no download");
    }
}

#[test]
fn a_restore_whose_services_cannot_be_watched_does_not_succeed() {
    let starting = restore_operation(4, "starting").to_string();
    let gone = r#"{"message": "no such operation: 4"}"#;
    let daemon = restore_that_is_seen_as(&[(200, &starting), (404, gone)]);
    let result = daemon.run_line("volume restore db --from offsite");
    assert!(result.stdout.contains("restored volume db"), "{result:?}");
    assert_ne!(result.code, 0, "{result:?}");
}

#[test]
fn lost_volumes_are_restored_and_those_without_a_policy_are_reported() {
    let volume = |name: &str, status: &str, backups: Value| {
        let copy =
            json!({"Node": "h2", "NodeID": NODE, "Status": status, "Driver": "local", "Tasks": []});
        json!({"Name": name, "Copies": [copy], "Backups": backups})
    };
    let list = json!({"Volumes": [
        volume("cache", "stranded", Value::Null),
        volume("db", "missing", json!({})),
        volume("intact", "bound", json!({})),
    ]});
    let daemon = Canned::start(&[
        (VOLUMES, &[(200, &list.to_string())]),
        (
            "GET /swarmr/v1/coverage",
            &[(
                200,
                r#"[{"Kind": "bind-mount", "Name": "/media", "AwaitsRestore": true}]"#,
            )],
        ),
        (
            "POST /swarmr/v1/volumes/db/restore-backup",
            &[(200, &restored())],
        ),
    ]);
    let result = daemon.run_line("volume restore --lost");
    assert_eq!(result.code, 1, "{result:?}");
    assert!(
        result.stdout.starts_with("restored volume db "),
        "{result:?}"
    );
    assert!(result.stderr.contains("volume cache is lost"), "{result:?}");
    assert!(
        result.stderr.contains("/media was not restored"),
        "{result:?}"
    );
    let received = daemon.received();
    assert_eq!(
        received
            .iter()
            .filter(|it| it.line.starts_with("POST"))
            .count(),
        1
    );
}

#[test]
fn failover_states_the_loss_and_needs_confirmation() {
    let daemon = Canned::with_json(&[("GET /swarmr/v1/volumes/db/failover", failover_plan())]);
    let result = daemon.run_line("volume failover db");
    assert_eq!(result.code, 5, "{result:?}");
    let loss = format!("up to 1m2s of writes, those after the snapshot of {LATER}\n");
    assert!(result.stdout.ends_with(&loss), "{result:?}");
    assert!(result.stderr.contains("--yes"), "{result:?}");
    assert_eq!(daemon.received().len(), 1);
}

#[test]
fn failover_waits_until_the_replica_is_promoted() {
    let daemon = |pending: bool| {
        let failover = json!({"From": "h2", "To": "h1", "SnapshotAt": LATER, "At": LATER,
            "Automatic": false, "Pending": pending});
        Canned::with_json(&[
            ("GET /swarmr/v1/volumes/db/failover", failover_plan()),
            ("POST /swarmr/v1/volumes/db/failover", failover_plan()),
            (
                "GET /swarmr/v1/volumes/db",
                json!({"NodeID": NODE, "LastFailover": failover}),
            ),
        ])
    };
    let line = "volume failover db --yes --wait-timeout 1ms";
    daemon(true).assert_fails(line, 124, "waiting for node h1 to promote its replica");
    let output = daemon(false).output(line);
    let result = format!("failed over volume db to node h1 with the snapshot of {LATER}\n");
    assert!(output.ends_with(&result), "{output}");
}
