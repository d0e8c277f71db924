//! Tests of the limits on single objects and on workers, with real daemons. `tests/limits.rs` tests
//! the limits on the cluster as a whole.

use std::collections::BTreeSet;
use std::fs;

use anyhow::ensure;
use serde_json::{Map, Value, json};
use swarmr_protocol::AGENT_FRAME_BYTES_MAX;
use swarmr_protocol::session::ToManager;
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::assignment::Stamp;
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::TaskState;
use testhosts::http::{Api, Reply};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, converged, daemons, id, leader, list, run, settled, text,
};
use super::peer_client::PeerClient;
use super::random::Random;

/// A limit on one object.
struct Limit {
    /// The API path of its kind, such as `services`.
    kind: &'static str,
    /// The largest amount that is accepted.
    max: usize,
    /// The text with which a refusal names it.
    named: &'static str,
    /// Builds an object without a name, with this amount.
    build: fn(usize) -> Value,
}

fn service(mut fields: Value) -> Value {
    fields["TaskTemplate"]["ContainerSpec"]["Image"] = "web:1".into();
    fields
}

fn padded(bytes: usize) -> Value {
    json!({"notes": "x".repeat(bytes)})
}

fn ports(count: usize) -> Value {
    let port = |it| json!({"TargetPort": it, "PublishedPort": it});
    json!({"Ports": (10_000..10_000 + count).map(port).collect::<Vec<_>>()})
}

/// Limits on sizes, whose amount is that of the padding. It is calibrated at run time.
const SIZES: [Limit; 4] = [
    Limit {
        kind: "services",
        max: 2 << 20,
        named: "the limit is 2 MiB as JSON",
        build: |bytes| service(json!({"Labels": padded(bytes)})),
    },
    Limit {
        kind: "networks",
        max: 256 << 10,
        named: "the limit is 256 KiB as JSON",
        build: |bytes| json!({"Driver": "overlay", "Labels": padded(bytes)}),
    },
    Limit {
        kind: "configs",
        max: 256 << 10,
        named: "the limit is 256 KiB as JSON",
        build: |bytes| json!({"Data": "eA==", "Labels": padded(bytes)}),
    },
    Limit {
        kind: "secrets",
        max: 256 << 10,
        named: "the limit is 256 KiB as JSON",
        build: |bytes| json!({"Data": "eA==", "Labels": padded(bytes)}),
    },
];

const COUNTS: [Limit; 4] = [
    Limit {
        kind: "services",
        max: 32,
        named: "the limit is 32 levels of nesting",
        build: |depth| {
            // The spec, its task template and its container spec are the first three levels.
            let deep = (3..depth).fold(json!(1), |inner, _| json!({"a": inner}));
            service(json!({"TaskTemplate": {"ContainerSpec": {"Later": deep}}}))
        },
    },
    Limit {
        kind: "services",
        max: 16_384,
        named: "the limit is 16384 entries in one list or map",
        build: |count| {
            let labels: Map<_, _> = (0..count).map(|it| (format!("l{it}"), "".into())).collect();
            service(json!({"Labels": labels}))
        },
    },
    Limit {
        kind: "services",
        max: 16_384,
        named: "the limit is 16384 entries in one list or map",
        build: |count| service(json!({"EndpointSpec": ports(count)})),
    },
    Limit {
        kind: "services",
        max: 256,
        named: "the limit is 256 networks per service",
        build: |count| {
            let networks: Vec<_> = (0..count)
                .map(|it| json!({"Target": format!("n{it}")}))
                .collect();
            service(json!({"TaskTemplate": {"Networks": networks}}))
        },
    },
];

fn create(api: &Api, limit: &Limit, name: &str, amount: usize) -> Reply {
    let mut object = (limit.build)(amount);
    object["Name"] = name.into();
    let path = format!("/{}/create", limit.kind);
    let body = object.to_string();
    api.send("POST", &path, "application/json", body.as_bytes())
        .unwrap()
}

/// Creates an object that exceeds a limit, and returns the error.
fn refusal(api: &Api, limit: &Limit, name: &str, amount: usize) -> String {
    let reply = create(api, limit, name, amount);
    let error = reply.text();
    assert_eq!(reply.status, 400, "{name} with {amount}: {error}");
    assert!(error.contains(limit.named), "{name} with {amount}: {error}");
    error
}

