//! The administrator's rules in `DOCKER-USER` apply to published ports, and swarmr does not make a
//! host a router.

use std::net::{IpAddr, Ipv6Addr};

use anyhow::{Context as _, Result, ensure};

use super::addresses::Overlays;
use super::cluster::Cluster;
use super::container::Container;
use super::echo::{PORT, Server};
use super::matrix::{Destination, Matrix};
use super::ports::publish;
use super::{Check, Revert};

pub(super) const CHECKS: &[Check] = &[
    ("DOCKER-USER applies to published ports", user_chain),
    ("a host does not route for its neighbours", no_routing),
];

fn user_chain(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let client = cluster.hosts.client();
    let overlays = Overlays::create(cluster, "guarded")?;
    let options = format!("--network guarded-plain {}", publish("ingress", 8061, PORT));
    cluster.service_on(manager, "local", &options)?;
    let options = format!("--network guarded-plain {}", publish("ingress", 8062, PORT));
    cluster.service_on(cluster.worker(), "remote", &options)?;
    let local = Container::task(manager, "local")?.listen(PORT)?;
    let remote = Container::task(cluster.worker(), "remote")?.listen(PORT)?;
    let ports = [
        Destination::echo("a local task", manager.address(), 8061, &local),
        Destination::echo("a remote task", manager.address(), 8062, &remote),
    ];
    let expect_open = || {
        let mut matrix = Matrix::default();
        matrix.open("an allowed client", client, &ports);
        matrix.verify()
    };
    let expect_closed = || {
        let mut matrix = Matrix::default();
        matrix.closed("a blocked client", client, &ports);
        matrix.verify()
    };
    expect_open()?;

    // It matches traffic within the overlays too.
    let rule = "-m conntrack --ctstate NEW -j DROP";
    let iptables = |command: &str| manager.sh(&format!("iptables -w {command}"))?.ok();
    iptables(&format!("-I DOCKER-USER {rule}"))?;
    let remove_rule = Revert(|| iptables(&format!("-D DOCKER-USER {rule}")));
    expect_closed().context("after the rule was added")?;
    overlays.check_connectivity()?;

    Overlays::create(cluster, "later")?.check_connectivity()?;
    expect_closed().context("after new overlays were created")?;

    // Engine 20.10 moves its jumps in FORWARD whenever it creates a network.
    for round in 0..5 {
        let name = format!("racing-{round}");
        let churn =
            "for i in 1 2 3 4 5 6; do docker network create churn && docker network rm churn; done";
        std::thread::scope(|scope| {
            let churning = scope.spawn(|| manager.sh(churn)?.ok());
            cluster.overlay(&name, "")?;
            cluster.service_on(manager, &name, &format!("--network {name}"))?;
            churning.join().expect("the thread does not panic")
        })?;
        expect_closed().context("after the engine created networks at the same time")?;
    }

    // The order that engine 20.10 leaves for a moment.
    if iptables("-C FORWARD -j DOCKER-ISOLATION-STAGE-1").is_ok() {
        iptables("-I FORWARD -j DOCKER-ISOLATION-STAGE-1")?;
        let _remove_jump = Revert(|| iptables("-D FORWARD -j DOCKER-ISOLATION-STAGE-1"));
        expect_closed().context("with the engine's isolation rules first")?;
    }

    drop(remove_rule);
    expect_open()
}

fn no_routing(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    cluster.overlay("dual", "--ipv6")?;
    cluster.service_on(manager, "dual", "--network dual")?;
    Container::task(manager, "dual")?.lookup6("dual")?;
    for family in ["ipv4/ip_forward", "ipv6/conf/all/forwarding"] {
        let value = manager.sh(&format!("cat /proc/sys/net/{family}"))?.ok()?;
        ensure!(value == "1", "{family} is {value}");
    }

    // A container without a network acts as a machine on the manager's second interface.
    let machine = Container::run(manager, "machine", "--network none")?;
    let pid = &machine.inspected["State"]["Pid"];
    manager
        .sh(&format!(
            "set -e
             ip link add lan type veth peer name eth0 netns {pid}
             ip address add 192.0.2.1/24 dev lan
             ip address add 2001:db8::1/64 dev lan nodad
             ip link set lan up
             nsenter --net --target {pid} sh -ec '
                 sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0
                 ip address add 192.0.2.2/24 dev eth0
                 ip address add 2001:db8::2/64 dev eth0 nodad
                 ip link set eth0 up
                 ip route add default via 192.0.2.1
                 ip route add default via 2001:db8::1'"
        ))?
        .ok()?;
    let client = cluster.hosts.client();
    let server = Server::start(client, Ipv6Addr::UNSPECIFIED, PORT)?;
    let addresses: [IpAddr; 2] = [client.address().into(), client.address6().into()];
    let destinations = addresses.map(|it| Destination::echo("the client", it, PORT, &server));
    let mut matrix = Matrix::default();
    matrix.open("the manager", manager, &destinations);
    matrix.closed("its neighbour", &machine, &destinations);
    matrix.verify()
}
