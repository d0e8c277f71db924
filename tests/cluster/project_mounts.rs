//! The mounts of a project: directories of the nodes, and shipped files.

use std::fs;
use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};
use testhosts::{LocalNode, Output};

use super::helpers::{cluster, converged, id, run, text};
use super::project_commands::in_project;

fn deploy(node: &LocalNode, folder: &Path, mut service: Value) -> Result<Output> {
    service["deploy"]["update_config"] = json!({"monitor": "100ms"});
    let file = json!({"name": "shop", "services": {"db": service}});
    fs::write(folder.join("compose.yaml"), file.to_string())?;
    in_project(node, folder, "deploy --resolve-image never")
}

fn inspect(node: &LocalNode, service: &str) -> Result<Value> {
    node.api().get(&format!("/services/shop_{service}"))
}

fn bound_node(node: &LocalNode, service: &str) -> Result<Option<String>> {
    let service = inspect(node, service)?;
    let constraints = service["Spec"]["TaskTemplate"]["Placement"]["Constraints"].as_array();
    let mut constraints = constraints.into_iter().flatten();
    Ok(constraints.find_map(|it| Some(it.as_str()?.strip_prefix("node.id==")?.to_owned())))
}

#[test]
fn a_host_directory_binds_its_service_where_it_runs() -> Result<()> {
    let local = cluster(1, 2)?;
    let manager = &local[0];
    let worker = id(&local[1])?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(manager, folder.path(), line);
    let task = || -> Result<Value> { Ok(converged(manager, "shop_db", 1)?.remove(0)) };
    let source = "/srv/shop/rows";
    let mut db = json!({"image": "db:1", "volumes": [format!("{source}:/rows")]});

    // As a release that binds nothing has left it.
    let mut unbound = db.clone();
    unbound["deploy"] = json!({
        "placement": {"constraints": ["node.role==worker"]},
        "update_config": {"monitor": "100ms"},
    });
    let file = json!({"services": {"db": unbound}});
    fs::write(folder.path().join("old.yaml"), file.to_string())?;
    swarmr("stack deploy --resolve-image never -c old.yaml shop")?.ok()?;
    fs::remove_file(folder.path().join("old.yaml"))?;

    deploy(manager, folder.path(), db.clone())?.ok()?;
    assert_eq!(text(&task()?, "/NodeID"), worker);
    let drain = swarmr(&format!("node drain --wait {worker}"))?;
    assert!(
        drain.code == Some(9) && drain.stderr.contains("its directory /"),
        "{drain}"
    );
    assert_eq!(text(&task()?, "/NodeID"), worker);
    run(manager, &format!("node activate {worker}"));

    let mut elsewhere = db.clone();
    elsewhere["deploy"] = json!({"placement": {"constraints": ["node.role==manager"]}});
    let refused = deploy(manager, folder.path(), elsewhere)?;
    assert!(
        !refused.succeeded() && refused.stderr.contains("copy the files"),
        "{refused}"
    );

    swarmr("rollback --to 1")?.ok()?;
    assert_eq!(bound_node(manager, "db")?, Some(worker));
    db["volumes"] =
        json!([{"type": "bind", "source": source, "target": "/rows", "x-swarmr": {"pin": false}}]);
    deploy(manager, folder.path(), db)?.ok()?;
    assert_eq!(bound_node(manager, "db")?, None);
    Ok(())
}

#[test]
fn a_new_directory_binds_a_single_task_to_the_node_that_deploys() -> Result<()> {
    let local = cluster(1, 2)?;
    let manager = &local[0];
    let folder = tempfile::tempdir()?;
    let mount = |name: &str, options: &str| format!("/srv/shop/{name}:/data{options}");
    let mut services = json!({
        "db": {"volumes": [mount("rows", "")]},
        "reader": {"volumes": [mount("rows", ":ro")]},
        "web": {"volumes": [mount("cache", "")], "deploy": {"replicas": 2}},
        "agent": {"volumes": [mount("rows", "")], "deploy": {"mode": "global"}},
        "clock": {"volumes": ["/etc/localtime:/etc/localtime"]},
    });
    let expected = [
        ("db", true),
        ("reader", true),
        ("web", false),
        ("agent", false),
        ("clock", false),
    ];
    for (name, _) in expected {
        services[name]["image"] = json!("web:1");
        services[name]["deploy"]["update_config"] = json!({"monitor": "100ms"});
    }
    let file = json!({"name": "shop", "services": services});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    let swarmr = |line: &str| in_project(manager, folder.path(), line);
    swarmr("deploy --resolve-image never")?.ok()?;
    let own = id(manager)?;
    for (name, is_bound) in expected {
        let node = is_bound.then(|| own.clone());
        assert_eq!(bound_node(manager, name)?, node, "{name}");
    }
    let before = inspect(manager, "db")?;
    swarmr("deploy --resolve-image never")?.ok()?;
    assert_eq!(inspect(manager, "db")?["Version"], before["Version"]);
    Ok(())
}

#[test]
fn a_rollback_returns_to_the_earlier_content_of_a_shipped_file() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let db = json!({"image": "db:1", "volumes": ["./db.conf:/etc/db.conf"]});
    for content in ["first", "second"] {
        fs::write(folder.path().join("db.conf"), content)?;
        deploy(node, folder.path(), db.clone())?.ok()?;
    }
    assert_eq!(run(node, "secret ls -q").lines().count(), 2);
    assert_eq!(run(node, "config ls -q"), "");
    in_project(node, folder.path(), "rollback")?.ok()?;
    Ok(())
}
