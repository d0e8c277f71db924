//! Requests to a floating IP address while its holder stops, restarts or is cut off.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use socket2::{SockRef, TcpKeepalive};
use testhosts::{Host, Hosts, eventually};

use super::losses::nodes_ready;
use crate::real::entry_point::{
    READY_PORT, create_service, floating_ip, holders, hosts, install_keepalived, ready_status,
    wait_for_holder, wait_for_ready_status, write_script,
};
use crate::real::routes::swarmr;
use crate::real::{WAIT_LIMIT, form, tolerate_daemon_restarts};

const PERIOD: Duration = Duration::from_millis(20);
const REQUESTS_MAX: usize = 6_000;
/// Shorter than the first retransmission, which would hide an outage of a second.
const CONNECT_DEADLINE: Duration = Duration::from_millis(900);
const RESPONSE_DEADLINE: Duration = Duration::from_secs(5);
const FAILOVER_LIMIT: Duration = Duration::from_secs(3);
/// How long requests continue after an event.
const OBSERVATION: Duration = Duration::from_secs(6);

#[derive(Debug)]
struct Failure {
    sent_at: Instant,
    /// Whether the connection was reset, as happens to one that is open when the address moves.
    was_reset: bool,
    error: String,
}

fn request(address: Ipv4Addr) -> Result<(), Failure> {
    let sent_at = Instant::now();
    let exchange = || -> io::Result<()> {
        let target = SocketAddr::from((address, 80));
        let mut stream = TcpStream::connect_timeout(&target, CONNECT_DEADLINE)?;
        // A client that only waits for its response sends nothing that the new holder could reset.
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(1));
        SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
        stream.set_read_timeout(Some(RESPONSE_DEADLINE))?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let status = response.lines().next().unwrap_or_default();
        if status.starts_with("HTTP/1.1 200") {
            Ok(())
        } else {
            Err(io::Error::other(status.to_owned()))
        }
    };
    exchange().map_err(|error| Failure {
        sent_at,
        was_reset: error.kind() == io::ErrorKind::ConnectionReset,
        error: error.to_string(),
    })
}

/// Returns the requests that fail during `event` and for a while after it. Each has its own thread,
/// so that one that hangs delays no other.
fn failures_during(hosts: &Hosts, event: impl FnOnce() -> Result<()>) -> Result<Vec<Failure>> {
    let address = floating_ip(hosts);
    let is_done = AtomicBool::new(false);
    let send = || {
        let mut requests = Vec::new();
        while !is_done.load(Ordering::Relaxed) {
            ensure!(requests.len() < REQUESTS_MAX, "the event takes too long");
            requests.push(thread::spawn(move || request(address)));
            thread::sleep(PERIOD);
        }
        let results = requests.into_iter().map(|it| it.join().expect("a request"));
        Ok(results.filter_map(Result::err).collect())
    };
    thread::scope(|scope| {
        let client = scope.spawn(|| hosts.client().inside(send));
        let happened = event().map(|()| thread::sleep(OBSERVATION));
        is_done.store(true, Ordering::Relaxed);
        let failures = client
            .join()
            .map_err(|_| anyhow!("the client has panicked"))?;
        happened.and(failures)
    })
}

/// Checks that an event neither moves the address nor fails a request.
fn check_undisturbed(hosts: &Hosts, what: &str, event: impl FnOnce() -> Result<()>) -> Result<()> {
    let before = wait_for_holder(hosts, floating_ip(hosts))?;
    let failures = failures_during(hosts, event)?;
    ensure!(failures.is_empty(), "{what}: {failures:?}");
    let after = only_holder(hosts)?;
    ensure!(after.name() == before.name(), "{what} moved the address");
    Ok(())
}

/// Checks that every request succeeds that is sent at least `FAILOVER_LIMIT` after `event` begins.
fn check_failover(hosts: &Hosts, what: &str, event: impl FnOnce() -> Result<()>) -> Result<()> {
    let start = Instant::now();
    let failures = failures_during(hosts, event)?;
    let last = failures.iter().max_by_key(|it| it.sent_at);
    let outage = last.map(|it| it.sent_at - start).unwrap_or_default();
    println!(
        "{what}: {} requests failed, the last after {outage:.2?}",
        failures.len()
    );
    let error = last.map(|it| &it.error);
    ensure!(
        outage < FAILOVER_LIMIT,
        "{what}: {error:?} after {outage:?}"
    );
    Ok(())
}

