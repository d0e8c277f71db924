//! The eight steps. Each returns what it observed, or why it failed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testhosts::{Case, IMAGE_BROKEN, IMAGE_TOOLS, IMAGE_WEB_1, IMAGE_WEB_2, eventually};

use crate::failures::{all_killed, leader_killed, power_loss};
use crate::testbed::{Testbed, WAIT_LIMIT, list};

pub(crate) fn steps() -> [Case<Testbed>; 8] {
    [
        Case::new("A cluster of three", cluster).required(),
        Case::new("A service on three engines", service).required(),
        Case::new("Scaled up and down", scale).prerequisite(),
        Case::new("A rolling update", update).prerequisite(),
        Case::new("A broken update rolls back by itself", broken_update),
        Case::new("A host loses its power and comes back", power_loss).prerequisite(),
        Case::new("The leader is killed during an update", leader_killed).prerequisite(),
        Case::new("All daemons killed, then all engines", all_killed),
    ]
}

fn cluster(testbed: &mut Testbed) -> Result<String> {
    let first = &testbed.hosts[0];
    let address = first.address().to_string();
    testbed.swarmr_ok(first, &["init", "--advertise-addr", &address])?;
    let token = testbed.swarmr_ok(first, &["join-token", "-q", "manager"])?;
    let manager = format!("{address}:2377");
    for host in testbed.hosts.iter().skip(1) {
        let own = host.address().to_string();
        testbed.swarmr_ok(
            host,
            &[
                "join",
                "--token",
                &token,
                "--advertise-addr",
                &own,
                &manager,
            ],
        )?;
    }
    for host in testbed.hosts.iter() {
        testbed.nodes_ready(host, 3)?;
    }
    testbed.swarmr_ok(first, &["node", "ls"])?;
    let nodes = testbed.api_get(first, "/nodes")?;
    let managers = list(&nodes)
        .iter()
        .filter(|node| node["ManagerStatus"]["Reachability"] == "reachable")
        .count();
    ensure!(managers == 3, "{managers} managers are reachable, not 3");
    Ok(format!(
        "3 nodes ready, 3 managers, {} leads",
        testbed.leader(first)?.name()
    ))
}

fn service(testbed: &mut Testbed) -> Result<String> {
    let first = &testbed.hosts[0];
    testbed.swarmr_ok(first, &["network", "create", "-d", "overlay", "app"])?;
    let create = [
        "service",
        "create",
        "--name",
        "web",
        "--replicas",
        "6",
        "--network",
        "app",
    ];
    testbed.swarmr_ok(
        first,
        &[&create[..], &["-p", "8080:80", IMAGE_WEB_1]].concat(),
    )?;
    let create = [
        "service",
        "create",
        "--name",
        "tools",
        "--network",
        "app",
        IMAGE_TOOLS,
    ];
    testbed.swarmr_ok(first, &create)?;
    let counted = testbed.count(6)?;
    let idle = testbed
        .spread()?
        .into_iter()
        .filter(|(_, each)| *each == 0)
        .count();
    ensure!(idle == 0, "{idle} engines run no container of the service");
    let servers = by_name_and_vip(testbed)?;
    testbed.check_published_port(&testbed.hosts.iter().collect::<Vec<_>>())?;
    testbed.swarmr_ok(first, &["service", "ls"])?;
    testbed.swarmr_ok(first, &["service", "ps", "web"])?;
    testbed.swarmr_ok(first, &["service", "inspect", "--pretty", "web"])?;
    let inspected = first.swarmr(&["service", "inspect", "web"])?.ok()?;
    let inspected: Value = serde_json::from_str(&inspected).context("service inspect")?;
    ensure!(
        inspected[0]["Spec"]["Name"] == "web",
        "service inspect shows no web"
    );
    testbed.start_requests()?;
    Ok(format!(
        "{counted}, {servers} servers behind the name; port on 3 hosts and localhost, client's \
         address seen"
    ))
}

