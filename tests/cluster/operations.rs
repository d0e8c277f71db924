//! Tests idempotent writes, writes whose responses were lost, and the audit log.

use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::helpers::{
    RESPONSE_TIMEOUT, WAIT_LIMIT, cluster, config, config_names, create_config, daemons, leader,
    list, others, run, settled, text,
};

const KEY: &str = "8e03978e-40d5-43e8-bc93-6894a57f9324";

/// Sends a write with an idempotency key, and returns the response's status and body.
fn write(node: &LocalNode, key: &str, name: &str) -> Result<(u16, Value)> {
    let api = node.api().within(RESPONSE_TIMEOUT).named(key);
    let body = config(name, "x").to_string();
    let content_type = "application/json";
    let reply = api.send("POST", "/configs/create", content_type, body.as_bytes())?;
    Ok((reply.status, serde_json::from_slice(&reply.body)?))
}

fn inspect_operation(node: &LocalNode, key: &str) -> Result<Value> {
    let path = format!("/swarmr/v1/operations/{key}");
    node.api().within(RESPONSE_TIMEOUT).get(&path)
}

#[test]
fn idempotency_key_holds_across_managers_and_restarts() {
    let local = cluster(3, 3).unwrap();
    let (status, created) = write(&local[0], KEY, "once").unwrap();
    assert_eq!(status, 201, "{created}");
    assert_eq!(
        write(&local[1], KEY, "once").unwrap(),
        (201, created.clone())
    );
    let (status, refused) = write(&local[2], KEY, "other").unwrap();
    assert_eq!(status, 409, "{refused}");

    let leader_index = leader(&local).unwrap();
    local[leader_index].kill().unwrap();
    let rest = others(&local, leader_index);
    assert_eq!(write(rest[0], KEY, "once").unwrap(), (201, created.clone()));
    rest[1].kill().unwrap();
    for node in [&local[leader_index], rest[1]] {
        node.start().unwrap();
    }
    settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    assert_eq!(
        write(&local[leader_index], KEY, "once").unwrap(),
        (201, created)
    );
    assert_eq!(config_names(&local[0]).unwrap(), ["once".to_owned()].into());
    let output = run(rest[0], &format!("op {KEY}"));
    assert!(
        output.starts_with("done: config create once at "),
        "{output}"
    );
}

#[test]
fn concurrent_identical_writes_apply_once_and_all_get_the_result() {
    let local = cluster(3, 3).unwrap();
    let responses: Vec<(u16, Value)> = thread::scope(|scope| {
        let sent = (0..12).map(|sender| {
            let node = &local[sender % 3];
            scope.spawn(move || write(node, KEY, "once").unwrap())
        });
        let sent: Vec<_> = sent.collect();
        sent.into_iter().map(|it| it.join().unwrap()).collect()
    });
    assert_eq!(responses[0].0, 201, "{responses:?}");
    assert!(
        responses.iter().all(|it| *it == responses[0]),
        "{responses:?}"
    );
    assert_eq!(config_names(&local[1]).unwrap().len(), 1);
}

#[test]
fn operation_id_gives_the_outcome_after_the_leader_dies() {
    let local = cluster(3, 3).unwrap();
    for round in 0..4 {
        let leader_index = leader(&local).unwrap();
        let rest = others(&local, leader_index);
        let key = format!("key-{round}");
        let name = format!("lost-{round}");
        let response = thread::scope(|scope| {
            let sent = scope.spawn(|| write(&local[leader_index], &key, &name));
            // Kill the leader before, during or after the write.
            thread::sleep(Duration::from_millis(3 * round));
            local[leader_index].kill().unwrap();
            sent.join().unwrap()
        });
        let operation = inspect_operation(rest[0], &key).unwrap();
        let exists = config_names(rest[1]).unwrap().contains(&name);
        let expected = if exists { "done" } else { "never-taken" };
        assert_eq!(text(&operation, "/Outcome"), expected, "{operation}");
        assert!(exists || response.is_err(), "{response:?}");

        // In either case the write can be retried, and takes effect once.
        let (status, created) = write(rest[1], &key, &name).unwrap();
        assert_eq!(status, 201, "{created}");
        let operation = inspect_operation(rest[0], &key).unwrap();
        assert_eq!(text(&operation, "/Record/ID"), text(&created, "/ID"));
        local[leader_index].start().unwrap();
        settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    }
}

#[test]
fn audit_log_is_on_every_manager_and_reveals_tampering() {
    let local = daemons(1).unwrap();
    let node = &local[0];
    node.init().unwrap();
    for name in ["first", "second", "third"] {
        create_config(&node.api(), name, "a secret thing").unwrap();
    }
    run(node, "config rm second");
    let audit = run(node, "audit");
    let uid = format!("uid:{}", nix::unistd::getuid());
    for words in [uid.as_str(), "config create", "config rm", "second", "done"] {
        assert!(audit.contains(words), "{words}: {audit}");
    }
    let records = list(&node.api(), "/swarmr/v1/audit").unwrap();
    assert_eq!(records.len(), 4, "{records:?}");
    assert_eq!(records[3]["Number"], json!(4));

    let folder = node.state_dir().join("audit");
    let path = eventually("the records are on the disk", WAIT_LIMIT, || {
        let file = fs::read_dir(&folder)?.next().context("no file")??;
        let lines = fs::read_to_string(file.path())?;
        ensure!(lines.lines().count() == 4, "{lines}");
        Ok(file.path())
    })
    .unwrap();
    assert!(run(node, "audit --verify").starts_with("Records 1 to 4 are intact"));
    let whole = fs::read_to_string(&path).unwrap();
    assert!(!whole.contains("secret thing"));
    let verify = |text: String, found: &str| {
        fs::write(&path, text).unwrap();
        let output = node.swarmr(&["audit", "--verify"]).unwrap();
        assert_eq!(output.code, Some(1), "{output}");
        assert!(output.stderr.contains(found), "{output}");
    };
    let changed = whole.replace("\"third\"", "\"other\"");
    verify(changed, "record 3 was modified");
    let fewer = whole.lines().filter(|line| !line.contains("\"third\""));
    verify(
        fewer.map(|line| format!("{line}\n")).collect(),
        "record 3 is missing",
    );

    // The audit log continues after a restart.
    fs::write(&path, &whole).unwrap();
    node.kill().unwrap();
    node.start().unwrap();
    create_config(&node.api().within(RESPONSE_TIMEOUT), "fourth", "x").unwrap();
    eventually("the next record exists", WAIT_LIMIT, || {
        let lines = fs::read_to_string(&path)?;
        ensure!(lines.lines().count() == 5, "{lines}");
        Ok(())
    })
    .unwrap();
    assert!(run(node, "audit --verify").starts_with("Records 1 to 5 "));
}