fn only_holder(hosts: &Hosts) -> Result<&Host> {
    let holders = holders(hosts, floating_ip(hosts).into())?;
    ensure!(holders.len() == 1, "{} holders", holders.len());
    Ok(holders[0])
}

fn others<'a>(hosts: &'a Hosts, host: &Host) -> Vec<&'a Host> {
    hosts.iter().filter(|it| it.name() != host.name()).collect()
}

/// Returns three managers that serve `web` at the floating address.
fn serving_cluster(options: &str) -> Result<Hosts> {
    let hosts = hosts(3)?;
    hosts.each(install_keepalived)?;
    form(&hosts)?;
    create_service(&hosts[0], options)?;
    let address = floating_ip(&hosts);
    swarmr(
        &hosts[0],
        &format!("update --ready-port {READY_PORT} --floating-ip {address}"),
    )?;
    hosts.explain(settle(&hosts).map(drop))?;
    Ok(hosts)
}

/// Waits until all nodes are ready, and returns the holder.
fn settle(hosts: &Hosts) -> Result<&Host> {
    for host in hosts.iter() {
        nodes_ready(host, 3)?;
        wait_for_ready_status(hosts, host, 200)?;
    }
    wait_for_holder(hosts, floating_ip(hosts))
}

fn ensure_stays_ready(hosts: &Hosts, host: &Host) -> Result<()> {
    let start = Instant::now();
    while start.elapsed() < FAILOVER_LIMIT {
        ensure!(
            ready_status(hosts, host)? == 200,
            "{} is not ready",
            host.name()
        );
        thread::sleep(PERIOD);
    }
    Ok(())
}

fn boot(host: &Host) -> Result<()> {
    host.power_on()?;
    host.start_engine()?;
    host.start_daemon(&[])
}

#[test]
fn extended_planned_events_fail_no_new_request() -> Result<()> {
    let hosts = serving_cluster("--replicas 3")?;
    hosts.explain(check_planned_events(&hosts))
}

fn check_planned_events(hosts: &Hosts) -> Result<()> {
    tolerate_daemon_restarts(&hosts[0])?;
    let holder = only_holder(hosts)?;
    let stays_ready = || ensure_stays_ready(hosts, holder);
    check_undisturbed(hosts, "a daemon restart", || {
        holder.kill_daemon()?;
        stays_ready()?;
        holder.start_daemon(&[])?;
        stays_ready()
    })?;

    let copy = holder.folder().join("swarmr");
    fs::copy(env!("CARGO_BIN_EXE_swarmr"), &copy)?;
    check_undisturbed(hosts, "an upgrade", || {
        hosts.iter().try_for_each(|host| {
            host.replace_program(&copy)?;
            host.stop_daemon()?;
            host.start_daemon(&[])?;
            stays_ready()
        })
    })?;

    let others = others(hosts, holder);
    check_undisturbed(hosts, "a lost quorum", || {
        others.iter().try_for_each(|host| host.stop_daemon())?;
        stays_ready()?;
        others.iter().try_for_each(|host| host.start_daemon(&[]))
    })?;
    settle(hosts)?;

    let systemctl = holder.folder().join("bin/systemctl");
    write_script(&systemctl, "echo 1234")?;
    let failures = failures_during(hosts, || {
        thread::scope(|scope| {
            let withdrawn = scope.spawn(|| wait_for_ready_status(hosts, holder, 503));
            holder.stop_daemon()?;
            withdrawn
                .join()
                .map_err(|_| anyhow!("the check has panicked"))?
        })?;
        holder.power_off()
    })?;
    println!("a shutdown: {failures:?}");
    // The one connection that may be open at the moment of the move is not a new request.
    let is_expected = failures.len() <= 1 && failures.iter().all(|it| it.was_reset);
    ensure!(is_expected, "a shutdown: {failures:?}");
    fs::remove_file(systemctl)?;
    check_undisturbed(hosts, "the return of the holder", || {
        boot(holder)?;
        settle(hosts).map(drop)
    })
}

#[test]
fn extended_requests_succeed_within_three_seconds_of_a_loss() -> Result<()> {
    let hosts = serving_cluster("--replicas 3")?;
    hosts.explain(check_losses(&hosts))
}

