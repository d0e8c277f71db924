//! What the leader confirms with the nodes before a release succeeds: responses and ports.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, image, running, text};
use super::project_commands::in_project;

fn write(folder: &Path, mut web: Value, monitor: &str) -> Result<()> {
    web["deploy"] = json!({
        "update_config": {"monitor": monitor},
        "rollback_config": {"monitor": "100ms"},
    });
    let file = json!({"name": "shop", "services": {"web": web}, "volumes": {"rows": {}}});
    Ok(fs::write(folder.join("compose.yaml"), file.to_string())?)
}

fn deploy(node: &LocalNode, folder: &Path, web: Value, monitor: &str) -> Result<Output> {
    write(folder, web, monitor)?;
    in_project(node, folder, "deploy --resolve-image never")
}

fn routed(image: &str) -> Value {
    json!({"image": image, "x-swarmr": {"routes": ["shop.test=80,tls=off"]}})
}

/// Returns the ID and the image of each running task.
fn tasks(node: &LocalNode) -> Result<Vec<(String, String)>> {
    let running = running(&node.api(), "shop_web")?;
    let described = running.iter().map(|task| (text(task, "/ID"), image(task)));
    Ok(described.collect())
}

#[test]
fn a_release_that_answers_with_errors_fails_while_the_old_task_serves() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    deploy(node, folder.path(), routed("web:1"), "100ms")?.ok()?;
    let before = tasks(node)?;
    let failed = deploy(node, folder.path(), routed("answers-500:1"), "5s")?;
    assert!(
        failed.code == Some(8) && failed.stderr.contains("shop.test answers with status 500"),
        "{failed}"
    );
    assert_eq!(tasks(node)?, before);

    let mut maintenance = routed("answers-503:1");
    maintenance["x-swarmr"]["readiness"] = json!("ignore-errors");
    deploy(node, folder.path(), maintenance, "100ms")?.ok()?;
    // The predecessor did no better.
    deploy(node, folder.path(), routed("answers-500:2"), "100ms")?.ok()?;
    Ok(())
}

#[test]
fn a_server_that_stops_first_is_compared_with_its_predecessor() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let deploy_image = |image: &str| {
        let mut web = routed(image);
        web["volumes"] = json!(["rows:/rows"]);
        deploy(node, folder.path(), web, "100ms")
    };
    // A first deployment has no predecessor.
    deploy_image("answers-500:1")?.ok()?;
    deploy_image("answers-404:1")?.ok()?;
    let failed = deploy_image("answers-500:2")?;
    assert_eq!(failed.code, Some(8), "{failed}");
    let images = Vec::from_iter(tasks(node)?.into_iter().map(|(_, image)| image));
    assert_eq!(images, ["answers-404:1"]);
    Ok(())
}

#[test]
fn a_release_that_supersedes_another_is_compared_with_what_served_before_both() -> Result<()> {
    supersede_with_errors("web:1", 8, "web:1")
}

#[test]
fn a_route_that_never_worked_does_not_fail_a_release_that_supersedes_another() -> Result<()> {
    supersede_with_errors("answers-500:0", 0, "answers-500:2")
}

/// Follows `first` with two releases that answer with 500, of which the second supersedes the other.
fn supersede_with_errors(first: &str, code: i32, survivor: &str) -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let stopping_first = |image: &str| {
        let mut web = routed(image);
        web["volumes"] = json!(["rows:/rows"]);
        web
    };
    let line = "deploy --resolve-image never";
    deploy(node, folder.path(), stopping_first(first), "100ms")?.ok()?;
    write(folder.path(), stopping_first("answers-500:1"), "10m")?;
    in_project(node, folder.path(), &format!("{line} --detach"))?.ok()?;
    eventually("no task from before is left", WAIT_LIMIT, || {
        let tasks = tasks(node)?;
        ensure!(matches!(&tasks[..], [(_, image)] if image == "answers-500:1"));
        Ok(())
    })?;
    write(folder.path(), stopping_first("answers-500:2"), "100ms")?;
    let output = in_project(node, folder.path(), &format!("{line} --supersede"))?;
    assert_eq!(output.code, Some(code), "{output}");
    let images = Vec::from_iter(tasks(node)?.into_iter().map(|(_, image)| image));
    assert_eq!(images, [survivor]);
    Ok(())
}

#[test]
fn a_port_that_another_container_publishes_on_any_node_fails_the_release() -> Result<()> {
    let local = cluster(1, 2)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let outside = local[1].state_dir().join("fake-engine.ports");
    fs::write(outside, "shop-web-1 8080\ncaddy 80\n")?;
    let publishing = |port: &str| json!({"image": "web:1", "ports": [port]});
    deploy(node, folder.path(), publishing("8081:80"), "100ms")?.ok()?;
    for (web, problem) in [
        (
            publishing("8080:80"),
            "port 8080/tcp is in use by container shop-web-1 on node",
        ),
        (routed("web:1"), "port 80/tcp is in use by container caddy"),
    ] {
        let failed = deploy(node, folder.path(), web, "100ms")?;
        assert!(
            failed.code == Some(8) && failed.stderr.contains(problem),
            "{failed}"
        );
    }
    Ok(())
}
