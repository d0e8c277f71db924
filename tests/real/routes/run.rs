//! `swarmr run`, `ps` and `logs`, and the life of the proxy's process.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, eventually};

use super::{curl, status, swarmr, wait_until_all_nodes_serve};
use crate::real::{WAIT_LIMIT, cluster};

#[test]
fn run_prints_a_url_that_answers_and_updates_the_service_when_repeated() {
    let hosts = cluster(2).unwrap();
    check_run(&hosts).unwrap();
}

fn check_run(hosts: &Hosts) -> Result<()> {
    let host = &hosts[0];
    ensure!(proxies(host).is_empty(), "a proxy runs without routes");
    let page = host.folder().join("index.html");
    let run = format!(
        "run --name site --http 80 --file {}:/www/index.html {IMAGE_TOOLS} busybox httpd -fv -h /www",
        page.display()
    );
    for text in ["first", "second"] {
        fs::write(&page, text)?;
        let url = swarmr(host, &run)?;
        ensure!(url == "http://site.localhost", "{url}");
        let body = curl(hosts, host, &url)?.ok()?;
        ensure!(body == text, "{body}");
    }
    let services = swarmr(host, "service ls --format {{.Name}}")?;
    ensure!(services == "site", "{services}");
    let listed = swarmr(host, "ps")?;
    ensure!(listed.contains("site.localhost"), "{listed}");
    eventually("the request is logged", WAIT_LIMIT, || {
        let logs = host.swarmr(&["logs", "site"])?;
        ensure!(logs.to_string().contains("response:200"), "{logs}");
        Ok(())
    })?;

    let root = host.folder().join("ca.pem");
    fs::write(&root, swarmr(host, "route ca")?)?;
    let secure = format!("--cacert {} https://site.localhost/", root.display());
    wait_until_all_nodes_serve(hosts, &secure)?;
    ensure!(status(hosts, host, "http://unknown.localhost/")? == 404);

    let over_ipv6 = host.sh("curl -sSf -H 'Host: site.localhost' 'http://[::1]/'")?;
    ensure!(over_ipv6.ok()? == "second");

    let proxy = *proxies(host).first().context("no proxy")?;
    let privileges = fs::read_to_string(format!("/proc/{proxy}/status"))?;
    for line in ["Uid:\t65534\t65534\t65534", "CapEff:\t0000000000000000"] {
        ensure!(privileges.contains(line), "{privileges}");
    }
    for process in host.processes_named(&["swarmr", "proxy"]) {
        process.kill();
    }
    wait_until_all_nodes_serve(hosts, &secure)?;

    // One of two managers has no quorum, and serves the routes that it saved.
    hosts[1].kill_daemon()?;
    host.kill_daemon()?;
    wait_until_all_nodes_serve(hosts, &secure)?;
    for process in host.processes_named(&["swarmr", "proxy"]) {
        process.kill();
    }
    host.start_daemon(&[])?;
    wait_until_all_nodes_serve(hosts, &secure)?;
    hosts[1].start_daemon(&[])?;

    eventually("a quorum", WAIT_LIMIT, || swarmr(host, "service rm site"))?;
    hosts.iter().try_for_each(|host| {
        eventually("the ports are released", WAIT_LIMIT, || {
            let listening = host
                .sh("ss -Hltn '( sport = :80 or sport = :443 )'")?
                .ok()?;
            ensure!(listening.is_empty(), "{listening}");
            ensure!(proxies(host).is_empty(), "the proxy still runs");
            Ok(())
        })
    })
}

fn proxies(host: &Host) -> Vec<i32> {
    let found = host.processes_named(&["swarmr", "proxy"]);
    found.iter().map(|process| process.pid).collect()
}
