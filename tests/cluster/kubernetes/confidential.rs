//! Plants a marker in every kind of confidential input, and looks for it in all that viewers, other
//! namespaces and the cluster's records get. The fake engine describes no containers or images, so
//! `api::remote::namespaces` tests those.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarmr_api_types::route::endpoint::rules;
use swarmr_spec::remote::ClientRole;
use testhosts::{LocalNode, eventually};

use super::access::{ACCOUNTS, BINDINGS, binding};
use super::client::{Client, JSON};
use super::{Cluster, DEPLOYMENTS, PODS, deployment, named};
use crate::api::receiver::Receiver;
use crate::cluster::backups::{Offsite, PASSWORD};
use crate::cluster::helpers::{WAIT_LIMIT, converged, id, list, run, text};
use crate::cluster::project_commands::in_project;

/// The start of each planted value, the same in Base64, the secret part of the webhook's URL, and the
/// password of the backups.
const MARKERS: [&str; 4] = ["plum47", "cGx1bTQ3", "t0ken", PASSWORD];

const COMPOSE_FILE: &str = "
name: shop
services:
  web:
    build: {context: app, args: {TOKEN: plum47-build-argument}}
    command: [serve, '--password=${WORD}']
    environment: {LITERAL: plum47-environment, INTERPOLATED: '${WORD}'}
    env_file: web.env
    secrets: [from-file, inline, template]
    configs: [site]
    volumes: ['./app.conf:/etc/app.conf:ro']
    deploy: {update_config: {monitor: 1s}}
secrets:
  from-file: {file: key.txt}
  inline: {content: plum47-inline-secret}
  template: {content: 'plum47-template-${HIDDEN}'}
configs:
  site: {content: '${WORD}'}
";

/// Deploys the stack `shop` twice, so that it has a previous spec and an earlier release, and then changes a
/// variable.
fn deploy_project(node: &LocalNode) -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::create_dir(folder.path().join("app"))?;
    for (name, content) in [
        ("compose.yaml", COMPOSE_FILE),
        ("app/Dockerfile", "FROM base\n"),
        ("web.env", "FROM_FILE=plum47-env-file\n"),
        ("key.txt", "plum47-secret-file"),
        ("app.conf", "plum47-shipped-file"),
    ] {
        fs::write(folder.path().join(name), content)?;
    }
    for word in ["WORD=plum47-first\n", "WORD=plum47-second\n"] {
        fs::write(
            folder.path().join(".env"),
            format!("{word}HIDDEN=plum47-input\n"),
        )?;
        in_project(node, folder.path(), "deploy --resolve-image never")?.ok()?;
    }
    run(node, "stack set shop HIDDEN=plum47-changed-input");
    Ok(())
}

/// Creates the Deployment `app` as `kubectl apply` does.
fn apply_workload(cluster: &Cluster) {
    let mut workload = deployment("app", 1);
    let container = &mut workload["spec"]["template"]["spec"]["containers"][0];
    container["env"] = json!([{"name": "PASSWORD", "value": "plum47-kubernetes"}]);
    container["args"] = json!(["plum47-argument"]);
    let applied = workload.to_string();
    workload["metadata"]["annotations"] =
        json!({"kubectl.kubernetes.io/last-applied-configuration": applied});
    cluster.create(DEPLOYMENTS, &workload);
    let path = format!("{DEPLOYMENTS}/app");
    cluster.wait_for(&path, "/status/readyReplicas", &json!(1));
}

/// Returns what may take the place of a name in a path.
fn object_names(node: &LocalNode) -> Result<Vec<String>> {
    let mut names = vec!["shop".to_owned(), id(node)?];
    for path in ["/services", "/configs", "/secrets"] {
        let objects = list(&node.api(), path)?;
        names.extend(objects.iter().map(|it| text(it, "/Spec/Name")));
    }
    names.push(text(&converged(node, "shop_web", 1)?[0], "/ID"));
    names.push(text(&converged(node, "app", 1)?[0], "/ID"));
    Ok(names)
}

fn events_until_now() -> Result<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    Ok(format!("/events?tasks=1&since=1&until={}", now + 1))
}

