//! The resolver during a handover between generations. Each test runs in a network
//! namespace of its own, and needs root.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sched::{CloneFlags, unshare};
use tokio::time::timeout;

use super::client::send_one;
use super::message::{GENERATION, PlaneRequest};
use super::server::socket_in;
use super::tests::{WAIT, WAIT_LIMIT, names, remote, resolve_at, start, wait_until_listening};
use crate::dns::{DNS_PORT, LISTEN_PORT, Table};

const GATEWAY: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);
const WEB: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
/// A generation whose resolver binds port 53.
const OLD_GENERATION: u32 = 4;

/// Moves the test's thread, and the threads that it starts, into a new namespace.
fn isolate() {
    unshare(CloneFlags::CLONE_NEWNET)
        .expect("a network namespace can be created; run the tests as root");
    let up = Command::new("ip")
        .args(["link", "set", "lo", "up"])
        .status();
    assert!(up.unwrap().success());
}

/// Counts the IPv4 UDP sockets in the test's namespace.
fn udp_sockets() -> usize {
    let table = std::fs::read_to_string("/proc/thread-self/net/udp").unwrap();
    table.lines().skip(1).count()
}

async fn send_dns_table(folder: &Path, generation: u32, table: &Table) {
    wait_until_listening(generation, folder).await;
    let upstreams = Vec::new();
    let table = table.clone();
    send_one(
        &socket_in(folder, generation),
        &PlaneRequest::Name { upstreams, table },
    )
    .await;
}

#[tokio::test]
async fn predecessor_is_retired_only_after_ports_and_dns_are_sent() {
    isolate();
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let table = names(GATEWAY, WEB);
    let (predecessor, _stop) = start(OLD_GENERATION, folder);
    send_dns_table(folder, OLD_GENERATION, &table).await;
    let (_successor, _stop) = start(GENERATION, folder);
    wait_until_listening(GENERATION, folder).await;

    let mut daemon = remote(folder);
    daemon.name(&table).await.unwrap();
    daemon.hold(&BTreeMap::new()).await.unwrap();
    assert!(socket_in(folder, OLD_GENERATION).exists());
    assert_eq!(resolve_at(GATEWAY, LISTEN_PORT).await, WEB);

    daemon.name(&table).await.unwrap();
    timeout(WAIT_LIMIT, predecessor).await.unwrap().unwrap();
    // A child that another test has just forked holds copies of all sockets until it executes its
    // program. The kernel would deliver some queries to the predecessor's copy.
    WAIT.until("only the successor has a socket", || udp_sockets() == 1)
        .await;
    assert_eq!(resolve_at(GATEWAY, LISTEN_PORT).await, WEB);
    UdpSocket::bind((Ipv4Addr::UNSPECIFIED, DNS_PORT)).unwrap();
}

#[tokio::test]
async fn interception_rules_are_kept_only_for_a_successor_that_uses_them() {
    isolate();
    let address = Ipv4Addr::new(10, 0, 1, 11);
    let script = format!("ip link set lo up; ip addr add {address} dev lo; echo; exec cat");
    let mut container = Command::new("unshare")
        .args(["--net", "sh", "-c", &script])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    container
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0])
        .unwrap();
    let pid = container.id();
    let has_rules = || {
        let list = format!("--target {pid} --net nft list tables");
        let output = Command::new("nsenter").args(list.split(' ')).output();
        !output.unwrap().stdout.is_empty()
    };
    let mut plain = names(GATEWAY, WEB);
    plain.networks[0].subnet = "10.0.1.0/24".parse().unwrap();
    let mut intercepting = plain.clone();
    intercepting.clients.entry(address).or_default().intercept = Some(pid.into());

    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (mut process, _stop) = start(GENERATION, folder);
    send_dns_table(folder, GENERATION, &intercepting).await;
    for (step, table, is_kept) in [(1, &intercepting, true), (2, &plain, false)] {
        let generation = GENERATION + step;
        let (successor, _stop) = start(generation, folder);
        send_dns_table(folder, generation, table).await;
        send_one(&socket_in(folder, generation - 1), &PlaneRequest::Retire).await;
        timeout(WAIT_LIMIT, process).await.unwrap().unwrap();
        assert_eq!(has_rules(), is_kept);
        process = successor;
    }
    container.wait().unwrap();
}
