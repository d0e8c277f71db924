//! The backups that a client of one namespace reaches, with the real restic.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::eventually;

use super::{Client, Tenants};
use crate::cluster::helpers::{WAIT_LIMIT, id, run, text};

const VOLUMES: &str = "/swarmr/v1/volumes";
const PASSWORD: &str = "password-of-the-destination";

fn rows(tenants: &Tenants, volume: &str) -> PathBuf {
    let volumes = tenants.node().state_dir().join("fake-volumes");
    volumes.join(volume).join("_data/rows")
}

/// Restores a backup, and returns the last line of the response.
fn restore(client: &Client, volume: &str, request: &Value) -> Result<Value> {
    let path = format!("{VOLUMES}/{volume}/restore-backup");
    let output = client.send("POST", &path, request)?.text();
    let last = output.lines().last().unwrap_or_default();
    Ok(serde_json::from_str(last)?)
}

#[test]
fn a_client_reaches_only_the_operations_of_its_own_namespace() -> Result<()> {
    const OPERATIONS: &str = "/swarmr/v1/volume-operations";
    let tenants = Tenants::start()?;
    let files = tempfile::tempdir()?;
    let archive = files.path().join("rows.tar");
    for name in ["team", "lab", "zebra"] {
        let create =
            format!("service create --name {name}_db --mount src={name}_data,dst=/data db:1");
        run(tenants.node(), &create);
        let backup = format!("volume backup {name}_data --stop -o {}", archive.display());
        run(tenants.node(), &backup);
    }
    let alice = tenants.client("alice", &json!({"team": "operator", "lab": "viewer"}))?;
    let listed = alice.get(OPERATIONS)?;
    let ids = listed
        .as_array()
        .into_iter()
        .flatten()
        .map(|it| it["ID"].as_u64());
    assert_eq!(Vec::from_iter(ids), [Some(2), Some(1)]);
    let hidden = alice.send("GET", &format!("{OPERATIONS}/3"), &json!({}))?;
    assert_eq!(hidden.status, 404);
    for (id, refusal) in [
        (1, (409, "not in progress")),
        (2, (403, "needs the role")),
        (3, (404, "no such operation")),
    ] {
        alice.expect_rejected(&format!("{OPERATIONS}/{id}/cancel"), &json!({}), refusal)?;
    }
    for volume in ["lab_data", "zebra_data", "zebra_missing"] {
        for request in [
            json!({"Restore": {"Volumes": [volume]}}),
            json!({"Undelete": {"Volume": volume}}),
            json!({"Failover": {"Volumes": [{"Name": volume}]}}),
            json!({"Move": {"Volume": volume, "Node": id(tenants.node())?}}),
        ] {
            alice.expect_rejected(OPERATIONS, &request, (403, "needs the role"))?;
        }
    }
    Ok(())
}

