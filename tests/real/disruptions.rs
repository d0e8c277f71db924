//! Containers that are frozen or disconnected from outside, and faults of the host's network that
//! outlast a daemon.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, IMAGE_WEB_1, eventually};

use super::{WAIT_LIMIT, cluster};

/// Each script gets a container's `$id`, `$pid` and `$port` on the bridge, and is paired with whether
/// the container survives.
const DAMAGE: [(&str, bool); 7] = [
    ("docker pause $id", true),
    (
        "v1=/sys/fs/cgroup/freezer$(grep :freezer: /proc/$pid/cgroup | cut -d: -f3)/freezer.state; \
         v2=/sys/fs/cgroup$(grep ^0:: /proc/$pid/cgroup | cut -d: -f3)/cgroup.freeze; \
         if [ -e $v1 ]; then echo FROZEN >$v1; else echo 1 >$v2; fi",
        true,
    ),
    ("kill -STOP $pid", true),
    ("ip link set $port down", true),
    ("ip link set $port nomaster", false),
    ("ip link delete $port", false),
    (
        "docker network disconnect $(docker network ls -q -f name=swarmr-ingress) $id",
        false,
    ),
];

#[test]
fn extended_frozen_and_disconnected_containers_get_no_traffic_and_are_repaired() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    let steps = || {
        let replicas = DAMAGE.len() + 1;
        create(host, replicas)?;
        let before = host.service_containers("web")?;
        for (id, (script, _)) in before.iter().zip(DAMAGE) {
            on_engine(
                host,
                &format!(
                    "id={id}; pid=$(docker inspect -f '{{{{.State.Pid}}}}' $id); \
                     index=$(nsenter -n -t $pid ip -o link show eth0 | sed 's/.*@if\\([0-9]*\\).*/\\1/'); \
                     port=$(ip -o link | sed -n \"s/^$index: \\([^@]*\\)@.*/\\1/p\"); {script}"
                ),
            )?;
        }
        // The frozen containers are still frozen, because they are reported afterwards.
        eventually("all requests are answered", WAIT_LIMIT, || requests(&hosts))?;
        wait_for_fault(host, "paused from outside")?;
        wait_for_health(host)?;
        let after = host.service_containers("web")?;
        ensure!(after.len() == replicas, "{after:?}");
        for (id, (script, survives)) in before.iter().zip(DAMAGE) {
            ensure!(after.contains(id) == survives, "{script}");
        }
        requests(&hosts)
    };
    hosts.explain(steps())
}

#[test]
fn extended_a_deleted_bridge_is_restored_without_an_engine_restart() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    let steps = || {
        create(host, 1)?;
        let bridge = "$(ip -br link show type bridge | grep -o '^swr-[^ ]*')";
        on_engine(host, &format!("ip link delete {bridge}"))?;
        eventually("requests are answered", 2 * WAIT_LIMIT, || requests(&hosts))?;
        wait_for_health(host)?;

        let vxlan = "$(ip -br link show type vxlan | grep -o '^swx-[0-9]*')";
        on_engine(
            host,
            &format!("ip link delete {bridge}; ip link delete {vxlan}"),
        )?;
        eventually("requests are answered", 2 * WAIT_LIMIT, || requests(&hosts))?;
        wait_for_health(host)
    };
    hosts.explain(steps())
}

#[test]
fn extended_a_flush_while_the_daemon_is_down_is_repaired_or_reported() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    let rules = || {
        on_engine(
            host,
            "iptables -S FORWARD | head -1; iptables -t nat -S DOCKER",
        )
    };
    let steps = || {
        create(host, 1)?;
        // Interfaces of no container, like those of a VPN or a virtual machine.
        on_engine(
            host,
            "ip link add other type bridge; ip link add guest master other type veth",
        )?;
        on_engine(
            host,
            &format!(
                "iptables -P FORWARD DROP; docker run -d --name plain -p 8090:80 {IMAGE_WEB_1}"
            ),
        )?;
        let before = rules()?;
        ensure!(before.contains("--dport 8090"), "{before}");
        eventually("the rules are saved", WAIT_LIMIT, || {
            on_engine(host, "grep -qa 'dport 8090' /var/lib/swarmr/engine-rules")
        })?;
        host.stop_daemon()?;
        on_engine(host, "ip link delete guest; nft flush ruleset")?;
        host.start_daemon(&[])?;
        eventually("the rules are back", WAIT_LIMIT, || {
            let now = rules()?;
            ensure!(now == before, "{now}");
            requests(&hosts)
        })?;

        // The next container could get the address, and with it the port.
        host.stop_daemon()?;
        on_engine(host, "docker rm -f plain; nft flush ruleset")?;
        host.start_daemon(&[])?;
        let now = eventually("the bridges' rules are back", WAIT_LIMIT, || {
            requests(&hosts)?;
            rules()
        })?;
        ensure!(!now.contains("--dport 8090"), "{now}");

        host.stop_daemon()?;
        on_engine(host, "nft flush ruleset; rm /var/lib/swarmr/engine-rules")?;
        host.start_daemon(&[])?;
        wait_for_fault(host, "no copy")?;
        host.kill_engine()?;
        host.start_engine()?;
        wait_for_health(host)
    };
    hosts.explain(steps())
}

/// The test host's name server is its loopback address, where nothing listens.
#[test]
fn extended_a_dead_upstream_dns_server_is_reported_while_containers_need_it() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    let steps = || {
        create(host, 1)?;
        let container = host.service_containers("web")?.remove(0);
        eventually("the server is reported", 2 * WAIT_LIMIT, || {
            host.docker(&["exec", &container, "nslookup", "example.test"])?;
            std::thread::sleep(Duration::from_secs(1));
            check_fault(host, "no upstream DNS server answers")
        })?;
        wait_for_health(host)
    };
    hosts.explain(steps())
}

fn create(host: &Host, replicas: usize) -> Result<()> {
    let create = format!(
        "swarmr service create -q --no-resolve-image --name web --stop-grace-period 1s -p 8080:80 \
         --replicas {replicas} {IMAGE_WEB_1}"
    );
    host.sh(&create)?.ok().map(drop)
}

fn on_engine(host: &Host, script: &str) -> Result<String> {
    host.sh(&format!(
        "set -e; export DOCKER_HOST=unix:///run/docker.sock; {script}"
    ))?
    .ok()
}

fn requests(hosts: &Hosts) -> Result<()> {
    let port = SocketAddr::from((hosts[0].address(), 8080));
    for _ in 0..60 {
        let reply = hosts.client().get(port, "/", Duration::from_secs(1))?;
        ensure!(reply.status == 200, "{}", reply.status);
    }
    Ok(())
}

fn check_fault(host: &Host, text: &str) -> Result<()> {
    let status = host.swarmr(&["status"])?.stdout;
    ensure!(
        status.contains(text) && !status.contains("is healthy"),
        "{status}"
    );
    let doctor = host.swarmr(&["network", "doctor"])?;
    ensure!(
        doctor.code == Some(1) && doctor.stdout.contains(text),
        "{doctor}"
    );
    Ok(())
}

fn wait_for_fault(host: &Host, text: &str) -> Result<()> {
    eventually("the fault is reported", WAIT_LIMIT, || {
        check_fault(host, text)
    })
}

fn wait_for_health(host: &Host) -> Result<()> {
    eventually("the cluster is healthy", 2 * WAIT_LIMIT, || {
        let status = host.swarmr(&["status"])?.stdout;
        ensure!(status.contains("is healthy"), "{status}");
        host.swarmr(&["network", "doctor"])?.ok().map(drop)
    })
}
