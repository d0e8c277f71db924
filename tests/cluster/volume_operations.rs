//! Operations on volumes, which the cluster finishes whatever becomes of their client or their leader.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, eventually};

use super::backups::{ON_REQUEST, Offsite};
use super::helpers::{WAIT_LIMIT, check_converged, cluster, converged, id, leader, run, text};
use super::volumes::two_named_nodes;

const OPERATIONS: &str = "/swarmr/v1/volume-operations";
const VOLUMES: [&str; 2] = ["shop_rows", "shop_uploads"];

/// The stack `shop` on the last node, with a backup in which both volumes hold "saved". They hold "later" now.
struct Shop {
    local: Local,
    _offsite: Offsite,
}

impl Shop {
    /// A database that ignores its signal stops only after `grace`.
    fn start(managers: usize, nodes: usize, grace: &str) -> Result<Self> {
        let local = cluster(managers, nodes)?;
        let offsite = Offsite::create(&local[0]);
        let constraint = format!("node.id=={}", id(&local[nodes - 1])?);
        let file = json!({"volumes": {"rows": {}, "uploads": {}}, "services": {"db": {
            "image": "db-stubborn:1", "volumes": ["rows:/rows", "uploads:/uploads"],
            "stop_grace_period": grace,
            "deploy": {"placement": {"constraints": [constraint]}, "update_config": {"monitor": "100ms"}},
        }}});
        let shop = Self {
            local,
            _offsite: offsite,
        };
        fs::write(shop.file(), file.to_string())?;
        run(&shop.local[0], &shop.deploy());
        shop.write("saved")?;
        run(&shop.local[0], &format!("update --backup {ON_REQUEST}"));
        eventually("both volumes are backed up", WAIT_LIMIT, || {
            shop.local[0]
                .swarmr(&["backup", "run", VOLUMES[0], VOLUMES[1]])?
                .ok()
        })?;
        shop.write("later")?;
        Ok(shop)
    }

    fn file(&self) -> PathBuf {
        self.local[0].state_dir().with_file_name("compose.yml")
    }

    fn deploy(&self) -> String {
        let file = self.file();
        let flags = "--detach=false --resolve-image never";
        format!("stack deploy {flags} -c {} shop", file.display())
    }

    fn root(&self, volume: &str) -> PathBuf {
        let holder = self.local.iter().last().unwrap();
        holder.state_dir().join("fake-volumes").join(volume)
    }

    fn write(&self, content: &str) -> Result<()> {
        for volume in VOLUMES {
            fs::write(self.root(volume).join("_data/row"), content)?;
        }
        Ok(())
    }

    fn read(&self) -> [String; 2] {
        VOLUMES.map(|it| fs::read_to_string(self.root(it).join("_data/row")).unwrap())
    }
}

/// Requests the restore of both volumes, and returns the operation's ID.
fn restore(manager: &LocalNode) -> Result<String> {
    let backup = json!({"Stop": true, "Force": true});
    let request = json!({"Restore": {"Volumes": VOLUMES, "Backup": backup}});
    Ok(manager.api().post(OPERATIONS, &request)?["ID"].to_string())
}

fn wait_for_phase(manager: &LocalNode, id: &str, phase: &str) -> Result<Value> {
    eventually(&format!("the operation is {phase}"), WAIT_LIMIT, || {
        let operation = manager.api().get(&format!("{OPERATIONS}/{id}"))?;
        ensure!(operation["Phase"] == phase, "{operation}");
        Ok(operation)
    })
}

#[test]
fn extended_the_next_leader_finishes_a_restore_and_one_command_undoes_it() -> Result<()> {
    let shop = Shop::start(3, 4, "5s")?;
    let first = leader(&shop.local)?;
    let manager = &shop.local[(first + 1) % 3];
    let id = restore(manager)?;
    wait_for_phase(manager, &id, "stopping")?;
    shop.local[first].kill()?;
    let ended = wait_for_phase(manager, &id, "ended")?;
    assert!(ended["Error"].is_null(), "{ended}");
    assert_eq!(shop.read(), ["saved", "saved"]);
    check_converged(&manager.api(), "shop_db", 1)?;

    let replaced = text(&ended, "/ReplacedSnapshot");
    run(
        manager,
        &format!("stack restore shop --id {replaced} --yes"),
    );
    assert_eq!(shop.read(), ["later", "later"]);
    Ok(())
}

#[test]
fn extended_a_swap_that_fails_undoes_the_one_before() -> Result<()> {
    let shop = Shop::start(1, 1, "5s")?;
    let manager = &shop.local[0];
    let id = restore(manager)?;
    wait_for_phase(manager, &id, "stopping")?;
    fs::remove_dir_all(shop.root(VOLUMES[1]).join("_data.swarmr-restore"))?;
    let ended = wait_for_phase(manager, &id, "ended")?;
    assert!(ended["Error"].is_string(), "{ended}");
    assert_eq!(shop.read(), ["later", "later"]);
    converged(manager, "shop_db", 1)?;
    let status = manager.swarmr(&["status"])?;
    assert!(
        status.stdout.contains("shop_uploads has failed"),
        "{status}"
    );
    Ok(())
}

