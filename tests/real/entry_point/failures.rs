//! Floating IP addresses on hosts that lack something, and the provider's command.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use testhosts::{Host, Hosts, IMAGE_WEB_1, WEB_PORT, eventually};

use super::{
    READY_PORT, REQUEST_DEADLINE, create_service, ensure_removed, floating_ip, holders, hosts,
    install_keepalived, keepalived_processes, wait_for_holder, wait_for_ready_status,
    wait_for_status, write_script,
};
use crate::real::routes::swarmr;
use crate::real::{WAIT_LIMIT, form, form_with_one_manager};

const HEALTHY: &str = "The cluster is healthy";
const DROP_VRRP: &str = "iptables -I INPUT -p 112 -j DROP";

#[test]
fn extended_faults_of_keepalived_are_reported_or_repaired() -> Result<()> {
    let hosts = hosts(2)?;
    hosts.explain(check_faults(&hosts))
}

fn check_faults(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let worker = &hosts[1];
    let address = floating_ip(hosts);
    form_with_one_manager(hosts)?;
    create_service(manager, "")?;
    for (refused, why) in [
        (worker.address().to_string(), "is an address of node h2"),
        ("203.0.113.9".to_owned(), "is on no node's subnet"),
        (
            hosts.client().address().to_string(),
            "is in use by the machine",
        ),
    ] {
        let output = manager.swarmr(&["update", "--floating-ip", &refused])?;
        ensure!(
            output.stderr.contains(why) && output.ok().is_err(),
            "{refused}"
        );
    }

    let has_own = worker.sh("command -v keepalived")?.ok().is_ok();
    ensure!(!has_own, "this test needs a machine without keepalived");
    let unheld = manager.swarmr(&["update", "--floating-ip", &address.to_string()])?;
    let is_explained = unheld.stderr.contains("no node holds");
    ensure!(is_explained && !unheld.succeeded(), "{}", unheld.stderr);
    install_keepalived(manager)?;
    swarmr(manager, &format!("update --floating-ip {address}"))?;
    wait_for_status(manager, "node h2 cannot hold a floating IP address")?;
    let checked = worker.swarmr(&["check"])?.stdout;
    ensure!(checked.contains("apt-get install keepalived"), "{checked}");
    install_keepalived(worker)?;
    wait_for_status(manager, HEALTHY)?;

    // Neither process gets to remove the address.
    for signals in [&[Signal::SIGSTOP, Signal::SIGKILL][..], &[Signal::SIGSTOP]] {
        let holder = wait_for_holder(hosts, address)?;
        let killed = keepalived_processes(holder);
        ensure!(killed.len() == 2, "{} processes", killed.len());
        for signal in signals {
            killed.iter().for_each(|process| process.signal(*signal));
        }
        eventually("keepalived is restarted", WAIT_LIMIT, || {
            let running = keepalived_processes(holder);
            let is_new = running
                .iter()
                .all(|it| killed.iter().all(|old| old.pid != it.pid));
            ensure!(running.len() == 2 && is_new, "not yet");
            Ok(())
        })?;
        wait_for_holder(hosts, address)?;
    }

    hosts.each(|host| host.sh(DROP_VRRP)?.ok())?;
    wait_for_status(manager, "floating-ip-duplicate")?;
    let report = wait_for_status(manager, "the host's firewall blocks VRRP")?;
    let command = report
        .lines()
        .find_map(|it| it.split_once("allow it with "));
    let (_, command) = command.context("no command")?;
    hosts.each(|host| host.sh(command)?.ok())?;
    wait_for_holder(hosts, address)?;

    swarmr(manager, "node update --label-add io.swarmr.ingress=true h2")?;
    eventually("only h2 is a candidate", WAIT_LIMIT, || {
        ensure_removed(hosts, manager, address.into())
    })?;
    wait_for_holder(hosts, address)?;
    swarmr(worker, "leave")?;
    ensure_removed(hosts, worker, address.into())?;
    wait_for_holder(hosts, address)?;
    swarmr(manager, "uninstall --force")?;
    ensure_removed(hosts, manager, address.into())
}

#[test]
fn extended_a_host_outside_the_cluster_holds_no_floating_ip() -> Result<()> {
    let hosts = hosts(3)?;
    hosts.explain(check_former_nodes(&hosts))
}

