//! Selector services: port mapping, named ports, headless names, and names across namespaces.

use anyhow::{Result, ensure};

use super::cluster::{Cluster, swarmr};
use super::container::{Container, Netns as _};
use super::echo::{self, Protocol};
use super::matrix::{Destination, Matrix};
use super::{Check, cluster::service_create, until};

pub(super) const CHECKS: &[Check] = &[("a selector service maps ports across services", mapping)];
pub(super) const EXTENDED_CHECKS: &[Check] = &[("a namespace cannot take another's names", names)];

/// Runs a `swarmr` command on the manager.
pub(super) fn run(cluster: &Cluster, line: &str) -> Result<()> {
    swarmr(cluster.manager(), line)?.ok().map(drop)
}

fn mapping(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let worker = cluster.worker();
    cluster.overlay("shop", "--ipv6")?;
    for (name, host, port) in [("old", manager, 7001), ("new", worker, 7002)] {
        let options = format!(
            "--network shop {} --label app=shop --hostname {name}-host \
             --named-port echo={port} --named-port datagrams={port}/udp",
            cluster.constraint(host)
        );
        run(cluster, &service_create(name, &options))?;
    }
    cluster.service("client", "--network shop --mode global")?;
    run(
        cluster,
        "selector create front --selector app=shop --network shop --port 80:echo,name=echo,published=9080 \
         --port 80:datagrams/udp,name=datagrams,published=9080",
    )?;
    run(
        cluster,
        "selector create members --selector app=shop --network shop --headless",
    )?;
    let old = Container::task(manager, "old")?;
    let new = Container::task(worker, "new")?;
    let servers = [old.listen(7001)?, new.listen(7002)?];
    let clients = cluster.tasks("client")?;
    let vip = clients[0].lookup("front")?;

    // The members are clients too, so some of their connections lead back to themselves.
    for client in clients.iter().chain([&old, &new]) {
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let message = format!("{} {protocol:?}", client.id);
            until("both members answer on the mapped port", || {
                client.enter(|| echo::exchange(protocol, (vip, 80).into(), &message))?;
                ensure!(
                    servers.iter().all(|it| it.received(&message)),
                    "one has not"
                );
                Ok(())
            })?;
        }
    }
    let unmapped = [Destination::echo(
        "an unmapped port",
        vip,
        7001,
        &servers[0],
    )];
    let published = [manager, worker]
        .map(|host| Destination::echo("the port", host.address(), 9080, &servers[0]));
    let mut matrix = Matrix::default();
    matrix.open("outside", cluster.hosts.client(), &published);
    matrix.closed("a task", &clients[1], &unmapped);
    matrix.verify()?;

    let subnet = cluster.subnet("shop")?;
    let mut addresses = [old.address_in(subnet)?, new.address_in(subnet)?];
    clients[0].wait_for_resolution("new-host.members", &addresses[1..])?;
    addresses.sort();
    clients[1].wait_for_resolution("members", &addresses)?;
    run(cluster, "network doctor --dry-run")?;
    run(cluster, "selector rm front members")?;
    clients[0].wait_for_resolution("front", &[])
}

fn names(cluster: &Cluster) -> Result<()> {
    cluster.overlay("common", "")?;
    for namespace in ["east", "west"] {
        run(
            cluster,
            &format!("namespace create {namespace} --shared-network common"),
        )?;
        cluster.service(&format!("{namespace}_db"), "--network common --mode global")?;
    }
    let squatter = "--network name=common,alias=east_db,alias=db.east,alias=cache --hostname cache";
    cluster.service("west_squatter", squatter)?;
    cluster.service("cache", "--network common --mode global")?;
    let vips = |service| cluster.vips(service);
    let east = cluster.tasks("east_db")?;
    let west = cluster.tasks("west_db")?;
    east[0].lookup("tasks.west_squatter")?;
    for (east, west) in east.iter().zip(&west) {
        east.wait_for_resolution("db", &vips("east_db")?)?;
        west.wait_for_resolution("db", &vips("west_db")?)?;
        east.wait_for_resolution("db.west", &vips("west_db")?)?;
        east.wait_for_resolution("cache", &vips("cache")?)?;
    }
    for outsider in &cluster.tasks("cache")? {
        outsider.wait_for_resolution("east_db", &vips("east_db")?)?;
        outsider.wait_for_resolution("db.east", &vips("east_db")?)?;
        outsider.wait_for_resolution("cache", &vips("cache")?)?;
        outsider.wait_for_resolution("db", &[])?;
    }
    Ok(())
}
