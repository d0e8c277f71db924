//! Runs the `swarmr` and `docker` CLIs against the same daemon, and checks that they print the same
//! output and build the same specs from the same flags.

use std::path::{Path, PathBuf};

use serde_json::Value;
use swarmr_spec::NodeId;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};

use crate::api::docker_clients;
use crate::api::harness::{Recorded, Server, run};

/// Attempts per comparison, because the ages in tables can change between the two runs.
const ATTEMPTS: usize = 20;

/// Returns the newest docker CLI on this host.
fn docker() -> Option<PathBuf> {
    docker_clients().into_iter().next()
}

pub(super) fn swarmr() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_swarmr"))
}

/// Creates a two-node cluster with services, task history, a network, a config and a secret.
async fn populated_server() -> Server {
    let server = Server::manager();
    let local_node = Recorded::load("api-1.41").node;
    let other = NodeId::from_bits(u128::MAX / 9);
    server.control.add_worker(other, "h2");
    let setup_commands: &[&[&str]] = &[
        &[
            "network",
            "create",
            "-d",
            "overlay",
            "--opt",
            "encrypted=false",
            "app",
        ],
        &[
            "service",
            "create",
            "-d",
            "--name",
            "web",
            "--replicas",
            "2",
            "--network",
            "app",
            "-p",
            "8080:80",
            "-l",
            "tier=front",
            "--constraint",
            "node.role==manager",
            "--limit-cpu",
            "0.5",
            "--limit-memory",
            "64m",
            "-e",
            "A=1",
            "--update-delay",
            "1s",
            "--mount",
            "type=bind,source=/a,target=/b,readonly",
            "nginx:1",
            "serve",
        ],
        &[
            "service",
            "create",
            "-d",
            "--name",
            "agent",
            "--mode",
            "global",
            "-p",
            "mode=host,published=9000,target=90",
            "nginx:1",
        ],
    ];
    for arguments in setup_commands {
        let (success, _, stderr) = run(swarmr(), &server, arguments).await;
        assert!(success, "{arguments:?}: {stderr}");
    }
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(config.path(), "hello").unwrap();
    let file = config.path().to_str().unwrap();
    let (success, _, stderr) = run(
        swarmr(),
        &server,
        &["config", "create", "-l", "a=b", "site", file],
    )
    .await;
    assert!(success, "{stderr}");
    let create = ["secret", "create", "-l", "a=b", "key", file];
    let (success, _, stderr) = run(swarmr(), &server, &create).await;
    assert!(success, "{stderr}");
    let state = server.control.state();
    let web = state.find_service("web").unwrap().id;
    let agent = state.find_service("agent").unwrap().id;
    let control = &server.control;
    let old = control.run_task(web, Slot::Replica(1), local_node, TaskState::Running);
    control.set_desired(old, DesiredState::Shutdown);
    control.report(old, local_node, TaskState::Shutdown);
    control.run_task(web, Slot::Replica(1), other, TaskState::Running);
    control.run_task(web, Slot::Replica(2), local_node, TaskState::Starting);
    for node in [local_node, other] {
        control.run_task(agent, Slot::Node(node), node, TaskState::Running);
    }
    server
}

