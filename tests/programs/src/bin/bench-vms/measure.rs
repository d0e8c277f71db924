//! Measures each row once on a fresh cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{IMAGE_TOOLS, IMAGE_WEB_1, IMAGE_WEB_2, LinkEnd, Probe, eventually_on_vm};

use crate::clients::run_clients;
use crate::cluster::{Cluster, System};

/// All rows with their units, in output order. Scripts depend on the names.
pub(crate) const ROWS: [(&str, &str); 10] = [
    ("overlay_plain", "Mb/s"),
    ("overlay_plain_ping", "µs"),
    ("overlay_encrypted", "Mb/s"),
    ("overlay_encrypted_ping", "µs"),
    ("wireguard_alone", "Mb/s"),
    ("vip_connections", "1/s"),
    ("mesh_connections", "1/s"),
    ("mesh_latency_added", "ms"),
    ("mesh_client_seen", "share"),
    ("update_requests_lost", "count"),
];

/// The samples, by row and system.
pub(crate) type Samples = BTreeMap<(&'static str, System), Vec<f64>>;

/// The networks. Each has a global service of the same name.
const NETWORKS: [&str; 2] = ["plain", "secret"];
const CREATE: &str = "service create --detach --no-resolve-image --network plain";
/// Published ports: on the routing mesh, in host mode, and on the routing mesh for the service that
/// is updated.
const MESH: u16 = 8080;
const DIRECT: u16 = 8081;
const UPDATED: u16 = 8082;
/// Port of a separate WireGuard tunnel, used as a baseline.
const WIREGUARD: u16 = 51820;
const CLIENTS: usize = 8;
/// Requests per second during an update, and a response timeout that allows for a busy emulated
/// machine.
const RATE: u32 = 5;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn all(cluster: &Cluster, samples: &mut Samples) -> Result<()> {
    let system = cluster.system();
    let mut add = |row: &'static str, value: f64| {
        eprintln!("  {row:<24} {value:>10.2}");
        samples.entry((row, system)).or_default().push(value);
    };
    overlays(cluster, &mut add).context("overlay networks")?;
    if system == System::Swarmr {
        wireguard(cluster, &mut add).context("WireGuard alone")?;
    }
    vip(cluster, &mut add).context("a service's address")?;
    mesh(cluster, &mut add).context("published ports")?;
    update(cluster, &mut add).context("an update")
}