fn check_losses(hosts: &Hosts) -> Result<()> {
    let holder = only_holder(hosts)?;
    check_failover(hosts, "a power cut", || holder.power_off())?;
    check_undisturbed(hosts, "the return of the holder", || {
        boot(holder)?;
        settle(hosts).map(drop)
    })?;

    let holder = only_holder(hosts)?;
    check_failover(hosts, "a lost link", || holder.link_down())?;
    holder.link_up()?;
    settle(hosts)?;

    hosts.iter().try_for_each(Host::link_down)?;
    thread::sleep(OBSERVATION);
    hosts.iter().try_for_each(Host::link_up)?;
    settle(hosts)?;
    check_undisturbed(hosts, "the time after an outage of the switch", || Ok(()))
}

#[test]
fn extended_a_holder_without_backends_and_managers_gives_up_the_address() -> Result<()> {
    let hosts = serving_cluster("--replicas 2")?;
    hosts.explain(check_partition(&hosts))
}

fn check_partition(hosts: &Hosts) -> Result<()> {
    let holder = only_holder(hosts)?;
    swarmr(holder, &format!("node drain --wait {}", holder.name()))?;
    let other = *others(hosts, holder).first().context("no other host")?;
    // To gossip, this looks like the partition below.
    tolerate_daemon_restarts(holder)?;
    check_undisturbed(hosts, "stopped daemons", || {
        let others = others(hosts, holder);
        others.iter().try_for_each(|host| host.stop_daemon())?;
        ensure_stays_ready(hosts, holder)?;
        others.iter().try_for_each(|host| host.start_daemon(&[]))
    })?;
    settle(hosts)?;
    // VRRP, pings and the client still reach it.
    let rules = |verb: &str| {
        let script = format!(
            "iptables {verb} INPUT -i eth0 -p udp -j DROP; iptables {verb} OUTPUT -o eth0 -p udp -j DROP"
        );
        holder.sh(&script)?.ok().map(drop)
    };
    check_failover(hosts, "a partition of UDP", || rules("-I"))?;
    ensure!(ready_status(hosts, holder)? == 503, "it is ready");
    ensure!(
        ready_status(hosts, other)? == 200,
        "another node is not ready"
    );
    ensure!(
        only_holder(hosts)?.name() != holder.name(),
        "it kept the address"
    );
    check_undisturbed(hosts, "the end of the partition", || {
        rules("-D")?;
        settle(hosts).map(drop)
    })
}

#[test]
fn extended_a_holder_that_cannot_serve_gives_up_the_address() -> Result<()> {
    let hosts = serving_cluster("--replicas 1")?;
    hosts.explain(check_broken_holders(&hosts))
}

fn check_broken_holders(hosts: &Hosts) -> Result<()> {
    let holder = only_holder(hosts)?;
    swarmr(holder, &format!("node drain --wait {}", holder.name()))?;
    let block = |verb: &str| {
        let rule = format!("iptables {verb} INPUT -i eth0 -p udp --dport 2378 -j DROP");
        holder.sh(&rule)?.ok().map(drop)
    };
    block("-I")?;
    wait_for_ready_status(hosts, holder, 503)?;
    let successor = wait_for_holder(hosts, floating_ip(hosts))?;
    ensure!(successor.name() != holder.name(), "it kept the address");
    ensure_stays_ready(hosts, successor)?;
    block("-D")?;
    swarmr(
        holder,
        &format!("node update --availability active {}", holder.name()),
    )?;

    let holder = settle(hosts)?;
    let other = *others(hosts, holder).first().context("no other host")?;
    swarmr(other, &format!("node drain --wait {}", holder.name()))?;
    holder.kill_daemon()?;
    swarmr(other, "service update --force web")?;
    eventually("the outdated node withdraws", WAIT_LIMIT, || {
        // A balancer sends requests for as long as the node is ready.
        drop(hosts.client().inside(|| Ok(request(holder.address()))));
        ensure!(ready_status(hosts, holder)? == 503, "it is ready");
        Ok(())
    })?;
    let successor = wait_for_holder(hosts, floating_ip(hosts))?;
    ensure!(successor.name() != holder.name(), "it kept the address");
    holder.start_daemon(&[])?;
    settle(hosts).map(drop)
}
