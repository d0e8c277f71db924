//! Faults of the network between nodes: each ends by itself, is avoided, or is reported.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, eventually};

use super::{WAIT_LIMIT, cluster, cluster_with_one_manager, form_with_one_manager, running};

const PORT: u16 = 8080;
const LARGE_BYTES: &str = "200000";
/// Longer than QUIC's idle timeout and than gossip needs to declare a node dead.
const OUTAGE: Duration = Duration::from_secs(7);

#[test]
fn two_nodes_serve_again_after_a_link_outage() {
    let hosts = cluster_with_one_manager(2).unwrap();
    hosts.explain(check_link_outage(&hosts, 1)).unwrap();
}

#[test]
fn extended_three_managers_serve_again_after_their_switch_restarts() {
    let hosts = cluster(3).unwrap();
    hosts.explain(check_link_outage(&hosts, 0)).unwrap();
}

#[test]
fn extended_blocked_paths_are_avoided_and_reported() {
    let hosts = cluster_with_one_manager(2).unwrap();
    hosts.explain(check_blocked_paths(&hosts)).unwrap();
}

#[test]
fn extended_routes_and_ports_work_over_a_link_with_the_minimum_mtu_of_ipv6() {
    let hosts = Hosts::with_engines(&Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.explain(check_small_link(&hosts)).unwrap();
}

#[test]
fn extended_a_path_that_starts_to_lose_large_packets_lowers_the_mtu() {
    let hosts = cluster_with_one_manager(2).unwrap();
    hosts.explain(check_narrowing_path(&hosts)).unwrap();
}

/// Takes down the links of the hosts from position `first` on.
fn check_link_outage(hosts: &Hosts, first: usize) -> Result<()> {
    create_site(hosts, &hosts[0])?;
    hosts.iter().skip(first).try_for_each(Host::link_down)?;
    sleep(OUTAGE);
    hosts.iter().skip(first).try_for_each(Host::link_up)?;
    wait_until_served(hosts)?;
    wait_until_healthy(&hosts[0])
}

fn check_blocked_paths(hosts: &Hosts) -> Result<()> {
    create_service(&hosts[0], "--mode=global")?;
    running(hosts, "site", 2)?;
    wait_until_served(hosts)?;
    let faults = [
        ("eth0", "udp dport { 2378, 4789 }", "no reply from node"),
        // The inner protocol of a VXLAN packet. Pings still pass.
        (
            "swr-tunnel",
            "udp dport 4789 @th,312,8 6",
            "TCP does not reach node",
        ),
    ];
    for (device, packets, report) in faults {
        drop_packets(&hosts[1], device, packets)?;
        wait_until_reported(&hosts[0], report)?;
        wait_until_served(hosts)?;
        restore_packets(&hosts[1])?;
        wait_until_healthy(&hosts[0])?;
    }
    // A host that ignores pings has no fault.
    hosts[1]
        .sh("sysctl -w net.ipv4.icmp_echo_ignore_all=1")?
        .ok()?;
    hosts[0].swarmr(&["network", "doctor"])?.ok()?;
    drop_packets(&hosts[1], "eth0", &format!("tcp dport {PORT}"))?;
    let name = hosts[1].name();
    let report = format!("published port {PORT} of service site does not answer on node {name}");
    wait_until_reported(&hosts[0], &report)?;
    restore_packets(&hosts[1])?;
    wait_until_healthy(&hosts[0])
}

fn check_small_link(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| host.sh("ip link set eth0 mtu 1280")?.ok())?;
    hosts.each(|host| host.start_daemon(&[]))?;
    form_with_one_manager(hosts)?;
    create_site(hosts, &hosts[1])?;
    wait_until_healthy(&hosts[0])?;
    hosts[0].swarmr(&["network", "doctor"])?.ok().map(drop)
}

