//! What `init`, `join` and `uninstall` do on their host: the Docker context and the systemd unit.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, Output, Setup, eventually};

use super::helpers::WAIT_LIMIT;

const OPTIONS: &str = "/etc/systemd/system/swarmr.service.d/daemon-options.conf";
/// Stands in for systemd: logs its changes, and runs the last `ExecStart=` of the unit and its drop-ins.
const SYSTEMCTL: &str = r#"#!/bin/bash
[[ $1 == show ]] || echo "$*" >>/run/systemctl.log
stop() {
    local pid=$(cat /run/main.pid)
    kill "$pid"
    for _ in {1..300}; do [[ -e /proc/$pid ]] && sleep 0.1; done
    rm /run/main.pid
}
start() {
    local line=$(cat /run/systemd/system/swarmr.service /etc/systemd/system/swarmr.service.d/*.conf | grep ^ExecStart= | tail -1)
    setsid ${line#ExecStart=} >>/var/log/swarmr.log 2>&1 </dev/null &
    echo $! >/run/main.pid
}
case $* in
    'enable --now'*) start ;;
    restart*) stop; start ;;
    'disable --now'*) stop ;;
    *MainPID*) cat /run/main.pid ;;
    *UnitFileState*) cat /run/unit-state ;;
esac
true
"#;

fn hosts(count: u8) -> Result<Hosts> {
    Hosts::new(&Setup::swarmr(count, env!("CARGO_BIN_EXE_swarmr")))
}

/// Runs `swarmr init` with the fake engine. `before` holds variables, and `after` more flags.
fn init(host: &Host, before: &str, after: &str) -> Result<Output> {
    let address = host.address();
    let output = host.sh(&format!(
        "{before} swarmr init --engine fake --advertise-addr {address} {after}"
    ))?;
    ensure!(output.succeeded(), "{output:?}");
    Ok(output)
}

fn sh(host: &Host, script: &str) -> String {
    host.sh(script).unwrap().ok().unwrap()
}

#[test]
fn init_and_join_create_a_context_and_uninstall_removes_it() {
    let hosts = hosts(2).unwrap();
    let first = &hosts[0];
    let second = &hosts[1];
    sh(
        first,
        "mkdir -p /var/lib/ann && chown 4321:4321 /var/lib/ann && echo ann:x:4321:4321::/var/lib/ann:/bin/sh >>/etc/passwd",
    );
    let output = init(first, "SUDO_UID=4321", "").unwrap().stderr;
    assert!(output.contains("docker context use swarmr"), "{output}");
    for user in ["", "HOME=/var/lib/ann"] {
        let nodes = sh(first, &format!("{user} docker --context swarmr node ls"));
        assert!(nodes.contains("Leader"), "{nodes}");
        let current = sh(
            first,
            &format!("{user} docker context inspect -f '{{{{.Name}}}}'"),
        );
        assert_eq!(current, "default");
    }
    assert_eq!(
        sh(first, "find /var/lib/ann ! -uid 4321 -o ! -gid 4321"),
        ""
    );

    let token = sh(first, "swarmr join-token -q worker");
    let config = "DOCKER_CONFIG=/var/lib/config";
    let join = format!(
        "swarmr join --engine fake --token {token} {}",
        first.address()
    );
    sh(second, &format!("{config} {join}"));
    let state = "docker --context swarmr info -f '{{.Swarm.LocalNodeState}}'";
    assert_eq!(sh(second, &format!("{config} {state}")), "active");
    assert!(!second.sh("ls ~/.docker").unwrap().succeeded());

    sh(first, "docker context use swarmr");
    sh(
        first,
        "SUDO_UID=4321 swarmr uninstall --force --engine fake",
    );
    for user in ["", "HOME=/var/lib/ann"] {
        assert_eq!(
            sh(first, &format!("{user} docker context ls -q")),
            "default"
        );
    }
    assert!(!sh(first, "cat ~/.docker/config.json").contains("swarmr"));
}

#[test]
fn a_users_own_context_of_that_name_is_left_alone() {
    let hosts = hosts(1).unwrap();
    let host = &hosts[0];
    sh(
        host,
        "docker context create swarmr --docker host=unix:///run/theirs.sock",
    );
    let output = init(host, "", "").unwrap().stderr;
    assert!(
        output.contains("exists for unix:///run/theirs.sock"),
        "{output}"
    );
    assert!(
        output.contains("export DOCKER_HOST=unix:///run/swarmr/docker.sock"),
        "{output}"
    );
    sh(host, "swarmr uninstall --force --engine fake");
    assert!(sh(host, "docker context inspect swarmr").contains("theirs.sock"));
}

#[test]
fn other_files_in_the_state_directory_are_kept() {
    let hosts = hosts(1).unwrap();
    let host = &hosts[0];
    sh(host, "mkdir -p /var/lib/disk/tls /var/lib/disk/photos");
    sh(host, "ln -s disk /var/lib/link");
    let option = "--state-dir /var/lib/link";
    let refused = init(host, "", option).unwrap_err().to_string();
    assert!(refused.contains("would delete the files"), "{refused}");

    sh(host, "rmdir /var/lib/disk/tls");
    init(host, "", option).unwrap();
    let refused = host.sh("swarmr uninstall -f --engine fake").unwrap();
    assert!(
        refused.code == Some(4) && refused.stderr.contains(option),
        "{refused}"
    );
    sh(host, &format!("swarmr uninstall -f --engine fake {option}"));
    assert_eq!(sh(host, "ls -A /var/lib/disk"), "photos");
}

#[test]
fn daemon_options_are_stored_and_the_unit_runs_with_them() {
    let hosts = hosts(1).unwrap();
    let host = &hosts[0];
    let systemctl = host.folder().join("bin/systemctl");
    fs::write(&systemctl, SYSTEMCTL).unwrap();
    fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755)).unwrap();
    sh(
        host,
        "mkdir -p /run/systemd/system && echo ExecStart=$(which swarmr) daemon >/run/systemd/system/swarmr.service",
    );
    // The daemon opens that port in the background, after its socket.
    let serves_metrics = |port: u16| {
        eventually("the metrics", WAIT_LIMIT, || {
            let reply = host.get(([127, 0, 0, 1], port), "/metrics")?;
            ensure!(reply.status == 200, "status {}", reply.status);
            Ok(())
        })
        .unwrap();
    };

    init(host, "", "--metrics 127.0.0.1:9324").unwrap();
    let calls = sh(host, "cat /run/systemctl.log");
    assert_eq!(calls, "daemon-reload\nenable --now swarmr.service");
    let stored = sh(host, &format!("cat {OPTIONS}"));
    assert!(
        stored.ends_with("/bin/swarmr daemon --engine fake --metrics 127.0.0.1:9324"),
        "{stored}"
    );
    sh(host, "systemctl restart swarmr.service");
    host.wait_for_daemon().unwrap();
    serves_metrics(9324);
    assert!(sh(host, "swarmr node ls").contains(host.name()));

    // A member's daemon is not restarted behind its administrator's back.
    let refused = host.sh("swarmr init --engine fake --metrics 127.0.0.1:9325");
    let output = refused.unwrap().stderr;
    assert!(
        output.contains("not started with this --metrics."),
        "{output}"
    );
    serves_metrics(9324);

    sh(host, "swarmr leave --force");
    init(host, "", "--metrics 127.0.0.1:9325").unwrap();
    serves_metrics(9325);
    let error = host.get(([127, 0, 0, 1], 9324), "/metrics").err().unwrap();
    let kind = error.downcast_ref().map(std::io::Error::kind);
    assert_eq!(
        kind,
        Some(std::io::ErrorKind::ConnectionRefused),
        "{error:#}"
    );

    // Both units were started by hand.
    sh(host, "swarmr leave --force");
    sh(host, "echo disabled >/run/unit-state");
    let address = host.address();
    sh(host, &format!("swarmr init --advertise-addr {address}"));
    let calls = sh(host, "tail -2 /run/systemctl.log");
    assert_eq!(calls, "enable swarmr.service\nenable docker.service");

    sh(host, "swarmr uninstall --force --engine fake");
    assert!(!host.path(OPTIONS).unwrap().exists());
    assert!(host.daemon().is_none());

    let option = "--state-dir /var/lib/other";
    init(host, "", option).unwrap();
    sh(host, "systemctl disable --now swarmr.service");
    let refused = host.sh("swarmr uninstall --engine fake").unwrap();
    assert!(
        refused.code == Some(4) && refused.stderr.contains(option),
        "{refused}"
    );
    assert!(host.path(OPTIONS).unwrap().exists());
}
