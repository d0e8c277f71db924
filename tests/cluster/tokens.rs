//! Tests which join tokens are accepted, and that a refused join leaves nothing behind.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::{Value, json};
use testhosts::{Local, LocalNode};

use super::helpers::{WAIT_LIMIT, daemons, id, local_state, nodes, replicated_state, text};
use super::refusal::{refused, request, verify_all};

/// A token that must be refused.
struct BadToken {
    name: &'static str,
    token: String,
    code: i32,
    status: u16,
    phrases: &'static [&'static str],
}

#[test]
fn bad_token_is_rejected_and_leaves_nothing_behind() {
    // Two clusters, and a daemon that tries to join the first.
    let local = daemons(3).unwrap();
    let manager = &local[0];
    let other = &local[1];
    let joiner = &local[2];
    manager.init().unwrap();
    other.init().unwrap();
    let token = |node: &LocalNode, words: &[&str]| node.swarmr(words).unwrap().ok().unwrap();
    let rotated = token(manager, &["join-token", "-q", "worker"]);
    let good = token(manager, &["join-token", "-q", "--rotate", "worker"]);
    assert_ne!(rotated, good);
    assert_eq!(token(manager, &["join-token", "-q", "worker"]), good);
    let (digest, secret) = good.rsplit_once('-').unwrap();
    let foreign = token(other, &["join-token", "-q", "worker"]);
    let (_, foreign_secret) = foreign.rsplit_once('-').unwrap();
    let long = format!("{good}0");
    let last = if good.ends_with('0') { '1' } else { '0' };
    let mistyped = format!("{}{last}", &good[..good.len() - 1]);

    let cut: &[&str] = &["token", "25", "copied whole"];
    let none: &[&str] = &["token", "SWMTKN-1-"];
    let bad = [
        BadToken {
            name: "rotated",
            token: rotated.clone(),
            code: 5,
            status: 403,
            phrases: &["token", "rotated", "join-token"],
        },
        BadToken {
            name: "of another cluster",
            token: foreign.clone(),
            code: 5,
            status: 403,
            phrases: &["token", "another cluster", "join-token"],
        },
        BadToken {
            name: "with the right root and a wrong secret",
            token: format!("{digest}-{foreign_secret}"),
            code: 5,
            status: 403,
            phrases: &["token", "join-token"],
        },
        BadToken {
            name: "with one character mistyped",
            token: mistyped,
            code: 5,
            status: 403,
            phrases: &["token", "has a typo", "join-token"],
        },
        BadToken {
            name: "truncated in the secret",
            token: good[..good.len() - 7].to_owned(),
            code: 1,
            status: 400,
            phrases: cut,
        },
        BadToken {
            name: "truncated before the secret",
            token: digest.to_owned(),
            code: 1,
            status: 400,
            phrases: cut,
        },
        BadToken {
            name: "too long",
            token: long,
            code: 1,
            status: 400,
            phrases: cut,
        },
        BadToken {
            name: "a secret only",
            token: secret.to_owned(),
            code: 1,
            status: 400,
            phrases: none,
        },
        BadToken {
            name: "no token at all",
            token: "let-me-in".to_owned(),
            code: 1,
            status: 400,
            phrases: none,
        },
    ];
    let before = replicated_state(manager).unwrap();
    let disk = files(&joiner.state_dir()).unwrap();
    verify_all(bad.iter().map(|bad| try_to_join(&local, bad))).unwrap();
    assert_eq!(replicated_state(manager).unwrap(), before);
    assert_eq!(nodes(manager).unwrap().len(), 1);
    assert_eq!(files(&joiner.state_dir()).unwrap(), disk);

    // The failed attempts do not prevent a valid join.
    joiner.join(manager, &good).unwrap();
    assert_eq!(nodes(manager).unwrap().len(), 2);
}

/// Tries a bad token on the command line and through the API.
fn try_to_join(local: &Local, bad: &BadToken) -> Result<()> {
    let manager = local[0].address();
    let joiner = &local[2];
    let own = joiner.address();
    let add_context = |error| anyhow::Error::context(error, format!("a token {}", bad.name));
    let output = joiner.swarmr(&[
        "join",
        "--token",
        &bad.token,
        "--advertise-addr",
        &own,
        "--listen-addr",
        &own,
        &manager,
    ])?;
    refused(&output, bad.code, bad.phrases).map_err(add_context)?;
    let body = json!({
        "ListenAddr": own,
        "AdvertiseAddr": own,
        "RemoteAddrs": [manager],
        "JoinToken": bad.token,
    });
    request("POST", "/swarm/join", body, bad.status, bad.phrases)
        .verify(joiner)
        .map_err(add_context)?;
    anyhow::ensure!(
        local_state(joiner)? == "inactive",
        "it is in a cluster after a token {}",
        bad.name
    );
    Ok(())
}

/// Returns every file with its content, to check that a refused command changes nothing.
fn files(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut found = BTreeMap::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.is_file() {
                let content = fs::read(&path)?;
                found.insert(path, content);
            }
        }
    }
    Ok(found)
}

#[test]
fn token_rotation_affects_neither_members_nor_the_other_token() {
    let local = daemons(3).unwrap();
    let manager = &local[0];
    manager.init().unwrap();
    let token = |role: &str| {
        manager
            .swarmr(&["join-token", "-q", role])
            .unwrap()
            .ok()
            .unwrap()
    };
    let worker_token = token("worker");
    let manager_token = token("manager");
    local[1].join(manager, &worker_token).unwrap();
    let output = manager
        .swarmr(&["join-token", "--rotate", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    assert!(
        output.contains("swarmr join --token") && output.contains(&manager.address()),
        "{output}"
    );
    assert!(!output.contains(&worker_token), "{output}");
    assert_eq!(token("manager"), manager_token);

    // The existing member stays in the cluster, even across a restart.
    let worker = id(&local[1]).unwrap();
    local[1].kill().unwrap();
    local[1].start().unwrap();
    testhosts::eventually("the worker is ready", WAIT_LIMIT, || {
        let node = super::helpers::inspect_node(manager, &worker)?;
        anyhow::ensure!(text(&node, "/Status/State") == "ready", "{node}");
        Ok(())
    })
    .unwrap();
    local[2].join(manager, &manager_token).unwrap();
    super::helpers::settled(&[&local[0], &local[2]], 3).unwrap();
}

#[test]
fn a_worker_is_not_shown_the_tokens() {
    let local = super::helpers::cluster(1, 2).unwrap();
    let response = local[1]
        .api()
        .send("GET", "/swarm", "application/json", b"")
        .unwrap();
    assert_eq!(response.status, 503);
    assert!(!response.text().contains("SWMTKN"), "{}", response.text());
    let info: Value = local[1].api().get("/info").unwrap();
    assert!(!info.to_string().contains("SWMTKN"));
}
