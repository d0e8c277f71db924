//! Tests releases beside services that are broken, or that the same release restarts.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, image, run, running, tasks, text};

fn deploy(node: &LocalNode, flags: &str, services: &Value) -> Result<Output> {
    let path = node.state_dir().with_file_name("compose.yml");
    fs::write(&path, json!({"services": services}).to_string())?;
    let path = path.display();
    let line = format!("stack deploy {flags} --resolve-image never -c {path} shop");
    node.swarmr(&Vec::from_iter(line.split(' ')))
}

fn service(image: &str) -> Value {
    json!({"image": image, "deploy": {
        "update_config": {"monitor": "100ms", "failure_action": "rollback"},
        "rollback_config": {"monitor": "100ms"},
    }})
}

/// A database that runs only while the node has its label.
fn database() -> Value {
    let mut database = service("db:1");
    database["deploy"]["placement"] = json!({"constraints": ["node.labels.db==yes"]});
    database
}

fn label(node: &LocalNode, value: &str) {
    let id = run(node, "node ls -q");
    run(node, &format!("node update --label-add db={value} {id}"));
}

fn break_database(node: &LocalNode) -> Result<()> {
    label(node, "no");
    eventually("the database waits for a node", WAIT_LIMIT, || {
        let tasks = tasks(&node.api(), "shop_db")?;
        let is_pending = |it: &Value| text(it, "/Status/State") == "pending";
        ensure!(tasks.iter().any(is_pending), "{tasks:?}");
        Ok(())
    })
}

fn web_images(node: &LocalNode) -> Result<Vec<String>> {
    let tasks = running(&node.api(), "shop_web")?;
    Ok(tasks.iter().map(image).collect())
}

#[test]
fn a_stack_rollback_does_not_wait_for_an_unhealthy_dependency() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    label(node, "yes");
    for image in ["web:1", "web:2"] {
        let mut web = service(image);
        web["depends_on"] = json!({"db": {"condition": "service_healthy"}});
        deploy(node, "-q", &json!({"db": database(), "web": web}))?.ok()?;
    }
    break_database(node)?;
    run(node, "stack rollback --detach shop");
    eventually("the earlier release serves", WAIT_LIMIT, || {
        ensure!(web_images(node)? == ["web:1"]);
        Ok(())
    })
}

#[test]
fn a_service_that_was_broken_before_does_not_undo_a_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    label(node, "yes");
    let file = |web: &str| json!({"db": database(), "web": service(web)});
    deploy(node, "-q", &file("web:1"))?.ok()?;
    break_database(node)?;
    for web in ["web:2", "broken:3"] {
        let output = deploy(node, "--rollback --wait-timeout 15s", &file(web))?;
        assert!(!output.succeeded(), "{output}");
        assert_eq!(web_images(node)?, ["web:2"], "{output}");
    }
    Ok(())
}

#[test]
fn a_migration_waits_for_the_update_of_any_dependency() -> Result<()> {
    for (mode, condition) in [
        ("replicated", "service_started"),
        ("replicated-job", "service_started"),
        ("replicated-job", "service_healthy"),
    ] {
        let local = cluster(1, 1)?;
        let node = &local[0];
        let file = |database: &str, migration: &str| {
            let mut web = service("web:1");
            web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
            let migrate = json!({"image": migration, "deploy": {"mode": mode},
                "depends_on": {"db": {"condition": condition}}});
            json!({"db": service(database), "migrate": migrate, "web": web})
        };
        deploy(node, "-q", &file("db:1", "once:1"))?.ok()?;
        deploy(node, "--detach", &file("pulls-for-4:2", "once:2"))?.ok()?;
        eventually("the migration has run", WAIT_LIMIT, || {
            let tasks = tasks(&node.api(), "shop_migrate")?;
            let has_run =
                |it: &Value| image(it) == "once:2" && text(it, "/Status/State") == "complete";
            ensure!(tasks.iter().any(has_run), "{tasks:?}");
            Ok(())
        })?;
        let databases = running(&node.api(), "shop_db")?;
        let images = Vec::from_iter(databases.iter().map(image));
        assert_eq!(images, ["pulls-for-4:2"], "{mode}, {condition}");
    }
    Ok(())
}

/// A restore stops and starts the services that mount its volume.
#[test]
fn a_skipped_migration_that_was_stopped_and_started_runs_once() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |database: &str, migration: &str, web: &str| {
        let mut web = service(web);
        web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
        let mut migrate = service(migration);
        migrate["depends_on"] = json!(["db"]);
        json!({"db": service(database), "migrate": migrate, "web": web})
    };
    deploy(node, "-q", &file("db:1", "once:1", "web:1"))?.ok()?;
    let failed = deploy(node, "--rollback", &file("db:1", "once:2", "unstartable:2"))?;
    assert!(!failed.succeeded(), "{failed}");
    run(node, "service stop shop_migrate");
    run(node, "service start --detach shop_migrate");
    deploy(node, "-q", &file("pulls-for-2:3", "once:3", "web:3"))?.ok()?;
    let mut runs = Vec::from_iter(tasks(&node.api(), "shop_migrate")?.iter().map(image));
    runs.sort();
    assert_eq!(runs, ["once:1", "once:2", "once:3"]);
    Ok(())
}

/// Each slot is filled and updated in one plan, so two of its tasks have the same age.
#[test]
fn a_task_that_is_replaced_before_it_is_placed_causes_no_second_run() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let policy = "--restart-condition none --update-parallelism 0 --update-monitor 2s";
    run(
        node,
        &format!("service create --name task --replicas 8 {policy} once:1"),
    );
    run(node, "service stop task");
    run(node, "service update --detach --image once:2 task");
    run(node, "service start --detach task");
    eventually("the update has completed", WAIT_LIMIT, || {
        let service = node.api().get("/services/task")?;
        ensure!(text(&service, "/UpdateStatus/State") == "completed");
        Ok(())
    })?;
    let tasks = tasks(&node.api(), "task")?;
    assert_eq!(tasks.iter().filter(|it| image(it) == "once:2").count(), 8);
    Ok(())
}
