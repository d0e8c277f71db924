//! Forms clusters of hosts whose daemons run, and waits for their published port.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::daemon::WEB_PORT;
use crate::host::Host;
use crate::hosts::Hosts;
use crate::output::Output;
use crate::wait::eventually;

const WAIT_LIMIT: Duration = Duration::from_secs(60);

/// Forms a cluster in which every host is a manager.
pub fn form(hosts: &Hosts) -> Result<()> {
    init(&hosts[0])?;
    let mut others = hosts.iter().skip(1);
    others.try_for_each(|host| join_as(&hosts[0], host, "manager"))
}

/// Forms a cluster whose only manager is the first host, and waits until all nodes are ready.
pub fn form_with_one_manager(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    init(manager)?;
    for host in hosts.iter().skip(1) {
        join_as(manager, host, "worker")?;
    }
    eventually("all nodes are ready", WAIT_LIMIT, || {
        manager.swarmr_api()?.ensure_stable(hosts.iter().count(), 1)
    })
}

/// Forms a cluster with commands that both swarmr and Docker Swarm accept. `client` runs one of them
/// on a host. The first host is a manager, and the others join with `role`.
pub fn form_with_client(
    hosts: &Hosts,
    role: &str,
    client: impl Fn(&Host, &[&str]) -> Result<String>,
) -> Result<()> {
    let first = &hosts[0];
    let address = first.address().to_string();
    client(first, &["swarm", "init", "--advertise-addr", &address])?;
    let token = client(first, &["swarm", "join-token", "-q", role])?;
    let manager = format!("{address}:2377");
    for host in hosts.iter().skip(1) {
        let own = host.address().to_string();
        let options = ["--token", &token, "--advertise-addr", &own, &manager];
        client(host, &[&["swarm", "join"], &options[..]].concat())?;
    }
    Ok(())
}

/// Creates a cluster of one node.
pub fn init(first: &Host) -> Result<()> {
    let address = first.address().to_string();
    let args = ["swarm", "init", "--advertise-addr", &address];
    first.docker_on_swarmr(&args)?.ok().map(drop)
}

/// Joins `host` to the cluster of `first`, as a `manager` or a `worker`.
pub fn join_as(first: &Host, host: &Host, role: &str) -> Result<()> {
    let token = first
        .docker_on_swarmr(&["swarm", "join-token", "-q", role])?
        .ok()?;
    let manager = format!("{}:2377", first.address());
    host.docker_on_swarmr(&["swarm", "join", "--token", token.trim(), &manager])
        .and_then(Output::ok)
        .map(drop)
        .with_context(|| format!("{} joins", host.name()))
}

/// Conntrack keeps closed connections for two minutes, which would delay scaling to zero.
pub fn shorten_conntrack_timeout(hosts: &Hosts) -> Result<()> {
    let script = "echo 1 >/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait";
    hosts.each(|host| host.sh(script)?.ok()).map(drop)
}

/// Returns the addresses of [`WEB_PORT`] on the selected hosts.
pub fn published(hosts: &Hosts, is_selected: impl Fn(&Host) -> bool) -> Vec<SocketAddr> {
    let selected = hosts.iter().filter(|host| is_selected(host));
    selected
        .map(|host| SocketAddr::from((host.address(), WEB_PORT)))
        .collect()
}

/// Waits until [`WEB_PORT`] answers on every host. A task accepts connections before the nodes have
/// added it to load balancing.
pub fn wait_for_published_ports(hosts: &Hosts) -> Result<()> {
    for target in published(hosts, |_| true) {
        eventually("the published port answers", WAIT_LIMIT, || {
            hosts.client().get(target, "/", Duration::from_secs(2))
        })?;
    }
    Ok(())
}
