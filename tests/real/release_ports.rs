//! A release whose port another program holds.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, IMAGE_WEB_1, eventually};

use super::{WAIT_LIMIT, cluster};

#[test]
fn extended_a_release_fails_while_a_process_holds_its_port() -> Result<()> {
    let hosts = cluster(1)?;
    hosts.explain(check(&hosts[0]))
}

fn check(host: &Host) -> Result<()> {
    // On the host's network, the engine publishes nothing for it.
    let start = format!("run -d --name old --network host {IMAGE_WEB_1}");
    host.docker(&Vec::from_iter(start.split(' ')))?.ok()?;
    eventually("the old server listens", WAIT_LIMIT, || {
        let request = "curl -sS --noproxy '*' http://127.0.0.1/";
        host.sh(request)?.ok().map(drop)
    })?;
    let project = host.folder().join("shop");
    fs::create_dir_all(&project)?;
    let deploy = |key: &str, value: Value| {
        let web = json!({"image": IMAGE_WEB_1, key: value});
        let file = json!({"services": {"web": web}});
        fs::write(project.join("compose.yaml"), file.to_string())?;
        let command = "swarmr deploy --resolve-image never";
        host.sh(&format!("cd {}; {command}", project.display()))
    };
    for (key, value) in [
        ("ports", json!(["80:80"])),
        ("x-swarmr", json!({"routes": ["shop.test=80"]})),
    ] {
        let failed = deploy(key, value)?;
        ensure!(
            !failed.succeeded() && failed.stderr.contains("port 80/tcp is in use by nginx"),
            "{failed}"
        );
    }
    host.docker(&["rm", "-f", "old"])?.ok()?;
    deploy("ports", json!(["80:80"]))?.ok().map(drop)
}