fn check_former_nodes(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let removed = &hosts[1];
    let emptied = &hosts[2];
    let address = floating_ip(hosts);
    hosts.each(install_keepalived)?;
    form_with_one_manager(hosts)?;
    swarmr(manager, &format!("update --floating-ip {address}"))?;
    for host in [removed, emptied] {
        eventually("keepalived runs", WAIT_LIMIT, || {
            ensure!(!keepalived_processes(host).is_empty(), "not yet");
            Ok(())
        })?;
    }

    swarmr(manager, "node rm --force h2")?;
    eventually("the removed node withdraws", WAIT_LIMIT, || {
        ensure_removed(hosts, removed, address.into())
    })?;

    emptied.stop_daemon()?;
    fs::remove_file(emptied.path("/var/lib/swarmr/node/settings.json")?)?;
    emptied.start_daemon(&[])?;
    eventually("the emptied node withdraws", WAIT_LIMIT, || {
        ensure_removed(hosts, emptied, address.into())
    })
}

#[test]
fn extended_a_node_that_is_removed_while_its_daemon_is_stopped_takes_no_address() -> Result<()> {
    let hosts = hosts(2)?;
    hosts.explain(check_stopped_former_node(&hosts))
}

fn check_stopped_former_node(hosts: &Hosts) -> Result<()> {
    let (manager, removed) = (&hosts[0], &hosts[1]);
    let address = floating_ip(hosts);
    hosts.each(install_keepalived)?;
    form_with_one_manager(hosts)?;
    create_service(manager, "--constraint node.hostname==h1")?;
    swarmr(manager, &format!("update --floating-ip {address}"))?;
    wait_for_status(manager, HEALTHY)?;

    removed.stop_daemon()?;
    let only_manager_holds = || {
        let holders = holders(hosts, address.into())?;
        let names = Vec::from_iter(holders.iter().map(|it| it.name()));
        ensure!(names == [manager.name()], "{names:?}");
        Ok(())
    };
    eventually("the manager holds", WAIT_LIMIT, only_manager_holds)?;
    swarmr(manager, "node rm --force h2")?;
    // Without advertisements, its keepalived would take over within a second.
    sleep(Duration::from_secs(6));
    ensure!(!keepalived_processes(removed).is_empty(), "it has ended");
    only_manager_holds()
}

#[test]
fn extended_tasks_behind_a_dropping_firewall_get_no_connections() -> Result<()> {
    let hosts = hosts(2)?;
    hosts.explain(check_dropping_firewall(&hosts))
}

fn check_dropping_firewall(hosts: &Hosts) -> Result<()> {
    let (manager, worker) = (&hosts[0], &hosts[1]);
    form_with_one_manager(hosts)?;
    create_service(manager, "--mode global")?;
    let chain = "chain inet own forward { type filter hook forward priority 0; policy drop; }";
    worker
        .sh(&format!("nft add table inet own && nft 'add {chain}'"))?
        .ok()?;
    eventually("the manager avoids the worker", 2 * WAIT_LIMIT, || {
        (0..16).try_for_each(|_| ensure_served(hosts, (manager.address(), WEB_PORT)))
    })
}

#[test]
fn extended_floating_ips_of_both_families_are_in_the_certificates() -> Result<()> {
    let hosts = hosts(1)?;
    hosts.explain(check_certificates(&hosts))
}

fn check_certificates(hosts: &Hosts) -> Result<()> {
    let node = &hosts[0];
    install_keepalived(node)?;
    let address = floating_ip(hosts);
    let address6 = Ipv6Addr::from_bits(node.address6().to_bits() | 0x1000);
    let addresses = format!("--floating-ip {address} --floating-ip {address6}");
    let ports = format!("--api-port 2376 --kubernetes-port 6443 --ready-port {READY_PORT}");
    swarmr(
        node,
        &format!(
            "init --advertise-addr {} {ports} {addresses}",
            node.address()
        ),
    )?;
    create_service(node, "")?;
    wait_for_holder(hosts, address)?;
    wait_for_holder(hosts, address6)?;
    for port in [2376, 6443] {
        let script = format!(
            "timeout 10 openssl s_client -connect {address}:{port} </dev/null | \
             openssl x509 -noout -checkip {address}"
        );
        let checked = hosts.client().sh(&script)?.ok()?;
        ensure!(checked.contains("does match"), "port {port}: {checked}");
    }

    // The node has lost its own address, and must not take the floating one instead.
    node.sh(&format!("ip address del {}/24 dev eth0", node.address()))?
        .ok()?;
    node.stop_daemon()?;
    node.start_daemon(&[])?;
    let advertised = swarmr(node, "node inspect self")?;
    ensure!(!advertised.contains(&address.to_string()), "{advertised}");
    Ok(())
}

