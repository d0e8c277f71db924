//! Short names in a project's directory, and the lifetime of one-off jobs.

use std::fs;
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, list, run, text};

pub(crate) fn in_project(node: &LocalNode, folder: &Path, line: &str) -> Result<Output> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_swarmr"));
    command
        .current_dir(folder)
        .arg("--socket")
        .arg(node.socket());
    Output::of(command.args(line.split(' ')))
}

#[test]
fn a_file_of_the_current_release_is_left_out_only_on_request() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let deploy = |files: &str| {
        let line = format!("deploy --resolve-image never{files}");
        in_project(&local[0], folder.path(), &line)
    };
    let web = json!({"image": "web:1", "deploy": {"update_config": {"monitor": "100ms"}}});
    let file = json!({"name": "shop", "services": {"web": web}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    fs::write(
        folder.path().join("more.yaml"),
        "services: {web: {tty: true}}",
    )?;
    let both = " -c compose.yaml -c more.yaml";
    deploy(both)?.ok()?;
    let refused = deploy("")?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains(both.trim()),
        "{refused}"
    );
    deploy(" -c compose.yaml")?.ok()?;
    deploy("")?.ok()?;
    Ok(())
}

#[test]
fn a_rollback_does_not_bring_back_a_routes_former_users() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let web = json!({
        "image": "web:1",
        "deploy": {"update_config": {"monitor": "100ms"}},
        "x-swarmr": {"routes": ["shop.test=80,basic-auth=users"]},
    });
    let file =
        json!({"name": "shop", "services": {"web": web}, "secrets": {"users": {"file": "users"}}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    let hash = "$2b$04$kWLXWGJDLk/ainedMkwv/O3.BQLrvKM9m5RARGZdxGoJklORcVQey";
    for user in ["bob", "ann"] {
        fs::write(folder.path().join("users"), format!("{user}:{hash}\n"))?;
        swarmr("stack deploy --resolve-image never -c compose.yaml shop")?.ok()?;
    }
    let refused = swarmr("rollback")?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("secrets: shop_users"),
        "{refused}"
    );
    Ok(())
}

#[test]
fn short_names_stay_in_their_environment() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(node, folder.path(), line);
    fs::write(folder.path().join("compose.staging.yaml"), "services: {}")?;
    for (stack, image) in [
        ("shop-staging", "web:1"),
        ("shop", "web:1"),
        ("shop", "web:2"),
        ("shop", "web:3"),
    ] {
        let web = json!({"image": image, "secrets": ["key"], "deploy": {"update_config": {"monitor": "100ms"}}});
        let file =
            json!({"name": "shop", "services": {"web": web}, "secrets": {"key": {"file": "key"}}});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        fs::write(folder.path().join("key"), image)?;
        swarmr(&format!(
            "stack deploy --resolve-image never -c compose.yaml {stack}"
        ))?
        .ok()?;
    }
    let images = |arguments: &str| swarmr(&format!("ps --format {{{{.Image}}}} {arguments}"))?.ok();
    assert_eq!(images("web")?.trim(), "web:3");
    assert_eq!(images("-E staging")?.trim(), "web:1");
    let refused = swarmr("rollback")?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("shop_key.2"),
        "{refused}"
    );
    swarmr("rollback --to 2")?.ok()?;
    assert_eq!(images("web")?.trim(), "web:2");

    // The stack now uses neither the first nor the newest generation.
    let rotated = swarmr("secret update key compose.yaml")?;
    assert!(rotated.stderr.contains("use it: shop_web\n"), "{rotated}");
    for line in [
        "rollback -E staging shop_web",
        "exec -E staging shop_web true",
        "secret update -E staging shop_key key",
    ] {
        let refused = swarmr(line)?;
        assert_eq!(refused.code, Some(3), "{refused}");
    }

    swarmr("secret create key key")?.ok()?;
    let ambiguous = swarmr("secret update key compose.yaml")?;
    assert!(
        ambiguous.code == Some(4) && ambiguous.stderr.contains("stack shop uses shop_key"),
        "{ambiguous}"
    );
    Ok(())
}

#[test]
fn values_that_only_the_cluster_has_are_not_dropped() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let web = json!({
        "image": "web:1", "secrets": ["key"], "volumes": ["data:/data"], "environment": ["SHOP_TOKEN"],
        "deploy": {"update_config": {"monitor": "100ms"}},
    });
    let worker = json!({"image": "web:1", "deploy": web["deploy"], "x-swarmr": {"env_secrets": ["KEY=key"]}});
    let file = json!({"name": "shop", "services": {"web": web, "worker": worker}, "secrets": {"key": {"file": "key"}}, "volumes": {"data": {}}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    fs::write(folder.path().join("key"), "first")?;
    fs::write(folder.path().join(".env"), "SHOP_TOKEN=1")?;
    let deploy = || swarmr("deploy --resolve-image never");
    deploy()?.ok()?;
    fs::remove_file(folder.path().join("key"))?;
    let kept = deploy()?;
    assert!(
        kept.succeeded() && kept.stderr.contains("keeps its deployed value"),
        "{kept}"
    );
    fs::write(folder.path().join("key"), "first")?;
    fs::remove_file(folder.path().join(".env"))?;
    let refused = deploy()?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("SHOP_TOKEN"),
        "{refused}"
    );

    let before = swarmr("ps -q")?.ok()?;
    swarmr("secret update key compose.yaml")?.ok()?;
    let after = swarmr("ps -q")?.ok()?;
    assert_eq!(
        after.lines().filter(|task| !before.contains(task)).count(),
        2
    );
    let rotated = swarmr("secret ls -q")?.ok()?;
    swarmr("stack rm shop")?.ok()?;
    deploy()?.ok()?;
    assert_eq!(swarmr("secret ls -q")?.ok()?, rotated);
    swarmr("stack rm --volumes shop")?.ok()?;
    assert_eq!(swarmr("secret ls -q")?.ok()?, "");
    Ok(())
}

