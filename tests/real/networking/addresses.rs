//! Nodes behind 1:1 NAT, and nodes whose address or host name changes.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testhosts::{Host, eventually};

use super::cluster::{Cluster, docker, elements};
use super::container::{Container, Netns as _};
use super::echo::PORT;
use super::{Check, until};
use crate::real::{WAIT_LIMIT, tolerate_daemon_restarts};

pub(super) const NAT: &[Check] = &[
    ("NAT with a hairpin for the worker only", |cluster| {
        behind_nat(cluster, "one")
    }),
    ("NAT with a hairpin for the manager only", |cluster| {
        set_up_nat(cluster, cluster.manager())?;
        cluster.hosts.each(|host| {
            host.stop_daemon()?;
            host.start_daemon(&[])
        })?;
        behind_nat(cluster, "two")
    }),
];

/// These leave the worker at another address than [`Host::address`], so they run last.
pub(super) const CHANGES: &[Check] = &[
    ("a changed host name is detected", changed_hostname),
    ("a changed address is detected", changed_address),
];

/// A cluster whose nodes advertise, and can reach each other only by, addresses that they do not have.
pub(super) fn cluster_behind_nat() -> Result<Cluster> {
    let cluster = Cluster::unformed()?;
    let manager = cluster.manager();
    let worker = cluster.worker();
    set_up_nat(&cluster, worker)?;
    cluster.hosts.each(|host| host.start_daemon(&[]))?;
    let first = public(manager);
    let second = public(worker);
    cluster.docker(&format!("swarm init --advertise-addr {first}"))?;
    let token = cluster.docker("swarm join-token -q worker")?;
    let join = format!("swarm join --token {token} --advertise-addr {second} {first}:2377");
    docker(worker, &join)?.ok()?;
    Ok(cluster)
}

/// The address that the router translates to the host's own.
fn public(host: &Host) -> Ipv4Addr {
    Ipv4Addr::new(198, 18, 0, host.address().octets()[3])
}

/// Makes the router a 1:1 NAT. Only `hairpin` can reach itself by its public address.
fn set_up_nat(cluster: &Cluster, hairpin: &Host) -> Result<()> {
    let mut inbound = String::new();
    let mut outbound = String::new();
    let mut filter = String::new();
    let manager = cluster.manager();
    let worker = cluster.worker();
    for (host, peer) in [(manager, worker), (worker, manager)] {
        let private = host.address();
        let public = public(host);
        let peer = peer.address();
        inbound += &format!("ip daddr {public} dnat to {private}; ");
        outbound += &format!("ip saddr {private} snat to {public}; ");
        filter += &format!("ip saddr {peer} ip daddr {private} ct status & dnat == 0 drop; ");
        if host.name() != hairpin.name() {
            filter += &format!("ip saddr {private} ip daddr {private} drop; ");
        }
    }
    let rules = format!(
        "flush ruleset
         table ip cloud {{
             chain inbound {{ type nat hook prerouting priority -100; {inbound} }}
             chain outbound {{ type nat hook postrouting priority 100; {outbound} }}
             chain transit {{ type filter hook forward priority 0; {filter} }}
         }}"
    );
    let script = format!("nft -f - <<'RULES'\n{rules}\nRULES");
    cluster.hosts.on_router(&script)?.ok().map(drop)
}

fn behind_nat(cluster: &Cluster, service: &str) -> Result<()> {
    cluster.nodes_ready()?;
    let published = format!("-p 8080:{PORT} -p 8080:{PORT}/udp");
    cluster.service_on(cluster.manager(), "mesh", &published)?;
    let overlays = Overlays::create(cluster, service)?;
    let mesh = Container::task(cluster.manager(), "mesh")?;
    let _server = mesh.listen(PORT)?;
    overlays.check_connectivity()?;
    let client = cluster.hosts.client();
    let source = client.wait_for_reachable(public(cluster.worker()), 8080)?;
    ensure!(source == client.address(), "the task saw {source}");
    cluster.wait_until_healthy()
}

