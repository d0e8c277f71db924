//! Replicas and failovers on test hosts, whose fake engines keep volumes in directories. A host is lost by
//! cutting its link, so that its containers keep running.

use std::fs;
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::PathBuf;
use std::thread;
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use swarmr_api_types::volume::Volume;
use swarmr_spec::Timestamp;
use testhosts::{Host, Hosts, Setup, eventually, tool};

use super::helpers::{WAIT_LIMIT, check_converged, text};
use super::random::Random;

const STATE_DIR: &str = "/var/lib/swarmr";
/// Only `volume sync` updates such a replica. The pause may take long on a busy machine.
const ON_REQUEST: &str = "every=1h,copies=1,max-pause=20s";

/// Returns the time by the clock that all test hosts share.
pub(crate) fn now() -> Timestamp {
    swarmr_io::clock::timestamp(SystemTime::now())
}

/// Returns the time of the snapshot that a sync, a failover, a backup or a restore has printed.
pub(crate) fn stated_time(stdout: &str) -> Result<Timestamp> {
    let last_word = stdout.split_whitespace().next_back().unwrap_or_default();
    let time = last_word.parse();
    time.with_context(|| format!("{stdout:?} does not end with a time"))
}

/// Returns the bytes that a host has received over its link.
pub(crate) fn received_bytes(host: &Host) -> Result<u64> {
    let counter = host.path("/sys/class/net/eth0/statistics/rx_bytes")?;
    Ok(fs::read_to_string(counter)?.trim().parse()?)
}

/// A manager, which holds the replicas, and a worker, on which the volumes start.
struct Pair {
    hosts: Hosts,
}

impl Pair {
    fn run(test: impl FnOnce(&Self) -> Result<()>) {
        Self::run_on(2, test);
    }

