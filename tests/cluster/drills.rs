//! Drills, with the fake engine and the real restic.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, Output, eventually};

use super::backups::{ON_REQUEST, Offsite, read_row, row, wait_for_first_backup};
use super::helpers::{
    WAIT_LIMIT, cluster, containers, converged, id, leader, others, run, tasks, text,
};

const DRILL: &str = "/swarmr/v1/stacks/shop/drill";
const VOLUME: &str = "shop_data";

/// Deploys the stack `shop`, whose database has `settings` besides its image and volume.
fn deploy(node: &LocalNode, mut settings: Value) -> Result<()> {
    settings["image"] = json!("db:1");
    settings["volumes"] = json!(["data:/data"]);
    settings["deploy"]["update_config"] = json!({"monitor": "100ms"});
    let path = node.state_dir().with_file_name("compose.yml");
    fs::write(
        &path,
        json!({"services": {"db": settings}, "volumes": {"data": {}}}).to_string(),
    )?;
    run(
        node,
        &format!(
            "stack deploy -q --resolve-image never -c {} shop",
            path.display()
        ),
    );
    Ok(())
}

pub(crate) fn checked_by(command: &[&str]) -> Value {
    json!({"healthcheck": {"test": ["CMD", "true"]}, "x-swarmr": {"backup_test": {"command": command}}})
}

/// Deploys the stack, and backs up the row "first".
pub(crate) fn backed_up(local: &Local, settings: Value) -> Result<Offsite> {
    let offsite = Offsite::create(&local[0]);
    deploy(&local[0], settings)?;
    converged(&local[0], "shop_db", 1)?;
    ensure!(
        local
            .iter()
            .any(|node| fs::write(row(node, VOLUME), "first").is_ok())
    );
    run(
        &local[0],
        &format!("volume update {VOLUME} --backup {ON_REQUEST}"),
    );
    wait_for_first_backup(local, VOLUME);
    Ok(offsite)
}

fn drill(node: &LocalNode) -> Result<Output> {
    node.swarmr(&["backup", "test", "-q", "--wait-timeout", "100s", "shop"])
}

fn assert_fails(node: &LocalNode, reason: &str) -> Result<()> {
    let output = drill(node)?;
    ensure!(
        output.code == Some(1) && output.stderr.contains(reason),
        "{output}"
    );
    Ok(())
}

fn wait_for_alert(node: &LocalNode, is_expected: bool) -> Result<()> {
    eventually("the alert follows the drill", WAIT_LIMIT, || {
        let status = node.api().get("/swarmr/v1/status")?.to_string();
        ensure!(status.contains("drill-failed") == is_expected, "{status}");
        Ok(())
    })
}

fn wait_until_clean(local: &Local) -> Result<()> {
    local.explain(eventually(
        "nothing of the drill is left",
        2 * WAIT_LIMIT,
        || {
            for words in [
                "service ls",
                "network ls",
                "volume ls",
                "volume ls --deleted",
            ] {
                let listed = local[0].swarmr(&Vec::from_iter(words.split(' ')))?.ok()?;
                ensure!(!listed.contains("swarmr-drill"), "{listed}");
            }
            let production = tasks(&local[0].api(), "shop_db")?;
            for node in local.iter() {
                for container in containers(node)?.values() {
                    ensure!(
                        production.iter().any(|it| it["ID"] == container.task),
                        "{container:?}"
                    );
                }
                for entry in fs::read_dir(node.state_dir().join("fake-volumes"))
                    .into_iter()
                    .flatten()
                {
                    let name = entry?.file_name();
                    ensure!(!name.to_string_lossy().contains("swarmr-drill"), "{name:?}");
                }
            }
            Ok(())
        },
    ))
}

