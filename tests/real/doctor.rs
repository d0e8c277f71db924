//! External changes to a host's network are detected, reported and repaired.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;
use testhosts::{Host, Hosts, IMAGE_WEB_1, eventually};

use super::{WAIT_LIMIT, cluster, serve};

const OCCUPIED_PORT: u16 = 8099;
/// For this long after a bridge appears, a node restores its iptables rules without recording a
/// repair, because the engine displaces them while it writes its own.
const ENGINE_WRITES_RULES_FOR: Duration = Duration::from_secs(10);

/// Pairs of a network component and a script that damages it.
///
/// The changes to the ruleset come last, because they start a repair. Damage that is done during a
/// repair can be undone without being recorded.
const DAMAGE: [(&str, &str); 5] = [
    (
        "overlay",
        "device=$(ip -br link show type vxlan | head -1 | cut -d' ' -f1 | cut -d@ -f1) && \
         entry=$(bridge fdb show dev $device | grep -w dst | grep -v 00:00:00:00:00:00 | head -1) && \
         bridge fdb del ${entry%% *} dev $device dst $(echo \"$entry\" | sed 's/.*dst \\([0-9.]*\\).*/\\1/') self",
    ),
    ("tunnel", "ip link delete swr-tunnel"),
    ("firewall", "iptables -F DOCKER-USER"),
    ("rules", "nft flush map ip swarmr backends"),
    ("rules", "nft flush chain ip swarmr forward"),
];

#[test]
fn external_changes_are_detected_and_repaired() {
    let hosts = cluster(2).unwrap();
    check_repairs(&hosts).unwrap();
}

fn check_repairs(hosts: &Hosts) -> Result<()> {
    serve(hosts, 4)?;
    eventually("the network matches the desired state", WAIT_LIMIT, || {
        let reports = doctor(&hosts[0], true)?;
        ensure!(parts(&reports, "Remaining").is_empty(), "{reports}");
        Ok(())
    })?;
    sleep(ENGINE_WRITES_RULES_FOR);
    hosts.each(|host| {
        for (_, script) in DAMAGE {
            host.sh(script)?.ok()?;
        }
        Ok(())
    })?;
    let before = doctor(&hosts[0], true)?;
    println!("before: {before:#}");
    // Drift that was repaired in the meantime counts as found.
    let mut found = parts(&before, "Found");
    found.extend(parts(&before, "Mended"));
    for host in hosts.iter() {
        for (part, _) in DAMAGE {
            let expected = (host.name().to_owned(), part.to_owned());
            ensure!(
                found.contains(&expected),
                "{expected:?} is not in {found:?}"
            );
        }
    }

    let screen = hosts[1].swarmr(&["network", "doctor"])?.ok()?;
    println!("{screen}");
    let after = doctor(&hosts[0], true)?;
    ensure!(parts(&after, "Found").is_empty(), "{after:#}");
    for host in hosts.iter() {
        for _ in 0..8 {
            let address = SocketAddr::new(host.address().into(), 8080);
            let reply = hosts.client().get(address, "/", WAIT_LIMIT)?;
            ensure!(reply.status == 200, "{}: {}", host.name(), reply.status);
        }
    }
    check_occupied_port(&hosts[0])
}

/// A port that another process holds is reported, and published once it is free.
fn check_occupied_port(host: &Host) -> Result<()> {
    let listener =
        host.inside(|| Ok(TcpListener::bind((Ipv4Addr::UNSPECIFIED, OCCUPIED_PORT))?))?;
    let publish = format!("{OCCUPIED_PORT}:80");
    let create = [
        "service",
        "create",
        "--no-resolve-image",
        "-q",
        "--name",
        "late",
        "-p",
    ];
    host.swarmr(&[&create[..], &[&publish, IMAGE_WEB_1]].concat())?
        .ok()?;
    let found = doctor(host, true)?;
    let expected = (host.name().to_owned(), "port".to_owned());
    ensure!(parts(&found, "Found").contains(&expected), "{found:#}");
    drop(listener);
    eventually("the port is published", WAIT_LIMIT, || {
        let reports = doctor(host, false)?;
        ensure!(parts(&reports, "Remaining").is_empty(), "{reports:#}");
        Ok(())
    })?;
    let reply = host.get((host.address(), OCCUPIED_PORT), "/")?;
    ensure!(reply.status == 200, "{}", reply.status);
    Ok(())
}

/// Returns the doctor's report. Its exit code is ignored, because it fails if any drift remains.
fn doctor(host: &Host, dry_run: bool) -> Result<Value> {
    let mut words = vec!["network", "doctor", "--format", "json"];
    if dry_run {
        words.push("--dry-run");
    }
    let output = host.swarmr(&words)?;
    Ok(serde_json::from_str(&output.stdout)?)
}

/// Returns the pairs of host name and component that are listed under `heading`.
fn parts(reports: &Value, heading: &str) -> BTreeSet<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let reports = reports.as_array().into_iter().flatten();
    reports
        .flat_map(|report| {
            let listed = report[heading].as_array().into_iter().flatten();
            listed.map(move |drift| (text(&report["Hostname"]), text(&drift["Part"])))
        })
        .collect()
}
