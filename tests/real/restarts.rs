//! Tasks come back after their engine does, and as soon as their image is there.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::thread;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, eventually};

use super::{WAIT_LIMIT, form};

/// Exits with 0 on SIGTERM, and by itself once `/dev/shm/done` exists.
const SCRIPT: &str = "trap 'exit 0' TERM; until [ -e /dev/shm/done ]; do busybox sleep 0.1; done";

fn create(host: &Host, name: &str, flags: &str, image: &str) -> Result<()> {
    let words = format!("service create -d --no-resolve-image --name {name} {flags} {image} sh -c");
    let mut words: Vec<&str> = words.split(' ').collect();
    words.push(SCRIPT);
    host.swarmr(&words)?.ok().map(drop)
}

/// Waits until the states of the service's tasks, sorted, are `expected`.
fn wait_for_task_states(host: &Host, service: &str, expected: &[&str]) -> Result<()> {
    eventually(&format!("{service} has {expected:?}"), WAIT_LIMIT, || {
        let words = ["service", "ps", "--format", "{{.CurrentState}}", service];
        let listed = host.swarmr(&words)?.ok()?;
        let mut states: Vec<_> = listed
            .lines()
            .filter_map(|it| it.split(' ').next())
            .collect();
        states.sort_unstable();
        ensure!(states == expected, "{states:?}");
        Ok(())
    })
}

fn complete(host: &Host, service: &str) -> Result<()> {
    for container in host.service_containers(service)? {
        // The container may exit before the command returns.
        host.docker(&["exec", &container, "sh", "-c", ": >/dev/shm/done"])?;
        host.docker(&["wait", &container])?.ok()?;
    }
    Ok(())
}

fn check_engine_restarts(host: &Host) -> Result<()> {
    let service = "--restart-condition on-failure --restart-delay 100ms";
    let job = "--mode replicated-job --restart-delay 100ms";
    let all = [
        ("web", service),
        ("once", service),
        ("stopped", service),
        ("job", job),
    ];
    for (name, flags) in all {
        create(host, name, flags, IMAGE_TOOLS)?;
        wait_for_task_states(host, name, &["Running"])?;
    }
    complete(host, "once")?;
    wait_for_task_states(host, "once", &["Complete"])?;
    // As in Docker Swarm, a user's `docker stop` is judged by the exit code.
    host.docker(&["stop", &host.service_containers("stopped")?[0]])?
        .ok()?;
    wait_for_task_states(host, "stopped", &["Complete"])?;

    host.stop_engine()?;
    host.start_engine()?;
    for name in ["web", "job"] {
        wait_for_task_states(host, name, &["Failed", "Running"])?;
    }
    host.kill_engine()?;
    host.start_engine()?;
    for name in ["web", "job"] {
        wait_for_task_states(host, name, &["Failed", "Failed", "Running"])?;
    }

    host.stop_daemon()?;
    complete(host, "job")?;
    host.stop_engine()?;
    host.start_engine()?;
    host.start_daemon(&[])?;
    wait_for_task_states(host, "web", &["Failed", "Failed", "Failed", "Running"])?;
    wait_for_task_states(host, "job", &["Complete", "Failed", "Failed"])?;
    wait_for_task_states(host, "once", &["Complete"])
}

fn start_when_the_image_arrives(host: &Host) -> Result<()> {
    // Nothing listens on that port of the host.
    let image = "127.0.0.1:9/late:1";
    create(host, "late", "--restart-delay 1h", image)?;
    wait_for_task_states(host, "late", &["Accepted", "Rejected"])?;
    host.docker(&["tag", IMAGE_TOOLS, image])?.ok()?;
    wait_for_task_states(host, "late", &["Rejected", "Running"])
}

fn honour_retry_after(host: &Host) -> Result<()> {
    let listener = host.inside(|| Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?))?;
    let image = format!("{}/busy:1", listener.local_addr()?);
    thread::spawn(move || {
        let body = r#"{"errors":[{"code":"TOOMANYREQUESTS","message":"slow down"}]}"#;
        let head = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 600\r\nConnection: close";
        let response = format!("{head}\r\nContent-Type: application/json\r\n\r\n{body}");
        for mut client in listener.incoming().flatten().take(100) {
            if client.read(&mut [0; 8192]).is_ok() {
                let _ = client.write_all(response.as_bytes());
            }
        }
    });
    create(host, "busy", "--restart-delay 0s", &image)?;
    wait_for_task_states(host, "busy", &["Accepted", "Rejected"])?;
    let listed = host
        .swarmr(&["service", "ps", "--no-trunc", "busy"])?
        .ok()?;
    ensure!(listed.matches("retry-after: 10m").count() == 2, "{listed}");
    host.swarmr(&["service", "rm", "busy"])?.ok().map(drop)
}

#[test]
fn tasks_restart_once_the_engine_or_image_is_available() -> Result<()> {
    let hosts = Hosts::with_engines(&Setup {
        live_restore: false,
        ..Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr"))
    })?;
    hosts[0].start_daemon(&[])?;
    form(&hosts)?;
    let checks = || {
        honour_retry_after(&hosts[0])?;
        start_when_the_image_arrives(&hosts[0])?;
        check_engine_restarts(&hosts[0])
    };
    hosts.explain(checks())
}

#[test]
fn a_daemon_that_starts_before_its_engine_keeps_its_tasks() -> Result<()> {
    let hosts = Hosts::with_engines(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr")))?;
    let host = &hosts[0];
    host.start_daemon(&[])?;
    form(&hosts)?;
    let inspect = |format: &str| {
        host.swarmr(&["node", "inspect", "self", "--format", format])?
            .ok()
    };
    let engine_facts = "{{json .Description.Platform}} {{json .Description.Resources}}";
    let checks = || {
        let flags = "--reserve-memory 8M --constraint node.platform.os==linux";
        create(host, "web", flags, IMAGE_TOOLS)?;
        wait_for_task_states(host, "web", &["Running"])?;
        let containers = host.service_containers("web")?;
        let facts = inspect(engine_facts)?;

        host.stop_daemon()?;
        host.stop_engine()?;
        // The new name shows when the leader has recorded the new daemon's description.
        host.sh("hostname renamed")?.ok()?;
        host.start_daemon(&[])?;
        eventually("the node is described again", WAIT_LIMIT, || {
            let hostname = inspect("{{.Description.Hostname}}")?;
            ensure!(hostname == "renamed", "its name is {hostname}");
            Ok(())
        })?;
        let facts_now = inspect(engine_facts)?;
        ensure!(facts_now == facts, "{facts} became {facts_now}");

        host.start_engine()?;
        create(host, "second", flags, IMAGE_TOOLS)?;
        wait_for_task_states(host, "second", &["Running"])?;
        wait_for_task_states(host, "web", &["Running"])?;
        ensure!(
            host.service_containers("web")? == containers,
            "the container was replaced"
        );
        Ok(())
    };
    hosts.explain(checks())
}
