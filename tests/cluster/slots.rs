//! What a slot keeps when its task is replaced: the data of anonymous volumes, and its host name.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually_by_command};

use super::helpers::{WAIT_LIMIT, cluster, converged, id, run, text};
use super::project_commands::in_project;

const DEPLOY: &str = "deploy --resolve-image never";

/// What the container of a running task has.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    hostname: String,
    volumes: Vec<PathBuf>,
}

/// `node` runs the tasks.
fn identities(
    manager: &LocalNode,
    node: &LocalNode,
    service: &str,
    count: usize,
) -> Result<Vec<Identity>> {
    let tasks = converged(manager, service, count)?;
    let engine: Value = serde_json::from_slice(&fs::read(node.state_dir().join("fake-engine"))?)?;
    let mut identities = Vec::new();
    for task in &tasks {
        let container = &engine["containers"][text(task, "/Status/ContainerStatus/ContainerID")];
        let names: Vec<String> = serde_json::from_value(container["volumes"].clone())?;
        identities.push(Identity {
            hostname: text(container, "/setup/hostname"),
            volumes: names.iter().map(|name| data_of(node, name)).collect(),
        });
    }
    identities.sort();
    Ok(identities)
}

fn data_of(node: &LocalNode, volume: &str) -> PathBuf {
    node.state_dir()
        .join(format!("fake-volumes/{volume}/_data"))
}

fn run_with(node: &LocalNode, folder: &Path, mut db: Value, line: &str) -> Result<Output> {
    for config in ["update_config", "rollback_config"] {
        db["deploy"][config] = json!({"monitor": "500ms"});
    }
    let file = json!({"name": "shop", "services": {"db": db}});
    fs::write(folder.join("compose.yaml"), file.to_string())?;
    in_project(node, folder, line)
}

fn assert_says(output: &Output, has_succeeded: bool, part: &str) {
    let is_said = output.stderr.contains(part) || output.stdout.contains(part);
    assert!(output.succeeded() == has_succeeded && is_said, "{output}");
}

#[test]
fn each_slot_of_a_project_keeps_its_volumes_and_its_host_name() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |db: &Value, line: &str| run_with(node, folder.path(), db.clone(), line);
    let mut db = json!({
        "image": "pulls-for-0-volume-at-rows-volume-at-cache:1",
        "volumes": ["/data"],
        "deploy": {"replicas": 2, "labels": {"io.swarmr.backup:/cache": "off"}},
    });
    let preview = swarmr(&db, &format!("{DEPLOY} --dry-run"))?;
    assert_says(&preview, true, "the plan lacks the volumes of these images");
    assert_says(
        &swarmr(&db, DEPLOY)?,
        true,
        "keeps /rows in volume shop_db-rows-",
    );
    let kept = || -> Result<Vec<Identity>> {
        let mut slots = identities(node, node, "shop_db", 2)?;
        for slot in &mut slots {
            assert_eq!(slot.volumes.len(), 3, "{slot:?}");
            slot.volumes
                .retain(|it| it.to_string_lossy().contains("shop_db-"));
        }
        Ok(slots)
    };
    let first = kept()?;
    let volumes = BTreeSet::from_iter(first.iter().flat_map(|it| &it.volumes));
    assert!(
        volumes.len() == 4 && first[0].hostname != first[1].hostname,
        "{first:?}"
    );
    assert_says(&swarmr(&db, DEPLOY)?, true, "nothing to change");

    db["environment"] = json!(["LEVEL=debug"]);
    swarmr(&db, DEPLOY)?.ok()?;
    assert_eq!(kept()?, first);

    db["image"] = json!("db-volume-at-tables:2");
    assert_says(
        &swarmr(&db, DEPLOY)?,
        false,
        "its new image declares /tables instead",
    );
    db["image"] = json!("missing:1");
    assert_says(&swarmr(&db, DEPLOY)?, false, "cannot be pulled");
    assert_eq!(kept()?, first);
    Ok(())
}