#[test]
fn extended_a_restore_is_repeated_as_itself_can_be_cancelled_and_delays_a_deployment() -> Result<()>
{
    let shop = Shop::start(1, 1, "10s")?;
    let manager = &shop.local[0];
    let id = restore(manager)?;
    assert_eq!(restore(manager)?, id);
    wait_for_phase(manager, &id, "stopping")?;
    assert!(!manager.swarmr(&["status", "--check"])?.succeeded());
    run(manager, &format!("operation cancel {id}"));
    let ended = wait_for_phase(manager, &id, "ended")?;
    assert!(text(&ended, "/Error").contains("cancelled"), "{ended}");
    assert_eq!(shop.read(), ["later", "later"]);
    converged(manager, "shop_db", 1)?;

    let id = restore(manager)?;
    run(manager, &shop.deploy());
    assert_eq!(shop.read(), ["saved", "saved"]);
    run(manager, &format!("operation wait {id}"));
    let history = manager.swarmr(&["stack", "history", "shop"])?;
    let line = format!("operation {id}: restore of shop_rows, shop_uploads");
    assert!(history.stderr.contains(&line), "{history}");
    Ok(())
}

#[test]
fn extended_one_command_fails_over_all_replicated_volumes_of_a_node() -> Result<()> {
    let local = two_named_nodes();
    let manager = &local[0];
    for name in ["cache", "mail", "rows"] {
        run(manager, &format!("volume bind {name} n2"));
        let mount = format!("--mount src={name},dst=/data");
        run(
            manager,
            &format!("service create -q --name {name} {mount} db:1"),
        );
        let row = format!("fake-volumes/{name}/_data/row");
        fs::write(local[1].state_dir().join(row), name)?;
    }
    for name in ["mail", "rows"] {
        run(
            manager,
            &format!("volume update {name} --replicate every=1h"),
        );
        eventually("the replica is complete", WAIT_LIMIT, || {
            manager.swarmr(&["volume", "sync", name])?.ok()
        })?;
    }
    let command = ["volume", "failover", "--from", "n2", "--force", "--yes"];
    let output = manager.swarmr(&command)?;
    assert!(
        !output.succeeded() && output.stderr.contains("cache"),
        "{output}"
    );
    for name in ["mail", "rows"] {
        let task = check_converged(&manager.api(), name, 1)?.remove(0);
        assert_eq!(text(&task, "/NodeID"), id(manager)?);
        let row = format!("fake-volumes/{name}/_data/row");
        assert_eq!(fs::read_to_string(manager.state_dir().join(row))?, name);
    }
    let listed = run(manager, "operation ls --format {{.Volumes}}:{{.Status}}");
    assert_eq!(listed, "mail, rows:succeeded");
    Ok(())
}

#[test]
fn extended_the_cluster_moves_every_volume_and_drains_the_node_without_a_client() -> Result<()> {
    let local = two_named_nodes();
    let manager = &local[0];
    for name in ["mail", "rows"] {
        run(manager, &format!("volume bind {name} n2"));
        let mount = format!("--mount src={name},dst=/data");
        run(
            manager,
            &format!("service create -q --name {name} {mount} db:1"),
        );
        let row = format!("fake-volumes/{name}/_data/row");
        fs::write(local[1].state_dir().join(row), name)?;
    }
    let availability = || run(manager, "node inspect --format {{.Spec.Availability}} n2");
    let refused = manager.swarmr(&["node", "drain", "--move-volumes", "n1", "n2"])?;
    assert_eq!(refused.code, Some(4), "{refused}");
    assert_eq!(availability(), "active");

    let request = json!({"Drain": {"Nodes": ["n2"]}});
    let operation = manager.api().post(OPERATIONS, &request)?["ID"].to_string();
    let ended = wait_for_phase(manager, &operation, "ended")?;
    assert!(ended["Error"].is_null(), "{ended}");
    assert_eq!(availability(), "drain");
    for name in ["mail", "rows"] {
        let task = check_converged(&manager.api(), name, 1)?.remove(0);
        assert_eq!(text(&task, "/NodeID"), id(manager)?);
        let row = format!("fake-volumes/{name}/_data/row");
        assert_eq!(fs::read_to_string(manager.state_dir().join(row))?, name);
    }
    assert!(run(manager, "audit").contains("node drain"));
    Ok(())
}

#[test]
fn extended_nothing_stops_that_could_not_start_again() -> Result<()> {
    let shop = Shop::start(1, 1, "1s")?;
    let manager = &shop.local[0];
    let node = id(manager)?;
    let task = |mut tasks: Vec<Value>| tasks.remove(0)["ID"].clone();
    let before = task(check_converged(&manager.api(), "shop_db", 1)?);
    let archive = shop.file().with_file_name("rows.tar");
    let commands = [
        "stack restore shop --yes".to_owned(),
        "volume restore shop_rows shop_uploads --from offsite --stop --force".to_owned(),
        format!("volume backup shop_rows --stop -o {}", archive.display()),
    ];
    for (change, state) in [("pause", "is paused"), ("drain", "is drained")] {
        run(manager, &format!("node {change} {node}"));
        for command in &commands {
            let refused = manager.swarmr(&Vec::from_iter(command.split(' ')))?;
            assert_eq!(refused.code, Some(4), "{refused}");
            for part in ["could not start again", state, "swarmr node activate"] {
                assert!(refused.stderr.contains(part), "{refused}");
            }
        }
    }
    run(manager, &format!("node activate {node}"));
    assert_eq!(task(check_converged(&manager.api(), "shop_db", 1)?), before);
    assert_eq!(shop.read(), ["later", "later"]);
    run(manager, &commands[0]);
    assert_eq!(shop.read(), ["saved", "saved"]);
    Ok(())
}