#[test]
fn extended_a_client_reaches_only_the_backups_of_its_own_namespace() -> Result<()> {
    let tenants = Tenants::start()?;
    let admin = tenants.api();
    let storage = tempfile::tempdir()?;
    let destinations = "/swarmr/v1/backup-destinations";
    let destination = json!({"Name": "offsite", "Location": storage.path(),
        "Credentials": {"Password": PASSWORD}});
    admin.post(destinations, &destination)?;
    let wrong = json!({"Credentials": {"Password": "another"}});
    let updated = admin.post(&format!("{destinations}/offsite/update"), &wrong);
    ensure!(format!("{updated:?}").contains("password"), "{updated:?}");

    let create = "service create --name team_db --mount src=team_data,dst=/data db:1";
    run(tenants.node(), create);
    fs::write(rows(&tenants, "team_data"), "one row")?;
    let roles = json!({"team": "operator", "lab": "viewer"});
    let alice = tenants.client("alice", &roles)?;
    let volume = format!("{VOLUMES}/team_data");
    let policy = json!({"Backup": "to=offsite"});
    let updated = alice.send("POST", &format!("{volume}/update"), &policy)?;
    ensure!(updated.status == 200, "{}", updated.text());
    let backed_up_at = eventually("the first backup has succeeded", WAIT_LIMIT, || {
        let state = alice.get(&volume)?["Backups"]["State"].take();
        ensure!(state["LastSuccess"].is_string(), "{state}");
        Ok(state["LastSuccess"].clone())
    })?;
    let backups = format!("{volume}/backups");
    let backup = alice.get(&backups)?[0].take();
    // restic stores whole seconds.
    let seconds = |time: &Value| time.as_str().map(|it| it[..19].to_owned());
    assert_eq!(seconds(&backup["Time"]), seconds(&backed_up_at));

    let from_data = json!({"Source": "team_data"});
    let last = restore(&alice, "team_copy", &from_data)?;
    ensure!(last["Restored"].is_object(), "{last}");
    assert_eq!(fs::read_to_string(rows(&tenants, "team_copy"))?, "one row");
    let path = format!("{VOLUMES}/team_copy/restore-backup");
    alice.expect_rejected(&path, &from_data, (409, "not empty"))?;
    let too_early = json!({"Source": "team_data", "Time": "24h"});
    alice.expect_rejected(&path, &too_early, (404, "or earlier"))?;
    for source in ["lab_data", "zebra_data", "data"] {
        alice.expect_rejected(&path, &json!({"Source": source}), (403, "needs the role"))?;
    }
    alice.expect_rejected(&path, &json!({"Source": "team_a/../b"}), (400, "invalid"))?;

    // A later namespace of the same name belongs to someone else.
    run(tenants.node(), "client rm alice");
    run(tenants.node(), "service rm team_db");
    for path in [&volume, &format!("{VOLUMES}/team_copy")] {
        eventually("the volume is removed", WAIT_LIMIT, || admin.delete(path))?;
    }
    eventually("the namespace is removed", WAIT_LIMIT, || {
        admin.delete("/swarmr/v1/namespaces/team")
    })?;
    run(tenants.node(), "namespace create team");
    let bob = tenants.client("bob", &roles)?;
    assert_eq!(bob.get(&backups)?, json!([]));
    let path = format!("{volume}/restore-backup");
    let by_id = json!({"ID": text(&backup, "/ID")});
    bob.expect_rejected(&path, &by_id, (404, "no backup"))?;
    assert_eq!(admin.get(&backups)?, json!([backup]));
    let by_time = admin.post(&path, &json!({}));
    ensure!(format!("{by_time:?}").contains("--id"), "{by_time:?}");

    for path in [destinations, "/swarmr/v1/audit?limit=0"] {
        let output = admin.get(path)?.to_string();
        ensure!(
            output.contains("offsite") && !output.contains(PASSWORD),
            "{output}"
        );
    }
    Ok(())
}

#[test]
fn extended_a_client_cannot_push_out_earlier_backups() -> Result<()> {
    let tenants = Tenants::start()?;
    let node = tenants.node();
    let storage = tempfile::tempdir()?;
    let destination = json!({"Name": "offsite", "Location": storage.path(),
        "Credentials": {"Password": PASSWORD}});
    tenants
        .api()
        .post("/swarmr/v1/backup-destinations", &destination)?;
    let create = "service create --name team_db --mount src=team_data,dst=/data db:1";
    run(node, create);
    fs::write(rows(&tenants, "team_data"), "orders")?;
    let policy = "to=offsite,schedule=@yearly,verify=@yearly,max-pause=20s";
    run(node, &format!("update --backup {policy},keep-last=2"));
    eventually("the volume is backed up", WAIT_LIMIT, || {
        node.swarmr(&["backup", "run", "team_data"])?.ok()
    })?;
    let earlier = run(node, "backup ls -q team_data");

    let alice = tenants.client("alice", &json!({"team": "operator"}))?;
    let volume = format!("{VOLUMES}/team_data");
    let shorter = json!({"Backup": format!("{policy},keep-last=1")});
    let updated = alice.send("POST", &format!("{volume}/update"), &shorter)?;
    ensure!(updated.status == 200, "{}", updated.text());
    let last_success =
        || -> Result<String> { Ok(text(&alice.get(&volume)?, "/Backups/State/LastSuccess")) };
    for _ in 0..3 {
        let before = last_success()?;
        let requested = alice.send("POST", &format!("{volume}/backups"), &json!({}))?;
        ensure!(requested.status < 300, "{}", requested.text());
        eventually("the backup has succeeded", WAIT_LIMIT, || {
            ensure!(last_success()? != before, "the last is still {before}");
            Ok(())
        })?;
    }
    let kept = run(node, "backup ls -q team_data");
    ensure!(kept.starts_with(&earlier), "{kept} lacks {earlier}");

    run(node, &format!("update --backup {policy},keep-last=1"));
    run(node, "backup run team_data");
    assert_eq!(run(node, "backup ls -q team_data").lines().count(), 1);
    Ok(())
}
