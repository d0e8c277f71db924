//! Queries for outside names go to the configured servers.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::cluster::{Cluster, RESOLVER, override_resolvers};
use super::container::{Container, Netns as _};
use super::dns;
use super::echo::Protocol;
use super::upstream::{Behaviour, Upstream};
use super::{Check, until};

pub(super) const CHECKS: &[Check] = &[
    ("--dns precedes the engine's and the node's", precedence),
    ("DNS servers are queried in order", order),
    ("forwarded answers are unchanged", unchanged),
];

const SECOND: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 3);
const THIRD: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 4);
const FOURTH: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 5);

/// Only the worker's engine has a `dns` setting.
fn precedence(cluster: &Cluster) -> Result<()> {
    let client = cluster.hosts.client();
    let worker = cluster.worker();
    let of_engine = SECOND;
    let of_service = THIRD;
    let of_node = FOURTH;
    let _servers = [
        Upstream::start(client, of_engine)?,
        Upstream::start(client, of_service)?,
        Upstream::start(client, of_node)?,
    ];
    worker.stop_engine()?;
    worker.start_engine_with(&json!({"dns": [of_engine]}))?;
    let result = (|| {
        cluster.nodes_ready()?;
        cluster.overlay("precedence", "")?;
        let options = "--mode global --network precedence";
        cluster.service("default", options)?;
        cluster.service("explicit", &format!("{options} --dns {of_service}"))?;
        let [on_manager, on_worker] = cluster.tasks("default")?;
        let explicit = cluster.tasks("explicit")?;
        forwards_to(&on_manager, RESOLVER)?;

        let _changed = [
            override_resolvers(cluster.manager(), &[of_node])?,
            override_resolvers(worker, &[of_node])?,
        ];
        forwards_to(&on_manager, of_node)?;
        forwards_to(&on_worker, of_engine)?;
        for task in &explicit {
            forwards_to(task, of_service)?;
            task.wait_for_resolution("default", &cluster.vips("default")?)?;
        }
        Ok(())
    })();
    let removed = cluster.remove_workloads();
    worker.stop_engine()?;
    worker.start_engine()?;
    result.and(removed).and_then(|()| cluster.nodes_ready())
}

fn order(cluster: &Cluster) -> Result<()> {
    let client = cluster.hosts.client();
    let manager = cluster.manager();
    let slow = SECOND;
    let fast = THIRD;
    let unresponsive = FOURTH;
    let _slow = Upstream::with(client, slow, Behaviour::Answer(Duration::from_millis(100)))?;
    let _unresponsive = Upstream::with(client, unresponsive, Behaviour::Ignore)?;
    let second = Upstream::start(client, fast)?;
    let _resolvers = override_resolvers(manager, &[slow, fast])?;
    cluster.overlay("order", "")?;
    let services = [
        ("by-node", String::new()),
        ("by-option", format!("--dns {slow} --dns {fast}")),
        ("failover", format!("--dns {unresponsive} --dns {fast}")),
    ];
    for (name, options) in &services {
        cluster.service_on(manager, name, &format!("--network order {options}"))?;
    }
    for service in ["by-node", "by-option"] {
        let task = Container::task(manager, service)?;
        forwards_to(&task, slow)?;
        for number in 0..5 {
            let name = format!("{service}-{number}.example");
            let found = task.resolve(&name)?;
            ensure!(found == [slow], "{name} was answered by {found:?}");
            ensure!(
                !second.was_queried(&name),
                "{name} also went to the second server"
            );
        }
    }
    forwards_to(&Container::task(manager, "failover")?, fast)
}

fn unchanged(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    cluster.overlay("verbatim", "")?;
    cluster.service_on(manager, "verbatim", "--network verbatim")?;
    let task = Container::task(manager, "verbatim")?;
    forwards_to(&task, RESOLVER)?;
    let queries = [
        ("address.example", dns::A, 0),
        ("text.example", dns::TXT, 0),
        // The negative answers: no record of this type, and no such name.
        ("empty.example", dns::AAAA, 1),
        ("missing.test", dns::A, 1),
    ];
    for (name, record_type, authority) in queries {
        let direct =
            manager.enter(|| dns::query(Protocol::Udp, RESOLVER.into(), name, record_type))?;
        ensure!(
            direct.authority.len() == authority,
            "the mock sent {direct:?}"
        );
        let forwarded = task.query(name, record_type)?;
        ensure!(
            forwarded == direct,
            "{name}: {forwarded:?} instead of {direct:?}"
        );
    }
    Ok(())
}

/// Waits until `server` answers the task's queries. Each attempt uses a new name to bypass caches.
fn forwards_to(task: &Container, server: Ipv4Addr) -> Result<()> {
    let name = &task.name;
    let host = task.host.name();
    until(&format!("{name} on {host} uses {server}"), || {
        let found = task.resolve(&format!("n{}.example", rand::random::<u64>()))?;
        ensure!(found == [server], "answered by {found:?}");
        Ok(())
    })
}
