//! A network's VIPs, task addresses and resolver answer only its members.

use std::net::IpAddr;

use anyhow::{Context as _, Result};

use super::cluster::{Cluster, elements};
use super::container::Container;
use super::echo::{PORT, Server};
use super::matrix::{Destination, Matrix};
use super::ports::publish;
use super::selectors::run;
use super::{Check, Revert};

pub(super) const CHECKS: &[Check] = &[
    ("networks are isolated", isolated),
    ("namespaces are isolated on ingress", namespaces_on_ingress),
];

fn isolated(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let client = cluster.hosts.client();
    // Each network has a server on the manager and a member on the worker.
    for (network, options) in [("red", ""), ("blue", ""), ("inner", "--internal")] {
        cluster.overlay(network, &format!("--ipv6 {options}"))?;
        let attached = format!("--network {network}");
        cluster.service_on(manager, &format!("{network}-server"), &attached)?;
        cluster.service_on(cluster.worker(), &format!("{network}-member"), &attached)?;
    }
    let plain = Container::run(manager, "plain", "")?;
    let networks = [
        Network::new(cluster, "red")?,
        Network::new(cluster, "blue")?,
        Network::new(cluster, "inner")?,
    ];
    let destinations = networks.iter().map(Network::destinations);
    let destinations = destinations.collect::<Result<Vec<_>>>()?;

    // The outside machine uses the manager as its router for every address under test.
    let _routes = Revert(|| {
        client
            .sh("ip -4 route flush proto 99; ip -6 route flush proto 99")?
            .ok()
    });
    for address in destinations.iter().flatten().map(Destination::ip) {
        let via: IpAddr = match address {
            IpAddr::V4(_) => manager.address().into(),
            IpAddr::V6(_) => manager.address6().into(),
        };
        client
            .sh(&format!("ip route replace {address} via {via} proto 99"))?
            .ok()?;
    }

    let mut matrix = Matrix::default();
    for (network, destinations) in networks.iter().zip(&destinations) {
        // A node's resolver need not serve the tasks of other nodes.
        let (_resolver, addresses) = destinations.split_last().context("no destinations")?;
        matrix.open("a local member", &network.local, destinations);
        matrix.open("a remote member", &network.remote, addresses);
        for other in networks.iter().filter(|other| other.name != network.name) {
            let name = other.name;
            matrix.closed(
                &format!("a local task of {name}"),
                &other.local,
                destinations,
            );
            matrix.closed(
                &format!("a remote task of {name}"),
                &other.remote,
                destinations,
            );
        }
        matrix.closed("a plain container", &plain, destinations);
        matrix.closed("a routed machine", client, destinations);
    }
    matrix.verify()
}

/// Services without a network of their own share `ingress` when they publish a port.
fn namespaces_on_ingress(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    run(cluster, "namespace create owner")?;
    run(cluster, "namespace create guest")?;
    cluster.service_on(manager, "owner_admin", &publish("ingress", 8063, PORT))?;
    cluster.service("owner_web", "--mode global -p 8064:80")?;
    cluster.service("guest_web", "--mode global -p 8065:80")?;
    let admin = Container::task(manager, "owner_admin")?;
    let server = admin.listen(PORT)?;
    let address = admin.address_in(cluster.subnet("ingress")?)?;
    let direct = [
        Destination::echo("the task", address, PORT, &server),
        Destination::echo("the VIP", cluster.vips("owner_admin")?[0], PORT, &server),
    ];
    let published = [Destination::echo(
        "the port",
        cluster.worker().address(),
        8063,
        &server,
    )];
    let owners = cluster.tasks("owner_web")?;
    let guests = cluster.tasks("guest_web")?;

    let mut matrix = Matrix::default();
    for (owner, guest) in owners.iter().zip(&guests) {
        matrix.open(&owner.name, owner, &direct[..1]);
        matrix.closed(&guest.name, guest, &direct);
        matrix.open(&guest.name, guest, &published);
    }
    matrix.open("a client", cluster.hosts.client(), &published);
    matrix.verify()
}

struct Network<'a> {
    name: &'static str,
    /// The task on the manager, which also runs `server`.
    local: Container<'a>,
    remote: Container<'a>,
    server: Server,
}

impl<'a> Network<'a> {
    fn new(cluster: &'a Cluster, name: &'static str) -> Result<Self> {
        let local = Container::task(cluster.manager(), &format!("{name}-server"))?;
        Ok(Self {
            name,
            remote: Container::task(cluster.worker(), &format!("{name}-member"))?,
            server: local.listen(PORT)?,
            local,
        })
    }

    /// The server's VIP and task address in both families, and last the resolver.
    fn destinations(&self) -> Result<Vec<Destination<'_>>> {
        let name = self.name;
        let mut destinations = Vec::new();
        for (kind, prefix) in [("VIP", ""), ("task", "tasks.")] {
            let label = format!("{name}'s {kind}");
            let dns = format!("{prefix}{name}-server");
            for address in [self.local.lookup(&dns)?, self.local.lookup6(&dns)?] {
                destinations.push(Destination::echo(&label, address, PORT, &self.server));
            }
        }
        // The engine's embedded DNS server forwards to this address.
        let resolver = elements(&self.local.inspected["HostConfig"]["Dns"])
            .find_map(|server| server.as_str()?.parse().ok())
            .context("the task's container has no DNS server")?;
        destinations.push(Destination::resolver(
            &format!("{name}'s resolver"),
            resolver,
        ));
        Ok(destinations)
    }
}
