//! Certificates by DNS-01: lego updates a zone of Knot, and Pebble validates it.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, eventually, unpack_package};

use super::acme::start_pebble;
use super::{create_web, swarmr, wait_until_all_nodes_serve};
use crate::real::{WAIT_LIMIT, cluster};

/// The zone has no address for this name, so Pebble cannot reach it.
const ZONE: &str = "acme.test";
const RIGHT_KEY: &str = "cmlnaHQgcmlnaHQgcmlnaHQgcmlnaHQgcmlnaHQgISE=";
const WRONG_KEY: &str = "d3Jvbmcgd3Jvbmcgd3Jvbmcgd3Jvbmcgd3JvbmcgISE=";
const KNOT_LIBRARIES: [&str; 6] = [
    "libknot13",
    "libdnssec9",
    "libzscanner4",
    "liblmdb0",
    "liburcu8",
    "libxdp1",
];

#[test]
fn extended_lego_obtains_wildcards_and_unreachable_hosts() -> Result<()> {
    let hosts = cluster(1)?;
    hosts.explain(check_dns_challenge(&hosts))
}

fn check_dns_challenge(hosts: &Hosts) -> Result<()> {
    let node = &hosts[0];
    let wildcard = format!("*.{ZONE}");
    start_knot(node)?;
    let (own_root, issuing_root) = start_pebble(node)?;
    let directory = format!("https://{}:14000/dir", node.address());
    let root = own_root.display();
    swarmr(
        node,
        &format!("update --acme-directory {directory} --acme-root {root}"),
    )?;

    create_web(node, &format!("--route {ZONE}=80,tls=acme"))?;
    wait_for_error(node, ZONE, "the ACME server reported")?;
    let add_routes = format!(
        "service update --quiet --route-add {wildcard}=80,tls=acme \
         --route-add {ZONE}=80,tls=acme,challenge=dns web"
    );
    let refusal = swarmr(node, &add_routes).err().map(|it| format!("{it:#}"));
    let refusal = refusal.unwrap_or_default();
    ensure!(refusal.contains("has no DNS provider"), "{refusal}");

    store_credentials(node, "create", WRONG_KEY)?;
    swarmr(
        node,
        "update --acme-dns rfc2136 --acme-dns-secret dns --acme-dns-resolver 127.0.0.1",
    )?;
    swarmr(node, &add_routes)?;
    wait_for_error(node, &wildcard, "lego, which is not installed")?;

    let lego = unpack_package("lego")?.join("usr/bin/lego");
    symlink(lego, node.folder().join("bin/lego"))?;
    swarmr(node, &format!("route renew --detach {wildcard}"))?;
    wait_for_error(node, &wildcard, "dns: bad authentication")?;
    let status = node.swarmr(&["status"])?.stdout;
    ensure!(status.contains("--acme-dns-secret"), "{status}");

    // Both hosts need the same TXT record.
    store_credentials(node, "update", RIGHT_KEY)?;
    for host in [ZONE, &format!("any.{ZONE}")] {
        let request = format!("--cacert {} https://{host}/", issuing_root.display());
        wait_until_all_nodes_serve(hosts, &request)?;
    }
    swarmr(node, &format!("route renew {wildcard}"))?;

    let pebble = fs::read_to_string(node.folder().join("log/pebble.log"))?;
    ensure!(
        pebble.contains("There are now 1 accounts") && !pebble.contains("There are now 2 accounts"),
        "lego must use the cluster's account: {pebble}"
    );
    let logs = node.logs(10_000);
    ensure!(
        !logs.contains(RIGHT_KEY) && !logs.contains(WRONG_KEY),
        "a key was logged"
    );
    Ok(())
}

fn wait_for_error(node: &Host, host: &str, error: &str) -> Result<()> {
    eventually(&format!("{host} fails with {error}"), WAIT_LIMIT, || {
        let route = swarmr(node, &format!("route inspect --pretty {host}"))?;
        ensure!(route.contains(error), "{route}");
        Ok(())
    })
}

/// Runs `secret create` or `secret update` for the secret `dns`.
fn store_credentials(node: &Host, verb: &str, key: &str) -> Result<()> {
    let file = node.folder().join("dns.env");
    let variables = format!(
        "RFC2136_NAMESERVER=127.0.0.1:53\nRFC2136_TSIG_KEY=lego\n\
         RFC2136_TSIG_ALGORITHM=hmac-sha256.\nRFC2136_TSIG_SECRET={key}\n"
    );
    fs::write(&file, variables)?;
    swarmr(node, &format!("secret {verb} dns {}", file.display())).map(drop)
}

/// Starts Knot at 127.0.0.1, which is the name server of every test host.
fn start_knot(host: &Host) -> Result<()> {
    let folder = host.folder().display();
    let config = format!(
        "server:
  listen: 127.0.0.1@53
  rundir: /run
database:
  storage: /var/lib
key:
  - id: lego
    algorithm: hmac-sha256
    secret: {RIGHT_KEY}
acl:
  - id: update
    key: lego
    action: update
zone:
  - domain: {ZONE}
    file: {folder}/zone
    acl: update
"
    );
    fs::write(host.folder().join("knot.conf"), config)?;
    let zone = "$TTL 1\n@ SOA ns ops 1 60 60 60 1\n@ NS ns\nns A 127.0.0.1\n";
    fs::write(host.folder().join("zone"), zone)?;
    let mut libraries = Vec::new();
    for package in KNOT_LIBRARIES {
        let root = unpack_package(package)?;
        let architecture = std::env::consts::ARCH;
        libraries.push(format!(
            "{}/usr/lib/{architecture}-linux-gnu",
            root.display()
        ));
    }
    let words = [
        "env".to_owned(),
        format!("LD_LIBRARY_PATH={}", libraries.join(":")),
        format!("{}/usr/sbin/knotd", unpack_package("knot")?.display()),
        format!("--config={folder}/knot.conf"),
    ];
    host.launch("knot", &words)?;
    let query = format!("getent hosts ns.{ZONE}");
    eventually("Knot responds", WAIT_LIMIT, || host.sh(&query)?.ok()).map(drop)
}
