//! The manual's example stacks, deployed unchanged.

use anyhow::{Result, ensure};
use testhosts::{Hosts, IMAGE_TOOLS};

use super::{curl, status, wait_until_all_nodes_serve};
use crate::real::cluster;

#[test]
fn extended_example_stacks_work_as_documented() {
    let hosts = cluster(1).unwrap();
    examples(&hosts).unwrap();
}

fn examples(hosts: &Hosts) -> Result<()> {
    let host = &hosts[0];
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/examples");
    let stacks = [
        "basic-auth",
        "canary",
        "path-routes",
        "sidecar",
        "static-site",
    ];
    ensure!(std::fs::read_dir(folder)?.count() == stacks.len());
    for stack in stacks {
        let deploy = format!("swarmr stack deploy --resolve-image never -c {folder}/{stack}.yml");
        host.sh(&format!("IMAGE={IMAGE_TOOLS} {deploy} {stack}"))?
            .ok()?;
    }
    for (request, text) in [
        ("http://site.localhost/", "Hello from swarmr"),
        ("http://sidecar.localhost/", "Written by the sidecar"),
        ("http://app.localhost/", "<title>Application</title>"),
        ("http://app.localhost/api/status.json", r#""status": "ok""#),
        ("-u admin:change-me private.localhost", "Members only"),
    ] {
        wait_until_all_nodes_serve(hosts, request)?;
        let body = curl(hosts, host, request)?.ok()?;
        ensure!(body.contains(text), "{request}: {body}");
    }
    for request in ["private.localhost", "-u admin:wrong private.localhost"] {
        ensure!(status(hosts, host, request)? == 401, "{request}");
    }
    let bodies = curl(hosts, host, "'http://canary.localhost/?[1-400]'")?.ok()?;
    let count = |text| bodies.matches(text).count();
    let canary = count("canary");
    let stable = count("stable");
    // Five standard deviations, if backends are chosen at random.
    ensure!(
        (10..=70).contains(&canary) && canary + stable == 400,
        "{canary} to {stable}"
    );
    Ok(())
}