#[test]
fn a_running_task_hands_over_its_data_which_then_survives_rollbacks() -> Result<()> {
    let local = cluster(1, 2)?;
    let (manager, worker) = (&local[0], &local[1]);
    let folder = tempfile::tempdir()?;
    let constraint = format!("node.id=={}", id(worker)?);
    let swarmr = |image: &str, line: &str| {
        let db = json!({"image": image, "deploy": {"placement": {"constraints": [constraint]}}});
        run_with(manager, folder.path(), db, line)
    };
    let present =
        || -> Result<Identity> { Ok(identities(manager, worker, "shop_db", 1)?.remove(0)) };
    let as_before = "stack deploy --resolve-image never -c compose.yaml shop";
    swarmr("db-volume-at-rows:1", as_before)?.ok()?;
    let old = present()?;
    fs::write(old.volumes[0].join("order"), "17")?;
    let check = || -> Result<()> {
        let new = present()?;
        assert_eq!(new.hostname, old.hostname);
        assert!(
            new.volumes[0].to_string_lossy().contains("shop_db-rows-"),
            "{new:?}"
        );
        assert_eq!(fs::read_to_string(new.volumes[0].join("order"))?, "17");
        Ok(())
    };

    let failed = swarmr("broken-volume-at-rows:2", DEPLOY)?;
    assert_says(&failed, false, "with its present data");
    check()?;
    swarmr("db-volume-at-rows:3", DEPLOY)?.ok()?;
    check()?;
    in_project(manager, folder.path(), "rollback --to 1")?.ok()?;
    check()?;
    assert_says(
        &swarmr("db-volume-at-rows:1", as_before)?,
        true,
        "nothing to change",
    );
    Ok(())
}

#[test]
fn a_projects_rollback_takes_over_the_data_of_a_running_task() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |level: &str, line: &str| {
        let db = json!({"image": "db-volume-at-rows:1", "environment": {"LEVEL": level}});
        run_with(node, folder.path(), db, line)?.ok()
    };
    let rows = || -> Result<PathBuf> {
        Ok(identities(node, node, "shop_db", 1)?[0].volumes[0].join("order"))
    };
    for level in ["info", "debug"] {
        swarmr(
            level,
            "stack deploy --resolve-image never -c compose.yaml shop",
        )?;
    }
    fs::write(rows()?, "17")?;
    swarmr("debug", "rollback")?;
    assert_eq!(fs::read_to_string(rows()?)?, "17");
    Ok(())
}

#[test]
fn no_job_runs_on_data_that_is_taken_over_without_a_snapshot() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let db = json!({"image": "db-volume-at-rows:1"});
    let as_before = "stack deploy --resolve-image never -c compose.yaml shop";
    run_with(node, folder.path(), db, as_before)?.ok()?;
    let old = identities(node, node, "shop_db", 1)?.remove(0);
    fs::write(old.volumes[0].join("order"), "17")?;
    let job = "services: {migrate: {image: 'once:1', restart: 'no', depends_on: [db]}}";
    fs::write(folder.path().join("job.yaml"), job)?;
    let swarmr = |services: &str| {
        let line = format!("{DEPLOY} -c compose.yaml -c job.yaml{services}");
        in_project(node, folder.path(), &line)
    };
    assert_says(&swarmr("")?, false, "first run \"swarmr deploy db\"");
    swarmr(" db")?.ok()?;
    assert_says(
        &swarmr("")?,
        true,
        "a snapshot of these volumes: shop_db-rows-",
    );
    Ok(())
}

#[test]
fn an_anonymous_volume_that_was_written_to_can_be_undeleted() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(
        node,
        "service create -d --name db db-volume-at-rows-volume-at-unused:1",
    );
    let container = identities(node, node, "db", 1)?.remove(0);
    fs::write(container.volumes[0].join("order"), "17")?;
    run(node, "service rm db");
    let name = eventually_by_command("the volume is among the deleted ones", WAIT_LIMIT, || {
        let deleted = run(node, "volume ls --deleted");
        assert!(!deleted.contains("db-unused-"), "{deleted}");
        let name = deleted
            .split_whitespace()
            .find(|it| it.starts_with("db-rows-"));
        name.map(str::to_owned).context("it is not listed")
    })?;
    run(node, &format!("volume undelete {name}"));
    assert_eq!(
        fs::read_to_string(data_of(node, &name).join("order"))?,
        "17"
    );
    Ok(())
}