#[test]
fn extended_a_taken_route_port_makes_a_node_unready() -> Result<()> {
    let hosts = hosts(1)?;
    let node = &hosts[0];
    form_with_one_manager(&hosts)?;
    swarmr(node, &format!("update --ready-port {READY_PORT}"))?;
    let taken = node.inside(|| Ok(std::net::TcpListener::bind("0.0.0.0:80")?))?;
    create_service(node, "--detach")?;
    hosts.explain(wait_for_ready_status(&hosts, node, 503))?;
    drop(taken);
    hosts.explain(wait_for_ready_status(&hosts, node, 200))
}

#[test]
fn extended_partial_faults_leave_one_holder_and_a_ready_node() -> Result<()> {
    let hosts = hosts(3)?;
    hosts.explain(check_partial_faults(&hosts))
}

fn check_partial_faults(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let address = floating_ip(hosts);
    hosts.each(install_keepalived)?;
    form_with_one_manager(hosts)?;
    create_service(manager, "--replicas 3")?;
    let settings = format!("update --ready-port {READY_PORT} --floating-ip {address}");
    swarmr(manager, &settings)?;
    wait_for_status(manager, HEALTHY)?;

    let holder = wait_for_holder(hosts, address)?;
    holder.sh("ip route del default")?.ok()?;
    eventually("a node with a default route takes over", WAIT_LIMIT, || {
        let successor = wait_for_holder(hosts, address)?;
        ensure!(successor.name() != holder.name(), "it kept the address");
        Ok(())
    })?;
    let restore = format!("ip route add default via {}", holder.gateway());
    holder.sh(&restore)?.ok()?;

    let worker = &hosts[1];
    let cut = |verb: &str| change_cut(verb, manager, worker);
    cut("-I")?;
    wait_for_ready_status(hosts, worker, 503)?;
    wait_for_ready_status(hosts, &hosts[2], 200)?;
    cut("-D")?;
    wait_for_ready_status(hosts, worker, 200)?;
    wait_for_status(manager, HEALTHY)?;

    let holder = wait_for_holder(hosts, address)?;
    let others = Vec::from_iter(hosts.iter().filter(|it| it.name() != holder.name()));
    for (host, peer) in [(holder, others[0]), (others[0], holder)] {
        let rule = format!("iptables -I INPUT -s {} -p 112 -j DROP", peer.address());
        host.sh(&rule)?.ok()?;
    }
    eventually("the third node takes over", WAIT_LIMIT, || {
        let holders = holders(hosts, address.into())?;
        let names = Vec::from_iter(holders.iter().map(|it| it.name()));
        ensure!(names == [others[1].name()], "{names:?}");
        Ok(())
    })?;

    // Its data plane restores the rules, so it is no worse than the other nodes.
    hosts.each(|host| host.kill_daemon())?;
    for flush in ["nft flush ruleset", "iptables -F; iptables -P FORWARD DROP"] {
        worker.sh(flush)?.ok()?;
        eventually("the published port is served again", WAIT_LIMIT, || {
            let target = (worker.address(), WEB_PORT);
            (0..8).try_for_each(|_| ensure_served(hosts, target))
        })?;
    }
    for host in hosts.iter() {
        wait_for_ready_status(hosts, host, 200)?;
    }
    for process in hosts[2].processes_named(&["swarmr", "dataplane"]) {
        process.signal(Signal::SIGKILL);
    }
    wait_for_ready_status(hosts, &hosts[2], 503)?;
    manager.start_daemon(&[])?;
    wait_for_ready_status(hosts, worker, 503)?;
    wait_for_ready_status(hosts, manager, 200)
}

