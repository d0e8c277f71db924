//! The commands that turn a stack's maintenance page on and off. The fake engine runs no proxy.

use std::fs;

use anyhow::Result;
use serde_json::json;

use super::helpers::{cluster, run};
use super::project_commands::in_project;

#[test]
fn maintenance_survives_deployments_and_goes_with_its_stack() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(node, folder.path(), line);
    let deploy = |image: &str| {
        let web = json!({"image": image, "deploy": {"update_config": {"monitor": "100ms"}}});
        let file = json!({"name": "shop", "services": {"web": web}});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        swarmr("deploy --resolve-image never")?.ok()
    };
    let listed = || run(node, "stack ls --format {{.Name}}:{{.Maintenance}}");
    assert_eq!(swarmr("stack maintenance on shop")?.code, Some(3));
    deploy("web:1")?;
    assert!(!run(node, "stack ls").contains("MAINTENANCE"));

    swarmr("maintenance on")?.ok()?;
    deploy("web:2")?;
    assert_eq!(listed(), "shop:on");
    assert_eq!(
        node.api().get("/swarmr/v1/stacks/shop")?["Maintenance"],
        true
    );
    let status = swarmr("status")?;
    assert!(status.stdout.contains("maintenance off shop"), "{status}");
    run(node, "stack maintenance off shop");
    assert_eq!(listed(), "shop:off");

    run(node, "stack maintenance on shop");
    run(node, "stack rm shop");
    deploy("web:2")?;
    assert_eq!(listed(), "shop:off");
    Ok(())
}
