//! Tests the cluster's registry credentials, which nodes use for services that have none of their
//! own.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::{LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, cluster, run};

/// Creates a service with a private image and waits until it runs. The fake engine requires the
/// password `WORD` for images named `private-WORD`.
fn create_with_private_image(node: &LocalNode, name: &str, password: &str) -> Result<()> {
    run(
        node,
        &format!("service create -d --name {name} reg.example/private-{password}:1"),
    );
    wait_until_running(node, name)
}

fn wait_until_running(node: &LocalNode, name: &str) -> Result<()> {
    eventually(&format!("{name} runs"), WAIT_LIMIT, || {
        let listed = run(
            node,
            &format!("service ps --format {{{{.CurrentState}}}} {name}"),
        );
        ensure!(listed.contains("Running"), "{listed}");
        Ok(())
    })
}

fn login(node: &LocalNode, registry: &str, password: &str) -> Result<()> {
    let login = json!({"Name": registry, "Username": "robot", "Password": password});
    node.api().post("/swarmr/v1/registries", &login)?;
    Ok(())
}

#[test]
fn a_node_pulls_with_the_clusters_login_where_a_service_has_none() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    // This service cannot be pulled until the login below.
    run(
        node,
        "service create -d --name early --restart-delay 100ms reg.example/private-hunter2:1",
    );
    login(node, "reg.example", "hunter2")?;
    wait_until_running(node, "early")?;
    create_with_private_image(node, "late", "hunter2")?;
    login(node, "reg.example", "hunter3")?;
    create_with_private_image(node, "later", "hunter3")?;
    let listed = run(node, "registry ls");
    ensure!(
        listed.contains("reg.example") && listed.contains("robot"),
        "{listed}"
    );
    let visible_text =
        listed + &node.log(usize::MAX) + &node.api().get("/swarmr/v1/registries")?.to_string();
    ensure!(!visible_text.contains("hunter3"), "{visible_text}");
    run(node, "registry logout reg.example");
    ensure!(!run(node, "registry ls").contains("reg.example"));
    Ok(())
}

#[test]
fn a_helpers_new_password_is_used_for_the_next_pull() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let password = node.programs().join("password");
    write_helper(&node.programs().join("docker-credential-cloud"), &password)?;
    fs::write(&password, "one")?;
    run(node, "registry login reg.example --helper cloud");
    create_with_private_image(node, "first", "one")?;
    fs::write(&password, "two")?;
    create_with_private_image(node, "second", "two")
}

/// Writes a credential helper that returns the password from a file, only for the right registry.
fn write_helper(program: &Path, password: &Path) -> Result<()> {
    let script = format!(
        "#!/bin/sh\n[ \"$1\" = get ] && [ \"$(cat)\" = reg.example ] || {{ echo credentials not found; exit 1; }}\n\
         printf '{{\"ServerURL\":\"reg.example\",\"Username\":\"AWS\",\"Secret\":\"%s\"}}' \"$(cat {})\"\n",
        password.display()
    );
    fs::write(program, script)?;
    fs::set_permissions(program, fs::Permissions::from_mode(0o755))?;
    Ok(())
}
