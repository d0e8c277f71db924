//! When `swarmr deploy` finds a server ready.

use std::fs;
use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};
use testhosts::{LocalNode, Output};

use super::helpers::{cluster, run};
use super::project_commands::in_project;

fn deploy(node: &LocalNode, folder: &Path, command: &str, mut web: Value) -> Result<Output> {
    web["restart"] = json!("always");
    web["deploy"] = json!({"update_config": {"monitor": "100ms", "failure_action": "rollback"}});
    let file = json!({"name": "shop", "services": {"web": web}});
    fs::write(folder.join("compose.yaml"), file.to_string())?;
    in_project(node, folder, &format!("{command} --resolve-image never"))
}

#[test]
fn a_server_that_exits_before_it_listens_fails_its_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let web = |image: &str| json!({"image": image, "expose": [8000]});
    let first = deploy(node, folder.path(), "deploy", web("web:1"))?;
    assert!(
        first.succeeded() && !first.stderr.contains("ignored"),
        "{first}"
    );
    let second = deploy(node, folder.path(), "deploy", web("closed-fails-after-2:1"))?;
    assert_eq!(second.code, Some(8), "{second}");
    Ok(())
}

#[test]
fn the_first_deployment_with_these_rules_keeps_the_tasks() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let web = || json!({"image": "closed:1", "expose": [8000]});
    let as_in_swarm = "stack deploy -c compose.yaml shop";
    deploy(node, folder.path(), as_in_swarm, web())?.ok()?;
    let tasks = run(node, "service ps -q shop_web");
    deploy(node, folder.path(), "deploy", web())?.ok()?;
    assert!(run(node, "service inspect shop_web").contains("WaitsForPort"));
    assert_eq!(run(node, "service ps -q shop_web"), tasks);
    Ok(())
}

#[test]
fn a_parallelism_of_one_ends_the_batches() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let web = |image: &str| json!({"image": image, "scale": 6});
    deploy(node, folder.path(), "deploy", web("web:1"))?.ok()?;
    let second = deploy(node, folder.path(), "deploy", web("web:2"))?;
    assert!(
        second.succeeded() && second.to_string().contains("updated in batches"),
        "{second}"
    );
    let has_batches = || {
        let inspect = "service inspect -f {{.Spec.Swarmr.Readiness}} shop_web";
        let readiness = run(node, inspect);
        assert!(readiness.contains("WaitsForPort"), "{readiness}");
        readiness.contains("UpdatesInBatches")
    };
    assert!(has_batches());
    run(node, "service update -d --update-parallelism 1 shop_web");
    assert!(!has_batches());
    Ok(())
}

#[test]
fn a_failed_release_does_not_count_as_scaling() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let deploy = |image: &str, replicas: u64| {
        let web = json!({"image": image, "scale": replicas, "healthcheck": {"test": "check"}});
        deploy(node, folder.path(), "deploy", web)
    };
    deploy("web:1", 3)?.ok()?;
    deploy("web:2", 1)?.ok()?;
    assert!(!deploy("unhealthy:1", 2)?.succeeded());
    run(node, "stack rollback --to 1 shop");
    let replicas = run(
        node,
        "service inspect -f {{.Spec.Mode.Replicated.Replicas}} shop_web",
    );
    assert_eq!(replicas.trim(), "3");
    Ok(())
}

#[test]
fn an_unhealthy_new_task_fails_its_release_with_the_output_of_its_check() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let web = |image: &str| json!({"image": image, "healthcheck": {"test": "check"}});
    deploy(node, folder.path(), "deploy", web("web:1"))?.ok()?;
    let second = deploy(node, folder.path(), "deploy", web("unhealthy:1"))?;
    assert!(
        second.code == Some(8) && second.stderr.contains("connection refused"),
        "{second}"
    );
    Ok(())
}
