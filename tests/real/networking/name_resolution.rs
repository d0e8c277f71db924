//! The names that the cluster's resolver answers itself.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{IMAGE_TOOLS, eventually};

use super::Check;
use super::cluster::Cluster;
use super::container::Container;
use super::echo::PORT;
use super::matrix::{Destination, Matrix};
use crate::real::WAIT_LIMIT;

pub(super) const CHECKS: &[Check] = &[
    ("Swarm's names resolve on every node", swarm_names),
    ("a stack's own service wins", own_stack),
    ("a starting task has its own names only", starting),
];

fn swarm_names(cluster: &Cluster) -> Result<()> {
    cluster.overlay("front", "")?;
    cluster.overlay("back", "")?;
    let options = "--network name=front,alias=queue --hostname 'member-{{.Task.Slot}}'";
    cluster.service_on(cluster.worker(), "mq", options)?;
    cluster.service("client", "--mode global --network back --network front")?;
    let mq = Container::task(cluster.worker(), "mq")?;
    let clients = cluster.tasks("client")?;
    let front = cluster.subnet("front")?;
    let back = cluster.subnet("back")?;
    let vip = cluster.vips("mq")?;
    let task = [mq.address_in(front)?];

    let service_names = ["mq", "queue"].map(|name| (name, &vip[..]));
    let task_names = [
        "tasks.mq",
        "tasks.queue",
        "member-1",
        &mq.id[..12],
        &mq.name,
    ];
    let task_names = task_names.map(|name| (name, &task[..]));
    for client in &clients {
        for (name, expected) in service_names.iter().chain(&task_names) {
            client.wait_for_resolution(name, expected)?;
            client.wait_for_resolution(&format!("{name}.front"), expected)?;
            // The client is on that network, but the service is not.
            client.wait_for_resolution(&format!("{name}.back"), &[])?;
        }
        // The suffix selects one of a task's addresses.
        for other in &clients {
            for (network, subnet) in [("front", front), ("back", back)] {
                let name = format!("{}.{network}", &other.id[..12]);
                client.wait_for_resolution(&name, &[other.address_in(subnet)?])?;
            }
        }
    }
    // A network's names are not visible outside it.
    mq.wait_for_resolution("client.back", &[])
}

fn own_stack(cluster: &Cluster) -> Result<()> {
    cluster.overlay("proxy", "")?;
    let service = |networks: &[&str], role: &str| {
        let placement = json!({"constraints": [format!("node.role=={role}")]});
        json!({"image": IMAGE_TOOLS, "networks": networks, "deploy": {"placement": placement}})
    };
    let compose = json!({
        "version": "3.8",
        "services": {
            "db": service(&["default", "proxy"], "manager"),
            // It shares only the common network with both databases.
            "web": service(&["proxy"], "worker"),
        },
        "networks": {"proxy": {"external": true}},
    });
    cluster.deploy("blog", &compose)?;
    cluster.deploy("wiki", &compose)?;
    for (stack, other) in [("blog", "wiki"), ("wiki", "blog")] {
        let own = cluster.vips(&format!("{stack}_db"))?;
        for (host, service) in [(cluster.manager(), "db"), (cluster.worker(), "web")] {
            let task = Container::task(host, &format!("{stack}_{service}"))?;
            // Both candidates are known, and the other stack's stays available by its full name.
            task.lookup(&format!("{stack}_db"))?;
            task.lookup(&format!("{other}_db"))?;
            for _ in 0..10 {
                let found = task.resolve("db")?;
                ensure!(
                    !found.is_empty() && found.iter().all(|it| own.contains(it)),
                    "db is {found:?} in {}, but its own is {own:?}",
                    task.name
                );
            }
        }
    }
    Ok(())
}

/// A task stays unhealthy until the test creates a file in it.
fn starting(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let worker = cluster.worker();
    cluster.overlay("quorum", "")?;
    let options = "--network quorum --hostname 'es-{{.Task.ID}}' --update-order start-first \
                   --health-cmd 'ls /tmp/ready' --health-interval 1s --health-retries 1000";
    cluster.service_on(worker, "es", options)?;
    cluster.service_on(manager, "peer", "--network quorum")?;
    let subnet = cluster.subnet("quorum")?;
    let first = Container::task(worker, "es")?;
    let peer = Container::task(manager, "peer")?;
    let address = [first.address_in(subnet)?];
    let server = first.listen(PORT)?;
    for client in [&peer, &first] {
        client.wait_for_resolution("es.1", &address)?;
        client.wait_for_resolution(&first.hostname, &address)?;
        let listed = client.resolve("tasks.es")?;
        ensure!(
            listed.is_empty(),
            "tasks.es lists a starting task: {listed:?}"
        );
    }
    let vip = *cluster.vips("es")?.first().context("no VIP")?;
    let by_task = [Destination::echo(
        "a starting task",
        address[0],
        PORT,
        &server,
    )];
    let by_vip = [Destination::echo("its VIP", vip, PORT, &server)];
    let mut matrix = Matrix::default();
    matrix.open("a member", &peer, &by_task);
    matrix.closed("a member", &peer, &by_vip);
    matrix.verify()?;

    first.exec(": >/tmp/ready")?;
    peer.wait_for_resolution("tasks.es", &address)?;

    // During the update the slot has a serving task and a starting one.
    cluster.docker("service update --detach --no-resolve-image --force es")?;
    let second = eventually("the replacement starts", WAIT_LIMIT, || {
        let running = worker.service_containers("es")?;
        let new = running.iter().find(|id| **id != first.id);
        Container::running(worker, new.context("no new container")?)
    })?;
    let replacement = [second.address_in(subnet)?];
    peer.wait_for_resolution(&second.hostname, &replacement)?;
    for name in ["es.1", "tasks.es"] {
        let found = peer.resolve(name)?;
        ensure!(
            found == address,
            "{name} is {found:?}, not the serving {address:?}"
        );
    }
    second.exec(": >/tmp/ready")?;
    peer.wait_for_resolution("es.1", &replacement)
}
