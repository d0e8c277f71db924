//! Containers that mount the engine's socket or swarmr's, through restarts of everything around them.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::http::Api;
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, eventually};

use super::{WAIT_LIMIT, init, join_as, running, tolerate_daemon_restarts};

const ENGINE_SOCKET: &str = "/var/run/docker.sock";
const SWARMR_SOCKET: &str = "/run/swarmr/docker.sock";
const TASK_SOCKETS: &str = "/run/swarmr/docker.sock.tasks";
/// Where the containers have their socket.
const CONTAINER_SOCKET: &str = "/run/docker.sock";

fn hosts(count: u8) -> Result<Hosts> {
    Hosts::with_engines(&Setup {
        live_restore: true,
        ..Setup::swarmr(count, env!("CARGO_BIN_EXE_swarmr"))
    })
}

/// Creates a service that mounts `source`, which mount options may follow. Returns the warnings.
fn create(manager: &Host, name: &str, source: &str, flags: &str) -> Result<String> {
    let output = manager.sh(&format!(
        "swarmr service create --detach --no-resolve-image --restart-delay 1s --stop-grace-period 1s \
         --name {name} {flags} --mount type=bind,dst={CONTAINER_SOCKET},src={source} {IMAGE_TOOLS}"
    ))?;
    let warnings = output.stderr.clone();
    output.ok().map(|_| warnings)
}

fn container(host: &Host, service: &str) -> Result<String> {
    eventually(&format!("a container of {service}"), WAIT_LIMIT, || {
        host.service_containers(service)?.pop().context("none runs")
    })
}

/// The API on the socket as a container has it mounted.
fn api_in(host: &Host, container: &str) -> Result<Api> {
    let details = host
        .engine()?
        .get(&format!("/containers/{container}/json"))?;
    host.api(&format!(
        "/proc/{}/root{CONTAINER_SOCKET}",
        details["State"]["Pid"]
    ))
}

fn count(api: &Api, path: &str) -> Result<usize> {
    Ok(api.get(path)?.as_array().context("no list")?.len())
}

fn check_cluster_api(host: &Host, container: &str) -> Result<()> {
    eventually("the container sees the services", WAIT_LIMIT, || {
        ensure!(count(&api_in(host, container)?, "/services")? > 0);
        Ok(())
    })
}

fn check_bare_engine_api(host: &Host, container: &str) -> Result<()> {
    let info = api_in(host, container)?.get("/info")?;
    ensure!(info["Swarm"]["LocalNodeState"] == "inactive", "{info}");
    Ok(())
}

#[test]
fn mounted_engine_socket_serves_the_cluster_api() {
    let hosts = hosts(2).unwrap();
    hosts.explain(check_socket_redirection(&hosts)).unwrap();
}

fn check_socket_redirection(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let worker = &hosts[1];
    hosts.each(|host| host.start_daemon(&[]))?;
    init(manager)?;
    join_as(manager, worker, "worker")?;
    manager.sh(&format!("chown 0:4321 {ENGINE_SOCKET}"))?.ok()?;
    let on_manager = "--constraint node.role==manager";
    let warnings = create(
        manager,
        "agent",
        &format!("{ENGINE_SOCKET},ro"),
        "--mode global",
    )?;
    ensure!(!warnings.contains("docker.sock"), "{warnings}");
    create(manager, "own", SWARMR_SOCKET, on_manager)?;
    create(
        manager,
        "bare",
        &format!("{ENGINE_SOCKET},bare-engine"),
        on_manager,
    )?;
    let agent = container(manager, "agent")?;
    let remote = container(worker, "agent")?;
    let own = container(manager, "own")?;
    let bare = container(manager, "bare")?;

    let api = api_in(manager, &agent)?;
    ensure!(count(&api, "/services")? == 3 && count(&api, "/containers/json")? == 3);
    let inspected = api.send("GET", &format!("/containers/{remote}/json"), "", b"")?;
    ensure!(inspected.status == 404, "{}", inspected.text());
    ensure!(count(&api_in(manager, &own)?, "/containers/json")? == 4);
    let stat = [
        "exec",
        &agent,
        "busybox",
        "stat",
        "-c",
        "%u:%g %a",
        CONTAINER_SOCKET,
    ];
    ensure!(manager.docker(&stat)?.ok()? == "0:4321 660");

    api.post("/configs/create", &json!({"Name": "made", "Data": "eA=="}))?;
    let name = manager
        .docker(&["inspect", "-f", "{{.Name}}", &agent])?
        .ok()?;
    let by = format!("task:{}", name.trim_start_matches('/'));
    let audit = manager.swarmr(&["audit", "--by", &by])?.ok()?;
    ensure!(audit.contains("made"), "{audit}");
    api.post("/volumes/create", &json!({"Name": "local"}))?;
    let log = manager.logs(1000);
    let is_logged = |line: &str| line.contains("/volumes/create") && line.contains("agent.");
    ensure!(log.lines().any(is_logged), "{log}");

    let api = api_in(worker, &remote)?;
    ensure!(count(&api, "/containers/json")? == 1);
    ensure!(api.get("/info")?["Swarm"]["LocalNodeState"] == "active");
    let refused = api.send("GET", "/services", "", b"")?;
    let phrase = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state.";
    let message = refused.text();
    ensure!(
        refused.status == 503 && message.contains(phrase),
        "{message}"
    );

    check_bare_engine_api(manager, &bare)?;
    // Docker's client sends back only the fields that it knows.
    let update = "service update --detach --no-resolve-image --env-add A=1 bare";
    let update: Vec<&str> = update.split(' ').collect();
    manager.docker_on_swarmr(&update)?.ok()?;
    eventually("the next task", WAIT_LIMIT, || {
        let next = container(manager, "bare")?;
        ensure!(next != bare, "it is not replaced");
        check_bare_engine_api(manager, &next)
    })?;

    worker.swarmr(&["leave"])?.ok()?;
    manager.swarmr(&["service", "rm", "agent"])?.ok()?;
    eventually("the sockets are removed", WAIT_LIMIT, || {
        hosts.each(|host| {
            ensure!(!host.path(TASK_SOCKETS)?.exists(), "on {}", host.name());
            Ok(())
        })
    })
    .map(drop)
}