/// Calls the service from another service's container, by name and by VIP, and returns how many
/// servers responded.
fn by_name_and_vip(testbed: &Testbed) -> Result<usize> {
    let mut tools = None;
    for host in testbed.hosts.iter() {
        tools = tools.or(host.service_containers("tools")?.pop().map(|id| (host, id)));
    }
    let (host, id) = tools.context("no engine runs the service tools")?;
    let inside = |args: &[&str]| host.docker(&[&["exec", &id], args].concat())?.ok();
    let resolved = eventually("the name resolves", WAIT_LIMIT, || {
        inside(&["getent", "hosts", "web"])
    })?;
    println!("  seen: in the service tools, getent hosts web: {resolved}");
    let address = resolved
        .split_whitespace()
        .next()
        .unwrap_or_default()
        .to_owned();
    let service = testbed.api_get(host, "/services/web")?;
    let vips = list(&service["Endpoint"]["VirtualIPs"]);
    let is_vip = vips.iter().any(|vip| {
        vip["Addr"]
            .as_str()
            .is_some_and(|vip| vip.split('/').next() == Some(&address))
    });
    ensure!(
        is_vip,
        "web resolves to {address}, which is none of its VIPs {vips:?}"
    );
    let own = inside(&["hostname", "-i"])?;
    let mut servers = BTreeSet::new();
    for (url, times) in [
        ("http://web/".to_owned(), 30),
        (format!("http://{address}/"), 5),
    ] {
        for time in 0..times {
            let output = inside(&["wget", "-q", "-O", "-", &url])?;
            let word = |name| {
                output
                    .split_whitespace()
                    .find_map(|word| word.strip_prefix(name))
            };
            let client = word("client=").with_context(|| format!("{url} said {output:?}"))?;
            ensure!(
                own.split_whitespace().any(|own| own == client),
                "the server saw {client}, not {own}"
            );
            servers.extend(word("host=").map(str::to_owned));
            if time == 0 {
                println!("  seen: in the service tools, {url} answers {output}");
            }
        }
    }
    ensure!(
        servers.len() >= 3,
        "only {} servers answered 35 requests",
        servers.len()
    );
    Ok(servers.len())
}

fn scale(testbed: &mut Testbed) -> Result<String> {
    let first = &testbed.hosts[0];
    testbed.swarmr_ok(first, &["service", "scale", "web=12"])?;
    testbed.count(12)?;
    testbed.swarmr_ok(first, &["service", "scale", "web=4"])?;
    let counted = testbed.count(4)?;
    Ok(format!(
        "12, then {counted}; {}",
        testbed.ensure_no_failed_requests()?
    ))
}

fn update(testbed: &mut Testbed) -> Result<String> {
    let testbed = &*testbed;
    let args = [
        "service",
        "update",
        "--image",
        IMAGE_WEB_2,
        "--update-parallelism",
        "2",
    ];
    let args = [&args[..], &["--update-delay", "1s", "web"]].concat();
    let fewest = min_serving_during(testbed, || {
        testbed.swarmr_ok(&testbed.hosts[0], &args).map(drop)
    })?;
    println!("  seen: never fewer than {fewest} of 4 applications accepting connections");
    ensure!(
        fewest >= 2,
        "only {fewest} applications accepted connections at one time"
    );
    testbed.count(4)?;
    wait_for_version(testbed, "2")?;
    Ok(format!(
        "exit 0, at least {fewest} of 4 serving, {}",
        testbed.ensure_no_failed_requests()?
    ))
}

fn broken_update(testbed: &mut Testbed) -> Result<String> {
    let testbed = &*testbed;
    let first = &testbed.hosts[0];
    let args = [
        "service",
        "update",
        "--image",
        IMAGE_BROKEN,
        "--update-failure-action",
        "rollback",
    ];
    let mut code = None;
    let begin = Instant::now();
    let fewest = min_serving_during(testbed, || {
        code = testbed.swarmr(first, &[&args[..], &["web"]].concat())?.code;
        Ok(())
    })?;
    let took = begin.elapsed().as_secs_f64();
    let code = code.context("the command was killed")?;
    ensure!(
        code != 0,
        "the command ended with 0 although the update failed"
    );
    let service = testbed.api_get(first, "/services/web")?;
    let state = service["UpdateStatus"]["State"]
        .as_str()
        .unwrap_or_default();
    ensure!(
        state == "rollback_completed",
        "the update's state is {state:?}"
    );
    let image = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].to_string();
    ensure!(
        image.contains(IMAGE_WEB_2),
        "the service's image is {image}, not {IMAGE_WEB_2}"
    );
    testbed.count(4)?;
    wait_for_version(testbed, "2")?;
    let requests = testbed.ensure_no_failed_requests()?;
    Ok(format!(
        "exit {code} after {took:.1} s, rolled back, at least {fewest} serving, {requests}"
    ))
}

/// Returns the minimum number of applications that accepted connections at any time during `work`.
fn min_serving_during(testbed: &Testbed, work: impl FnOnce() -> Result<()>) -> Result<usize> {
    let (fewest, ()) = testbed
        .apps()
        .fewest_during(Duration::from_millis(20), work)?;
    Ok(fewest)
}

/// Waits until 20 consecutive responses all have this version.
pub(crate) fn wait_for_version(testbed: &Testbed, version: &str) -> Result<()> {
    let client = testbed.hosts.client();
    let to = (testbed.hosts[0].address(), crate::testbed::PUBLISHED);
    eventually("only one version answers", WAIT_LIMIT, || {
        for _ in 0..20 {
            let reply = client.get(to, "/", Duration::from_secs(2))?;
            let seen = reply.word("version").unwrap_or_default();
            ensure!(seen == version, "version {seen} answers");
        }
        Ok(())
    })?;
    println!("  seen: 20 answers, all of version {version}");
    Ok(())
}
