//! Random releases that move, swap, rename and protect routes, under requests.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use serde_json::{Map, json};
use swarmr_spec::id::Ids;
use test_support::routed_stack::{ADDRESSES, Access, RoutedStack, covers};
use testhosts::{Host, Hosts, IMAGE_WEB_1};

use super::wait_until_all_nodes_serve;
use crate::real::cluster;

const RELEASES: u64 = 8;
const CHANGES: u64 = 3;

#[test]
fn extended_random_releases_fail_only_announced_requests_and_open_nothing() -> Result<()> {
    let seed: u64 = match std::env::var("SWARMR_TEST_SEED") {
        Ok(text) => text.parse()?,
        Err(_) => rand::random(),
    };
    println!("SWARMR_TEST_SEED={seed}");
    let hosts = cluster(1)?;
    hosts.explain(run_releases(&hosts, seed))
}

fn run_releases(hosts: &Hosts, seed: u64) -> Result<()> {
    let mut random = Ids::new(seed, 0);
    let mut stack = RoutedStack::default();
    deploy(&hosts[0], &stack)?;
    wait_until_all_nodes_serve(hosts, "http://a.test/admin")?;
    for release in 1..=RELEASES {
        let before = stack.clone();
        for change in 0..CHANGES {
            stack.change(random.next_u64(), release * CHANGES + change);
        }
        let (output, responses) = deploy_under_requests(hosts, &stack)?;
        for (request, status) in responses {
            let (Some(old), Some(new)) = (before.route_for(request), stack.route_for(request))
            else {
                continue;
            };
            let is_announced = ADDRESSES.iter().any(|address| {
                let has = |verb: &str| output.contains(&format!("{address} {verb} be unavailable"));
                covers(address, request) && (has("will") || has("may"))
            });
            let refusals = [old, new]
                .iter()
                .filter(|it| it.access == Access::AllowList)
                .count();
            let is_expected = match status.as_str() {
                "200" => refusals < 2,
                "403" if refusals > 0 => true,
                _ => is_announced,
            };
            ensure!(
                is_expected,
                "{request} got {status}\nfrom {before:?}\nto {stack:?}\n{output}"
            );
        }
    }
    Ok(())
}

/// Returns the command's output.
fn deploy(host: &Host, stack: &RoutedStack) -> Result<String> {
    let mut services = Map::new();
    for (name, version) in &stack.services {
        let service = json!({
            "image": IMAGE_WEB_1,
            "environment": {"RELEASE": version.to_string()},
            "deploy": {"update_config": {"monitor": "1s"}},
            "x-swarmr": {"routes": stack.routes_of(name, "")},
        });
        services.insert(name.clone(), service);
    }
    let file = host.folder().join("stack.yml");
    fs::write(&file, json!({"services": services}).to_string())?;
    let command = format!(
        "swarmr stack deploy --prune --resolve-image never -c {} shop",
        file.display()
    );
    let output = host.sh(&command)?;
    ensure!(output.succeeded(), "{stack:?}\n{output}");
    Ok(format!("{}\n{}", output.stdout, output.stderr))
}

/// Each request with a status or an error that it got.
type Responses = BTreeSet<(&'static str, String)>;

fn deploy_under_requests(hosts: &Hosts, stack: &RoutedStack) -> Result<(String, Responses)> {
    let node = hosts[0].address();
    let is_done = AtomicBool::new(false);
    let request_all = || {
        let mut responses = Responses::new();
        while !is_done.load(Ordering::Relaxed) {
            for request in ADDRESSES {
                let status = status_of(node, request).unwrap_or_else(|why| why.to_string());
                responses.insert((request, status));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(responses)
    };
    std::thread::scope(|scope| {
        let client = scope.spawn(|| hosts.client().inside(request_all));
        let output = deploy(&hosts[0], stack);
        is_done.store(true, Ordering::Relaxed);
        let responses = client
            .join()
            .map_err(|_| anyhow!("the client has panicked"))?;
        Ok((output?, responses?))
    })
}

fn status_of(node: Ipv4Addr, request: &str) -> Result<String> {
    let (host, path) = request.split_once('/').unwrap_or((request, ""));
    let deadline = Duration::from_secs(10);
    let mut stream = TcpStream::connect_timeout(&(node, 80).into(), deadline)?;
    stream.set_read_timeout(Some(deadline))?;
    stream.write_all(
        format!("GET /{path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(line.split(' ').nth(1).unwrap_or("no response").to_owned())
}
