//! `swarmr deploy` with named services, long names and `pre_start`.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use testhosts::LocalNode;

use super::helpers::{cluster, run};
use super::project_commands::in_project;

/// Writes a Compose file whose services have a short monitor time.
fn write(folder: &Path, mut file: Value) -> Result<()> {
    for service in file["services"]
        .as_object_mut()
        .context("no map")?
        .values_mut()
    {
        service["deploy"]["update_config"] = json!({"monitor": "1s"});
    }
    Ok(fs::write(folder.join("compose.yaml"), file.to_string())?)
}

/// Returns the images of the stack `shop`, in the order of the services' names.
fn images(node: &LocalNode) -> Vec<String> {
    let listed = run(node, "stack services --format {{.Name}}={{.Image}} shop");
    let mut images = Vec::from_iter(listed.lines().map(str::to_owned));
    images.sort();
    images
}

#[test]
fn only_the_named_services_and_their_jobs_are_deployed() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(node, folder.path(), line);
    let version = |tag: u8| {
        let after = json!({"condition": "service_completed_successfully"});
        let services = json!({
            "db": {"image": format!("db:{tag}")},
            "migrate": {"image": format!("once:{tag}"), "depends_on": ["db"]},
            "web": {"image": format!("web:{tag}"), "depends_on": {"migrate": after}, "volumes": ["media:/media"]},
            "worker": {"image": format!("worker:{tag}"), "volumes": ["media:/media"]},
        });
        write(
            folder.path(),
            json!({"name": "shop", "services": services, "volumes": {"media": {}}}),
        )
    };
    version(1)?;
    let unknown = swarmr("deploy --resolve-image never wbe")?;
    assert!(
        unknown.code == Some(2) && unknown.stderr.contains("db, migrate, web, worker"),
        "{unknown}"
    );
    swarmr("deploy --resolve-image never web")?.ok()?;
    assert_eq!(
        images(node),
        ["shop_db=db:1", "shop_migrate=once:1", "shop_web=web:1"]
    );
    swarmr("deploy --resolve-image never worker")?.ok()?;
    let before = images(node);

    version(2)?;
    swarmr("deploy --resolve-image never --prune web")?.ok()?;
    let after = [
        "shop_db=db:1",
        "shop_migrate=once:2",
        "shop_web=web:2",
        "shop_worker=worker:1",
    ];
    assert_eq!(images(node), after);
    assert!(run(node, "stack history shop 3").contains("x-swarmr-selection"));
    swarmr("rollback")?.ok()?;
    assert_eq!(images(node), before);
    Ok(())
}

#[test]
fn long_names_are_deployed_and_found() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(node, folder.path(), line);
    let project = "monitoring-self-hosted";
    let name = "subscription-consumer-for-generic-metrics-counters";
    let service = json!({
        "image": "web:1", "networks": [name], "secrets": [name], "configs": [name],
        "volumes": [format!("{name}:/data")],
    });
    let content = json!({"content": "a"});
    let file = json!({
        "name": project, "services": {name: service}, "networks": {name: {}}, "volumes": {name: {}},
        "secrets": {name: content}, "configs": {name: content},
    });
    write(folder.path(), file)?;
    swarmr("deploy --resolve-image never")?.ok()?;
    run(node, &format!("service scale {project}_{name}=0"));
    run(node, &format!("stack rm {project}"));
    Ok(())
}

#[test]
fn a_step_of_pre_start_runs_once_and_can_fail_a_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let deploy = |image: &str, step: &str| {
        let web =
            json!({"image": image, "deploy": {"replicas": 2}, "pre_start": [{"image": step}]});
        write(
            folder.path(),
            json!({"name": "shop", "services": {"web": web}}),
        )?;
        in_project(node, folder.path(), "deploy --resolve-image never")
    };
    deploy("web:1", "once:1")?.ok()?;
    deploy("web:1", "once:1")?.ok()?;
    assert_eq!(
        run(node, "service ps -q shop_web-pre-start-1")
            .lines()
            .count(),
        1
    );
    let failed = deploy("web:2", "broken:1")?;
    assert!(!failed.succeeded(), "{failed}");
    assert_eq!(
        images(node),
        ["shop_web-pre-start-1=once:1", "shop_web=web:1"]
    );
    Ok(())
}
