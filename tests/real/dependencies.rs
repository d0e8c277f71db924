//! Looks for a false "healthy": breaks what a node depends on, one thing at a time, and requires that
//! clients are served or that `status` names the cause.

use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_WEB_1, Setup, eventually_by_command};

use super::{WAIT_LIMIT, form};

/// Another program holds these ports during each test.
const TAKEN_PORTS: [u16; 5] = [7001, 7002, 7003, 7004, 7005];

/// Its scripts run on the host, with the engine's directory in `$engine`, and the IDs of processes in
/// `$dockerd`, `$proxy` and `$dataplane`.
struct Fault {
    damage: &'static str,
    /// What `status` must say. Without it, the node must serve its clients again by itself.
    cause: Option<&'static str>,
    repair: &'static str,
}

const fn reported(damage: &'static str, cause: &'static str, repair: &'static str) -> Fault {
    Fault {
        damage,
        cause: Some(cause),
        repair,
    }
}

const fn survived(damage: &'static str) -> Fault {
    Fault {
        damage,
        cause: None,
        repair: "",
    }
}

const FAULTS: &[Fault] = &[
    reported(
        "swarmr update --api-port 7001",
        "7001: Address already in use",
        "swarmr update --api-port 2376",
    ),
    reported(
        "swarmr service scale -d login=0",
        "login has no ready task",
        "swarmr service scale login=1",
    ),
    reported(
        "mount --bind -o ro $engine/volumes $engine/volumes",
        "volumes: Read-only file system",
        "umount -l $engine/volumes",
    ),
];

const EXTENDED_FAULTS: &[Fault] = &[
    reported(
        "head -c 9M /dev/zero >/run/data/filler || true",
        "/run/data is full",
        "rm /run/data/filler",
    ),
    reported(
        "swarmr update --kubernetes-port 7002",
        "7002: Address already in use",
        "swarmr update --kubernetes-port 6443",
    ),
    reported(
        "swarmr update --http-port 7003",
        "7003",
        "swarmr update --http-port 80",
    ),
    reported(
        "swarmr update --ready-port 7004",
        "7004",
        "swarmr update --ready-port 7104",
    ),
    reported(
        "mount --rbind -o ro $engine $engine --make-rprivate",
        "engine: Read-only file system",
        "umount -l $engine",
    ),
    reported(
        "mount --bind -o ro /var/lib/swarmr /var/lib/swarmr",
        "Read-only file system",
        "umount -l /var/lib/swarmr",
    ),
    reported(
        "kill -STOP $dockerd",
        "container engine is not responding",
        "kill -CONT $dockerd",
    ),
    survived("kill -KILL $proxy"),
    survived("kill -STOP $proxy"),
    survived("kill -KILL $dataplane"),
    survived(
        "iptables -A OUTPUT -o lo -j ACCEPT; iptables -A OUTPUT -o eth0 -j ACCEPT; iptables -P OUTPUT DROP",
    ),
    survived("nft flush ruleset"),
    survived("echo 0 >/proc/sys/net/ipv4/ip_forward"),
    survived("docker kill $(docker ps -q)"),
];

#[test]
fn a_broken_dependency_is_reported() -> Result<()> {
    run(FAULTS)
}

#[test]
fn extended_each_broken_dependency_is_survived_or_reported() -> Result<()> {
    run(EXTENDED_FAULTS)
}

fn run(faults: &[Fault]) -> Result<()> {
    let hosts = Hosts::with_engines(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr")))?;
    let host = &hosts[0];
    let steps = || {
        let mut taken = Vec::new();
        for port in TAKEN_PORTS {
            taken.push(host.inside(|| Ok(TcpListener::bind(("0.0.0.0", port))?))?);
        }
        host.start_daemon(&["--metrics", "127.0.0.1:7005"])?;
        form(&hosts)?;
        wait_for_cause(host, "7005: Address already in use")?;
        taken.pop();
        sh(
            host,
            "mkdir /run/data; mount -t tmpfs -o size=8m data /run/data",
        )?;
        let create = "swarmr service create -q --no-resolve-image --network app \
                      --mount type=bind,src=/run/data,dst=/data";
        sh(
            host,
            &format!(
                "swarmr network create -d overlay app; {create} --name login {IMAGE_WEB_1}; \
             {create} --name web -p 8080:80 --route '*=80,tls=off,forward-auth=login:80/' {IMAGE_WEB_1}"
            ),
        )?;
        wait_for_recovery(&hosts)?;
        for fault in faults {
            sh(host, fault.damage)?;
            if let Some(cause) = fault.cause {
                wait_for_cause(host, cause).context(fault.damage)?;
                sh(host, fault.repair)?;
            }
            wait_for_recovery(&hosts).context(fault.damage)?;
        }
        Ok(())
    };
    hosts.explain(steps())
}

fn sh(host: &Host, script: &str) -> Result<()> {
    let engine = host.folder().join("engine");
    let mut prelude = format!(
        "set -eu; export DOCKER_HOST=unix:///run/docker.sock; engine={}",
        engine.display()
    );
    let programs: [(&str, &[&str]); 3] = [
        ("dockerd", &["dockerd"]),
        ("proxy", &["swarmr", "proxy"]),
        ("dataplane", &["swarmr", "dataplane"]),
    ];
    for (variable, command) in programs {
        if let Some(process) = host.processes_named(command).pop() {
            // The last of these IDs is the one inside the host.
            let status = std::fs::read_to_string(format!("/proc/{}/status", process.pid))?;
            let ids = status.lines().find(|line| line.starts_with("NSpid:"));
            let pid = ids.and_then(|ids| ids.split_whitespace().next_back());
            prelude += &format!("; {variable}={}", pid.context("no NSpid")?);
        }
    }
    host.sh(&format!("{prelude}; {script}"))?.ok().map(drop)
}

fn wait_for_cause(host: &Host, cause: &str) -> Result<()> {
    eventually_by_command("the status names the cause", WAIT_LIMIT, || {
        let status = host.swarmr(&["status", "--check"])?;
        ensure!(
            status.code == Some(1) && status.stdout.contains(cause),
            "{status}"
        );
        Ok(())
    })
}

/// Does not wait for alerts, which outlast their causes.
fn wait_for_recovery(hosts: &Hosts) -> Result<()> {
    eventually_by_command(
        "clients are served, and no problem remains",
        2 * WAIT_LIMIT,
        || {
            for port in [80, 8080] {
                let server = SocketAddr::from((hosts[0].address(), port));
                let reply = hosts.client().get(server, "/", Duration::from_secs(2))?;
                ensure!(reply.status == 200, "port {port}: {}", reply.status);
            }
            let status = hosts[0].swarmr(&["status", "--check"])?;
            ensure!(!status.stdout.contains("Problems"), "{status}");
            ensure!(
                status.succeeded() == status.stdout.contains("is healthy"),
                "{status}"
            );
            Ok(())
        },
    )
}