/// Returns the requests of the endpoints that only read, for each object, and those of the web UI.
fn docker_requests(names: &[String]) -> Result<Vec<(&'static str, String)>> {
    let reads = rules().filter(|(method, _, role, _)| {
        *method == "GET" || (*method == "POST" && *role == ClientRole::Viewer)
    });
    // It would ask a public registry, and returns nothing of the cluster.
    let reads = reads.filter(|(_, path, ..)| !path.starts_with("/distribution/"));
    let pages = [
        "/page",
        "/page/services",
        "/page/stacks",
        "/page/files",
        "/page/access",
        "/page/services/{}",
        "/page/tasks/{}",
        "/page/configs/{}",
        "/page/secrets/{}",
        "/page/stacks/{}/overview",
        "/page/stacks/{}/releases/{}",
        "/page/stacks/deploy?stack={}",
        "/page/stacks/deploy?stack={}&only=variables",
    ];
    let mut requests = Vec::new();
    let reads = reads.map(|(method, path, ..)| (*method, *path));
    for (method, pattern) in reads.chain(pages.map(|page| ("GET", page))) {
        let pattern = pattern.replace("{..}", "{}");
        if pattern == "/events" {
            requests.push((method, events_until_now()?));
        } else if pattern.contains("{}") {
            // A second placeholder is the number of a revision or a release.
            let path = |name: &String| pattern.replacen("{}", name, 1).replace("{}", "1");
            requests.extend(names.iter().map(|name| (method, path(name))));
        } else {
            requests.push((method, pattern));
        }
    }
    Ok(requests)
}

/// Returns the requests for each list that discovery has, whole and in pages.
fn kubernetes_requests(admin: &Client) -> Result<Vec<(&'static str, String)>> {
    let groups = admin.try_get("/apis")?;
    let groups = groups["groups"].as_array().context("no groups")?.iter();
    let bases = groups.map(|it| format!("/apis/{}", text(it, "/preferredVersion/groupVersion")));
    let mut paths = vec![
        format!("{DEPLOYMENTS}/app"),
        format!("{DEPLOYMENTS}/app/status"),
    ];
    for base in bases.chain(["/api/v1".to_owned()]) {
        let discovered = admin.try_get(&base)?;
        for resource in discovered["resources"].as_array().into_iter().flatten() {
            let name = text(resource, "/name");
            if resource["namespaced"] == true && !name.contains('/') {
                paths.push(format!("{base}/{name}"));
                paths.push(format!("{base}/namespaces/default/{name}?limit=500"));
            }
        }
    }
    Ok(paths.into_iter().map(|path| ("GET", path)).collect())
}

fn assert_clean(source: &str, content: &str) {
    let found = MARKERS.iter().find(|marker| content.contains(**marker));
    assert!(found.is_none(), "{source} reveals {found:?}: {content}");
}

fn assert_clean_responses(client: &Client, requests: &[(&str, String)]) -> Result<()> {
    for (method, path) in requests {
        let body = if *method == "POST" { "{}" } else { "" };
        let reply = client.send_raw(method, path, JSON, body.as_bytes());
        let reply = reply.with_context(|| format!("{method} {path}"))?;
        assert_clean(path, &format!("{} {:?}", reply.body, reply.warnings));
    }
    Ok(())
}

/// Checks that a viewer sees the names of variables, and can neither test a guess nor get the
/// placeholders stored.
fn check_redacted_spec(admin: &Client, viewer: &Client) -> Result<()> {
    let real = admin.try_get("/services/shop_web")?["Spec"].clone();
    ensure!(real.to_string().contains("LITERAL=plum47-environment"));
    let wrong = real.to_string().replace("plum47-environment", "guess");
    let wrong: Value = serde_json::from_str(&wrong)?;
    let [right, wrong] = [real, wrong].map(|spec| {
        let dry_run = viewer.post("/swarmr/v1/services/shop_web/plan", &spec);
        let dry_run = dry_run.expect_status(200);
        assert_clean("a dry run", &dry_run.to_string());
        dry_run["Steps"].as_array().map(Vec::len)
    });
    assert_eq!(right, wrong);

    let seen = viewer.try_get("/services/shop_web")?;
    ensure!(seen.to_string().contains("LITERAL=<redacted>"), "{seen}");
    let update = format!(
        "/services/shop_web/update?version={}",
        seen["Version"]["Index"]
    );
    let refusal = admin.post(&update, &seen["Spec"]).expect_status(400);
    ensure!(text(&refusal, "/message").contains("a viewer"), "{refusal}");
    Ok(())
}

