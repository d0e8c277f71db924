//! Standalone containers on attachable overlays, on managers and on workers.

use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, IMAGE_TOOLS, eventually};

use super::cluster::{Cluster, docker, refused};
use super::container::{Container, Netns as _};
use super::echo::{PORT, Server};
use super::subnet::Subnet;
use super::{Check, until};
use crate::real::WAIT_LIMIT;

pub(super) const CHECKS: &[Check] = &[("docker run attaches to an overlay", run)];
pub(super) const EXTENDED_CHECKS: &[Check] = &[
    ("network connect and disconnect work", connect),
    ("Compose's requests attach to an overlay", compose),
    ("attachments and removals are refused", refusals),
    ("an attachment survives an engine restart", engine_restart),
    // Last, because the cluster has no worker afterwards.
    ("a leaving node disconnects its containers", leave),
];

/// An attachable overlay with one service, `db`, on the manager. The worker has no task on it.
struct Overlay<'a> {
    subnet: Subnet,
    vips: Vec<IpAddr>,
    db: Container<'a>,
    _server: Server,
}

impl<'a> Overlay<'a> {
    fn create(cluster: &'a Cluster, name: &str, options: &str) -> Result<Self> {
        cluster.overlay(name, &format!("--attachable {options}"))?;
        cluster.service_on(cluster.manager(), "db", &format!("--network {name}"))?;
        let db = Container::task(cluster.manager(), "db")?;
        Ok(Self {
            subnet: cluster.subnet(name)?,
            vips: cluster.vips("db")?,
            _server: db.listen(PORT)?,
            db,
        })
    }

    /// The container uses the service, and the service's task finds it under its name and
    /// `aliases`. Returns the container's address.
    fn check_member(&self, container: &Container, aliases: &[&str]) -> Result<IpAddr> {
        let address = container.address_in(self.subnet)?;
        container.wait_for_resolution("db", &self.vips)?;
        container.wait_for_reachable(container.lookup("db")?, PORT)?;
        for name in [&container.name, &container.id[..12]].iter().chain(aliases) {
            self.db.wait_for_resolution(name, &[address])?;
        }
        let _server = container.listen(PORT)?;
        self.db.wait_for_reachable(address, PORT)?;
        Ok(address)
    }
}

fn run(cluster: &Cluster) -> Result<()> {
    let overlay = Overlay::create(cluster, "shared", "--subnet 192.168.60.0/24")?;
    let mut members = Vec::new();
    for (host, last) in cluster.hosts.iter().zip([200, 201]) {
        let node = host.name();
        let automatic = Container::run(host, &format!("auto-{node}"), "--network shared")?;
        members.push((overlay.check_member(&automatic, &[])?, automatic));

        let alias = format!("alias-{node}");
        let ip = IpAddr::from([192, 168, 60, last]);
        let options = format!("--network shared --network-alias {alias} --ip {ip}");
        let fixed = Container::run(host, &format!("fixed-{node}"), &options)?;
        let address = overlay.check_member(&fixed, &[&alias])?;
        ensure!(address == ip, "--ip {ip} gave {address}");
        members.push((address, fixed));
    }
    for (_, from) in &members {
        for (address, to) in &members {
            from.wait_for_resolution(&to.name, &[*address])?;
        }
    }
    let worker = cluster.worker();
    let inspect = "inspect -f '{{.NetworkSettings.Networks.shared.IPAddress}}' fixed-h2";
    let inspected = docker(worker, inspect)?.ok()?;
    ensure!(inspected == "192.168.60.201", "inspect shows {inspected:?}");

    for (is_task, expected) in [(true, 1), (false, 2)] {
        let listed = cluster.docker(&format!("ps -q -f network=shared -f is-task={is_task}"))?;
        ensure!(listed.lines().count() == expected, "{is_task}: {listed}");
    }
    cluster.docker("network create taken")?;
    for arguments in ["-d overlay taken", "shared", "-d overlay shared"] {
        let created = docker(cluster.manager(), &format!("network create {arguments}"))?;
        refused(&created, &["network with name", "already exists"])?;
    }
    cluster.docker("network rm taken")?;

    // Connecting again replaces the settings of a stopped container only.
    let connect = "network connect --alias renamed shared fixed-h2";
    refused(&docker(worker, connect)?, &["already attached"])?;
    for line in ["stop -t 0 fixed-h2", connect, "start fixed-h2"] {
        docker(worker, line)?.ok()?;
    }
    let address = overlay.check_member(&Container::running(worker, "fixed-h2")?, &["renamed"])?;
    ensure!(address.to_string() == inspected, "it moved to {address}");

    // The address of a container on another node becomes free when that container is removed.
    let claim = format!("run --rm --network shared --ip 192.168.60.200 {IMAGE_TOOLS} sh -c :");
    refused(&docker(worker, &claim)?, &[])?;
    cluster.docker("rm -f fixed-h1")?;
    overlay.db.wait_for_resolution("alias-h1", &[])?;
    until("the address is free", || docker(worker, &claim)?.ok()).map(drop)
}

