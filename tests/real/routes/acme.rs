//! Certificates from Pebble, the ACME test server of Let's Encrypt.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, eventually, unpack_package};

use super::{create_web, curl, swarmr, wait_until_all_nodes_serve};
use crate::real::{WAIT_LIMIT, cluster, leader};

const NAME: &str = "shop.acme.test";
/// Renewal is due after two thirds of this.
const LIFETIME: Duration = Duration::from_secs(75);

#[test]
fn a_certificate_is_issued_served_by_every_node_and_renewed_by_the_next_leader() {
    let hosts = cluster(3).unwrap();
    check_issuance_and_renewal(&hosts).unwrap();
}

fn check_issuance_and_renewal(hosts: &Hosts) -> Result<()> {
    let leader = leader(hosts)?;
    let other = hosts.iter().find(|host| host.name() != leader.name());
    let other = other.context("one host")?;
    // Challenges arrive at a node that did not place the order.
    let (own_root, issuing_root) = start_pebble(other)?;
    let directory = format!("https://{}:14000/dir", other.address());
    let root = own_root.display();
    swarmr(
        leader,
        &format!("update --acme-directory {directory} --acme-root {root}"),
    )?;
    create_web(leader, &format!("--replicas 2 --route {NAME}=80,tls=acme"))?;

    let request = format!("--cacert {} https://{NAME}/", issuing_root.display());
    wait_until_all_nodes_serve(hosts, &request)?;
    let first = common_serial(hosts)?;
    for version in ["--tls-max 1.2 --http1.1", "--tlsv1.3 --http2"] {
        wait_until_all_nodes_serve(hosts, &format!("{version} {request}"))?;
    }
    let redirect = format!("-o /dev/null -w '%{{http_code}} %{{redirect_url}}' http://{NAME}/a?b");
    let redirect = curl(hosts, other, &redirect)?.ok()?;
    ensure!(redirect == format!("308 https://{NAME}/a?b"), "{redirect}");
    ensure!(issued_count(other)? == 1, "one order serves the cluster");

    leader.kill_daemon()?;
    eventually("another manager leads", WAIT_LIMIT, || {
        ensure!(other.swarmr_api()?.leader()? != leader.address());
        Ok(())
    })?;
    leader.start_daemon(&[])?;
    ensure!(
        issued_count(other)? == 1,
        "it was renewed by the first leader"
    );
    eventually("all nodes serve the renewal", 2 * LIFETIME, || {
        ensure!(common_serial(hosts)? != first, "the first is served");
        Ok(())
    })?;
    wait_until_all_nodes_serve(hosts, &request)?;
    ensure!(issued_count(other)? == 2, "one order renews it");
    let listed = swarmr(other, "route ls")?.to_lowercase();
    ensure!(
        listed.contains(NAME) && listed.contains("valid"),
        "{listed}"
    );
    Ok(())
}

#[test]
fn extended_the_web_ui_keeps_its_certificate_and_gets_a_public_one() -> Result<()> {
    let hosts = cluster(1)?;
    let node = &hosts[0];
    let address = node.address();
    let (own_root, issuing_root) = start_pebble(node)?;
    let root = own_root.display();
    let acme = format!("--acme-directory https://{address}:14000/dir --acme-root {root}");
    swarmr(
        node,
        &format!("update {acme} --api-port 2376 --ui-host {NAME}"),
    )?;
    let link = eventually("the link has the name", WAIT_LIMIT, || {
        let links = swarmr(node, "ui")?;
        let link = links.lines().find(|link| link.contains(NAME));
        link.map(str::to_owned).context("no such link")
    })?;
    let root = issuing_root.display();
    let request = format!("--fail --cacert {root} -H 'Sec-Fetch-Site: none' '{link}'");
    curl(&hosts, node, &request)?.ok()?;

    let fetch = format!("openssl s_client -connect {address}:2376 </dev/null | openssl x509");
    let before = node.sh(&fetch)?.ok()?;
    node.kill_daemon()?;
    node.start_daemon(&[])?;
    let after = eventually("the port is open", WAIT_LIMIT, || node.sh(&fetch)?.ok())?;
    ensure!(after == before, "the certificate has changed");
    Ok(())
}

/// Starts Pebble, for which [`NAME`] resolves to `host`. Returns the files of the root of its own
/// TLS port and of the root that it issues under.
pub(super) fn start_pebble(host: &Host) -> Result<(PathBuf, PathBuf)> {
    start_pebble_with_lifetime(host, LIFETIME)
}

pub(in crate::real) fn start_pebble_with_lifetime(
    host: &Host,
    lifetime: Duration,
) -> Result<(PathBuf, PathBuf)> {
    let file = |name: &str| host.folder().join(name);
    let folder = host.folder().display();
    let address = host.address();
    let request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2";
    host.sh(&format!(
        "cd {folder} && {request} -subj /CN=root -keyout root.key -out root.pem && \
         {request} -subj /CN=pebble -CA root.pem -CAkey root.key -keyout pebble.key -out pebble.pem \
         -addext subjectAltName=IP:{address} -addext basicConstraints=CA:FALSE && \
         echo {address} {NAME} >>/etc/hosts"
    ))?
    .ok()?;
    let config = json!({"pebble": {
        "listenAddress": format!("{address}:14000"),
        "managementListenAddress": format!("{address}:15000"),
        "certificate": file("pebble.pem"),
        "privateKey": file("pebble.key"),
        "httpPort": 80,
        "tlsPort": 443,
        "certificateValidityPeriod": lifetime.as_secs(),
    }});
    fs::write(file("pebble.json"), config.to_string())?;
    let words = [
        "env".to_owned(),
        "PEBBLE_VA_NOSLEEP=1".to_owned(),
        // The renewal must answer a challenge too.
        "PEBBLE_AUTHZREUSE=0".to_owned(),
        format!("{}/usr/bin/pebble", unpack_package("pebble")?.display()),
        format!("-config={folder}/pebble.json"),
    ];
    host.launch("pebble", &words)?;
    let fetch = format!(
        "cd {folder} && curl -sSf --cacert root.pem -o issuing.pem https://{address}:15000/roots/0"
    );
    eventually("Pebble responds", WAIT_LIMIT, || host.sh(&fetch)?.ok())?;
    Ok((file("root.pem"), file("issuing.pem")))
}

/// Returns how many certificates Pebble has issued.
fn issued_count(host: &Host) -> Result<usize> {
    let log = fs::read_to_string(host.folder().join("log/pebble.log"))?;
    Ok(log.matches("Issued certificate serial").count())
}

/// Returns the serial number of the certificate, if all nodes serve the same.
fn common_serial(hosts: &Hosts) -> Result<String> {
    let serial = |node: &Host| {
        let address = node.address();
        let script = format!(
            "timeout 10 openssl s_client -connect {address}:443 -servername {NAME} </dev/null \
             2>/dev/null | openssl x509 -noout -serial"
        );
        hosts.client().sh(&script)?.ok()
    };
    let mut serials = hosts.iter().map(serial).collect::<Result<BTreeSet<_>>>()?;
    ensure!(serials.len() == 1, "the nodes serve {serials:?}");
    serials.pop_first().context("no node")
}
