//! Bad input, by command line and by API: each is refused with what was wrong, what was got and what
//! is allowed, and changes nothing.

mod amounts;
mod backups;
mod commands;
mod files;
mod http;
mod images;
mod listed;
mod lists;
mod mounts;
mod names;
mod networks;
mod objects;
mod ports;
mod requests;
mod routes;
mod scaling;
mod users;

use serde_json::{Value, json};
use testhosts::LocalNode;

use super::helpers::{cluster, converged, create_config, replicated_state, run, text};
use super::refusal::{BadRequest, command, request, verify_all};

/// Objects for the tables to clash with.
fn create_fixtures(node: &LocalNode) {
    run(
        node,
        "network create -d overlay --opt encrypted=false --subnet 10.77.0.0/24 app",
    );
    run(
        node,
        "service create -d --name web --replicas 2 --network app --publish 18081:80 web:1",
    );
    run(node, "service create -d --name every --mode global every:1");
    create_config(&node.api(), "settings", "x").unwrap();
}

/// Each subject has a table of its own.
#[test]
fn cli_and_api_report_the_same_error() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    create_fixtures(node);
    let before = replicated_state(node).unwrap();
    let all = [
        names::bad_inputs(),
        amounts::bad_inputs(),
        ports::bad_inputs(),
        images::bad_inputs(),
        lists::bad_inputs(),
        mounts::bad_inputs(),
        files::bad_inputs(),
        networks::bad_inputs(),
        objects::bad_inputs(),
        routes::bad_inputs(),
        scaling::bad_inputs(),
        users::bad_inputs(),
    ];
    let all = all.concat();
    verify_all(all.iter().map(|bad_input| bad_input.verify(node))).unwrap();
    assert_eq!(replicated_state(node).unwrap(), before);
}

#[test]
fn unusual_but_valid_input_is_accepted() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    // Ports lead to tasks on internal networks, too.
    run(
        node,
        "network create -d overlay --internal --opt encrypted=false inner",
    );
    run(
        node,
        "service create -d --name Not_Wrong --network inner --publish 18090:80/TCP --limit-memory 10gb web:1",
    );
    converged(node, "Not_Wrong", 1).unwrap();
    let api = node.api();
    let created = api.get("/services/Not_Wrong").unwrap();
    let limit = created.pointer("/Spec/TaskTemplate/Resources/Limits/MemoryBytes");
    assert_eq!(limit, Some(&json!(10_u64 << 30)));
    assert_eq!(text(&created, "/Endpoint/Ports/0/Protocol"), "tcp");
    let port = json!([{"TargetPort": 80, "PublishedPort": 18091, "Protocol": "TCP"}]);
    let created = api.post("/services/create", &service("/EndpointSpec/Ports", port));
    created.unwrap();
    // What would take a reader of patterns for ever is compared as it is.
    let listed = run(node, "service ls -q --filter name=^(a+)+$");
    assert_eq!(listed, "");
    create_config(&api, "binary", "a\0b").unwrap();
    let stored = api.get("/configs/binary").unwrap();
    assert_eq!(text(&stored, "/Spec/Data"), "YQBi");
}

#[test]
fn a_mistake_that_swarm_accepts_is_a_warning() {
    let local = cluster(1, 1).unwrap();
    for (flags, expected) in [
        (
            "--limit-memory 64m --reserve-memory 128m",
            "exceeds the limit",
        ),
        ("--limit-cpu 1000000", "8192 CPUs"),
        ("--constraint node.color==red", "node.labels.NAME"),
        (
            "--mount type=volume,source=data,target=../x",
            "expected an absolute path",
        ),
        (
            "--mount type=tmpfs,target=/x --mount type=tmpfs,target=/x/",
            "duplicate mount point",
        ),
        (
            "--mount type=bind,source=/a,target=/x,bind-recursive=readonly",
            "add readonly",
        ),
    ] {
        let line = format!("service create -d {flags} web:1");
        let output = local[0]
            .swarmr(&line.split(' ').collect::<Vec<_>>())
            .unwrap();
        assert!(
            output.code == Some(0) && output.stderr.contains(expected),
            "{output}"
        );
    }
}

#[test]
fn names_that_differ_in_case_conflict() {
    let local = cluster(1, 1).unwrap();
    run(&local[0], "service create -d --name web web:1");
    let duplicate = command("service create -d --name WEB web:1", 4, &["already exists"]);
    duplicate.verify(&local[0]).unwrap();
}

/// A service as a client would create it, with one thing changed.
fn service(pointer: &str, value: Value) -> Value {
    let mut spec = json!({
        "Name": "fine",
        "TaskTemplate": {
            "ContainerSpec": {"Image": "web:1"},
            "Resources": {"Limits": {}, "Reservations": {}},
            "Placement": {},
            "RestartPolicy": {},
        },
        "Mode": {"Replicated": {"Replicas": 1}},
        "UpdateConfig": {"Parallelism": 1},
        "EndpointSpec": {},
    });
    let (parent, name) = pointer.rsplit_once('/').unwrap();
    spec.pointer_mut(parent).unwrap()[name] = value;
    spec
}

fn bad_service<'a>(
    pointer: &str,
    value: Value,
    status: u16,
    phrases: &'a [&'a str],
) -> BadRequest<'a> {
    request(
        "POST",
        "/services/create",
        service(pointer, value),
        status,
        phrases,
    )
}

#[test]
fn an_ambiguous_name_is_not_guessed() {
    let local = cluster(1, 2).unwrap();
    let node = &local[0];
    // Both daemons are on this machine, so both nodes have its name.
    let listed = run(node, "node ls --format {{.Hostname}}");
    let name = listed.lines().next().unwrap();
    let inspect = format!("node inspect {name}");
    command(&inspect, 1, &[name, "ambiguous"])
        .verify(node)
        .unwrap();
    let path = format!("/nodes/{name}");
    request("GET", path, json!(null), 400, &[name, "ambiguous"])
        .verify(node)
        .unwrap();
}

#[test]
fn absent_daemon_is_distinguished_from_one_that_refuses() {
    let local = super::helpers::daemons(1).unwrap();
    let node = &local[0];
    node.kill().unwrap();
    for words in [
        "node ls",
        "service ls",
        "status",
        "service create web:1",
        "leave",
    ] {
        let output = node.swarmr(&words.split(' ').collect::<Vec<_>>()).unwrap();
        let socket = node.socket().display().to_string();
        super::refusal::refused(&output, 6, &[&socket, "not running", "swarmr daemon"]).unwrap();
    }
}