/// Checks that RBAC grants what was written through the Kubernetes API, and no more.
fn check_service_account(cluster: &Cluster) -> Result<()> {
    cluster.create(ACCOUNTS, &named("reader"));
    cluster.create(BINDINGS, &binding("reader", ("ClusterRole", "view")));
    let token = cluster.create(&format!("{ACCOUNTS}/reader/token"), &json!({"spec": {}}));
    let reader = cluster.admin.with_token(&text(&token, "/status/token"));
    for path in [PODS, DEPLOYMENTS] {
        let seen = reader.try_get(path)?.to_string();
        ensure!(seen.contains("plum47-kubernetes"), "{seen}");
        ensure!(seen.contains("LITERAL"), "{seen}");
        ensure!(!seen.contains("plum47-environment"), "{seen}");
    }
    Ok(())
}

#[test]
fn confidential_input_reaches_no_viewer_other_namespace_or_record() -> Result<()> {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    // The port stays free unless the kernel hands it to another process first.
    let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?
        .local_addr()?
        .port();
    run(node, &format!("update --api-port {port}"));
    run(node, "namespace create lab");
    let admin = cluster.admin.on_port(port);
    eventually("the manager serves clients", WAIT_LIMIT, || {
        admin.try_get("/version")
    })?;
    let viewer = cluster.client("vera", "--role viewer");
    let outsider = cluster.client("otto", "--role operator --grant lab");
    let member = cluster.client("mia", "--grant lab=operator --grant default=viewer");

    let receiver = Receiver::start();
    let kinds = "alert,build,config,secret,service,task";
    run(
        node,
        &format!("webhook create ops {} --events {kinds}", receiver.url()),
    );
    let login = json!({"Name": "reg.example", "Username": "robot", "Password": "plum47-registry"});
    node.api().post("/swarmr/v1/registries", &login)?;
    let _offsite = Offsite::create(node);
    deploy_project(node)?;
    apply_workload(&cluster);

    let docker = docker_requests(&object_names(node)?)?;
    let kubernetes = kubernetes_requests(&cluster.admin)?;
    for client in [&viewer, &outsider, &member] {
        assert_clean_responses(&client.on_port(port), &docker)?;
        assert_clean_responses(client, &kubernetes)?;
        // A plan without changes would confirm the guess.
        let guess = json!({"Variables": {"Values": {"HIDDEN": "plum47-changed-input"}}});
        let reply = client
            .on_port(port)
            .post("/swarmr/v1/stacks/shop/plan", &guess);
        ensure!(matches!(reply.code, 403 | 404), "{}", reply.body);
    }
    for number in 1..=3 {
        let release = admin
            .try_get(&format!("/swarmr/v1/stacks/shop/releases/{number}"))?
            .to_string();
        for input in ["plum47-input", "plum47-changed-input", "plum47-template"] {
            ensure!(!release.contains(input), "{release}");
        }
    }
    for collection in [PODS, DEPLOYMENTS] {
        assert_clean("a watch", &viewer.watch(collection, "").event().to_string());
    }
    check_redacted_spec(&admin, &viewer.on_port(port))?;
    check_service_account(&cluster)?;

    let events = admin.get(&events_until_now()?).expect_status(200);
    ensure!(events.to_string().contains("shop_web"), "{events}");
    assert_clean("an event", &events.to_string());
    assert_clean("the history", &run(node, "stack history shop"));
    assert_clean("the audit log", &run(node, "audit --limit 0"));
    assert_clean("the daemon's log", &node.log(usize::MAX));
    eventually("the webhook gets events", WAIT_LIMIT, || {
        receiver.accepted("service").context("no event")
    })?;
    for delivery in receiver.received() {
        assert_clean("a webhook", &String::from_utf8_lossy(&delivery.body));
    }
    Ok(())
}
