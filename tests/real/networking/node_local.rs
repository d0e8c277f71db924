//! Services on networks that exist on each node separately.

use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Output};

use super::cluster::{Cluster, docker, service_create, swarmr};
use super::container::{Container, Netns as _};
use super::echo::PORT;
use super::subnet::Subnet;
use super::{Check, until};

pub(super) const CHECKS: &[Check] = &[("swarm-scoped bridges work by either client", bridges)];
pub(super) const EXTENDED_CHECKS: &[Check] = &[
    ("services run on host and bridge", predefined),
    ("macvlan networks work", |cluster| {
        check_lan_network(cluster, docker, "macvlan", 64)
    }),
    ("ipvlan networks work, or tasks report why not", ipvlan),
];

/// The `docker` or the `swarmr` command.
type Cli = fn(&Host, &str) -> Result<Output>;
const CLIENTS: [(&str, Cli); 2] = [("docker", docker), ("swarmr", swarmr)];

fn predefined(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    cluster.overlay("beside", "")?;
    for (client, cli) in CLIENTS {
        for (name, networks) in [
            ("host", "--network host"),
            ("bridge", "--network bridge"),
            ("both", "--network bridge --network beside"),
        ] {
            let options = format!("{} {networks}", cluster.constraint(worker));
            let create = service_create(&format!("{client}-{name}"), &options);
            cli(cluster.manager(), &create)?.ok()?;
        }
    }
    let bridge = Subnet::of_network(&worker.engine()?.get("/networks/bridge")?)?;
    let overlay = cluster.subnet("beside")?;
    for (client, _) in CLIENTS {
        let task = |name: &str| Container::task(worker, &format!("{client}-{name}"));
        let addresses = task("host")?.addresses()?;
        let shares_the_host = addresses.contains(&worker.address().into());
        ensure!(
            shares_the_host,
            "{client}: the task on host has {addresses:?}"
        );

        let bridged = task("bridge")?;
        let both = task("both")?;
        let _server = both.listen(PORT)?;
        bridged.wait_for_reachable(both.address_in(bridge)?, PORT)?;
        both.wait_for_resolution(
            &format!("tasks.{client}-both"),
            &[both.address_in(overlay)?],
        )?;
    }
    Ok(())
}

fn bridges(cluster: &Cluster) -> Result<()> {
    let subnets = ["192.168.101.0/24", "192.168.102.0/24"];
    // The tasks of the first client run on the manager, those of the second on the worker.
    for (index, (client, cli)) in CLIENTS.into_iter().enumerate() {
        let manager = cluster.manager();
        let host = &cluster.hosts[index];
        let subnet = subnets[index];
        let config = format!("network create --config-only --subnet {subnet} {client}-config");
        for node in cluster.hosts.iter() {
            cli(node, &config)?.ok()?;
        }
        for (name, options) in [
            (
                format!("{client}-configured"),
                format!("--config-from {client}-config"),
            ),
            (format!("{client}-automatic"), String::new()),
        ] {
            let create = format!("network create -d bridge --scope swarm {options} {name}");
            cli(manager, &create)?.ok()?;
            let options = format!("{} --network {name}", cluster.constraint(host));
            cli(manager, &service_create(&name, &options))?.ok()?;
        }
    }
    for (index, (client, _)) in CLIENTS.into_iter().enumerate() {
        let host = &cluster.hosts[index];
        let configured = Container::task(host, &format!("{client}-configured"))?;
        configured.address_in(subnets[index].parse()?)?;

        let name = format!("{client}-automatic");
        let task = Container::task(host, &name)?;
        let network = host.swarmr_api()?.get(&format!("/networks/{name}"))?;
        let is_expected = network["Driver"] == "bridge" && network["Scope"] == "swarm";
        ensure!(is_expected, "on {}: {network}", host.name());
        let _server = task.listen(PORT)?;
        host.wait_for_reachable(task.address_in(Subnet::of_network(&network)?)?, PORT)?;
    }
    Ok(())
}

fn ipvlan(cluster: &Cluster) -> Result<()> {
    let probe = "ip link add probe link eth0 type ipvlan && ip link del probe";
    let probe = cluster.manager().sh(probe)?;
    if !probe.stderr.contains("Unknown device type") {
        probe.ok()?;
        return check_lan_network(cluster, swarmr, "ipvlan", 96);
    }
    println!("this kernel has no ipvlan");
    create_lan(cluster, swarmr, "ipvlan", 96)?;
    until("the tasks report the missing driver", || {
        let tasks = cluster.task_states("ipvlan")?;
        ensure!(
            tasks.contains("ipvlan") && !tasks.contains("Running"),
            "{tasks}"
        );
        Ok(())
    })
}

/// Tasks get addresses in their node's own subnet, which an overlay would be refused.
fn check_lan_network(cluster: &Cluster, cli: Cli, driver: &str, first: u8) -> Result<()> {
    let ranges = create_lan(cluster, cli, driver, first)?;
    for (task, range) in cluster.tasks(driver)?.iter().zip(ranges) {
        let address: IpAddr = task.address_in(range)?;
        let _server = task.listen(PORT)?;
        let client = cluster.hosts.client();
        let source = client.wait_for_reachable(address, PORT)?;
        ensure!(source == client.address(), "the task saw {source}");
    }
    // A configuration can be removed only after the node has removed the network that uses it.
    cluster.remove_workloads()?;
    until("the network is removed", || {
        cli(cluster.manager(), &format!("network rm {driver}"))?.ok()
    })?;
    for host in cluster.hosts.iter() {
        until("the configuration is removed", || {
            cli(host, &format!("network rm {driver}-config"))?.ok()
        })
        .context(host.name().to_owned())?;
    }
    Ok(())
}

/// Creates a network and a global service, both named like the driver. Returns each node's address
/// range, which starts at host number `first`.
fn create_lan(cluster: &Cluster, cli: Cli, driver: &str, first: u8) -> Result<Vec<Subnet>> {
    let ranges = cluster.hosts.each(|host| {
        let third = host.address().octets()[2];
        let gateway = host.gateway();
        let range = format!("10.0.{third}.{first}/28");
        let create = format!(
            "network create --config-only --subnet 10.0.{third}.0/24 --gateway {gateway} \
             --ip-range {range} -o parent=eth0 {driver}-config"
        );
        cli(host, &create)?.ok()?;
        range.parse()
    })?;
    let create =
        format!("network create -d {driver} --scope swarm --config-from {driver}-config {driver}");
    cli(cluster.manager(), &create)?.ok()?;
    cluster.service(driver, &format!("--mode global --network {driver}"))?;
    Ok(ranges)
}