#[test]
fn a_volume_or_a_password_is_not_left_by_accident() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let deploy = |volume: &str, variables: &str| {
        let web = json!({
            "image": "web:1", "volumes": [format!("{volume}:/data")],
            "environment": Vec::from_iter(variables.split(' ')),
            "deploy": {"update_config": {"monitor": "100ms"}},
        });
        let file = json!({"name": "shop", "services": {"web": web}, "volumes": {volume: {}}});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        swarmr("deploy --resolve-image never")
    };
    let first = "DB_URL=db://shop:first@db API_KEY=first TOKEN_LIFETIME=60 AUTH_ENABLED=True";
    deploy("data", first)?.ok()?;
    let refused = deploy("rows", first)?;
    assert!(
        refused.code == Some(2) && refused.stderr.contains("without its data in shop_data"),
        "{refused}"
    );

    let settings = "DB_URL=db://shop:first@main API_KEY=first TOKEN_LIFETIME=90 AUTH_ENABLED=False";
    deploy("data", settings)?.ok()?;
    swarmr("rollback")?.ok()?;

    deploy("data", &first.replace("first", "second"))?.ok()?;
    let refused = swarmr("rollback")?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("secrets: API_KEY, DB_URL\n"),
        "{refused}"
    );
    swarmr("rollback --to 3")?.ok()?;
    Ok(())
}

/// Creates a one-off job of `web`, and returns its connection and its prepared task.
fn create_one_off(node: &LocalNode) -> Result<(UnixStream, Value)> {
    let mut connection = UnixStream::connect(node.socket())?;
    let body = json!({"Args": ["console"]}).to_string();
    let head = "POST /swarmr/v1/services/web/one-off HTTP/1.1\r\nHost: localhost";
    write!(
        connection,
        "{head}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    Ok((connection, wait_for_task(node, "ready")?))
}

fn wait_for_task(node: &LocalNode, state: &str) -> Result<Value> {
    eventually("the task has its state", WAIT_LIMIT, || {
        let mut tasks = list(&node.api(), "/tasks")?.into_iter();
        tasks
            .find(|task| task["Status"]["State"] == state)
            .context("none has")
    })
}

fn wait_for_removal(node: &LocalNode) -> Result<()> {
    eventually("the job is removed", WAIT_LIMIT, || {
        ensure!(list(&node.api(), "/services")?.len() == 1);
        ensure!(list(&node.api(), "/tasks")?.is_empty());
        Ok(())
    })
}

#[test]
fn one_off_job_gets_no_traffic_and_ends_with_its_connection() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(node, "network create -d overlay back");
    let web = json!({
        "Name": "web", "Labels": {"app": "web"}, "Mode": {"Replicated": {"Replicas": 0}},
        "EndpointSpec": {"Ports": [{"TargetPort": 80}]},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "web:1", "Hostname": "www", "Mounts": [
                {"Type": "volume", "Source": "{{.Service.Name}}-{{.Task.Slot}}", "Target": "/data"},
            ]},
            "Networks": [{"Target": "back", "Aliases": ["www"]}],
        },
        "Swarmr": {"Containers": [{"Name": "proxy", "ContainerSpec": {"Image": "proxy:1"}}]},
    });
    node.api().post("/services/create", &web)?;

    let (connection, task) = create_one_off(node)?;
    assert_eq!(task["DesiredState"], "ready");
    assert_eq!(text(&task, "/Spec/ContainerSpec/Mounts/0/Source"), "web-1");
    let job = text(&task, "/ServiceID");
    let spec = node.api().get(&format!("/services/{job}"))?["Spec"].take();
    assert_eq!(spec["Labels"], json!({}));
    for absent in ["\"www\"", "TargetPort"] {
        assert!(!spec.to_string().contains(absent), "{spec}");
    }
    let status = node.api().get("/swarmr/v1/status")?.to_string();
    assert!(!status.contains("web-exec-"), "{status}");
    run(node, &format!("service start --detach {job}"));
    wait_for_task(node, "running")?;
    let update = node.swarmr(&["service", "update", "--force", &job])?;
    assert!(update.stderr.contains("cannot be written"), "{update}");
    drop(connection);
    wait_for_removal(node)?;

    let _connected = create_one_off(node)?;
    node.kill()?;
    node.start()?;
    wait_for_removal(node)
}