/// Returns the padding with which an object has exactly the maximum size.
fn largest_padding(api: &Api, limit: &Limit, name: &str) -> usize {
    let error = refusal(api, limit, name, limit.max);
    let (_, size) = error.split_once("got ").unwrap();
    let size: usize = size.split_once(" bytes").unwrap().0.parse().unwrap();
    limit.max - (size - limit.max)
}

fn names(api: &Api, kind: &str) -> BTreeSet<String> {
    let name = |it: &Value| text(it, "/Spec/Name") + &text(it, "/Name");
    list(api, &format!("/{kind}"))
        .unwrap()
        .iter()
        .map(name)
        .collect()
}

fn restore(from: &LocalNode, to: &LocalNode) {
    let folder = tempfile::tempdir().unwrap();
    let [key, file] = ["key", "backup"].map(|it| folder.path().join(it).display().to_string());
    fs::write(&key, run(from, "backup key")).unwrap();
    run(from, &format!("backup create --key-file {key} {file}"));
    from.kill().unwrap();
    let address = to.address();
    let words = ["--advertise-addr", &address, "--listen-addr", &address];
    let words = [&["restore", "--key-file", &key, &file][..], &words].concat();
    to.swarmr(&words).and_then(Output::ok).unwrap();
}

#[test]
fn extended_objects_at_each_limit_are_processed_and_those_beyond_it_are_refused() {
    let (mut random, seed) = Random::seeded().unwrap();
    println!("SWARMR_TEST_SEED={seed}");
    let local = daemons(2).unwrap();
    let first = &local[0];
    let second = &local[1];
    first.init().unwrap();
    settled(&[first], 1).unwrap();
    let api = first.api().within(WAIT_LIMIT);
    for number in 0..256 {
        let network = json!({"Name": format!("n{number}"), "Driver": "overlay"});
        api.post("/networks/create", &network).unwrap();
    }
    let sizes = SIZES.iter().map(|limit| (limit, true));
    let limits = sizes.chain(COUNTS.iter().map(|limit| (limit, false)));
    let mut created = Vec::new();
    for (number, (limit, is_size)) in limits.enumerate() {
        let name = format!("object{number}");
        let max = if is_size {
            largest_padding(&api, limit, &name)
        } else {
            limit.max
        };
        for beyond in [1, 2 + random.below(50)] {
            refusal(&api, limit, &name, max + beyond);
        }
        let reply = create(&api, limit, &name, max);
        assert_eq!(reply.status, 201, "{name}: {}", reply.text());
        created.push((limit.kind, name));
    }
    for (_, name) in created.iter().filter(|it| it.0 == "services") {
        converged(first, name, 1).unwrap();
        assert!(run(first, &format!("service ls -f name={name}")).contains(name));
    }

    restore(first, second);
    let api = second.api().within(WAIT_LIMIT);
    while !created.is_empty() {
        let (kind, name) = created.swap_remove(random.below(created.len()));
        assert!(names(&api, kind).contains(&name), "{name} was not restored");
        api.delete(&format!("/{kind}/{name}")).unwrap();
        assert!(!names(&api, kind).contains(&name), "{name} was not removed");
    }
    // The lost manager counts as ready for a few more seconds, and must not get the task.
    let constraint = format!("--constraint node.id=={}", id(second).unwrap());
    run(
        second,
        &format!("service create -d --name last {constraint} web:1"),
    );
    converged(second, "last", 1).unwrap();
}

fn hello_message(node: &LocalNode, hostname_bytes: usize) -> ToManager {
    ToManager::Hello {
        addr: node.address(),
        description: NodeDescription {
            hostname: "x".repeat(hostname_bytes),
            release: Some(Release::of_this_program()),
            ..NodeDescription::default()
        },
        applied: Stamp::default(),
        is_twin: false,
        tables: Vec::new(),
        held: None,
    }
}

