//! Tests how a cluster handles hosts with nearly full disks, wrong clocks or a slow network.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, Output, Setup, config_body, eventually};

use super::helpers::{RESPONSE_TIMEOUT, WAIT_LIMIT, check_converged, spread, text};

const MANAGERS: usize = 3;
/// Where a daemon's disk is mounted on its host.
const DISK: &str = "/var/lib/swarmr";
/// The free space that a manager requires.
const REQUIRED_MIB: u32 = 256;

/// Forms a cluster of managers with separate disks, and a worker whose clock is wrong.
fn form(hosts: &Hosts) -> Result<()> {
    let worker = hosts[MANAGERS].address();
    hosts.each(|host| {
        if host.address() == worker {
            return host.start_fake_daemon_with_clock_offset("-50m");
        }
        let mount = format!("mkdir -p {DISK} && mount -t tmpfs -o size=1g,mode=700 disk {DISK}");
        host.sh(&mount)?.ok()?;
        host.start_fake_daemon(&[])
    })?;
    let first = &hosts[0];
    run(first, &format!("init --advertise-addr {}", first.address()))?;
    for (index, host) in hosts.iter().enumerate().skip(1) {
        let role = if index < MANAGERS {
            "manager"
        } else {
            "worker"
        };
        let token = run(first, &format!("join-token -q {role}"))?;
        run(host, &format!("join --token {token} {}", first.address()))?;
    }
    eventually("the cluster is stable", WAIT_LIMIT, || {
        first.swarmr_api()?.ensure_stable(MANAGERS + 1, MANAGERS)
    })
}

/// Runs a command that must succeed and returns its output. Arguments are separated by single
/// spaces.
fn run(host: &Host, words: &str) -> Result<String> {
    let words: Vec<&str> = words.split(' ').collect();
    host.swarmr(&words).and_then(Output::ok)
}

fn wait_for_status_text(host: &Host, words: &str) -> Result<()> {
    eventually(
        &format!("the status contains {words:?}"),
        WAIT_LIMIT,
        || {
            let status = host.swarmr(&["status"])?.stdout;
            ensure!(status.contains(words), "{status}");
            Ok(())
        },
    )
}

fn resize_disk(host: &Host, mib: u32) -> Result<()> {
    let resize = format!("mount -o remount,size={mib}m {DISK}");
    host.sh(&resize)?.ok().map(drop)
}

/// Waits until compaction has restored the free space that a manager requires.
fn wait_for_required_space(host: &Host) -> Result<()> {
    eventually("the log is compacted", WAIT_LIMIT, || {
        let output = host.sh(&format!("df -k --output=avail {DISK} | tail -n 1"))?;
        let free_kib: u32 = output.ok()?.trim().parse()?;
        ensure!(free_kib >= REQUIRED_MIB * 1024, "{free_kib} KiB free");
        Ok(())
    })
}

fn leader(hosts: &Hosts) -> Result<&Host> {
    let leader = hosts[0].swarmr_api()?.leader()?;
    hosts
        .by_address(&leader.to_string())
        .context("the leader is not a test host")
}

/// Shrinks the leader's disk and waits until it has transferred leadership.
fn shrink_leader_disk(hosts: &Hosts) -> Result<&Host> {
    let low_disk = eventually("a leader is elected", WAIT_LIMIT, || leader(hosts))?;
    resize_disk(low_disk, 200)?;
    eventually(
        "a manager with more free disk space is the leader",
        WAIT_LIMIT,
        || {
            let leader_name = leader(hosts)?.name();
            ensure!(leader_name != low_disk.name(), "{leader_name} does");
            Ok(low_disk)
        },
    )
}

