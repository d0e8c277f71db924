//! Tests that every manager grants and revokes remote clients' access without a restart, and that
//! their contexts outlive a manager.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Output, eventually};

use super::helpers::{WAIT_LIMIT, daemons, id, run, settled};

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

#[test]
fn extended_a_tls_context_reaches_the_next_manager() -> Result<()> {
    /// The SHA-256 of the context's name, "shop".
    const CONTEXT: &str = "8d9001d32c6a703d95921a77115050f33dd823d3f1730bd35215dcbecad6dc20";
    let local = daemons(3)?;
    let first = &local[0];
    first.init()?;
    let address = first.address();
    let (_, port) = address.rsplit_once(':').context("no port")?;
    let token = run(first, "join-token -q manager");
    for index in [1, 2] {
        let own = format!("127.0.0.{}:{port}", index + 1);
        let flags = format!("--advertise-addr {own} --listen-addr {own}");
        run(
            &local[index],
            &format!("join --token {token} {flags} {address}"),
        );
    }
    settled(&Vec::from_iter(local.iter()), 3)?;
    run(first, &format!("update --api-port {port}"));

    let config = tempfile::tempdir()?;
    let [meta, tls] =
        ["meta", "tls"].map(|it| config.path().join(format!("contexts/{it}/{CONTEXT}")));
    fs::create_dir_all(&meta)?;
    fs::create_dir_all(&tls)?;
    let endpoints = json!({"docker": {"Host": format!("tcp://{address}")}});
    fs::write(
        meta.join("meta.json"),
        json!({"Name": "shop", "Endpoints": endpoints}).to_string(),
    )?;
    run(
        first,
        &format!(
            "client create alice --role viewer --output {}/docker",
            tls.display()
        ),
    );
    let in_context = |words: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_swarmr"));
        command.args(["--context", "shop"]).args(words.split(' '));
        Output::of(
            command
                .env_remove("DOCKER_HOST")
                .env("DOCKER_CONFIG", config.path()),
        )?
        .ok()
    };
    let list_nodes = || eventually("a manager answers", WAIT_LIMIT, || in_context("node ls -q"));
    assert_eq!(list_nodes()?.lines().count(), 3);
    assert!(in_context("node inspect self")?.contains(&id(first)?));

    first.kill()?;
    assert_eq!(list_nodes()?.lines().count(), 3);
    let error = in_context("node inspect self").unwrap_err();
    assert!(
        format!("{error:#}").contains("another manager has answered"),
        "{error:#}"
    );
    Ok(())
}
