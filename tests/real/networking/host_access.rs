//! What tasks may reach on their own node, and what stays closed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, IMAGE_TOOLS};

use super::cluster::{Cluster, elements, service_create, swarmr};
use super::container::{Container, Netns as _};
use super::echo::{self, PORT, Protocol, Server};
use super::matrix::{Destination, Matrix};
use super::{Check, Revert, until};

pub(super) const CHECKS: &[Check] = &[
    ("tasks reach their node unless they are internal", own_node),
    (
        "VXLAN and tunnel ports are closed to tasks",
        data_path_ports,
    ),
    ("--task-host-access closes and opens the node", setting),
];

/// The port of a program that runs directly on the node.
const NODE_PORT: u16 = 7100;
const HOST_MODE_PORT: u16 = 7101;
const PLAIN_PORT: u16 = 7102;
const LOOPBACK_PORT: u16 = 7103;
/// VXLAN's and the encrypted tunnel's.
const DATA_PATH_PORTS: [u16; 2] = [4789, 2378];
const HOST_GATEWAY: &str = "--host node:host-gateway";

fn own_node(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let worker = cluster.worker();
    cluster.overlay("callers", "--ipv6")?;
    cluster.overlay("callees", "")?;
    cluster.overlay("sealed", "--internal --ipv6")?;
    cluster.service_on(
        manager,
        "caller",
        &format!("--network callers {HOST_GATEWAY}"),
    )?;
    cluster.service_on(manager, "sealed", "--network sealed")?;
    let port = format!("-p mode=host,published={HOST_MODE_PORT},target={PORT}");
    let options = format!("--network callees {port} {port},protocol=udp");
    cluster.service_on(manager, "host-mode", &options)?;
    let port = format!("-p 127.0.0.1:{LOOPBACK_PORT}:{PORT}");
    let options = format!("{} {port} {port}/udp", cluster.constraint(manager));
    swarmr(manager, &service_create("loopback", &options))?.ok()?;
    let service = json!({
        "image": IMAGE_TOOLS,
        "extra_hosts": ["node:host-gateway"],
        "deploy": {"placement": {"constraints": ["node.role==manager"]}},
    });
    cluster.deploy(
        "extra",
        &json!({"version": "3.8", "services": {"hosts": service}}),
    )?;
    let port = format!("-p {PLAIN_PORT}:{PORT}");
    let plain = Container::run(manager, "plain", &format!("{port} {port}/udp"))?.listen(PORT)?;

    let host_mode = Container::task(manager, "host-mode")?.listen(PORT)?;
    let loopback = Container::task(manager, "loopback")?.listen(PORT)?;
    let program = Server::start(manager, Ipv6Addr::UNSPECIFIED, NODE_PORT)?;
    let remote = Server::start(worker, Ipv6Addr::UNSPECIFIED, NODE_PORT)?;
    let caller = Container::task(manager, "caller")?;
    let sealed = Container::task(manager, "sealed")?;
    let stacked = Container::task(manager, "extra_hosts")?;

    let address = manager.address();
    let gateway = caller.hosts_entry("node")?;
    let node = [
        Destination::echo("its node", address, NODE_PORT, &program),
        Destination::echo("its node", manager.address6(), NODE_PORT, &program),
        Destination::echo("host-gateway", gateway, NODE_PORT, &program),
        Destination::echo("a mode=host port", address, HOST_MODE_PORT, &host_mode),
        Destination::echo("a plain container's port", address, PLAIN_PORT, &plain),
        Destination::echo("another node", worker.address(), NODE_PORT, &remote),
    ];
    let extra = stacked.hosts_entry("node")?;
    let extra = [Destination::echo("extra_hosts", extra, NODE_PORT, &program)];
    let loopback_port =
        |at: IpAddr| Destination::echo("a loopback port", at, LOOPBACK_PORT, &loopback);
    let from_inside = [loopback_port(Ipv4Addr::LOCALHOST.into())];
    let from_outside = [loopback_port(address.into()), loopback_port(gateway)];

    let mut matrix = Matrix::default();
    matrix.open("a task", &caller, &node);
    matrix.open("a stack's task", &stacked, &extra);
    matrix.open("the node", manager, &from_inside);
    matrix.closed("a task", &caller, &from_outside);
    matrix.closed("an internal task", &sealed, &node);
    matrix.closed("an internal task", &sealed, &from_outside);
    matrix.verify()
}