fn connect(cluster: &Cluster) -> Result<()> {
    let overlay = Overlay::create(cluster, "joined", "--subnet 192.168.61.0/24")?;
    for (host, last) in cluster.hosts.iter().zip([200, 201]) {
        let name = format!("late-{}", host.name());
        let ip = IpAddr::from([192, 168, 61, last]);
        let container = Container::run(host, &name, "")?;
        let connect = format!("network connect --alias guest --ip {ip} joined {name}");
        docker(host, &connect)?.ok()?;
        let address = overlay.check_member(&container, &["guest"])?;
        ensure!(address == ip, "--ip {ip} gave {address}");

        docker(host, &format!("network disconnect joined {name}"))?.ok()?;
        let addresses = container.addresses()?;
        ensure!(!addresses.contains(&ip), "{name} still has {ip}");
        overlay.db.wait_for_resolution("guest", &[])?;
        overlay.db.wait_for_resolution(&name, &[])?;
    }
    Ok(())
}

/// A project with its own bridge network and an external overlay.
fn compose(cluster: &Cluster) -> Result<()> {
    let overlay = Overlay::create(cluster, "external", "")?;
    for host in cluster.hosts.iter() {
        let name = format!("project-{}-1", host.name());
        let alias = format!("app-{}", host.name());
        docker(host, "network create project_default")?.ok()?;
        compose_up(host, &name, &json!({"Aliases": [name, alias]}))?;
        let container = Container::running(host, &name)?;
        overlay.check_member(&container, &[&alias])?;
        let own = host.swarmr_api()?.get("/networks/project_default")?;
        container.address_in(Subnet::of_network(&own)?)?;
    }
    Ok(())
}

/// Compose passes all networks to `create` from API 1.44 on. Before that it connects the others
/// between `create` and `start`.
fn compose_up(host: &Host, name: &str, endpoint: &Value) -> Result<()> {
    let api = host.swarmr_api()?;
    let version = api.get("/version")?;
    let version = version["ApiVersion"].as_str().context("no API version")?;
    let minor: u32 = version.trim_start_matches("1.").parse()?;
    let post = |path: &str, body: &[u8]| {
        let path = format!("/v{version}{path}");
        let reply = api
            .connect()?
            .send("POST", &path, "application/json", body)?;
        reply
            .json()
            .with_context(|| format!("POST {path} on {}", host.name()))
    };
    let mut endpoints = json!({"project_default": endpoint});
    if minor >= 44 {
        endpoints["external"] = endpoint.clone();
    }
    let create = json!({
        "Image": IMAGE_TOOLS,
        "HostConfig": {"NetworkMode": "project_default"},
        "NetworkingConfig": {"EndpointsConfig": endpoints},
    });
    post(
        &format!("/containers/create?name={name}"),
        create.to_string().as_bytes(),
    )?;
    if minor < 44 {
        let connect = json!({"Container": name, "EndpointConfig": endpoint});
        post("/networks/external/connect", connect.to_string().as_bytes())?;
    }
    post(&format!("/containers/{name}/start"), b"").map(drop)
}

fn refusals(cluster: &Cluster) -> Result<()> {
    cluster.overlay("private", "")?;
    cluster.overlay("occupied", "--attachable")?;
    let occupant = Container::run(cluster.worker(), "occupant", "--network occupied")?;
    Container::run(cluster.manager(), "occupant", "")?;
    let run = format!("run --rm --network private {IMAGE_TOOLS} sh -c :");
    for host in cluster.hosts.iter() {
        for line in [&run, "network connect private occupant"] {
            refused(&docker(host, line)?, &["not manually attachable"])?;
        }
    }
    refused(
        &docker(cluster.manager(), "network rm occupied")?,
        &["in use"],
    )?;
    docker(occupant.host, "stop occupant")?.ok()?;
    until("the network can be removed", || {
        cluster.docker("network rm occupied")
    })
    .map(drop)
}

fn engine_restart(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    let overlay = Overlay::create(cluster, "lasting", "--subnet 192.168.62.0/24")?;
    let options = "--network lasting --restart always";
    Container::run(worker, "automatic", options)?;
    let fixed = format!("{options} --ip 192.168.62.200 --network-alias survivor");
    overlay.check_member(&Container::run(worker, "fixed", &fixed)?, &["survivor"])?;

    worker.stop_engine()?;
    worker.start_engine()?;
    let restarted = |name: &str| {
        eventually("the container restarts", WAIT_LIMIT, || {
            Container::running(worker, name)
        })
    };
    overlay.check_member(&restarted("automatic")?, &[])?;
    let address = overlay.check_member(&restarted("fixed")?, &["survivor"])?;
    ensure!(
        address == IpAddr::from([192, 168, 62, 200]),
        "the fixed address became {address}"
    );
    Ok(())
}

fn leave(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    cluster.overlay("left", "--attachable")?;
    Container::run(worker, "stays", "--network left")?;
    docker(worker, "swarm leave")?.ok()?;
    Container::running(worker, "stays")?;
    let networks = worker.docker(&["network", "ls"])?.ok()?;
    ensure!(!networks.contains("swarmr-left"), "{networks}");
    until("the network is unused", || {
        cluster.docker("network rm left")
    })
    .map(drop)
}