fn check_narrowing_path(hosts: &Hosts) -> Result<()> {
    create_site(hosts, &hosts[1])?;
    let container = &hosts[1].service_containers("site")?[0];
    let gateway = "ip -4 -o address | grep -v swr-tunnel | grep -m1 ' swr-' | awk '{print $4}'";
    let gateway = hosts[0].sh(gateway)?.ok()?;
    let gateway = gateway.split('/').next().unwrap_or_default();
    // The second is below the smallest packet of QUIC, so only probes of the overlay can find it.
    for (mtu, packets) in [
        (1300, "udp length > 1280"),
        (1000, "udp dport 2378 udp length > 980"),
    ] {
        hosts.each(|host| host.sh("ip link set eth0 gso_max_segs 1")?.ok())?;
        drop_packets(&hosts[1], "eth0", packets)?;
        wait_until_served(hosts)?;
        wait_until_healthy(&hosts[0])?;
        // The container keeps the MTU with which it was created, and only TCP is clamped.
        eventually(&format!("large pings pass {mtu} bytes"), WAIT_LIMIT, || {
            let ping = ["busybox", "ping", "-c1", "-W1", "-s1350", gateway];
            hosts[1]
                .docker(&[&["exec", container], &ping[..]].concat())?
                .ok()
        })?;
        restore_packets(&hosts[1])?;
    }
    Ok(())
}

/// Creates a service with one task, on `host`, and waits until every node serves it.
fn create_site(hosts: &Hosts, host: &Host) -> Result<()> {
    let constraint = format!("--constraint=node.hostname=={}", host.name());
    create_service(&hosts[0], &constraint)?;
    wait_until_served(hosts)
}

fn create_service(manager: &Host, placement: &str) -> Result<()> {
    let publish = format!("--publish={PORT}:80");
    let script = format!(
        "busybox mkdir /tmp/www && busybox head -c {LARGE_BYTES} /dev/zero >/tmp/www/large && \
         exec busybox httpd -f -h /tmp/www"
    );
    let create = ["service", "create", "--detach", "--no-resolve-image"];
    let options = ["--name=site", "--route=site.test=80", &publish, placement];
    let command = [IMAGE_TOOLS, "sh", "-c", &script];
    let args = [&create[..], &options, &command].concat();
    manager.swarmr(&args)?.ok().map(drop)
}

/// Waits until a client gets several large responses in a row from each node's route and port.
fn wait_until_served(hosts: &Hosts) -> Result<()> {
    eventually("every node serves the site", WAIT_LIMIT, || {
        for host in hosts.iter() {
            for port in [80, PORT].repeat(5) {
                let url = format!("http://{}:{port}/large", host.address());
                let curl = format!(
                    "curl -fsS --noproxy '*' -m 3 -o /dev/null -w '%{{size_download}}' \
                     -H 'Host: site.test' {url}"
                );
                let size = hosts.on_router(&curl)?.ok()?;
                ensure!(size == LARGE_BYTES, "{url} has {size} bytes");
            }
        }
        Ok(())
    })
}

/// Ignores alerts, which outlast their problems by up to a minute.
fn wait_until_healthy(manager: &Host) -> Result<()> {
    eventually("the status has no problem", WAIT_LIMIT, || {
        let status = manager.swarmr(&["status"])?.ok()?;
        ensure!(!status.contains("\nProblems\n"), "{status}");
        Ok(())
    })
}

fn wait_until_reported(manager: &Host, text: &str) -> Result<()> {
    eventually(&format!("the status says {text:?}"), WAIT_LIMIT, || {
        let status = manager.swarmr(&["status"])?.stdout;
        ensure!(status.contains(text), "{status}");
        Ok(())
    })
}

/// Drops the matching packets before the host's IP layer sees them, as a firewall outside it would.
fn drop_packets(host: &Host, device: &str, packets: &str) -> Result<()> {
    let rules = format!(
        "add table netdev outside; \
         add chain netdev outside in {{ type filter hook ingress device {device} priority 0; }}; \
         add rule netdev outside in {packets} drop"
    );
    host.run(&["nft", &rules])?.ok().map(drop)
}

fn restore_packets(host: &Host) -> Result<()> {
    host.sh("nft delete table netdev outside")?.ok().map(drop)
}
