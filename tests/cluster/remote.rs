//! Tests that every manager grants and revokes remote clients' access without a restart.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use testhosts::eventually;

use super::helpers::{WAIT_LIMIT, daemons};

/// Runs `swarmr` against `address` with the client certificate in `folder`.
fn as_remote_client(folder: &str, address: &str, words: &[&str]) -> Result<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_swarmr"))
        .args(["-H", &format!("tcp://{address}")])
        .args(words)
        .env("DOCKER_CERT_PATH", folder)
        .output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{address}: {text}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn every_manager_accepts_a_client_certificate_until_it_is_revoked() {
    let local = daemons(2).unwrap();
    let first = &local[0];
    let second = &local[1];
    first.init().unwrap();
    // All managers of a cluster listen on the same port, so each needs its own address.
    let port = second.address().rsplit_once(':').unwrap().1.to_owned();
    let own = format!("127.0.0.2:{port}");
    let token = first
        .swarmr(&["join-token", "-q", "manager"])
        .unwrap()
        .ok()
        .unwrap();
    let join = [
        "join",
        "--token",
        &token,
        "--advertise-addr",
        &own,
        "--listen-addr",
        &own,
        &first.address(),
    ];
    second.swarmr(&join).unwrap().ok().unwrap();

    let folder = first.state_dir().with_file_name("alice");
    let folder = folder.to_str().unwrap();
    let create = [
        "client", "create", "alice", "--role", "viewer", "--output", folder,
    ];
    let refused = first.swarmr(&create).unwrap();
    assert_eq!(
        refused.code,
        Some(4),
        "the port is not open yet: {refused:?}"
    );
    first
        .swarmr(&["swarm", "update", "--api-port", &port])
        .unwrap()
        .ok()
        .unwrap();
    first.swarmr(&create).unwrap().ok().unwrap();

    let managers = [format!("127.0.0.1:{port}"), own];
    for address in &managers {
        eventually("a manager answers", WAIT_LIMIT, || {
            as_remote_client(folder, address, &["node", "ls"])
        })
        .with_context(|| local.logs())
        .unwrap();
        let denied = as_remote_client(folder, address, &["swarm", "update", "--api-port", "0"]);
        assert!(format!("{:#}", denied.unwrap_err()).contains("needs the role admin"));
    }
    let log = first.log(200);
    assert!(log.contains("alice") && log.contains("refused"), "{log}");

    second
        .swarmr(&["client", "rm", "alice"])
        .unwrap()
        .ok()
        .unwrap();
    for address in &managers {
        let denied = as_remote_client(folder, address, &["node", "ls"]);
        assert!(format!("{:#}", denied.unwrap_err()).contains("no longer valid"));
    }
    first
        .swarmr(&["swarm", "update", "--api-port", "0"])
        .unwrap()
        .ok()
        .unwrap();
    eventually("the port is closed", WAIT_LIMIT, || {
        let open = std::net::TcpStream::connect(managers[0].as_str());
        let is_refused =
            matches!(&open, Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused);
        ensure!(is_refused, "{}: {open:?}", managers[0]);
        Ok(())
    })
    .unwrap();
}
