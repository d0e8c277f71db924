//! Tests encryption at rest. No secret is readable on a manager's disk, and a locked manager can
//! read nothing without the unlock key.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, containers, converged, create_config, daemons, local_state, run, settled,
    swarm_info,
};

const CANARY: &str = "canary-that-nobody-may-see";
/// Entries of the state directory to skip: the fake engine's state, and the in-memory mounts.
const SKIPPED_ENTRIES: [&str; 2] = ["fake-engine", "memory"];

/// Returns a text and its Base64 encodings at every alignment.
fn encodings(text: &str) -> Vec<Vec<u8>> {
    let shifted = (0..3).map(|shift| {
        let written = STANDARD.encode([&vec![0; shift], text.as_bytes()].concat());
        // The first and last characters also depend on the surrounding bytes.
        written.as_bytes()[4..written.len() - 4].to_vec()
    });
    shifted.chain([text.as_bytes().to_vec()]).collect()
}

/// Returns the files under `folder` that contain any of `expected`.
fn files_containing(folder: &Path, expected: &[Vec<u8>]) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        let path = entry.path();
        let name = entry.file_name();
        if SKIPPED_ENTRIES.iter().any(|other| name == *other) {
            continue;
        }
        if path.is_dir() {
            found.extend(files_containing(&path, expected));
        } else if path.is_file() {
            let bytes = fs::read(&path).unwrap();
            let contains = |text: &Vec<u8>| bytes.windows(text.len()).any(|part| part == text);
            if expected.iter().any(contains) {
                found.push(path.display().to_string());
            }
        }
    }
    found
}

fn assert_no_plaintext(node: &LocalNode, keys: &[&str]) {
    let folder = node.state_dir();
    let files_with = |text: &str| files_containing(&folder, &[text.as_bytes().to_vec()]);
    for secret in [&[CANARY], keys].concat() {
        assert_eq!(
            files_containing(&folder, &encodings(secret)),
            [""; 0],
            "{secret}"
        );
    }
    // The CA's and the node's private keys, join tokens, and service specs.
    for secret in ["BEGIN PRIVATE KEY", "SWMTKN-1-", "registry.example"] {
        assert_eq!(files_with(secret), [""; 0], "{secret}");
    }
    let certificates = files_with("BEGIN CERTIFICATE");
    assert!(!certificates.is_empty(), "the search finds nothing at all");
}

/// Runs a client with `input` on standard input. Returns whether it succeeded, and its output.
fn run_with_stdin(program: &str, node: &LocalNode, words: &str, input: &str) -> (bool, String) {
    let mut client = Command::new(program)
        .arg("-H")
        .arg(format!("unix://{}", node.socket().display()))
        .args(words.split(' '))
        .env_remove("DOCKER_HOST")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A client that fails before reading closes the pipe.
    let _ = client.stdin.take().unwrap().write_all(input.as_bytes());
    let output = client.wait_with_output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    (output.status.success(), text)
}

fn swarmr(node: &LocalNode, words: &str, input: &str) -> (bool, String) {
    run_with_stdin(env!("CARGO_BIN_EXE_swarmr"), node, words, input)
}

fn restart(node: &LocalNode, state: &str) {
    node.kill().unwrap();
    node.start().unwrap();
    assert_eq!(local_state(node).unwrap(), state, "{}", node.log(5));
}

fn unlock(node: &LocalNode, key: &str) {
    let (unlocked, output) = swarmr(node, "unlock", &format!("{key}\n"));
    assert!(unlocked, "{output}");
    assert_eq!(local_state(node).unwrap(), "active");
}

fn assert_unlock_fails(node: &LocalNode, key: &str) {
    let (unlocked, output) = swarmr(node, "unlock", key);
    assert!(
        !unlocked && output.contains("invalid key provided"),
        "{output}"
    );
    assert_eq!(local_state(node).unwrap(), "locked");
}

/// Stores a secret, a config and a registry login that each contain the canary.
fn store_canary_secrets(node: &LocalNode) {
    let api = node.api();
    let secret = json!({"Name": "password", "Data": STANDARD.encode(CANARY)});
    api.post("/secrets/create", &secret).unwrap();
    create_config(&api, "settings", CANARY).unwrap();
    let home = tempfile::tempdir().unwrap();
    let auth = STANDARD.encode(format!("alice:{CANARY}"));
    let logins = json!({"auths": {"registry.example": {"auth": auth}}});
    fs::write(home.path().join("config.json"), logins.to_string()).unwrap();
    let created = Command::new(env!("CARGO_BIN_EXE_swarmr"))
        .arg("--socket")
        .arg(node.socket())
        .args("service create -d --with-registry-auth --no-resolve-image --name web".split(' '))
        .args("--secret password --config settings --replicas 2 registry.example/web:1".split(' '))
        .env("DOCKER_CONFIG", home.path())
        .output()
        .unwrap();
    assert!(created.status.success(), "{created:?}");
}

fn assert_state_intact(node: &LocalNode, tasks: &[Value]) {
    let ids = |tasks: &[Value]| -> Vec<Value> {
        let mut ids: Vec<Value> = tasks.iter().map(|task| task["ID"].clone()).collect();
        ids.sort_by_key(Value::to_string);
        ids
    };
    assert_eq!(
        ids(&converged(node, "web", tasks.len()).unwrap()),
        ids(tasks)
    );
    assert!(run(node, "secret ls").contains("password"));
    assert!(run(node, "config ls").contains("settings"));
}