#[test]
fn disk_pressure_on_most_managers_blocks_only_deferrable_writes() {
    let setup = Setup::swarmr(4, env!("CARGO_BIN_EXE_swarmr"));
    let hosts = Hosts::new(&setup).unwrap();
    form(&hosts).unwrap();
    let node = &hosts[0];
    let worker = &hosts[MANAGERS];
    let api = node.swarmr_api().unwrap().within(RESPONSE_TIMEOUT);
    run(node, "service create -d --name web --replicas 4 web:1").unwrap();
    run(node, "service create -d --name old web:1").unwrap();

    shrink_leader_disk(&hosts).unwrap();
    api.create_config("two-can-write").unwrap();
    let low_disk = shrink_leader_disk(&hosts).unwrap();
    wait_for_status_text(node, "too many managers").unwrap();
    let path = "/configs/create";
    let body = config_body("refused");
    let refused = api.send("POST", path, "application/json", &body).unwrap();
    assert_eq!(refused.status, 503, "{}", refused.text());
    assert!(
        refused.text().contains("256 MiB required"),
        "{}",
        refused.text()
    );

    // Operations that free space still succeed, and tasks are still scheduled.
    run(node, "service rm old").unwrap();
    run(node, "config rm two-can-write").unwrap();
    let info = worker.swarmr_api().unwrap().get("/info").unwrap();
    let id = text(&info, "/Swarm/NodeID");
    run(node, &format!("node update --availability drain {id}")).unwrap();
    eventually("all tasks run on managers", WAIT_LIMIT, || {
        let on = spread(&check_converged(&api, "web", 4)?);
        ensure!(!on.contains_key(&id), "{on:?}");
        Ok(())
    })
    .unwrap();

    resize_disk(low_disk, 1024).unwrap();
    let again = || api.create_config("with-room-again");
    eventually("everything is written again", WAIT_LIMIT, again).unwrap();
    wait_for_status_text(node, "behind the leader's").unwrap();
}

#[test]
fn removed_configs_give_their_disk_space_back() {
    let hosts = Hosts::new(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    let host = &hosts[0];
    // The disk has only 14 MiB more than a manager requires.
    let mount = format!("mkdir -p {DISK} && mount -t tmpfs -o size=270m,mode=700 disk {DISK}");
    host.sh(&mount).unwrap().ok().unwrap();
    host.start_fake_daemon(&[]).unwrap();
    run(host, &format!("init --advertise-addr {}", host.address())).unwrap();
    let api = host.swarmr_api().unwrap().within(RESPONSE_TIMEOUT);
    let large = json!({"Name": "large", "Data": "AAAA".repeat(330_000)});
    for _ in 0..24 {
        api.post("/configs/create", &large).unwrap();
        api.delete("/configs/large").unwrap();
    }
    wait_for_required_space(host).unwrap();
    api.create_config("small").unwrap();

    // What was written since the last compaction stays for as long as there is room for it. This
    // leaves room for little more than the 4 MiB that the log preallocates.
    resize_disk(host, REQUIRED_MIB + 7).unwrap();
    wait_for_required_space(host).unwrap();
    api.create_config("another").unwrap();
}

#[test]
fn extended_distant_managers_lengthen_their_election_timeout_and_elect_after_a_restart() {
    let hosts = Hosts::new(&Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    let first = &hosts[0];
    let second = &hosts[1];
    let start = || {
        first.start_fake_daemon(&[]).unwrap();
        let flags = ["--min-election-timeout=5s"];
        second.start_fake_daemon(&flags).unwrap();
    };
    let one_way = Duration::from_millis(150);
    let delayed = hosts.each(|host| host.delay_packets(one_way, &[first, second]));
    delayed.unwrap();
    start();
    run(first, &format!("init --advertise-addr {}", first.address())).unwrap();
    let token = run(first, "join-token -q manager").unwrap();
    run(second, &format!("join --token {token} {}", first.address())).unwrap();
    for (host, range) in [(first, 0.9..=4.0), (second, 5.0..=5.0)] {
        eventually("the election timeout fits", WAIT_LIMIT, || {
            let metrics = host.swarmr_api()?.send("GET", "/metrics", "", b"")?.text();
            let mut lines = metrics.lines();
            let value =
                lines.find_map(|it| it.strip_prefix("swarmr_raft_election_timeout_seconds "));
            let seconds: f64 = value.context("no such metric")?.parse()?;
            ensure!(range.contains(&seconds), "{seconds}");
            host.swarmr_api()?.ensure_stable(2, 2)
        })
        .unwrap();
    }

    hosts.each(Host::kill_daemon).unwrap();
    start();
    let write = || second.swarmr_api()?.create_config("after-the-restart");
    eventually("a write is accepted", WAIT_LIMIT, write).unwrap();
}
