//! Tests invalid and damaged backup files, and writing a backup to a full disk.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::super::helpers::{cluster, replicated_state, run};
use super::super::refusal::{command, request, verify_all};

#[test]
fn unusable_backup_is_explained() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let file = path("backup");
    let key = path("key");
    fs::write(&key, run(node, "backup key")).unwrap();
    run(node, &format!("backup create --key-file {key} {file}"));
    let before = replicated_state(node).unwrap();

    let whole = fs::read(&file).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    let damaged: &[&str] = &["wrong backup key", "damaged or truncated"];
    let files: [(&str, &[u8], &[&str]); 5] = [
        ("cut off", &whole[..whole.len() - 7], damaged),
        ("one bit flipped", &flipped, damaged),
        (
            "truncated in its header",
            &whole[..20],
            &["not a swarmr backup"],
        ),
        (
            "something else",
            b"#!/bin/sh\nexit 0\n",
            &["not a swarmr backup"],
        ),
        ("nothing", b"", &["not a swarmr backup"]),
    ];
    verify_all(files.iter().map(|(what, bytes, phrases)| {
        let bad = path("bad");
        fs::write(&bad, bytes)?;
        let words = format!("backup verify --key-file {key} {bad}");
        let result = command(&words, 1, phrases).verify(node);
        result.map_err(|error| error.context(*what))
    }))
    .unwrap();
    let no_key = format!("backup verify --key-file {file}.txt {file}");
    fs::write(format!("{file}.txt"), "let me in").unwrap();
    let phrases = ["key file", "backup.txt", "SWMBAK-1-", "43 characters"];
    command(&no_key, 2, &phrases).verify(node).unwrap();
    let check = "/swarmr/v1/backup/check";
    let phrases = ["x-swarmr-backup-key", "SWMBAK-1-"];
    let missing_key = request("POST", check, json!("SWARMR BACKUP"), 400, &phrases);
    missing_key.verify(node).unwrap();
    assert_eq!(replicated_state(node).unwrap(), before);
}

#[test]
fn backup_that_does_not_fit_leaves_no_partial_file() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    // A file size limit of zero simulates a full disk.
    let script = "trap '' XFSZ; ulimit -f 0; exec timeout --signal=KILL 120 \"$@\"";
    let output = Command::new("bash")
        .args(["-c", script, "bash", env!("CARGO_BIN_EXE_swarmr")])
        .args(["backup", "create"])
        .arg(&file)
        .env("SWARMR_SOCKET", node.socket())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
    let named = text.contains(&file.display().to_string());
    assert!(named && text.contains("File too large"), "{text}");
    assert!(!file.exists());
}