#[test]
fn manager_disk_is_encrypted_and_autolock_requires_the_unlock_key() {
    let local = daemons(3).unwrap();
    let first = &local[0];
    let second = &local[1];
    let third = &local[2];
    first.init().unwrap();
    // The default, because a restart and an unlock can outlast the 5 s of other tests.
    run(first, "update --daemon-timeout 60s");
    store_canary_secrets(first);
    let tasks = converged(first, "web", 2).unwrap();
    assert_no_plaintext(first, &[]);
    restart(first, "active");
    assert_state_intact(first, &tasks);

    let output = run(first, "update --autolock");
    let key = run(first, "unlock-key -q").trim().to_owned();
    assert!(
        key.starts_with("SWMKEY-1-") && output.contains(&key),
        "{output}"
    );
    let engine = containers(first).unwrap();
    restart(first, "locked");
    assert_no_plaintext(first, &[&key]);
    let response = first.api().send("GET", "/nodes", "", b"").unwrap();
    assert_eq!(response.status, 503);
    assert!(
        response
            .text()
            .contains("Swarm is encrypted and needs to be unlocked")
    );
    let (left, output) = swarmr(first, "leave", "");
    assert!(
        !left && output.contains("Swarm is encrypted and locked"),
        "{output}"
    );
    let (_, output) = swarmr(first, "status", "");
    assert!(output.contains("swarmr unlock"), "{output}");
    assert_unlock_fails(
        first,
        "SWMKEY-1-7c37Cc8654o6p38HnroywCi19pllOnGtbdZEgtKxZu8",
    );
    let (unlocked, output) = swarmr(first, "unlock", "let-me-in");
    assert!(
        !unlocked && output.contains("expected the prefix"),
        "{output}"
    );
    assert_eq!(
        containers(first).unwrap(),
        engine,
        "running containers are not affected"
    );
    unlock(first, &key);
    assert_state_intact(first, &tasks);
    assert_eq!(containers(first).unwrap(), engine);
    assert_no_plaintext(first, &[&key]);

    // Managers that join are locked too. One that is offline misses a key rotation.
    let token = run(first, "join-token -q manager");
    second.join(first, token.trim()).unwrap();
    third.join(first, token.trim()).unwrap();
    settled(&[first, second, third], 3).unwrap();
    third.kill().unwrap();
    let rotated = run(first, "unlock-key -q --rotate").trim().to_owned();
    assert_ne!(rotated, key);
    third.start().unwrap();
    assert_unlock_fails(third, &rotated);
    unlock(third, &key);
    settled(&[first, second, third], 3).unwrap();
    for node in [first, second, third] {
        eventually("the manager takes the new key", WAIT_LIMIT, || {
            node.kill()?;
            node.start()?;
            let (unlocked, output) = swarmr(node, "unlock", &rotated);
            if !unlocked {
                swarmr(node, "unlock", &key);
            }
            anyhow::ensure!(unlocked, "{output}");
            Ok(())
        })
        .unwrap();
        settled(&[first, second, third], 3).unwrap();
        assert_no_plaintext(node, &[&key, &rotated]);
    }
    restart(first, "locked");
    assert_unlock_fails(first, &key);
    unlock(first, &rotated);
    settled(&[first, second, third], 3).unwrap();

    run(first, "update --autolock=false");
    let (succeeded, output) = swarmr(first, "unlock-key", "");
    assert!(
        !succeeded && output.contains("no unlock key is set"),
        "{output}"
    );
    restart(first, "active");
    assert_state_intact(first, &tasks);
}

#[test]
fn dockers_client_locks_and_unlocks_managers() {
    for docker in crate::api::docker_clients() {
        let docker = docker.to_str().unwrap();
        let local = daemons(1).unwrap();
        let node = &local[0];
        let address = local[0].address();
        let try_docker = |words: &str, input: &str| run_with_stdin(docker, node, words, input);
        let docker_ok = |words: &str, input: &str| {
            let (succeeded, output) = try_docker(words, input);
            assert!(succeeded, "{docker} {words}: {output}");
            output
        };
        let addresses = format!("--advertise-addr {address} --listen-addr {address}");
        let output = docker_ok(&format!("swarm init --autolock {addresses}"), "");
        let key = docker_ok("swarm unlock-key -q", "").trim().to_owned();
        assert!(
            key.starts_with("SWMKEY-1-") && output.contains(&key),
            "{output}"
        );
        assert!(
            try_docker("swarm unlock", &key)
                .1
                .contains("swarm is not locked")
        );
        restart(node, "locked");
        assert!(docker_ok("info", "").contains("Swarm: locked"));
        assert!(try_docker("node ls", "").1.contains("needs to be unlocked"));
        docker_ok("swarm unlock", &format!("{key}\n"));
        assert!(docker_ok("node ls", "").contains("Leader"));

        let output = docker_ok("swarm unlock-key --rotate", "");
        assert!(
            output.contains("rotated") && !output.contains(&key),
            "{output}"
        );
        docker_ok("swarm update --autolock=false", "");
        restart(node, "active");
        let output = docker_ok("swarm update --autolock=true", "");
        assert!(output.contains("SWMKEY-1-"), "{output}");
        restart(node, "locked");
        docker_ok("swarm leave --force", "");
        assert_eq!(swarm_info(node).unwrap()["LocalNodeState"], "inactive");
        docker_ok(&format!("swarm init {addresses}"), "");
    }
}
