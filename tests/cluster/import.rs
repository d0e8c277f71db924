//! Tests `swarmr import` from one cluster into another. The first stands in for Docker Swarm, whose
//! API it serves.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::Value;
use testhosts::{LocalNode, Output};

use super::helpers::{daemons, list, run, text};

const SHOP: &str = "
services:
  web: {image: 'web:1', networks: [back], secrets: [key], ports: ['8080:80'], deploy: {replicas: 2}}
  data: {image: 'db:1', networks: [back], volumes: ['disk:/data']}
  agent: {image: 'agent:1', deploy: {mode: global}}
networks: {back: {}}
volumes: {disk: {}}
secrets: {key: {file: ./key}}
configs: {site: {content: hello}}
";

struct Fixture<'a> {
    source: &'a LocalNode,
    target: &'a LocalNode,
}

impl Fixture<'_> {
    fn import(&self, words: &str) -> Output {
        let from = format!(
            "--from-docker-swarm=unix://{}",
            self.source.socket().display()
        );
        let words = words.split(' ').filter(|word| !word.is_empty());
        let words: Vec<&str> = ["import", &from].into_iter().chain(words).collect();
        self.target.swarmr(&words).unwrap()
    }
}

/// Returns the services' names and replica counts.
fn services(node: &LocalNode) -> String {
    run(node, "service ls --format {{.Name}}|{{.Replicas}}")
}

fn versions(node: &LocalNode) -> Vec<Value> {
    let kinds = ["services", "networks", "configs", "secrets", "nodes"];
    let all = kinds
        .iter()
        .flat_map(|kind| list(&node.api(), &format!("/{kind}")).unwrap());
    all.map(|it| it["Version"].clone()).collect()
}

#[test]
fn extended_services_go_over_and_come_back() {
    let local = daemons(2).unwrap();
    let fixture = Fixture {
        source: &local[0],
        target: &local[1],
    };
    fixture.source.init().unwrap();
    // Two clusters with the same address pool cannot share an engine.
    let address = fixture.target.address();
    let init = format!("init --advertise-addr {address} --listen-addr {address}");
    run(
        fixture.target,
        &format!("{init} --default-addr-pool 10.64.0.0/11"),
    );
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    fs::write(path("compose.yml"), SHOP).unwrap();
    fs::write(path("key"), "hunter2").unwrap();
    run(
        fixture.source,
        &format!("stack deploy -c {} shop", path("compose.yml")),
    );

    // A plan can be made on another host, from a file that only its owner can read.
    let saved = path("swarm.json");
    assert!(fixture.import(&format!("--save {saved}")).succeeded());
    assert_eq!(
        fs::metadata(&saved).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let planned = run(
        fixture.target,
        &format!("import --from-file {saved} --dry-run"),
    );
    assert!(
        planned.contains("= service shop_web: keeps running in Docker Swarm"),
        "{planned}"
    );
    assert_eq!(services(fixture.target), "");

    // A stack is not moved partially when a secret is missing.
    let refused = fixture.import("--move shop");
    assert_eq!(refused.code, Some(3), "{refused:?}");
    assert!(
        refused.stderr.contains("--secret shop_key=FILE"),
        "{refused:?}"
    );
    assert_eq!(services(fixture.target), "");

    let secret = format!("--secret shop_key={}", path("key"));
    let moved = fixture.import(&format!("{secret} --move shop"));
    assert!(moved.succeeded(), "{moved:?}");
    assert_eq!(
        services(fixture.target),
        "shop_agent|1/1\nshop_data|1/1\nshop_web|2/2"
    );
    assert_eq!(
        services(fixture.source),
        "shop_agent|0/0\nshop_data|0/0\nshop_web|0/0"
    );
    let configs = list(&fixture.target.api(), "/configs").unwrap();
    assert_eq!(text(&configs[0], "/Spec/Data"), "aGVsbG8=");

    let before = (versions(fixture.source), versions(fixture.target));
    let again = fixture.import(&format!("{secret} --move shop"));
    assert!(
        again.succeeded() && again.stderr.contains("nothing to change"),
        "{again:?}"
    );
    assert_eq!((versions(fixture.source), versions(fixture.target)), before);

    let undone = fixture.import("--undo shop_web --undo shop_agent");
    assert!(undone.succeeded(), "{undone:?}");
    assert_eq!(services(fixture.target), "shop_data|1/1");
    assert_eq!(
        services(fixture.source),
        "shop_agent|1/1\nshop_data|0/0\nshop_web|2/2"
    );

    let finished = fixture.import("--finish");
    assert_eq!(
        finished.stdout, "- service shop_data in Docker Swarm\n",
        "{finished:?}"
    );
    assert_eq!(services(fixture.source), "shop_agent|1/1\nshop_web|2/2");
}

#[test]
fn unusable_import_source_is_reported() {
    let local = daemons(1).unwrap();
    let node = &local[0];
    let socket = format!("--from-docker-swarm=unix://{}", node.socket().display());
    for (words, code, text) in [
        (vec!["import"], 2, "--from-docker-swarm"),
        (
            vec!["import", "--from-docker-swarm=tcp://x:1"],
            2,
            "unix socket",
        ),
        (
            vec!["import", "--from-docker-swarm=/nowhere"],
            6,
            "nothing is listening on /nowhere",
        ),
        (vec!["import", &socket], 4, "is not a Docker Swarm manager"),
        (
            vec!["import", "--from-file=/nowhere"],
            1,
            "/nowhere: No such file",
        ),
        (vec!["import", "--from-file=/dev/null"], 1, "--save"),
        (
            vec!["import", &socket, "--finish", "--undo", "a"],
            2,
            "cannot be used with",
        ),
    ] {
        let output = node.swarmr(&words).unwrap();
        assert_eq!(output.code, Some(code), "{output:?}");
        assert!(output.stderr.contains(text), "{output:?}");
    }
}