/// Inserts (`-I`) or deletes (`-D`) the rules that drop IP packets between two hosts. ARP passes them.
fn change_cut(verb: &str, one: &Host, other: &Host) -> Result<()> {
    for (host, peer) in [(one, other), (other, one)] {
        let rule = format!("iptables {verb} INPUT -s {} -j DROP", peer.address());
        host.sh(&rule)?.ok()?;
    }
    Ok(())
}

fn ensure_served(hosts: &Hosts, target: (Ipv4Addr, u16)) -> Result<()> {
    let status = hosts.client().get(target, "/", REQUEST_DEADLINE)?.status;
    ensure!(status == 200, "status {status}");
    Ok(())
}

#[test]
fn extended_of_two_nodes_that_lose_each_other_only_the_serving_one_holds() -> Result<()> {
    let hosts = hosts(2)?;
    hosts.explain(check_cut(&hosts))
}

fn check_cut(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let worker = &hosts[1];
    let address = floating_ip(hosts);
    hosts.each(install_keepalived)?;
    form_with_one_manager(hosts)?;
    swarmr(manager, &format!("update --floating-ip {address}"))?;
    let cut = |verb: &str| change_cut(verb, manager, worker);
    for (serving, stranded) in [(manager, worker), (worker, manager)] {
        let constraint = format!("--constraint node.hostname=={}", serving.name());
        create_service(manager, &constraint)?;
        wait_for_status(manager, HEALTHY)?;
        cut("-I")?;
        eventually("the node without tasks withdraws", WAIT_LIMIT, || {
            ensure_removed(hosts, stranded, address.into())
        })?;
        let holder = wait_for_holder(hosts, address)?;
        ensure!(holder.name() == serving.name(), "{} holds", holder.name());
        cut("-D")?;
        eventually("it is a candidate again", WAIT_LIMIT, || {
            ensure!(!keepalived_processes(stranded).is_empty(), "not yet");
            Ok(())
        })?;
        wait_for_status(manager, HEALTHY)?;
        swarmr(manager, "service rm web")?;
    }
    Ok(())
}

#[test]
fn extended_a_cut_off_node_with_a_task_leaves_the_address_to_the_majority() -> Result<()> {
    let hosts = hosts(3)?;
    hosts.explain(check_minority(&hosts))
}

fn check_minority(hosts: &Hosts) -> Result<()> {
    const SINGLE_PORT: u16 = WEB_PORT + 1;
    let address = floating_ip(hosts);
    hosts.each(install_keepalived)?;
    // All are managers, so that any two keep the quorum.
    form(hosts)?;
    // With a task of its own, a node withdraws only because another answers ARP.
    create_service(&hosts[0], "--mode global")?;
    swarmr(&hosts[0], &format!("update --floating-ip {address}"))?;
    wait_for_status(&hosts[0], HEALTHY)?;
    let first = wait_for_holder(hosts, address)?;
    let serving = hosts
        .iter()
        .find(|it| it.name() != first.name())
        .context("one host")?;
    let create = format!(
        "service create --quiet --no-resolve-image --name single --publish {SINGLE_PORT}:80 \
         --constraint node.hostname=={} {IMAGE_WEB_1}",
        serving.name()
    );
    swarmr(serving, &create)?;
    wait_for_status(serving, HEALTHY)?;

    for cuts_holder in [true, false] {
        let holder = wait_for_holder(hosts, address)?;
        let cut_off = hosts
            .iter()
            .filter(|it| it.name() != serving.name())
            .find(|it| (it.name() == holder.name()) == cuts_holder)
            .context("the address has moved to the node of the single task")?;
        let cut = |verb: &str| {
            let mut majority = hosts.iter().filter(|it| it.name() != cut_off.name());
            majority.try_for_each(|peer| change_cut(verb, cut_off, peer))
        };
        cut("-I")?;
        eventually("only the majority holds and serves", WAIT_LIMIT, || {
            // A node that has yet to claim the address lacks it too, but still runs keepalived.
            ensure_removed(hosts, cut_off, address.into())?;
            let holders = holders(hosts, address.into())?;
            let names = Vec::from_iter(holders.iter().map(|it| it.name()));
            ensure!(names.len() == 1 && names != [cut_off.name()], "{names:?}");
            (0..8).try_for_each(|_| ensure_served(hosts, (address, SINGLE_PORT)))
        })?;
        cut("-D")?;
        eventually("it is a candidate again", WAIT_LIMIT, || {
            ensure!(!keepalived_processes(cut_off).is_empty(), "not yet");
            Ok(())
        })?;
        wait_for_status(serving, HEALTHY)?;
        wait_for_holder(hosts, address)?;
    }
    Ok(())
}