fn changed_hostname(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    let is_named = |name: &str| {
        until(&format!("the worker is named {name}"), || {
            let found = &worker_node(cluster)?["Description"]["Hostname"];
            ensure!(found == name, "it is {found}");
            Ok(())
        })
    };
    worker.sh("hostname renamed")?.ok()?;
    is_named("renamed")?;
    let options = "--constraint node.hostname==renamed --hostname 'on-{{.Node.Hostname}}'";
    cluster.service("named", options)?;
    let hostname = Container::task(worker, "named")?.hostname;
    ensure!(hostname == "on-renamed", "the template gave {hostname}");

    worker.stop_daemon()?;
    worker.sh("hostname h2")?.ok()?;
    worker.start_daemon(&[])?;
    is_named("h2")
}

fn changed_address(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    tolerate_daemon_restarts(cluster.manager())?;
    let overlays = Overlays::create(cluster, "roaming")?;
    overlays.check_connectivity()?;
    overlays.tasks[1].exec("echo from-the-worker >/proc/1/fd/1")?;
    for (last, restart) in [(21, false), (22, true)] {
        let address = Ipv4Addr::new(10, 0, 1, last);
        if restart {
            worker.stop_daemon()?;
        }
        let gateway = worker.gateway();
        let renumber = format!(
            "ip -4 addr flush dev eth0 && ip addr add {address}/24 dev eth0 && \
             ip route replace default via {gateway}"
        );
        worker.sh(&renumber)?.ok()?;
        if restart {
            worker.start_daemon(&[])?;
        }
        wait_for_new_address(&overlays, address)
            .with_context(|| format!("daemon restarted: {restart}"))?;
    }
    cluster.wait_until_healthy()
}

fn wait_for_new_address(overlays: &Overlays, address: Ipv4Addr) -> Result<()> {
    let cluster = overlays.cluster;
    eventually(
        &format!("the worker is ready at {address}"),
        WAIT_LIMIT,
        || {
            let status = &worker_node(cluster)?["Status"];
            let moved = status["Addr"] == address.to_string().as_str();
            ensure!(moved && status["State"] == "ready", "{status}");
            Ok(())
        },
    )?;
    overlays.check_connectivity()?;
    // For logs, the manager must reach the worker.
    until("the worker's logs are available", || {
        let logs = cluster.docker(&format!("service logs {}", overlays.service))?;
        ensure!(logs.contains("from-the-worker"), "{logs:?}");
        Ok(())
    })
}

fn worker_node(cluster: &Cluster) -> Result<Value> {
    let nodes = cluster.get("/nodes")?;
    let worker = elements(&nodes).find(|node| node["Spec"]["Role"] == "worker");
    worker.cloned().context("no worker")
}

/// A plain and an encrypted overlay, and a task on each node that is attached to both.
pub(super) struct Overlays<'a> {
    cluster: &'a Cluster,
    service: String,
    networks: [String; 2],
    tasks: [Container<'a>; 2],
}

impl<'a> Overlays<'a> {
    pub(super) fn create(cluster: &'a Cluster, service: &str) -> Result<Self> {
        let networks = ["plain", "encrypted"].map(|kind| format!("{service}-{kind}"));
        let [plain, encrypted] = &networks;
        cluster.overlay(plain, "--opt encrypted=false")?;
        cluster.overlay(encrypted, "--opt encrypted=true")?;
        let options = format!("--mode global --network {plain} --network {encrypted}");
        cluster.service(service, &options)?;
        Ok(Self {
            cluster,
            service: service.to_owned(),
            tasks: cluster.tasks(service)?,
            networks,
        })
    }

    /// Waits until the tasks reach each other on both networks, in both directions.
    pub(super) fn check_connectivity(&self) -> Result<()> {
        let [near, far] = &self.tasks;
        let _servers = [near.listen(PORT)?, far.listen(PORT)?];
        for network in &self.networks {
            let subnet = self.cluster.subnet(network)?;
            for (from, to) in [(near, far), (far, near)] {
                from.wait_for_reachable(to.address_in(subnet)?, PORT)
                    .with_context(|| format!("from {} on {network}", from.host.name()))?;
            }
        }
        Ok(())
    }
}