#[test]
fn a_failed_drill_raises_an_alert_until_one_passes() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let _offsite = backed_up(&local, checked_by(&["false"]))?;
    let task = || anyhow::Ok(text(&converged(node, "shop_db", 1)?[0], "/ID"));
    let verified = || {
        anyhow::Ok(text(
            &node.api().get("/swarmr/v1/volumes/shop_data")?,
            "/Backups/State/LastVerified",
        ))
    };
    let first_task = task()?;
    let verified_before = verified()?;
    fs::write(row(node, VOLUME), "second")?;

    assert_fails(node, "shop_db failed its check command: exit code 1")?;
    wait_for_alert(node, true)?;
    assert_eq!(verified()?, verified_before);

    deploy(node, checked_by(&["true"]))?;
    let output = local.explain(drill(node)?.ok())?;
    assert!(
        output.contains("restored volume shop_data as of") && output.contains("the recovery took"),
        "{output}"
    );
    wait_for_alert(node, false)?;
    assert_ne!(verified()?, verified_before);
    assert_eq!(task()?, first_task);
    assert_eq!(read_row(node, VOLUME), "second");
    wait_until_clean(&local)
}

#[test]
fn a_drill_that_would_prove_nothing_fails() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let unknown = drill(node)?;
    assert!(
        !unknown.succeeded() && unknown.stderr.contains("stack shop not found"),
        "{unknown}"
    );
    let _offsite = backed_up(&local, json!({}))?;
    assert_fails(node, "neither a health check nor a check command")?;
    run(node, "volume update shop_data --backup default");
    assert_fails(node, "volume shop_data has no backup policy")?;
    run(node, "volume update shop_data --backup off");
    assert_fails(node, "no volume of the stack has a backup")?;
    run(node, "stack rm shop");
    wait_for_alert(node, false)
}

#[test]
fn the_next_leader_repeats_a_drill_and_removes_what_the_killed_one_left() -> Result<()> {
    let local = cluster(3, 3)?;
    let _offsite = backed_up(&local, checked_by(&["sleep", "200"]))?;
    let index = leader(&local)?;
    let survivors = others(&local, index);
    let survivor = survivors[0];
    let set_availability = |node: &LocalNode, availability: &str| {
        anyhow::Ok(run(
            survivor,
            &format!("node update --availability {availability} {}", id(node)?),
        ))
    };
    // The first attempt's objects must be on the node that dies.
    for node in &survivors {
        set_availability(node, "pause")?;
    }
    run(survivor, "backup test --detach shop");
    local.explain(eventually("the check runs", 2 * WAIT_LIMIT, || {
        let drill = survivor.api().get(DRILL)?;
        ensure!(
            drill["Running"]["Progress"] == "checking service shop_db",
            "{drill}"
        );
        Ok(())
    }))?;
    assert!(run(survivor, "service ls").contains("swarmr-drill"));
    for words in ["stack services shop", "status"] {
        let shown = survivor.swarmr(&Vec::from_iter(words.split(' ')))?.stdout;
        assert!(!shown.contains("swarmr-drill"), "{shown}");
    }
    for node in &survivors {
        set_availability(node, "active")?;
    }
    deploy(survivor, checked_by(&["true"]))?;

    local[index].kill()?;
    local.explain(wait_for_pass(survivor))?;
    local[index].start()?;
    wait_until_clean(&local)
}

fn wait_for_pass(node: &LocalNode) -> Result<()> {
    let result = eventually("a drill has ended", 4 * WAIT_LIMIT, || {
        let mut drill = node.api().get(DRILL)?;
        ensure!(drill["Last"].is_object(), "{drill}");
        Ok(drill["Last"].take())
    })?;
    ensure!(result["Error"].is_null(), "{result}");
    Ok(())
}

#[test]
fn extended_a_schedule_starts_a_drill() -> Result<()> {
    let local = cluster(1, 1)?;
    let mut settings = checked_by(&["true"]);
    let _offsite = backed_up(&local, settings.clone())?;
    settings["x-swarmr"]["backup_test"]["schedule"] = json!("* * * * *");
    deploy(&local[0], settings)?;
    local.explain(wait_for_pass(&local[0]))
}