#[test]
fn extended_the_command_leaves_the_provider_at_the_holder() -> Result<()> {
    let hosts = hosts(2)?;
    hosts.explain(check_command(&hosts))
}

fn check_command(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let address = floating_ip(hosts);
    hosts.each(install_keepalived)?;
    form_with_one_manager(hosts)?;
    create_service(manager, "")?;
    // All hosts see this folder, which stands in for the provider.
    let command = manager.folder().join("move");
    let routed = manager.folder().join("move.routed");
    let body = r#"[ "$TOKEN" = right-token ] || { echo "$TOKEN is refused" >&2; exit 1; }
echo "$1 $(hostname)" >"$0.routed""#;
    write_script(&command, body)?;
    let store = |verb: &str, token: &str| {
        manager
            .sh(&format!(
                "echo TOKEN={token} | swarmr secret {verb} provider -"
            ))?
            .ok()
    };
    store("create", "wrong-token")?;
    let options = format!(
        "--floating-ip-command {} --floating-ip-secret provider",
        command.display()
    );
    swarmr(
        manager,
        &format!("update --floating-ip {address} {options}"),
    )?;
    wait_for_status(manager, "$TOKEN is refused")?;
    ensure!(
        swarmr(manager, "secret rm provider").is_err(),
        "the secret was removed"
    );

    let wait_until_routed_to = |host: &Host| {
        eventually("the provider routes to the holder", WAIT_LIMIT, || {
            let routed = fs::read_to_string(&routed)?;
            ensure!(routed == format!("{address} {}\n", host.name()), "{routed}");
            Ok(())
        })
    };
    store("update", "right-token")?;
    wait_until_routed_to(wait_for_holder(hosts, address)?)?;
    wait_for_status(manager, HEALTHY)?;

    // Each node takes the address in turn while the other keeps it. The higher address wins afterwards.
    for _ in 0..2 {
        let holder = wait_for_holder(hosts, address)?;
        let other = hosts
            .iter()
            .find(|it| it.name() != holder.name())
            .context("one host")?;
        hosts.each(|host| host.sh(DROP_VRRP)?.ok())?;
        wait_until_routed_to(other)?;
        ensure!(holders(hosts, address.into())?.len() == 2, "one gave up");
        hosts.each(|host| host.sh("iptables -D INPUT -p 112 -j DROP")?.ok())?;
        wait_until_routed_to(wait_for_holder(hosts, address)?)?;
    }
    Ok(())
}

#[test]
fn extended_a_holder_whose_command_fails_gives_the_address_back() -> Result<()> {
    let hosts = hosts(2)?;
    hosts.explain(check_failing_command(&hosts))
}

fn check_failing_command(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let address = floating_ip(hosts);
    hosts.each(install_keepalived)?;
    form_with_one_manager(hosts)?;
    create_service(manager, "--mode global")?;
    let command = manager.folder().join("move");
    write_script(&command, r#"[ ! -e "$0.fails-on-$(hostname)" ]"#)?;
    let option = format!("--floating-ip-command {}", command.display());
    swarmr(manager, &format!("update --floating-ip {address} {option}"))?;
    wait_for_status(manager, HEALTHY)?;

    let first = wait_for_holder(hosts, address)?;
    let other = hosts.iter().find(|it| it.name() != first.name());
    let other = other.context("one host")?;
    let marker = format!("fails-on-{}", other.name());
    fs::write(command.with_extension(marker), "")?;
    let wait_until_held_by = |host: &Host| {
        eventually(&format!("{} holds", host.name()), WAIT_LIMIT, || {
            let holder = wait_for_holder(hosts, address)?;
            ensure!(holder.name() == host.name(), "{} holds", holder.name());
            Ok(())
        })
    };
    first.sh("ip route del default")?.ok()?;
    wait_until_held_by(other)?;
    let restore = format!("ip route add default via {}", first.gateway());
    first.sh(&restore)?.ok()?;
    wait_until_held_by(first)
}
