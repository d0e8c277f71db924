//! Recovering a volume by running the commands that `status` suggests.

use std::fs;

use anyhow::{Context as _, ensure};
use testhosts::{Local, LocalNode, eventually};

use super::backups::{ON_REQUEST, Offsite, wait_for_first_backup};
use super::helpers::{ClusterBackup, WAIT_LIMIT, converged, id, run, text};
use super::volumes::{CREATE, database_on, directory, stderr, two_named_nodes};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    Down,
    Removed,
    Missing,
    Recreated,
}

const LOSSES: [Loss; 4] = [Loss::Down, Loss::Removed, Loss::Missing, Loss::Recreated];

/// Starts `db` on n2. It arrives by a move, after which the cluster knows the identity of its volume.
fn database() -> Local {
    let local = two_named_nodes();
    database_on(&local, 0);
    run(&local[0], "volume move --quiet rows n2");
    run(&local[0], "volume rm --node n1 rows");
    local
}

fn replicate(manager: &LocalNode) {
    run(
        manager,
        "volume update rows --replicate every=1h,max-pause=20s",
    );
    run(manager, "volume sync --wait-timeout 60s rows");
}

fn back_up(local: &Local) -> Offsite {
    let offsite = Offsite::create(&local[0]);
    run(
        &local[0],
        &format!("volume update rows --backup {ON_REQUEST}"),
    );
    wait_for_first_backup(local, "rows");
    offsite
}

fn lose(local: &Local, loss: Loss) {
    let manager = &local[0];
    let worker = &local[1];
    worker.kill().unwrap();
    let symptom = match loss {
        Loss::Down => "which is down",
        Loss::Removed => {
            run(manager, "node rm --force n2");
            "no longer in the cluster"
        }
        Loss::Missing | Loss::Recreated => {
            fs::remove_dir_all(directory(worker).parent().unwrap()).unwrap();
            if loss == Loss::Recreated {
                fs::create_dir_all(directory(worker)).unwrap();
                fs::write(directory(worker).join("row"), "unrelated").unwrap();
            }
            worker.start().unwrap();
            "has disappeared from node n2"
        }
    };
    wait_for_output(manager, "status", symptom);
}

fn wait_for_output(manager: &LocalNode, words: &str, expected: &str) -> String {
    eventually(&format!("`{words}` shows {expected:?}"), WAIT_LIMIT, || {
        let output = manager.swarmr(&Vec::from_iter(words.split(' ')))?.stdout;
        ensure!(output.contains(expected), "{output}");
        Ok(output)
    })
    .unwrap()
}

/// Returns the arguments of the command in `status` that begins with `start`.
fn hint(manager: &LocalNode, start: &str) -> String {
    let status = wait_for_output(manager, "status", &format!("`swarmr {start}"));
    let mut commands = status
        .split('`')
        .filter_map(|it| it.strip_prefix("swarmr "));
    commands
        .find(|it| it.starts_with(start))
        .unwrap()
        .to_owned()
}

fn follow_hint(manager: &LocalNode, start: &str) {
    run(manager, &hint(manager, start));
}

fn wait_for_row(local: &Local, expected: Option<&str>) {
    let result = eventually("db runs on the expected data", WAIT_LIMIT, || {
        // A node that is down never reports that its task has stopped.
        let mut tasks = super::helpers::tasks(&local[0].api(), "db")?;
        tasks.retain(|it| it["DesiredState"] == "running" && it["Status"]["State"] == "running");
        ensure!(tasks.len() == 1, "{} tasks run", tasks.len());
        let node = text(&tasks[0], "/NodeID");
        let mut running = local.iter().filter(|it| it.is_running());
        let node = running.find(|it| id(it).is_ok_and(|id| id == node));
        let data = directory(node.context("its node is down")?);
        let row = fs::read_to_string(data.join("row")).ok();
        ensure!(
            data.exists() && row.as_deref() == expected,
            "it has {row:?}"
        );
        Ok(())
    });
    local.explain(result).unwrap();
}

#[test]
fn the_hint_for_a_missing_volume_releases_it_under_its_task() {
    let local = database();
    lose(&local, Loss::Missing);
    follow_hint(&local[0], "volume release");
    wait_for_row(&local, None);
}

#[test]
fn the_hint_for_a_host_that_joined_again_keeps_its_data() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    database_on(&local, 0);
    run(manager, "volume move --quiet rows n2");
    fs::write(directory(worker).join("row"), "newest").unwrap();
    run(worker, "leave --force");
    let token = run(manager, "join-token -q worker");
    worker.join(manager, &token).unwrap();
    wait_for_output(manager, "status", "has joined again");
    follow_hint(manager, "volume bind");
    wait_for_row(&local, Some("newest"));
}

#[test]
fn extended_hints_recover_a_volume_from_its_replica() {
    for loss in LOSSES {
        let local = database();
        replicate(&local[0]);
        lose(&local, loss);
        follow_hint(&local[0], "volume failover");
        wait_for_row(&local, Some("precious"));
    }
}

#[test]
fn extended_hints_recover_a_volume_from_its_backup() {
    for loss in LOSSES {
        let local = database();
        let _offsite = back_up(&local);
        run(&local[0], "volume update rows --backup off");
        lose(&local, loss);
        if loss == Loss::Down {
            follow_hint(&local[0], "node rm --force");
        }
        follow_hint(&local[0], "volume restore");
        wait_for_row(&local, Some("precious"));
    }
}

#[test]
fn extended_the_hint_is_the_backup_if_the_newer_replica_cannot_be_used() {
    let local = database();
    let _offsite = back_up(&local);
    replicate(&local[0]);
    lose(&local, Loss::Missing);
    hint(&local[0], "volume failover");
    run(&local[0], "node pause n1");
    follow_hint(&local[0], "volume restore");
    wait_for_row(&local, Some("precious"));
}