    /// The hosts after the first two are further workers.
    fn run_on(hosts: u8, test: impl FnOnce(&Self) -> Result<()>) {
        let hosts = Hosts::new(&Setup::swarmr(hosts, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
        let pair = Self { hosts };
        let result = pair.form().and_then(|()| test(&pair));
        if result.is_err() {
            let state =
                pair.sh("swarmr volume ls; swarmr status; swarmr service ps --no-trunc db; true");
            eprintln!("{}", state.unwrap_or_default());
        }
        pair.hosts.explain(result).unwrap();
    }

    fn form(&self) -> Result<()> {
        self.hosts.each(|host| host.start_fake_daemon(&[]))?;
        let address = self.manager().address();
        self.sh(&format!("swarmr init --advertise-addr {address}"))?;
        let token = self.sh("swarmr join-token -q worker")?;
        let join = ["join", "--token", &token, &format!("{address}:2377")];
        for worker in self.hosts.iter().skip(1) {
            worker.swarmr(&join)?.ok()?;
        }
        self.wait_for_worker("Ready")
    }

    fn manager(&self) -> &Host {
        &self.hosts[0]
    }

    fn worker(&self) -> &Host {
        &self.hosts[1]
    }

    fn sh(&self, script: &str) -> Result<String> {
        self.manager().sh(script)?.ok()
    }

    /// Runs a command that must exit with `code`, and returns all its output.
    fn fails(&self, script: &str, code: i32) -> Result<String> {
        let output = self.manager().sh(script)?;
        ensure!(output.code == Some(code), "expected {code}: {output}");
        Ok(output.stdout + &output.stderr)
    }

    /// Starts `db` on the worker, with a row in the volume `rows`.
    fn create_database(&self, options: &str) -> Result<()> {
        self.sh("swarmr volume bind rows h2")?;
        let create =
            format!("swarmr service create -d --name db --mount src=rows,dst=/data {options} db:1");
        eventually("the service is created", WAIT_LIMIT, || self.sh(&create))?;
        self.wait_for_task("db", self.worker())?;
        write(self.worker(), "rows", "first")
    }

    fn sync(&self, volume: &str) -> Result<Timestamp> {
        let requested_at = now();
        let taken_at =
            stated_time(&self.sh(&format!("swarmr volume sync --wait-timeout 60s {volume}"))?)?;
        ensure!(
            taken_at >= requested_at,
            "the snapshot of {taken_at} is older than the request"
        );
        Ok(taken_at)
    }

    /// Runs `command` on the first row in the newest generation, which a failover would use. The holder
    /// may be retiring an older one meanwhile.
    fn damage_replica(&self, command: &str) -> Result<()> {
        let files = format!("{STATE_DIR}/swarmr-replicas/generations/*/volumes/rows/first");
        let newest = format!("$(printf '%s\\n' {files} | sort --version-sort | tail -n 1)");
        self.sh(&format!("{command} {newest}")).map(drop)
    }

    /// Returns once the failover is committed. The command would watch the new task for 5 s.
    fn fail_over(&self, arguments: &str) -> Result<Timestamp> {
        stated_time(&self.sh(&format!(
            "swarmr volume failover --yes --detach {arguments}"
        ))?)
    }

    fn volume(&self, name: &str) -> Result<Volume> {
        let path = format!("/swarmr/v1/volumes/{name}");
        Ok(serde_json::from_value(
            self.manager().swarmr_api()?.get(&path)?,
        )?)
    }

    fn wait_for_worker(&self, status: &str) -> Result<()> {
        self.wait_for_output(
            "swarmr node ls --filter name=h2 --format {{.Status}}",
            status,
        )
    }

    fn wait_for_output(&self, script: &str, expected: &str) -> Result<()> {
        eventually(
            &format!("`{script}` prints {expected:?}"),
            WAIT_LIMIT,
            || {
                let output = self.sh(script)?;
                ensure!(output == expected, "it prints {output:?}");
                Ok(())
            },
        )
    }

    fn wait_for_task(&self, service: &str, host: &Host) -> Result<()> {
        let api = self.manager().swarmr_api()?;
        let node = text(&api.get(&format!("/nodes/{}", host.name()))?, "/ID");
        eventually(
            &format!("{service} runs on {}", host.name()),
            WAIT_LIMIT,
            || {
                let tasks = check_converged(&api, service, 1)?;
                ensure!(text(&tasks[0], "/NodeID") == node, "it runs elsewhere");
                Ok(())
            },
        )
    }
}

fn directory(host: &Host, volume: &str) -> Result<PathBuf> {
    host.path(&format!("{STATE_DIR}/fake-volumes/{volume}/_data"))
}

/// Writes a row as a file that contains its own name.
fn write(host: &Host, volume: &str, row: &str) -> Result<()> {
    Ok(fs::write(directory(host, volume)?.join(row), row)?)
}

fn check_rows(host: &Host, volume: &str, expected: &[&str]) -> Result<()> {
    let mut rows = Vec::new();
    for file in fs::read_dir(directory(host, volume)?)? {
        rows.push(fs::read_to_string(file?.path())?);
    }
    rows.sort();
    ensure!(
        rows == expected,
        "{volume} on {} has {rows:?}, not {expected:?}",
        host.name()
    );
    Ok(())
}

fn wait_for_container(host: &Host) -> Result<()> {
    eventually("a container starts", WAIT_LIMIT, || {
        ensure!(has_running_container(host)?, "none runs on {}", host.name());
        Ok(())
    })
}

fn has_running_container(host: &Host) -> Result<bool> {
    let file = host.path(&format!("{STATE_DIR}/fake-engine"))?;
    if !file.exists() {
        return Ok(false);
    }
    let engine: Value = serde_json::from_slice(&fs::read(file)?)?;
    let containers = engine["containers"].as_object().context("no containers")?;
    Ok(containers
        .values()
        .any(|it| it.pointer("/phase/Running").is_some()))
}

#[test]
fn a_sync_works_as_soon_as_the_killed_daemon_of_the_source_is_back() {
    Pair::run(|pair| {
        pair.create_database(&format!("--volume-replicate rows:{ON_REQUEST}"))?;
        pair.sync("rows")?;
        pair.worker().kill_daemon()?;
        pair.worker().start_fake_daemon(&[])?;
        pair.wait_for_worker("Ready")?;
        pair.sync("rows").map(drop)
    });
}

#[test]
fn the_volumes_of_a_task_fail_over_together_and_the_returning_node_keeps_its_writes() {
    Pair::run(|pair| {
        let manager = pair.manager();
        let worker = pair.worker();
        pair.create_database(&format!(
            "--mount src=journal,dst=/journal --volume-replicate rows:{ON_REQUEST}"
        ))?;
        write(worker, "journal", "entry")?;
        let taken_at = pair.sync("rows")?;
        write(worker, "rows", "lost")?;
        let refusal = pair.fails("swarmr volume failover --yes rows", 4)?;
        ensure!(refusal.contains("volume move"), "{refusal}");

        worker.link_down()?;
        pair.wait_for_worker("Down")?;
        let plan = pair.fails("swarmr volume failover journal", 5)?;
        ensure!(plan.contains(&taken_at.to_string()), "{plan}");
        ensure!(pair.volume("journal")?.node == "h2", "a plan has moved it");
        ensure!(pair.fail_over("journal")? == taken_at);
        wait_for_container(manager)?;
        check_rows(manager, "rows", &["first"])?;
        check_rows(manager, "journal", &["entry"])?;
        write(manager, "rows", "second")?;

        worker.link_up()?;
        let copies =
            "swarmr volume ls --filter node=h2 --format '{{.Name}} {{.Status}} {{.Reason}}'";
        pair.wait_for_output(copies, "journal outdated released\nrows outdated released")?;
        pair.wait_for_task("db", manager)?;
        ensure!(!has_running_container(worker)?, "the old task still runs");
        pair.sync("rows")?;
        check_rows(worker, "rows", &["first", "lost"])?;

        // The lost writes also survive the volume's return.
        pair.fail_over("--force rows")?;
        pair.wait_for_task("db", worker)?;
        check_rows(worker, "rows", &["first", "second"])?;
        pair.wait_for_output(
            "swarmr volume ls --deleted --format {{.Name}} | sort",
            "journal\nrows",
        )?;
        let taken_at = pair.sync("rows")?;
        pair.fails("swarmr volume undelete --force rows", 4)?;
        let replica = pair.volume("rows")?.replication.unwrap_or_default();
        ensure!(
            replica.newest() >= Some(taken_at),
            "a refused undelete has left {replica:?}"
        );
        pair.sh("swarmr service stop db")?;
        eventually("the old copy is undeleted", WAIT_LIMIT, || {
            pair.sh("swarmr volume undelete --force rows")
        })?;
        check_rows(worker, "rows", &["first", "lost"])
    });
}

#[test]
fn a_failover_to_a_damaged_replica_is_refused_before_it_stops_the_task() {
    Pair::run(|pair| {
        pair.create_database(&format!("--volume-replicate rows:{ON_REQUEST}"))?;
        let task = pair.sh("swarmr service ps -q db")?;
        for (damage, reason) in [
            ("truncate --size 1", "4 of its bytes"),
            ("printf FIRST | tee", "files of rows have changed"),
            ("chown 999", "files of rows have changed"),
            (
                r#"rot() { for f; do t=$(stat -c %y $f); printf FIRST >$f; touch -d "$t" $f; done; }; rot"#,
                "the content of ./first",
            ),
        ] {
            pair.sync("rows")?;
            pair.damage_replica(damage)?;
            let error = pair.fails("swarmr volume failover --yes --force rows", 4)?;
            ensure!(error.contains(reason), "{error}");
        }
        ensure!(pair.sh("swarmr service ps -q db")? == task);

        pair.sync("rows")?;
        pair.fail_over("--force rows")?;
        pair.wait_for_task("db", pair.manager())?;
        check_rows(pair.manager(), "rows", &["first"])
    });
}

#[test]
fn a_failover_fails_if_the_replica_is_damaged_after_its_check() {
    Pair::run(|pair| {
        pair.create_database(&format!("--volume-replicate rows:{ON_REQUEST}"))?;
        pair.sync("rows")?;
        // The promotion waits, because the engine cannot create the volume's directory.
        let volumes = format!("{STATE_DIR}/fake-volumes");
        pair.sh(&format!("mkdir -p {volumes} && touch {volumes}/rows"))?;
        let error = thread::scope(|scope| {
            let command = "swarmr volume failover --yes --force --wait-timeout 60s rows";
            let failover = scope.spawn(|| pair.fails(command, 1));
            eventually("the failover is committed", WAIT_LIMIT, || {
                pair.volume("rows")?.last_failover.context("not yet")
            })?;
            pair.damage_replica("truncate --size 1")?;
            failover.join().unwrap()
        })?;
        ensure!(error.contains("4 of its bytes"), "{error}");
        ensure!(error.contains("swarmr volume bind"), "{error}");
        Ok(())
    });
}

/// Has an automatic failover meet a truncated replica, and waits until its promotion has failed.
fn fail_promotion(pair: &Pair) -> Result<()> {
    pair.create_database(&format!(
        "--strict-single --volume-replicate rows:{ON_REQUEST},auto-failover=2h"
    ))?;
    pair.sync("rows")?;
    pair.damage_replica("truncate --size 1")?;
    pair.worker().link_down()?;
    eventually("the status has the cause", 3 * WAIT_LIMIT, || {
        let status = pair.manager().sh("swarmr status")?;
        ensure!(status.stdout.contains("4 of its bytes"), "{status}");
        Ok(())
    })
}

#[test]
fn extended_a_failed_promotion_can_be_undone() {
    Pair::run(|pair| {
        fail_promotion(pair)?;
        pair.worker().link_up()?;
        pair.wait_for_worker("Ready")?;
        pair.sh("swarmr volume bind rows h2")?;
        pair.wait_for_task("db", pair.worker())?;
        check_rows(pair.worker(), "rows", &["first"])
    });
}

#[test]
fn extended_a_restore_ends_a_failed_promotion_and_keeps_its_replica() {
    Pair::run(|pair| {
        fail_promotion(pair)?;
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("saved"), "saved")?;
        pair.sh(&format!(
            "tar -C {} -c saved | swarmr volume restore --stop --force rows",
            folder.path().display()
        ))?;
        wait_for_container(pair.manager())?;
        check_rows(pair.manager(), "rows", &["saved"])?;
        pair.wait_for_output("swarmr volume ls --deleted --format {{.Name}}", "rows")
    });
}

#[test]
fn a_restored_cluster_does_not_prefer_its_old_copy_to_a_later_replica() {
    Pair::run_on(3, |pair| {
        let (manager, holder) = (pair.manager(), &pair.hosts[2]);
        pair.create_database("--volume-replicate rows:every=1h,copies=2,max-pause=20s")?;
        eventually("both replicas exist", WAIT_LIMIT, || pair.sync("rows"))?;
        let folder = tempfile::tempdir()?;
        let files = folder.path().display();
        pair.sh(&format!(
            "cd {files} && swarmr backup key >key && swarmr backup create --key-file key state"
        ))?;

        // The worker never learns that its copy is outdated.
        pair.worker().kill_daemon()?;
        pair.fail_over("--force --node h1 rows")?;
        wait_for_container(manager)?;
        write(manager, "rows", "later")?;
        eventually("the replica has the later row", WAIT_LIMIT, || {
            pair.sh("swarmr volume sync --detach rows")?;
            let find = format!("find {STATE_DIR} -path '*/volumes/rows/later' | grep .");
            holder.sh(&find)?.ok()
        })?;

        // The manager loses its disk, with the newest copy.
        manager.kill_daemon()?;
        pair.sh(&format!("rm -rf {STATE_DIR}/*"))?;
        manager.start_fake_daemon(&[])?;
        pair.sh(&format!(
            "cd {files} && swarmr restore --key-file key --advertise-addr {} state",
            manager.address()
        ))?;
        pair.worker().start_fake_daemon(&[])?;
        let advice = eventually("the status offers the replica", 2 * WAIT_LIMIT, || {
            let status = manager.sh("swarmr status")?;
            let mut quoted = status.stdout.split('`');
            let command = quoted.find(|it| it.starts_with("swarmr volume undelete"));
            command.map(str::to_owned).context(status.to_string())
        })?;
        eventually("the task on the old copy stops", WAIT_LIMIT, || {
            ensure!(!has_running_container(pair.worker())?, "it runs");
            Ok(())
        })?;

        pair.sh(&advice)?;
        pair.wait_for_task("db", holder)?;
        check_rows(holder, "rows", &["first", "later"])
    });
}

#[test]
fn an_emptied_or_recreated_source_is_not_replicated() {
    Pair::run(|pair| {
        let worker = pair.worker();
        pair.create_database("")?;
        pair.sh(&format!(
            "swarmr volume update rows --replicate {ON_REQUEST}"
        ))?;
        let taken_at = pair.sync("rows")?;

        let data = directory(worker, "rows")?;
        fs::remove_file(data.join("first"))?;
        let error = pair.fails("swarmr volume sync --wait-timeout 60s rows", 1)?;
        ensure!(error.contains("empty"), "{error}");

        pair.sh("swarmr service stop db")?;
        eventually("the task stops", WAIT_LIMIT, || {
            ensure!(!has_running_container(worker)?, "it runs");
            Ok(())
        })?;
        worker.kill_daemon()?;
        fs::remove_dir_all(data.parent().context("no parent")?)?;
        fs::create_dir_all(&data)?;
        write(worker, "rows", "stranger")?;
        worker.start_fake_daemon(&[])?;
        pair.sh("swarmr service start -d db")?;
        pair.wait_for_output(
            "swarmr volume ls --filter node=h2 --format {{.Status}}",
            "missing",
        )?;
        let sync = pair
            .manager()
            .sh("swarmr volume sync --wait-timeout 60s rows")?;
        ensure!(matches!(sync.code, Some(1 | 4)), "{sync}");

        ensure!(pair.fail_over("rows")? == taken_at);
        pair.wait_for_task("db", pair.manager())?;
        check_rows(pair.manager(), "rows", &["first"])?;
        check_rows(worker, "rows", &["stranger"])
    });
}

#[test]
fn a_sync_and_a_move_to_the_replica_send_only_the_difference() {
    const SIZE: u64 = 4 << 20;
    Pair::run(|pair| {
        let manager = pair.manager();
        pair.create_database(&format!("--volume-replicate rows:{ON_REQUEST}"))?;
        let mut random = Random::new(1);
        let content: Vec<u8> = (0..SIZE / 8)
            .flat_map(|_| random.next().to_le_bytes())
            .collect();
        let path = directory(pair.worker(), "rows")?.join("table");
        fs::write(&path, content)?;
        let table = fs::File::options().write(true).open(&path)?;
        let traffic = |command: &str| -> Result<u64> {
            let before = received_bytes(manager)?;
            pair.sh(command)?;
            Ok(received_bytes(manager)? - before)
        };
        pair.sync("rows")?;
        ensure!(
            received_bytes(manager)? > SIZE,
            "the counter misses transfers"
        );

        table.write_all_at(b"before the sync", SIZE / 4)?;
        let sent = traffic("swarmr volume sync --wait-timeout 60s rows")?;
        ensure!(sent < SIZE / 16, "the sync sent {sent} bytes");

        table.write_all_at(b"before the move", SIZE / 2)?;
        let sent = traffic("swarmr volume move --quiet rows h1")?;
        ensure!(sent < SIZE / 16, "the move sent {sent} bytes");
        pair.wait_for_task("db", manager)?;
        ensure!(fs::read(directory(manager, "rows")?.join("table"))? == fs::read(&path)?);
        Ok(())
    });
}

#[test]
fn extended_a_sync_fails_if_a_copy_has_no_node() {
    Pair::run(|pair| {
        let policy = "every=24h,copies=2,max-pause=20s";
        pair.create_database(&format!("--volume-replicate rows:{policy}"))?;
        let output = pair.fails("swarmr volume sync --wait-timeout 60s rows", 1)?;
        ensure!(output.contains("only 1 of its 2 replicas"), "{output}");
        Ok(())
    });
}

#[test]
fn extended_an_automatic_failover_waits_until_the_old_task_is_fenced() {
    Pair::run(|pair| {
        let manager = pair.manager();
        let worker = pair.worker();
        let policy = "--volume-replicate rows:every=10s,copies=1,auto-failover=5m";
        let unfenced = manager.sh(&format!(
            "swarmr service create -d --name db --mount src=rows,dst=/data {policy} db:1"
        ))?;
        ensure!(
            !unfenced.succeeded() && unfenced.stderr.contains("strict-single"),
            "{unfenced}"
        );

        pair.create_database(&format!("--strict-single {policy}"))?;
        // The schedule alone must bring this row to the replica.
        write(worker, "rows", "second")?;
        let written_at = now();
        eventually("the replica is updated", WAIT_LIMIT, || {
            let replication = pair.volume("rows")?.replication.unwrap_or_default();
            ensure!(replication.newest() > Some(written_at), "{replication:?}");
            Ok(())
        })?;

        worker.link_down()?;
        wait_for_container(manager)?;
        ensure!(!has_running_container(worker)?, "two tasks run at once");
        check_rows(manager, "rows", &["first", "second"])?;
        let failover = pair
            .volume("rows")?
            .last_failover
            .context("no failover is shown")?;
        ensure!(
            failover.automatic && failover.snapshot_at > written_at,
            "{failover:?}"
        );
        Ok(())
    });
}

#[test]
fn extended_a_claim_is_replicated_as_its_storage_class_says() {
    Pair::run(|pair| {
        let manager = pair.manager();
        let worker = pair.worker();
        symlink(tool("kubectl")?, manager.folder().join("bin/kubectl"))?;
        eventually("the API is enabled", WAIT_LIMIT, || {
            pair.sh("swarmr kubeconfig")
        })?;
        fs::write(
            manager.folder().join("home/db.json"),
            stateful_set().to_string(),
        )?;
        pair.sh("swarmr node pause h1")?;
        eventually("the objects are applied", WAIT_LIMIT, || {
            pair.sh("kubectl apply --validate=false -f ~/db.json")
        })?;
        let pod = "kubectl get pod db-0 -o 'jsonpath={.spec.nodeName} {.status.phase}'";
        pair.wait_for_output(pod, "h2 Running")?;
        pair.sh("swarmr node activate h1")?;

        let volume = "pvc-data-db-0";
        write(worker, volume, "first")?;
        let taken_at = pair.sync(volume)?;
        worker.link_down()?;
        pair.wait_for_worker("Down")?;
        let output = pair.sh(&format!(
            "swarmr volume failover --yes --wait-timeout 60s {volume}"
        ))?;
        ensure!(stated_time(&output)? == taken_at, "{output}");
        ensure!(has_running_container(manager)?, "the command did not wait");
        pair.wait_for_output(pod, "h1 Running")?;
        pair.wait_for_output(
            "kubectl get pvc data-db-0 -o jsonpath={.status.phase}",
            "Bound",
        )?;
        check_rows(manager, volume, &["first"])
    });
}

fn stateful_set() -> Value {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "replicated"},
        "provisioner": "swarmr.io/local",
        "volumeBindingMode": "WaitForFirstConsumer",
        "parameters": {"replicate": ON_REQUEST},
    });
    let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {
        "serviceName": "db",
        "selector": {"matchLabels": {"app": "db"}},
        "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"containers": [{
            "name": "main",
            "image": "db:1",
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {
            "storageClassName": "replicated",
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Gi"}},
        }}],
    }});
    json!({"apiVersion": "v1", "kind": "List", "items": [class, set]})
}

