//! Programs of Docker's ecosystem, unmodified. `scripts/test docker-tools` runs these tests.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, IMAGE_WEB_1, IMAGE_WEB_2, Probe, WEB_PORT, eventually};

use super::{
    RATE, WAIT_LIMIT, check_no_failed_requests, cluster, published, running,
    tolerate_daemon_restarts,
};

const TRAEFIK: &str = include_str!("tools/traefik.yml");

/// Runs one of the project's scripts, and returns the path that it prints.
pub(super) fn script(name: &str, arguments: &[&str]) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("scripts")
        .join(name);
    let output = Command::new(path).args(arguments).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name}: {errors}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn docker(host: &Host, line: &str) -> Result<String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    host.docker_on_swarmr(&words)?.ok()
}

#[test]
#[ignore = "needs conda-forge's docker-compose: run scripts/test docker-tools"]
fn compose_reaches_a_service_on_an_external_overlay() {
    let hosts = cluster(2).unwrap();
    hosts.explain(compose_up(&hosts)).unwrap();
}

fn compose_up(hosts: &Hosts) -> Result<()> {
    let host = &hosts[0];
    let other = &hosts[1];
    docker(host, "network create --driver overlay --attachable shared")?;
    let placement_flags = format!(
        "--network shared --constraint node.hostname=={}",
        other.name()
    );
    docker(
        host,
        &format!(
            "service create --detach --no-resolve-image --name web {placement_flags} {IMAGE_WEB_1}"
        ),
    )?;
    running(hosts, "web", 1)?;
    let file = host.folder().join("compose.yml");
    let text = format!(
        "services:\n  client:\n    image: {IMAGE_TOOLS}\n    pull_policy: never\n    networks: [shared]\n\
         networks:\n  shared:\n    external: true\n"
    );
    fs::write(&file, text)?;
    let program = format!("{}/docker-compose", script("tool", &["docker-compose"])?);
    let compose = |arguments: &str| {
        host.sh(&format!(
            "DOCKER_HOST=unix:///run/swarmr/docker.sock {program} -p demo -f {} {arguments}",
            file.display()
        ))?
        .ok()
    };

    compose("up --detach")?;
    eventually("the service answers by name", WAIT_LIMIT, || {
        let page = compose("exec -T client busybox timeout 5 wget -qO- http://web/")?;
        ensure!(page.contains("version=1"), "{page}");
        Ok(())
    })?;
    let created = compose("ps --quiet")?;
    compose("up --detach")?;
    ensure!(
        compose("ps --quiet")? == created,
        "an unchanged file recreated the container"
    );
    compose("down --timeout 1")?;
    ensure!(compose("ps --all --quiet")?.is_empty());
    docker(host, "network inspect shared").map(drop)
}

#[test]
#[ignore = "needs conda-forge's traefik: run scripts/test docker-tools"]
fn traefik_loses_no_request_in_an_update_or_a_daemon_restart() {
    let hosts = cluster(1).unwrap();
    hosts.explain(traefik(&hosts)).unwrap();
}

fn traefik(hosts: &Hosts) -> Result<()> {
    let host = &hosts[0];
    tolerate_daemon_restarts(host)?;
    let archive = script("build-traefik-image", &[])?;
    let import = [
        "import",
        "-c",
        r#"ENTRYPOINT ["/traefik"]"#,
        &archive,
        "traefik:test",
    ];
    host.docker(&import)?.ok()?;
    let file = host.folder().join("traefik.yml");
    fs::write(&file, TRAEFIK)?;
    let deploy = "stack deploy --resolve-image never --compose-file";
    docker(host, &format!("{deploy} {} edge", file.display()))?;
    let serves = |path: &str, version: &str| {
        eventually(&format!("{path} has version {version}"), WAIT_LIMIT, || {
            let reply = host.get((host.address(), WEB_PORT), path)?;
            ensure!(
                reply.word("version").as_deref() == Some(version),
                "{}",
                reply.text()
            );
            Ok(())
        })
    };
    running(hosts, "edge_web", 2)?;
    serves("/", "1")?;
    let proxy = host.service_containers("edge_traefik")?;
    let probe = Probe::start(hosts.client(), published(hosts, |_| true), RATE)?;

    let update = [
        "service",
        "update",
        "--no-resolve-image",
        "--image",
        IMAGE_WEB_2,
        "edge_web",
    ];
    host.swarmr(&update)?.ok()?;
    serves("/", "2")?;
    println!(
        "update: {}",
        check_no_failed_requests(&probe).context("in the update")?
    );

    host.stop_daemon()?;
    // Traefik must keep its routes when it polls in vain.
    eventually(
        "Traefik reports that the daemon is unreachable",
        WAIT_LIMIT,
        || {
            let log = host.docker(&["logs", &proxy[0]])?.ok()?;
            ensure!(log.contains("Cannot connect to the Docker daemon"), "{log}");
            Ok(())
        },
    )?;
    host.start_daemon(&[])?;
    docker(
        host,
        &format!(
            "service create --detach --no-resolve-image --name late --network edge_public \
             --label traefik.enable=true --label traefik.http.routers.late.rule=PathPrefix(`/late`) \
             --label traefik.http.services.late.loadbalancer.server.port=80 {IMAGE_WEB_1}"
        ),
    )?;
    serves("/late", "1")?;
    println!(
        "restart: {}",
        check_no_failed_requests(&probe).context("in the restart")?
    );
    ensure!(
        host.service_containers("edge_traefik")? == proxy,
        "Traefik was replaced"
    );
    Ok(())
}