#[test]
fn extended_mounted_sockets_survive_restarts() {
    let hosts = hosts(1).unwrap();
    hosts.explain(survive_restarts(&hosts)).unwrap();
}

fn survive_restarts(hosts: &Hosts) -> Result<()> {
    let host = &hosts[0];
    host.start_daemon(&[])?;
    init(host)?;
    tolerate_daemon_restarts(host)?;
    create(host, "usual", &format!("{ENGINE_SOCKET},ro"), "--read-only")?;
    create(host, "own", SWARMR_SOCKET, "")?;
    let volume = format!("/var{SWARMR_SOCKET}:{CONTAINER_SOCKET}");
    let standalone = host
        .docker(&["run", "-d", "-v", &volume, IMAGE_TOOLS])?
        .ok()?;
    let containers = [
        container(host, "usual")?,
        container(host, "own")?,
        standalone,
    ];
    let all_work = |after: &str| {
        let mut each = containers.iter();
        each.try_for_each(|it| check_cluster_api(host, it))
            .with_context(|| format!("after {after}"))
    };
    all_work("the start")?;

    host.stop_daemon()?;
    host.start_daemon(&[])?;
    all_work("a restart")?;

    host.kill_daemon()?;
    fs::remove_dir_all(host.path("/run/swarmr")?)?;
    host.start_daemon(&[])?;
    all_work("a crash, and the loss of the runtime directory")?;

    host.kill_engine()?;
    host.kill_daemon()?;
    host.start_daemon(&[])?;
    host.start_engine()?;
    all_work("a start before the engine")?;
    ensure!(count(&api_in(host, &containers[0])?, "/containers/json")? == 3);

    let details = host
        .engine()?
        .get(&format!("/containers/{}/json", containers[0]))?;
    let pid: &Value = &details["State"]["Pid"];
    let mounts = fs::read_to_string(host.path(&format!("/proc/{pid}/mounts"))?)?;
    let ours: Vec<&str> = mounts
        .lines()
        .filter(|it| it.contains(CONTAINER_SOCKET))
        .collect();
    ensure!(ours.len() == 1 && ours[0].contains(" ro,"), "{ours:?}");

    host.power_off()?;
    host.power_on()?;
    host.start_engine()?;
    // What an engine leaves that starts a container with "-v" before the daemon runs.
    fs::create_dir_all(host.path(SWARMR_SOCKET)?)?;
    host.start_daemon(&[])?;
    running(hosts, "usual", 1)?;
    check_cluster_api(host, &container(host, "usual")?).context("after a reboot")
}

#[test]
fn extended_alongside_swarm_new_tasks_get_the_bare_engine_and_running_ones_are_kept() {
    let hosts = hosts(1).unwrap();
    hosts.explain(alongside_swarm(&hosts[0])).unwrap();
}

fn alongside_swarm(host: &Host) -> Result<()> {
    host.start_daemon(&["--alongside-swarm"])?;
    init(host)?;
    tolerate_daemon_restarts(host)?;
    let warnings = create(host, "before", ENGINE_SOCKET, "")?;
    ensure!(warnings.contains("--alongside-swarm"), "{warnings}");
    let before = container(host, "before")?;
    check_bare_engine_api(host, &before)?;

    host.stop_daemon()?;
    host.start_daemon(&[])?;
    create(host, "after", ENGINE_SOCKET, "")?;
    check_cluster_api(host, &container(host, "after")?)?;
    ensure!(container(host, "before")? == before, "it was recreated");
    check_bare_engine_api(host, &before)
}