#[tokio::test]
async fn output_matches_the_docker_cli() {
    let Some(docker) = docker() else { return };
    let server = populated_server().await;
    let commands: &[&[&str]] = &[
        &["node", "ls"],
        &["node", "ls", "-q"],
        &["node", "ls", "--filter", "role=worker"],
        &[
            "node",
            "ls",
            "--format",
            "{{.Hostname}} {{.Status}} {{.TLSStatus}}",
        ],
        &["node", "inspect", "self"],
        &["node", "inspect", "--pretty", "self"],
        &["node", "inspect", "-f", "{{.Description.Hostname}}", "h2"],
        &["node", "ps"],
        &["node", "ps", "h2"],
        &["service", "ls"],
        &["service", "ls", "-q"],
        &["service", "ls", "--format", "{{.Name}}: {{.Replicas}}"],
        &["service", "ls", "--format", r"table {{.Name}}\t{{.Mode}}"],
        &["service", "ls", "--filter", "mode=global"],
        &["service", "ps", "web"],
        &["service", "ps", "web", "agent"],
        &["service", "ps", "-q", "web"],
        &["service", "ps", "--no-trunc", "web"],
        &["service", "ps", "--no-resolve", "web"],
        &["service", "ps", "--format", "{{.Name}} {{.Node}}", "web"],
        &["service", "ps", "--filter", "desired-state=running", "web"],
        &["service", "inspect", "web"],
        &["service", "inspect", "--pretty", "web"],
        &["service", "inspect", "--pretty", "agent"],
        &["service", "inspect", "-f", "{{json .Spec.Mode}}", "web"],
        &[
            "service",
            "inspect",
            "-f",
            "{{range .Endpoint.Ports}}{{.PublishedPort}}{{end}}",
            "web",
        ],
        &["config", "ls"],
        &["config", "inspect", "site"],
        &["config", "inspect", "--pretty", "site"],
        &["secret", "ls"],
        &["secret", "inspect", "key"],
        &["secret", "inspect", "--pretty", "key"],
        &["network", "inspect", "app"],
        &["swarm", "join-token", "-q", "manager"],
        &["swarm", "ca"],
        &["service", "rm", "nowhere"],
        &["node", "rm", "nowhere"],
        &[
            "config",
            "inspect",
            "-f",
            "{{.Spec.Name}}",
            "nowhere",
            "site",
        ],
    ];
    let mut mismatches = Vec::new();
    for arguments in commands {
        let mut attempt = 1;
        loop {
            let (theirs, their_data, _) = run(&docker, &server, arguments).await;
            let (ours, our_data, stderr) = run(swarmr(), &server, arguments).await;
            if their_data == our_data {
                assert_eq!(theirs, ours, "{arguments:?}: {stderr}");
                break;
            }
            if attempt == ATTEMPTS {
                mismatches.push(format!(
                    "{arguments:?}\n--- docker\n{their_data}\n--- swarmr\n{our_data}{stderr}"
                ));
                break;
            }
            attempt += 1;
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[tokio::test]
async fn service_create_builds_the_same_spec_as_the_docker_cli() {
    let Some(docker) = docker() else { return };
    let server = Server::manager();
    let network = [
        "network",
        "create",
        "-d",
        "overlay",
        "--opt",
        "encrypted=false",
        "app",
    ];
    assert!(run(swarmr(), &server, &network).await.0);
    let creates: &[&str] = &[
        "nginx:1",
        "--replicas 3 --label a=b --container-label c=d nginx:1 serve --port 80",
        "--mode global --endpoint-mode dnsrr nginx:1",
        "--constraint node.role==worker --placement-pref spread=node.labels.zone --replicas-max-per-node 2 nginx:1",
        "--limit-cpu .5 --limit-memory 64m --limit-pids 9 --reserve-cpu .25 --reserve-memory 32m nginx:1",
        "--network name=app,alias=x nginx:1",
        "-p 8080:80 -p 53:53/udp -p published=9000,target=90,mode=host nginx:1",
        "--hostname h --host db:10.0.0.5 --dns 9.9.9.9 --dns-search x.test --dns-option ndots:1 nginx:1",
        "-e A=1 -e B --user u:g --workdir /w --group 5 -t --read-only --init nginx:1",
        "--mount type=volume,source=v,target=/v,volume-nocopy=true --mount type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=1770 nginx:1",
        "--mount type=bind,source=/a,target=/b,readonly,bind-propagation=rshared nginx:1",
        "--mount type=volume,source=n,target=/n,volume-driver=local,volume-opt=type=nfs,volume-label=a=b nginx:1",
        "--cap-add net_admin --cap-drop CHOWN --sysctl net.core.somaxconn=9 --ulimit nofile=1:2 nginx:1",
        "--stop-signal SIGINT --stop-grace-period 1m --entrypoint /bin/x nginx:1",
        "--health-cmd true --health-interval 1s --health-timeout 2s --health-retries 3 --health-start-period 4s nginx:1",
        "--no-healthcheck --log-driver json-file --log-opt max-size=1m nginx:1",
        "--restart-condition on-failure --restart-delay 1s --restart-max-attempts 2 --restart-window 3s nginx:1",
        "--update-parallelism 2 --update-delay 1s --update-monitor 2s --update-failure-action rollback --update-max-failure-ratio 0.5 --update-order start-first nginx:1",
        "--rollback-parallelism 0 --rollback-delay 1s --rollback-failure-action continue nginx:1",
    ];
    let mut mismatches = Vec::new();
    for flags in creates {
        let theirs = spec_after_create(&docker, &server, flags).await;
        let ours = spec_after_create(swarmr(), &server, flags).await;
        differences("", &ours, &theirs)
            .into_iter()
            .for_each(|found| mismatches.push(format!("{flags}: {found}")));
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[tokio::test]
async fn service_update_builds_the_same_spec_as_the_docker_cli() {
    let Some(docker) = docker() else { return };
    let server = Server::manager();
    let network = [
        "network",
        "create",
        "-d",
        "overlay",
        "--opt",
        "encrypted=false",
        "app",
    ];
    assert!(run(swarmr(), &server, &network).await.0);
    let updates: &[&str] = &[
        "--image nginx:2 --force",
        "--replicas 5 --args x",
        "--label-add a=9 --label-rm b --container-label-add c=d",
        "--env-add A=9 --env-rm B --env-add C=3",
        "--constraint-add node.role==manager --constraint-rm node.labels.x==y",
        "--publish-add 9090:90 --publish-rm 80",
        "--publish-add 8080:80",
        "--publish-add 8081:80",
        "--mount-add type=tmpfs,target=/v",
        "--mount-rm /v",
        "--host-add db:10.0.0.7 --host-rm db",
        "--dns-add 8.8.8.8 --dns-rm 9.9.9.9",
        "--network-add app",
        "--cap-add CHOWN",
        "--cap-add NET_RAW --cap-drop SYS_TIME",
        "--sysctl-add x=2 --ulimit-add nofile=8",
        "--limit-cpu 1 --reserve-memory 8m",
        "--update-parallelism 4",
        "--rollback-delay 2s --restart-condition none",
        "--health-cmd false",
        "--no-healthcheck",
        "--endpoint-mode dnsrr --publish-rm 80",
        "--stop-grace-period 3s --user root --read-only --hostname h",
        "--log-driver none --group-add audio --placement-pref-add spread=node.labels.z",
    ];
    let mut mismatches = Vec::new();
    for flags in updates {
        let theirs = spec_after_update(&docker, &server, flags).await;
        let ours = spec_after_update(swarmr(), &server, flags).await;
        differences("", &ours, &theirs)
            .into_iter()
            .for_each(|found| mismatches.push(format!("{flags}: {found}")));
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

/// Returns the spec that a CLI builds for `service create`.
async fn spec_after_create(program: &Path, server: &Server, flags: &str) -> Value {
    let mut arguments = vec![
        "service",
        "create",
        "-d",
        "--no-resolve-image",
        "--name",
        "web",
    ];
    arguments.extend(flags.split_whitespace());
    let (success, _, stderr) = run(program, server, &arguments).await;
    assert!(success, "{} {flags}: {stderr}", program.display());
    take_spec(server).await
}

/// Returns the spec that a CLI builds for `service update`, starting from a fixed one.
async fn spec_after_update(program: &Path, server: &Server, flags: &str) -> Value {
    let before = "service create -d --name web --replicas 2 -l a=1 -l b=2 -e A=1 -e B=2 -p 8080:80 \
        --constraint node.labels.x==y --mount type=volume,source=v,target=/v --host db:10.0.0.5 \
        --dns 9.9.9.9 --cap-drop CHOWN --sysctl x=1 --ulimit nofile=1:2 --limit-memory 64m \
        --health-cmd true --health-interval 3s --update-delay 1s nginx:1 serve";
    let before: Vec<&str> = before.split_whitespace().collect();
    let (success, _, stderr) = run(swarmr(), server, &before).await;
    assert!(success, "{stderr}");
    let mut arguments = vec!["service", "update", "-d", "--no-resolve-image"];
    arguments.extend(flags.split_whitespace());
    arguments.push("web");
    let (success, _, stderr) = run(program, server, &arguments).await;
    assert!(success, "{} {flags}: {stderr}", program.display());
    take_spec(server).await
}

/// Returns the service's stored spec without its empty values, and removes the service.
async fn take_spec(server: &Server) -> Value {
    let state = server.control.state();
    let spec = state.find_service("web").unwrap().spec.clone();
    let mut spec = serde_json::to_value(&*spec).unwrap();
    drop_empty(&mut spec);
    assert!(run(swarmr(), server, &["service", "rm", "web"]).await.0);
    spec
}

/// Lists the paths at which two values differ.
fn differences(path: &str, ours: &Value, theirs: &Value) -> Vec<String> {
    match (ours, theirs) {
        _ if ours == theirs => Vec::new(),
        (Value::Object(left), Value::Object(right)) => left
            .keys()
            .chain(right.keys().filter(|key| !left.contains_key(*key)))
            .flat_map(|key| differences(&format!("{path}/{key}"), &ours[key], &theirs[key]))
            .collect(),
        _ => vec![format!("{path}: ours {ours}, theirs {theirs}")],
    }
}

/// Removes the `{}`, `[]`, `null`, `false` and `0` values that one client writes and the other
/// omits. Also sorts `Env`, which Docker's client writes in arbitrary order.
fn drop_empty(value: &mut Value) {
    if let Value::Array(items) = value {
        items.iter_mut().for_each(drop_empty);
    }
    if let Value::Object(entries) = value {
        for entry in entries.values_mut() {
            drop_empty(entry);
        }
        if let Some(Value::Array(env)) = entries.get_mut("Env") {
            env.sort_by_key(ToString::to_string);
        }
        entries.retain(|_, entry| match entry {
            Value::Null => false,
            Value::Bool(flag) => *flag,
            Value::Number(number) => number.as_f64() != Some(0.0),
            Value::Object(entries) => !entries.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::String(_) => true,
        });
    }
}
