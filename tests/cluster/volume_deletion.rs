//! Deleted volumes, whose data nodes keep so that it can be undeleted.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use testhosts::{Hosts, LocalNode, Setup, eventually};

use super::helpers::{WAIT_LIMIT, cluster, converged, run};
use super::volumes::{CREATE, database_on, directory, stderr, two_named_nodes, wait_for_copies};

/// Returns the name and the reason of each deleted volume, newest first.
fn deleted(node: &LocalNode) -> String {
    run(node, "volume ls --deleted --format {{.Name}}:{{.Reason}}")
}

fn row(node: &LocalNode) -> String {
    fs::read_to_string(directory(node).join("row")).unwrap()
}

fn trash(node: &LocalNode) -> Vec<PathBuf> {
    let entries = fs::read_dir(node.state_dir().join("swarmr-deleted-volumes")).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// Removes `db`, and then its volume as soon as the task has ended.
fn remove_database(manager: &LocalNode, flags: &[&str]) {
    run(manager, "service rm db");
    let words = [&["volume", "rm"], flags, &["rows"]].concat();
    eventually("the volume is removed", WAIT_LIMIT, || {
        manager.swarmr(&words)?.ok()
    })
    .unwrap();
}

#[test]
fn a_removed_volume_is_undeleted_after_a_restart_and_after_its_name_was_reused() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    database_on(&local, 1);
    remove_database(manager, &[]);
    assert_eq!(deleted(manager), "rows:removed");
    assert!(!directory(worker).exists());
    worker.kill().unwrap();
    worker.start().unwrap();

    run(manager, "volume bind rows n2");
    run(manager, CREATE);
    converged(manager, "db", 1).unwrap();
    assert_eq!(fs::read_dir(directory(worker)).unwrap().count(), 0);
    fs::write(directory(worker).join("row"), "second").unwrap();
    wait_for_copies(manager, "n2 bound");
    let refusal = stderr(manager, "volume undelete --force rows", 4);
    assert!(
        refusal.contains("stop it with `swarmr service stop db`"),
        "{refusal}"
    );
    run(manager, "service stop db");
    converged(manager, "db", 0).unwrap();
    assert!(stderr(manager, "volume undelete rows", 4).contains("use --force"));

    run(manager, "volume undelete --force rows");
    run(manager, "service start db");
    assert_eq!(row(worker), "precious");
    assert_eq!(deleted(manager), "rows:replaced");
    run(manager, "volume rm --deleted rows");
    assert_eq!(
        (deleted(manager), trash(worker)),
        (String::new(), Vec::new())
    );
    assert_eq!(row(worker), "precious");
    stderr(manager, "volume undelete rows", 3);
    let audit = run(manager, "audit");
    assert!(
        audit.contains("volume undelete") && audit.contains("volume purge"),
        "{audit}"
    );
}

#[test]
fn a_restore_can_be_undone() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    database_on(&local, 0);
    let archive = node
        .state_dir()
        .with_file_name("rows.tar")
        .display()
        .to_string();
    run(node, &format!("volume backup rows --pause -o {archive}"));
    fs::write(directory(node).join("row"), "newer").unwrap();
    run(node, "service stop db");
    converged(node, "db", 0).unwrap();
    run(node, &format!("volume restore rows --force -i {archive}"));
    assert_eq!(row(node), "precious");
    eventually("the replaced data is undeleted", WAIT_LIMIT, || {
        node.swarmr(&["volume", "undelete", "--force", "rows"])?
            .ok()
    })
    .unwrap();
    assert_eq!(row(node), "newer");
}

#[test]
fn a_restore_leaves_a_linked_volume_on_its_disk() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    database_on(&local, 0);
    let archive = node.state_dir().with_file_name("rows.tar");
    let archive = archive.display();
    run(node, &format!("volume backup rows --pause -o {archive}"));
    run(node, "service stop db");
    converged(node, "db", 0).unwrap();
    let disk = tempfile::tempdir().unwrap();
    let data = disk.path().join("rows");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("row"), "newer").unwrap();
    fs::remove_dir_all(directory(node)).unwrap();
    std::os::unix::fs::symlink(&data, directory(node)).unwrap();

    run(node, &format!("volume restore rows --force -i {archive}"));
    assert_eq!(fs::read(data.join("row")).unwrap(), b"precious");
    eventually("the replaced data is undeleted", WAIT_LIMIT, || {
        node.swarmr(&["volume", "undelete", "--force", "rows"])?
            .ok()
    })
    .unwrap();
    run(node, "volume rm --deleted rows");
    assert_eq!(row(node), "newer");
    assert_eq!(fs::read_link(directory(node)).unwrap(), data);
    assert_eq!(fs::read_dir(disk.path()).unwrap().count(), 1);
}

#[test]
fn data_is_purged_on_request_and_after_its_retention() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    for flags in [&[][..], &["--purge"]] {
        database_on(&local, 0);
        remove_database(node, flags);
        assert_eq!(
            trash(node).len(),
            usize::from(flags.is_empty()),
            "{flags:?}"
        );
    }

    database_on(&local, 0);
    remove_database(node, &[]);
    run(node, "update --volume-retention 1s");
    eventually("the data has expired", WAIT_LIMIT, || {
        ensure!(deleted(node).is_empty() && trash(node).is_empty());
        Ok(())
    })
    .unwrap();

    run(node, "update --volume-retention 0s");
    database_on(&local, 0);
    remove_database(node, &[]);
    assert_eq!((deleted(node), trash(node)), (String::new(), Vec::new()));
}

#[test]
fn a_low_disk_purges_the_oldest_data_first_with_an_event() -> Result<()> {
    let hosts = Hosts::new(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr")))?;
    let host = &hosts[0];
    let shell = |script: &str| {
        host.sh(&format!("cd /var/lib/swarmr/fake-volumes && {script}"))?
            .ok()
    };
    let steps = || {
        // On a file system of their own, the volumes also hold the directory of the deleted ones.
        host.sh("mkdir -p -m 700 /var/lib/swarmr; mkdir /var/lib/swarmr/fake-volumes")?
            .ok()?;
        shell("mount -t tmpfs -o size=20m disk .")?;
        host.start_fake_daemon(&[])?;
        shell(&format!("swarmr init --advertise-addr {}", host.address()))?;
        for name in ["older", "newer"] {
            shell(&format!(
                "swarmr service create -q --name {name} --update-monitor 100ms --mount src={name},dst=/data db:1 && \
                 head -c 5M /dev/zero >{name}/_data/rows && swarmr service rm {name}"
            ))?;
            eventually("the volume is removed", WAIT_LIMIT, || {
                shell(&format!("swarmr volume rm {name}"))
            })?;
        }
        let list = "swarmr volume ls --deleted --format '{{.Name}} {{.Size}}'";
        ensure!(shell(list)? == "newer 5MiB\nolder 5MiB", "{}", shell(list)?);

        shell("head -c 9M /dev/zero >other-files")?;
        eventually("the older data is purged", WAIT_LIMIT, || {
            let events = shell(
                "swarmr events --since 10m --until 0s --filter type=volume --filter scope=swarm",
            )?;
            ensure!(
                events.contains("volume purge") && events.contains("name=older"),
                "{events}"
            );
            Ok(())
        })?;
        ensure!(shell(list)? == "newer 5MiB");
        ensure!(
            shell("swarmr volume undelete newer >/dev/null && stat -c %s newer/_data/rows")?
                == "5242880"
        );
        Ok(())
    };
    hosts.explain(steps())
}