#[test]
fn a_node_older_than_the_previous_release_is_refused_a_session() {
    let local = cluster(1, 2).unwrap();
    let worker = &local[1];
    worker.kill().unwrap();
    let peer = PeerClient::with_identity_of(worker).unwrap();
    let mut hello = hello_message(worker, 1);
    if let ToManager::Hello { description, .. } = &mut hello {
        description.release = None;
    }
    let refusal = format!("{:#}", peer.report(&local[0], &[hello]).unwrap_err());
    assert!(
        refusal.contains("too old for this cluster: install"),
        "{refusal}"
    );
}

#[test]
fn an_oversized_message_ends_the_session_and_an_unusable_one_raises_an_alert() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    worker.kill().unwrap();
    let peer = PeerClient::with_identity_of(worker).unwrap();

    let oversized = ToManager::Described(NodeDescription {
        hostname: "x".repeat(AGENT_FRAME_BYTES_MAX),
        ..NodeDescription::default()
    });
    let session = peer
        .hold_session(manager, vec![hello_message(worker, 1), oversized])
        .unwrap();
    eventually("the leader ends the session", WAIT_LIMIT, || {
        ensure!(session.is_finished(), "it is still open");
        let log = manager.log(200);
        ensure!(log.contains("exceeds the limit of 4194304"), "{log}");
        Ok(())
    })
    .unwrap();

    let _session = peer
        .hold_session(manager, vec![hello_message(worker, 100 << 10)])
        .unwrap();
    let alert = eventually("the failure raises an alert", WAIT_LIMIT, || {
        let status = manager.api().get("/swarmr/v1/status")?;
        let mut alerts = status["alerts"].as_array().into_iter().flatten();
        let alert = alerts.find(|it| it["id"] == "loop-failing").cloned();
        alert.ok_or_else(|| anyhow::anyhow!("{status}"))
    });
    let what = text(&alert.unwrap(), "/what");
    assert!(what.contains("recording the description of node"), "{what}");
    assert!(what.contains("the limit of 64 KiB"), "{what}");
}

#[test]
fn an_audit_log_that_cannot_be_written_is_reported_until_it_can() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let folder = local[0].state_dir().join("audit");
    let is_reported = |expected: bool| {
        eventually("the status follows the audit log", WAIT_LIMIT, || {
            let problems = node.api().get("/swarmr/v1/status")?["problems"].to_string();
            let is_listed = problems.contains("keeps failing at writing the audit log");
            ensure!(is_listed == expected, "{problems}");
            Ok(())
        })
        .unwrap();
    };
    eventually("a file takes the directory's place", WAIT_LIMIT, || {
        fs::remove_dir_all(&folder)?;
        Ok(fs::write(&folder, "")?)
    })
    .unwrap();
    run(node, "service create -d --name web web:1");
    is_reported(true);
    fs::remove_file(&folder).unwrap();
    is_reported(false);
}

#[test]
#[ignore = "any busy host has elections: scripts/nightly"]
fn a_worker_that_sends_the_largest_messages_does_not_unseat_the_leader() {
    let local = cluster(3, 4).unwrap();
    let leader_node = &local[leader(&local).unwrap()];
    let worker = &local[3];
    let term = || {
        let metrics = leader_node
            .api()
            .send("GET", "/metrics", "", b"")
            .unwrap()
            .text();
        let mut lines = metrics.lines();
        lines
            .find(|it| it.starts_with("swarmr_raft_term "))
            .unwrap()
            .to_owned()
    };
    let node = id(worker).unwrap().parse().unwrap();
    worker.kill().unwrap();
    // Many small values are the most expensive to decode.
    let report = TaskReport {
        node,
        task: TaskId::from_bits(1),
        state: TaskState::Failed,
        at: Timestamp::default(),
        message: String::new(),
        err: String::new(),
        container: None,
    };
    let count = AGENT_FRAME_BYTES_MAX / codec::encode(&report).unwrap().len();
    let mut messages = vec![hello_message(worker, 1)];
    messages.extend(vec![ToManager::Reports(vec![report; count]); 12]);
    let before = term();
    let peer = PeerClient::with_identity_of(worker).unwrap();
    peer.report(leader_node, &messages).unwrap();
    assert_eq!(term(), before);
}