/// These ports never reply, so each node counts the probes that pass its packet filter.
fn data_path_ports(cluster: &Cluster) -> Result<()> {
    cluster.overlay("vxlan", "--opt encrypted=false")?;
    cluster.overlay("tunnel", "--opt encrypted=true")?;
    let options = format!("--mode global --network vxlan --network tunnel {HOST_GATEWAY}");
    cluster.service("sender", &options)?;
    let senders = cluster.tasks("sender")?;
    let _counters = [
        count_probes(cluster.manager())?,
        count_probes(cluster.worker())?,
    ];

    for sender in &senders {
        let mut targets: Vec<IpAddr> = cluster.hosts.iter().map(|it| it.address().into()).collect();
        targets.push(sender.hosts_entry("node")?);
        let networks = sender.inspected["NetworkSettings"]["Networks"].as_object();
        let gateways = networks.into_iter().flat_map(|all| all.values());
        targets.extend(gateways.filter_map(|it| it["Gateway"].as_str()?.parse::<IpAddr>().ok()));
        for target in targets {
            for port in DATA_PATH_PORTS {
                sender.enter(|| echo::send((target, port).into(), PROBE))?;
            }
        }
        // The same datagram to another port must arrive, after the ones above.
        for host in cluster.hosts.iter() {
            let before = counter_value(host, "control")?;
            until(&format!("a control probe reaches {}", host.name()), || {
                sender.enter(|| echo::send((host.address(), NODE_PORT).into(), PROBE))?;
                ensure!(counter_value(host, "control")? > before, "none was counted");
                Ok(())
            })?;
            let leaked = counter_value(host, "leaked")?;
            let from = sender.host.name();
            ensure!(
                leaked == 0,
                "{leaked} probes of a task on {from} reached {}",
                host.name()
            );
        }
    }
    Ok(())
}

/// Four bytes, which [`count_probes`] matches as one number.
const PROBE: &[u8; 4] = b"test";

/// Counts probes after all other filters, until the result is dropped.
fn count_probes(host: &Host) -> Result<impl Drop> {
    let probe = format!("@th,64,32 {}", u32::from_be_bytes(*PROBE));
    let [vxlan, tunnel] = DATA_PATH_PORTS;
    let rules = format!(
        "table inet probes {{
             counter leaked {{ }}
             counter control {{ }}
             chain input {{
                 type filter hook input priority 1000;
                 udp dport {{ {vxlan}, {tunnel} }} {probe} counter name leaked
                 udp dport {NODE_PORT} {probe} counter name control
             }}
         }}"
    );
    host.sh(&format!("nft -f - <<'RULES'\n{rules}\nRULES"))?
        .ok()?;
    Ok(Revert(|| host.sh("nft delete table inet probes")?.ok()))
}

fn counter_value(host: &Host, counter: &str) -> Result<u64> {
    let listed = host.sh(&format!("nft -j list counter inet probes {counter}"))?;
    let listed: Value = serde_json::from_str(&listed.ok()?)?;
    let packets = elements(&listed["nftables"]).find_map(|it| it["counter"]["packets"].as_u64());
    packets.with_context(|| format!("no counter in {listed}"))
}

fn setting(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let worker = cluster.worker();
    cluster.overlay("guests", "")?;
    cluster.service(
        "guest",
        &format!("--mode global --network guests {HOST_GATEWAY}"),
    )?;
    let [peer, guest] = cluster.tasks("guest")?;
    let program = Server::start(worker, Ipv6Addr::UNSPECIFIED, NODE_PORT)?;
    let _peer = peer.listen(PORT)?;
    let addresses = [worker.address().into(), guest.hosts_entry("node")?];
    let is_open = || {
        addresses
            .iter()
            .try_for_each(|it| guest.wait_for_reachable(*it, NODE_PORT).map(drop))
    };
    is_open()?;

    let set = |open: bool| swarmr(manager, &format!("update --task-host-access={open}"))?.ok();
    set(false)?;
    let reopen = Revert(|| set(true));
    until("the node is closed", || {
        let to = (worker.address(), NODE_PORT).into();
        let response = guest.enter(|| Ok(echo::exchange(Protocol::Tcp, to, "ping")))?;
        ensure!(response.is_err(), "it still answers");
        Ok(())
    })?;
    let node = addresses.map(|it| Destination::echo("its node", it, NODE_PORT, &program));
    let mut matrix = Matrix::default();
    matrix.closed("a task", &guest, &node);
    matrix.verify()?;
    // Names and the overlay keep working.
    guest.lookup("guest")?;
    guest.wait_for_reachable(peer.address_in(cluster.subnet("guests")?)?, PORT)?;

    drop(reopen);
    is_open()
}