/// Copies the worker's disk, or puts that copy back.
fn copy_worker_disk(pair: &Pair, from: &str, to: &str) -> Result<()> {
    let worker = pair.worker();
    worker.kill_daemon()?;
    worker
        .sh(&format!(
            "mkdir -p {to} && rm -rf {to}/* && cp -a {from}/* {to}"
        ))?
        .ok()?;
    worker.start_fake_daemon(&[])?;
    pair.wait_for_worker("Ready")
}

const SAVED_DISK: &str = "/var/lib/swarmr/.saved";

#[test]
fn a_source_that_was_put_back_does_not_overwrite_its_later_replica() {
    Pair::run(|pair| {
        pair.create_database(&format!("--volume-replicate rows:{ON_REQUEST}"))?;
        pair.sync("rows")?;
        copy_worker_disk(pair, STATE_DIR, SAVED_DISK)?;
        write(pair.worker(), "rows", "second")?;
        pair.sync("rows")?;
        copy_worker_disk(pair, SAVED_DISK, STATE_DIR)?;
        let refusal = pair.fails("swarmr volume sync --wait-timeout 60s rows", 1)?;
        ensure!(refusal.contains("gone back in time"), "{refusal}");

        pair.fail_over("--force rows")?;
        pair.wait_for_task("db", pair.manager())?;
        check_rows(pair.manager(), "rows", &["first", "second"])?;
        pair.sync("rows").map(drop)
    });
}

#[test]
fn a_node_that_was_put_back_to_before_a_move_starts_no_task_on_its_old_copy() {
    Pair::run(|pair| {
        pair.create_database("")?;
        pair.sh("swarmr volume move rows h1")?;
        let on_worker = "swarmr volume ls --filter node=h2 --format '{{.Status}} {{.Reason}}'";
        pair.wait_for_output(on_worker, "outdated moved")?;
        copy_worker_disk(pair, STATE_DIR, SAVED_DISK)?;
        write(pair.manager(), "rows", "second")?;
        pair.sh("swarmr volume move rows h2")?;
        copy_worker_disk(pair, SAVED_DISK, STATE_DIR)?;
        eventually("the status reports it", WAIT_LIMIT, || {
            let status = pair.manager().swarmr(&["status", "--check"])?;
            ensure!(status.stdout.contains("has gone back"), "{status}");
            ensure!(!status.stdout.contains("volume rm"), "{status}");
            Ok(())
        })?;
        ensure!(
            !has_running_container(pair.worker())?,
            "it uses the old copy"
        );

        pair.sh("swarmr volume bind rows h1")?;
        pair.wait_for_task("db", pair.manager())?;
        check_rows(pair.manager(), "rows", &["first", "second"])
    });
}
