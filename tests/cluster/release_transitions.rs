//! Tests what runs and serves between the start of a release and its end.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, cluster, image, list, run, running, tasks};

fn deploy(node: &LocalNode, flags: &str, services: &Value) -> Result<()> {
    let path = node.state_dir().with_file_name("compose.yml");
    fs::write(&path, json!({"services": services}).to_string())?;
    let path = path.display();
    run(
        node,
        &format!("stack deploy {flags} --resolve-image never -c {path} shop"),
    );
    Ok(())
}

fn service(image: &str, migration: Option<&str>) -> Value {
    let mut service = json!({"image": image, "deploy": {"update_config": {"monitor": "100ms"}}});
    if let Some(name) = migration {
        service["depends_on"] = json!({name: {"condition": "service_completed_successfully"}});
    }
    service
}

fn web_images(node: &LocalNode) -> Result<Vec<String>> {
    let tasks = running(&node.api(), "shop_web")?;
    Ok(tasks.iter().map(image).collect())
}

fn wait_until_held(node: &LocalNode, name: &str, limit: Duration) -> Result<()> {
    eventually("the service awaits the migration", limit, || {
        let explanation = run(node, &format!("service explain {name}"));
        ensure!(
            explanation.contains("service shop_migrate"),
            "{explanation}"
        );
        Ok(())
    })
}

#[test]
fn a_stack_rollback_has_no_canary_steps() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    for image in ["web:1", "web:2"] {
        let mut web = service(image, None);
        web["deploy"]["replicas"] = json!(2);
        web["x-swarmr"] = json!({"update": {"steps": ["50%", "100%"]}});
        deploy(node, "-q", &json!({"web": web}))?;
    }
    run(node, "service promote shop_web");
    run(node, "stack rollback --to 1 shop");
    assert_eq!(web_images(node)?, ["web:1", "web:1"]);
    Ok(())
}

#[test]
fn a_migration_is_awaited_through_an_unchanged_service() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |migration: &str, web: &str| {
        let mut web = service(web, None);
        web["depends_on"] = json!({"api": {"condition": "service_healthy"}});
        json!({
            "migrate": service(migration, None),
            "api": service("api:1", Some("migrate")),
            "web": web,
        })
    };
    deploy(node, "-q", &file("once:1", "web:1"))?;
    deploy(node, "-d", &file("endless:2", "web:2"))?;
    wait_until_held(node, "shop_web", WAIT_LIMIT)?;
    assert_eq!(web_images(node)?, ["web:1"]);
    deploy(node, "--stop-migrations", &file("once:3", "web:3"))?;
    assert_eq!(web_images(node)?, ["web:3"]);
    Ok(())
}

#[test]
fn a_new_service_takes_over_a_path_once_it_serves() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut file = json!({"web": service("web:1", None)});
    file["web"]["x-swarmr"] = json!({"routes": ["shop.test=80,tls=off"]});
    deploy(node, "-q", &file)?;
    file["api"] = service("pulls-for-600:1", None);
    file["api"]["x-swarmr"] = json!({"routes": ["shop.test/api=80,tls=off"]});
    deploy(node, "-d", &file)?;
    assert!(!run(node, "route ls").contains("shop_api"));
    file["api"]["image"] = json!("api:2");
    deploy(node, "--supersede", &file)?;
    assert!(run(node, "route ls").contains("shop_api"));
    Ok(())
}

#[test]
fn a_server_that_exits_with_0_fails_its_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    for (image, status) in [
        ("once:1", "failed"),
        ("web:2", "succeeded"),
        ("once:3", "failed"),
    ] {
        let routes = json!({"routes": ["shop.test=80,tls=off"]});
        let web = json!({"image": image, "restart": "on-failure", "x-swarmr": routes});
        deploy(node, "-d", &json!({"web": web}))?;
        eventually("the release has ended", WAIT_LIMIT, || {
            let history = run(node, "stack history --format {{.Status}} shop");
            ensure!(history.starts_with(status), "{image}: {history}");
            Ok(())
        })?;
    }
    assert_eq!(web_images(node)?, ["web:2"]);
    Ok(())
}

#[test]
fn extended_a_scheduled_run_awaits_the_migration_of_its_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |migration: &str, report: &str| {
        let mut report = service(report, Some("migrate"));
        report["deploy"] = json!({"mode": "replicated-job"});
        report["x-swarmr"] = json!({"schedule": {"cron": "* * * * *"}});
        json!({"migrate": service(migration, None), "report": report})
    };
    deploy(node, "-q", &file("once:1", "once:1"))?;
    deploy(node, "-d", &file("endless:2", "once:2"))?;
    wait_until_held(node, "shop_report", WAIT_LIMIT + Duration::from_secs(60))?;
    run(node, "stack rollback --stop-migrations shop");
    let runs = tasks(&node.api(), "shop_report")?;
    assert!(runs.iter().all(|task| image(task) == "once:1"), "{runs:?}");
    Ok(())
}

fn routed(image: &str, routes: &[&str]) -> Value {
    let mut service = service(image, None);
    service["x-swarmr"] = json!({"routes": routes});
    service
}

#[test]
fn an_update_waits_for_the_service_that_takes_over_its_route() -> Result<()> {
    for (depends_on, exists) in [
        (json!([]), false),
        (json!(["app"]), false),
        (json!(["app"]), true),
    ] {
        let local = cluster(1, 1)?;
        let node = &local[0];
        let mut before = json!({"app": routed("app:1", &["shop.test=80"])});
        if exists {
            before["front"] = service("front:1", None);
        }
        deploy(node, "--wait-timeout 60s", &before)?;
        let mut front = routed("listens-after-3:1", &["shop.test=80"]);
        front["depends_on"] = depends_on;
        let after = json!({"app": service("app:2", None), "front": front});
        deploy(node, "--detach", &after)?;
        let mut problems = Vec::new();
        eventually("the release has succeeded", WAIT_LIMIT, || {
            for route in list(&node.api(), "/swarmr/v1/routes")? {
                problems.extend(route["Problems"].as_array().into_iter().flatten().cloned());
            }
            let history = run(node, "stack history --format {{.Status}} shop");
            ensure!(history == "succeeded\nsucceeded", "{history}");
            Ok(())
        })?;
        assert!(problems.is_empty(), "{problems:?}");
    }
    Ok(())
}

#[test]
fn updates_that_swap_routes_do_not_wait_for_each_other() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let before =
        json!({"a": routed("a:1", &["one.test=80"]), "b": routed("b:1", &["two.test=80"])});
    deploy(node, "--wait-timeout 60s", &before)?;
    let after = json!({"a": routed("a:2", &["two.test=80"]), "b": routed("b:2", &["one.test=80"])});
    deploy(node, "--wait-timeout 25s", &after)
}