/// Measures from a container to one on another machine.
fn overlays(cluster: &Cluster, add: &mut impl FnMut(&'static str, f64)) -> Result<()> {
    let options = cluster.system().network_options();
    let slowdown = cluster.machines.slowdown()?;
    let rows = [
        ("overlay_plain", "overlay_plain_ping"),
        ("overlay_encrypted", "overlay_encrypted_ping"),
    ];
    for ((network, option), (stream, ping)) in NETWORKS.into_iter().zip(options).zip(rows) {
        cluster.docker(&format!(
            "network create --driver overlay {option} {network}"
        ))?;
        cluster.docker(&format!(
            "service create --detach --no-resolve-image --network {network} --name {network} \
             --mode global {IMAGE_TOOLS} sleep 1000000"
        ))?;
        cluster.runs(network, 3)?;
        let [from, to] = [0, 1].map(|number| container(cluster, number, network));
        let link = from?.measure(&to?)?;
        add(stream, link.gigabits * 1_000.0 / slowdown);
        add(ping, link.ping_us * slowdown);
    }
    Ok(())
}

/// Measures between two machines over the kernel's WireGuard, without VXLAN and containers. That is
/// the upper bound for swarmr's encrypted overlay there. Emulation favours some ciphers, and this
/// row separates that effect from swarmr's own cost.
fn wireguard(cluster: &Cluster, add: &mut impl FnMut(&'static str, f64)) -> Result<()> {
    let machines = [0, 1].map(|number| &cluster.machines[number]);
    let addresses = ["192.168.77.1", "192.168.77.2"];
    let keys = machines.map(|it| it.run("umask 077; wg genkey | tee key | wg pubkey")?.ok());
    let keys = keys.into_iter().collect::<Result<Vec<_>>>()?;
    for (own, other) in [(0, 1), (1, 0)] {
        let script = format!(
            "set -e
            ip link add alone type wireguard
            wg set alone private-key key listen-port {WIREGUARD} peer {} allowed-ips {} endpoint {}:{WIREGUARD}
            ip address add {}/24 dev alone
            ip link set alone up",
            keys[other].trim(),
            addresses[other],
            machines[other].address(),
            addresses[own],
        );
        machines[own].run(&script)?.ok()?;
    }
    let [from, to] = [0, 1].map(|number| LinkEnd::site(machines[number], addresses[number]));
    let megabits = from.measure(&to)?.gigabits * 1_000.0;
    add("wireguard_alone", megabits / cluster.machines.slowdown()?);
    Ok(())
}

/// Measures new connections from a container to a service's VIP.
fn vip(cluster: &Cluster, add: &mut impl FnMut(&'static str, f64)) -> Result<()> {
    cluster.docker(&format!(
        "{CREATE} --name inside --replicas 3 {IMAGE_WEB_1}"
    ))?;
    cluster.runs("inside", 3)?;
    let from = container(cluster, 0, NETWORKS[0])?;
    let address = eventually_on_vm("the service answers", || {
        let service = cluster.api().get("/services/inside")?;
        let vip = service["Endpoint"]["VirtualIPs"][0]["Addr"].as_str();
        let vip = vip.and_then(|vip| vip.split('/').next());
        let vip = vip.context("no virtual address")?.to_owned();
        from.run(&format!("curl --silent --fail --max-time 20 http://{vip}/"))?;
        Ok(vip)
    })?;
    let output = from.run(&format!(
        "ab -q -l -t 5 -n 1000000 -c {CLIENTS} http://{address}/"
    ))?;
    let failed = number_after(&output, "Failed requests:")?;
    ensure!(failed == 0.0, "{failed} connections failed");
    add(
        "vip_connections",
        number_after(&output, "Requests per second:")? / cluster.machines.slowdown()?,
    );
    Ok(())
}

/// Measures external requests to a machine without a task, compared with the task's own machine.
fn mesh(cluster: &Cluster, add: &mut impl FnMut(&'static str, f64)) -> Result<()> {
    cluster.docker(&format!(
        "{CREATE} --name mesh --publish published={MESH},target=80 \
         --publish published={DIRECT},target=80,mode=host {IMAGE_WEB_1}"
    ))?;
    let (with, without) = cluster.machines_with_and_without_task("mesh")?;
    let direct = SocketAddr::from((with.address(), DIRECT));
    let mesh = SocketAddr::from((without.address(), MESH));
    let client = cluster.machines.client();
    for port in [direct, mesh] {
        eventually_on_vm("the port answers", || {
            client.get(port, "/", RESPONSE_TIMEOUT).map(drop)
        })?;
    }
    let near = run_clients(client, direct, 1)?;
    let far = run_clients(client, mesh, 1)?;
    add("mesh_latency_added", far.median_ms()? - near.median_ms()?);
    let many = run_clients(client, mesh, CLIENTS)?;
    add("mesh_connections", many.per_second());
    eprintln!(
        "  the server saw {:?}, the client is {}",
        many.seen,
        client.address()
    );
    let is_seen = many.seen.len() == 1 && many.seen.contains(&client.address().to_string());
    add("mesh_client_seen", f64::from(u8::from(is_seen)));
    Ok(())
}

/// Counts failed requests to all machines during a rolling update.
fn update(cluster: &Cluster, add: &mut impl FnMut(&'static str, f64)) -> Result<()> {
    cluster.docker(&format!(
        "{CREATE} --name web --replicas 3 --update-delay 1s --publish {UPDATED}:80 {IMAGE_WEB_1}"
    ))?;
    let client = cluster.machines.client();
    let machines = cluster.machines.iter();
    let ports: Vec<_> = machines
        .map(|machine| SocketAddr::from((machine.address(), UPDATED)))
        .collect();
    cluster.runs("web", 3)?;
    eventually_on_vm("all machines answer", || {
        ports
            .iter()
            .try_for_each(|port| client.get(*port, "/", RESPONSE_TIMEOUT).map(drop))
    })?;
    let probe = Probe::start_within(client, ports, RATE, RESPONSE_TIMEOUT)?;
    cluster.docker(&format!(
        "service update --quiet --no-resolve-image --image {IMAGE_WEB_2} web"
    ))?;
    let window = probe.take()?;
    eprintln!("  {window}");
    ensure!(
        window.versions.len() == 2,
        "versions that answered: {:?}",
        window.versions
    );
    add("update_requests_lost", window.failed as f64);
    Ok(())
}

fn container<'a>(cluster: &'a Cluster, machine: usize, service: &str) -> Result<LinkEnd<'a>> {
    eventually_on_vm("the container runs", || {
        LinkEnd::container(&cluster.machines[machine], service)
    })
}

/// Parses the number that follows `words`.
fn number_after(output: &str, words: &str) -> Result<f64> {
    let rest = output.split_once(words).map(|(_, rest)| rest);
    let number = rest.and_then(|rest| rest.split_whitespace().next());
    let number = number.with_context(|| format!("no {words:?} in {output:?}"))?;
    Ok(number.parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_parsed_from_ab_output() {
        let output = "Failed requests:        0\nRequests per second:    412.07 [#/sec] (mean)\n";
        assert_eq!(number_after(output, "Failed requests:").unwrap(), 0.0);
        assert_eq!(
            number_after(output, "Requests per second:").unwrap(),
            412.07
        );
        assert!(number_after(output, "Time taken:").is_err());
    }
}