#[test]
fn extended_hints_give_up_an_unprotected_volume() {
    for (loss, command, row) in [
        (Loss::Down, "volume release", None),
        (Loss::Removed, "volume release", None),
        (Loss::Recreated, "volume bind rows n2", Some("unrelated")),
    ] {
        let local = database();
        lose(&local, loss);
        follow_hint(&local[0], command);
        wait_for_row(&local, row);
    }
}

#[test]
fn extended_hints_recover_a_volume_from_an_archive() {
    for loss in [Loss::Missing, Loss::Recreated] {
        let local = database();
        let manager = &local[0];
        let files = tempfile::tempdir().unwrap();
        let archive = files.path().join("rows.tar").display().to_string();
        run(manager, &format!("volume backup rows -o {archive}"));
        lose(&local, loss);
        run(
            manager,
            &hint(manager, "volume restore").replace("FILE", &archive),
        );
        wait_for_row(&local, Some("precious"));
    }
}

#[test]
fn a_new_volume_waits_after_a_restore_until_the_offline_node_is_removed() {
    let local = two_named_nodes();
    let manager = &local[0];
    let backup = ClusterBackup::create(manager);
    local[1].kill().unwrap();
    backup.restore(manager);
    let warning = stderr(manager, CREATE, 0);
    assert!(warning.contains("new tasks will wait"), "{warning}");
    wait_for_output(manager, "status", "such as n2");
    assert!(!directory(manager).exists());
    follow_hint(manager, "node rm --force");
    wait_for_row(&local, None);
}

#[test]
fn a_new_volume_is_created_after_a_restore_once_an_unchanged_node_has_reported() {
    let local = two_named_nodes();
    ClusterBackup::create(&local[0]).restore(&local[0]);
    run(&local[0], CREATE);
    wait_for_row(&local, None);
}

/// Starts `db` on n2 with these last arguments of `service create`, and replicates its volume.
fn replicated_database(arguments: &str) -> Local {
    let local = two_named_nodes();
    run(&local[0], "volume bind rows n2");
    run(&local[0], &CREATE.replace("db:1", arguments));
    converged(&local[0], "db", 1).unwrap();
    fs::write(directory(&local[1]).join("row"), "precious").unwrap();
    replicate(&local[0]);
    local
}

#[test]
fn a_holder_without_the_image_is_reported_and_refused() {
    let local = replicated_database("db-only-on-n2:1");
    let problem = "node n1 cannot get image db-only-on-n2";
    wait_for_output(&local[0], "status", problem);
    lose(&local, Loss::Removed);
    let refusal = stderr(&local[0], "volume failover rows --yes", 4);
    assert!(refusal.contains(problem), "{refusal}");
}

#[test]
fn a_holder_without_the_source_of_a_bind_mount_is_reported_and_refused() {
    let settings = tempfile::tempdir().unwrap();
    let path = settings.path().display().to_string();
    let local = replicated_database(&format!("--mount type=bind,src={path},dst=/conf,ro db:1"));
    settings.close().unwrap();
    run(&local[0], "volume sync --detach rows");
    let problem = format!("node n1 cannot mount {path}");
    wait_for_output(&local[0], "status", &problem);
    lose(&local, Loss::Removed);
    let refusal = stderr(&local[0], "volume failover rows --yes", 4);
    assert!(refusal.contains(&problem), "{refusal}");
}

#[test]
fn a_restored_cluster_finds_the_first_backup_since_a_volume_was_restored() {
    let local = database();
    let manager = &local[0];
    let _offsite = back_up(&local);
    run(manager, "volume restore rows --from offsite --stop --force");
    let state = ClusterBackup::create(manager);
    fs::write(directory(&local[1]).join("row"), "newer").unwrap();
    run(manager, "backup run rows");
    local[1].kill().unwrap();
    state.restore(manager);
    wait_for_output(manager, "status", "nothing is backed up to offsite");
    run(manager, "node rm --force n2");
    run(manager, "volume restore --lost");
    wait_for_row(&local, Some("newer"));
}

#[test]
fn extended_a_backup_does_not_replace_the_later_copy_of_a_lost_volume() {
    let local = database();
    let manager = &local[0];
    let _offsite = back_up(&local);
    let state = ClusterBackup::create(manager);
    run(manager, "volume move --quiet rows n1");
    fs::write(directory(manager).join("row"), "newer").unwrap();
    local[1].kill().unwrap();
    state.restore(manager);
    wait_for_output(manager, "status", "two copies of volume rows");
    run(manager, "node rm --force n2");
    let refusal = stderr(manager, "volume restore --lost --stop --force", 4);
    assert!(
        refusal.contains("`swarmr volume bind rows n1`"),
        "{refusal}"
    );
    run(manager, "volume bind rows n1");
    wait_for_row(&local, Some("newer"));
}

#[test]
fn a_volume_fails_over_if_its_node_dies_during_a_restore() {
    let local = replicated_database("--stop-grace-period 1h db-stubborn:1");
    let manager = &local[0];
    let files = tempfile::tempdir().unwrap();
    let archive = files.path().join("rows.tar").display().to_string();
    run(manager, &format!("volume backup rows -o {archive}"));
    std::thread::scope(|scope| {
        let restore = [
            "volume", "restore", "rows", "--stop", "--force", "-i", &archive,
        ];
        let restoring = scope.spawn(move || manager.swarmr(&restore).unwrap());
        wait_for_output(manager, "audit", "volume restore");
        local[1].kill().unwrap();
        let output = restoring.join().unwrap();
        assert!(!output.succeeded(), "{output}");
    });
    run(manager, "volume failover rows --yes --detach");
    wait_for_row(&local, Some("precious"));
}
