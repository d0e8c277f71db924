//! Scheduled backups to a directory, with the fake engine and the real restic. Each start of restic
//! derives a key, which takes about half a second of CPU, so most of these tests are extended ones.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use swarmr_spec::{Nanos, Timestamp};
use testhosts::{Local, LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, check_converged, cluster, converged, id, run, text};
use super::refusal::{command, refused, verify_all};
use super::replicas::{now, stated_time};

pub(super) const PASSWORD: &str = "correct horse battery staple";
/// Only `backup run` starts further backups under this schedule. The pause may take long on a busy
/// machine.
pub(super) const ON_REQUEST: &str = "to=offsite,schedule=@yearly,verify=@yearly,max-pause=20s";

/// A directory for the destination `offsite`, and a file with its password.
pub(crate) struct Offsite {
    files: tempfile::TempDir,
}

impl Offsite {
    fn new() -> Self {
        let files = tempfile::tempdir().unwrap();
        fs::create_dir(files.path().join("backups")).unwrap();
        fs::write(files.path().join("password"), format!("{PASSWORD}\n")).unwrap();
        Self { files }
    }

    pub(super) fn create(manager: &LocalNode) -> Self {
        let offsite = Self::new();
        let create = format!("backup destination create offsite {}", offsite.arguments());
        eventually("the destination is created", WAIT_LIMIT, || {
            swarmr(manager, &create).ok()
        })
        .unwrap();
        offsite
    }

    fn path(&self, name: &str) -> String {
        self.files.path().join(name).display().to_string()
    }

    fn arguments(&self) -> String {
        format!(
            "{} --password-file {}",
            self.path("backups"),
            self.path("password")
        )
    }

    /// Runs restic itself on one of the repositories, with the destination's password.
    fn restic(&self, repository: &str, arguments: &[&str]) -> Result<()> {
        let output = Command::new("timeout")
            .args(["--signal=KILL", "120", "restic", "--no-cache", "--repo"])
            .arg(self.path(&format!("backups/{repository}")))
            .args(["--password-file", &self.path("password")])
            .args(arguments)
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }
}

fn swarmr(node: &LocalNode, words: &str) -> Output {
    node.swarmr(&Vec::from_iter(words.split(' '))).unwrap()
}

/// Returns the path of the one file that these tests keep in a volume.
pub(super) fn row(node: &LocalNode, volume: &str) -> PathBuf {
    node.state_dir()
        .join(format!("fake-volumes/{volume}/_data/row"))
}

pub(super) fn read_row(node: &LocalNode, volume: &str) -> String {
    fs::read_to_string(row(node, volume)).unwrap()
}

/// Starts a service with a volume of the same name on `node`, and writes the row "first".
fn create_database(manager: &LocalNode, node: &LocalNode, name: &str) {
    run(
        manager,
        &format!("volume bind {name} {}", id(node).unwrap()),
    );
    run(
        manager,
        &format!("service create -d --name {name} --mount src={name},dst=/data db:1"),
    );
    converged(manager, name, 1).unwrap();
    fs::write(row(node, name), "first").unwrap();
}

/// Backs up a volume, and returns the time of the backup.
fn back_up(local: &Local, arguments: &str) -> Timestamp {
    let requested_at = now();
    let output = swarmr(
        &local[0],
        &format!("backup run --wait-timeout 100s {arguments}"),
    );
    let time = stated_time(&local.explain(output.ok()).unwrap()).unwrap();
    assert!(
        (requested_at..now()).contains(&time),
        "{time} is not after {requested_at}"
    );
    time
}

/// Waits for the backup that a new policy starts.
pub(super) fn wait_for_first_backup(local: &Local, volume: &str) -> Timestamp {
    let time = eventually("the volume has a backup", 2 * WAIT_LIMIT, || {
        let volume = local[0]
            .api()
            .get(&format!("/swarmr/v1/volumes/{volume}"))?;
        let time = text(&volume, "/Backups/State/LastSuccess");
        ensure!(!time.is_empty(), "{volume}");
        Ok(time.parse()?)
    });
    local.explain(time).unwrap()
}

fn backup_times(manager: &LocalNode, arguments: &str) -> Vec<Timestamp> {
    let times = run(
        manager,
        &format!("backup ls --format {{{{.Time}}}} {arguments}"),
    );
    times.lines().map(|time| time.parse().unwrap()).collect()
}

#[test]
fn a_backup_is_restored_by_time_to_the_same_and_to_a_new_volume() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    create_database(manager, worker, "db");
    let status = run(manager, "status");
    assert!(
        status.contains("Single points of failure\n  volume db on node "),
        "{status}"
    );

    let _offsite = Offsite::create(manager);
    run(
        manager,
        &format!("volume update db --backup {ON_REQUEST},keep-last=5"),
    );
    let first = wait_for_first_backup(&local, "db");
    fs::write(row(worker, "db"), "second").unwrap();
    let second = back_up(&local, "db");
    fs::write(row(worker, "db"), "third").unwrap();
    assert_eq!(backup_times(manager, "db"), [first, second]);
    let age = run(manager, "volume ls --format {{.Backup}}");
    assert!(age.ends_with(" ago"), "{age}");
    let status = run(manager, "status");
    assert!(!status.contains("Single points of failure"), "{status}");

    let before_second = second + Nanos(-1);
    let restore = format!("volume restore db --from offsite --time {before_second} --stop --force");
    assert_eq!(stated_time(&run(manager, &restore)).unwrap(), first);
    assert_eq!(read_row(worker, "db"), "first");
    converged(manager, "db", 1).unwrap();

    let restore =
        format!("volume restore copy --from offsite --source db --time {second} --node self");
    assert_eq!(stated_time(&run(manager, &restore)).unwrap(), second);
    assert_eq!(read_row(manager, "copy"), "second");
    assert_eq!(read_row(worker, "db"), "first");

    command("backup destination rm offsite", 4, &["offsite", "db"])
        .verify(manager)
        .unwrap();
    for shown in [
        run(manager, "audit"),
        run(manager, "backup destination ls"),
        local.logs(),
    ] {
        assert!(!shown.contains(PASSWORD), "{shown}");
    }
}

#[test]
fn extended_the_volumes_of_a_stack_share_one_snapshot_unless_a_node_is_down() {
    const STACK: &str = "
services:
  db: {image: 'db:1', volumes: ['rows:/rows'], deploy: {placement: {constraints: [node.role==worker]}}}
  web: {image: 'web:1', volumes: ['uploads:/uploads'], deploy: {placement: {constraints: [node.role==manager]}}}
volumes: {rows: {}, uploads: {}}
";
    let local = cluster(1, 2).unwrap();
    let (manager, worker) = (&local[0], &local[1]);
    let offsite = Offsite::create(manager);
    let file = offsite.path("compose.yaml");
    fs::write(&file, STACK).unwrap();
    run(
        manager,
        &format!("stack deploy --detach=false -c {file} shop"),
    );
    let volumes = [("shop_rows", worker), ("shop_uploads", manager)];
    let write = |content: &str| {
        for (volume, node) in volumes {
            fs::write(row(node, volume), content).unwrap();
        }
    };
    write("first");
    for ((volume, _), keep) in volumes.into_iter().zip([8, 9]) {
        run(
            manager,
            &format!("volume update {volume} --backup {ON_REQUEST},keep-last={keep}"),
        );
        wait_for_first_backup(&local, volume);
    }
    let newest = |volume: &str| {
        let listed = run(
            manager,
            &format!("backup ls --format {{{{.Time}}}}={{{{.Snapshot}}}} {volume}"),
        );
        listed.lines().last().unwrap().to_owned()
    };
    assert_ne!(newest("shop_rows"), newest("shop_uploads"));

    for (content, arguments) in [("again", "-q"), ("third", "shop_rows shop_uploads")] {
        write(content);
        run(manager, &format!("backup run {arguments}"));
        let shared = newest("shop_rows");
        assert_eq!(shared, newest("shop_uploads"));
        let tag = format!(
            "stack=shop,release=1,snapshot={}",
            shared.split_once('=').unwrap().1
        );
        let target = offsite.path(content);
        let restore = ["restore", "latest", "--tag", &tag, "--target", &target];
        offsite.restic("volumes/shop_rows", &restore).unwrap();
        assert_eq!(
            fs::read_to_string(format!("{target}/_data/row")).unwrap(),
            content
        );
    }

    let before = newest("shop_uploads");
    worker.kill().unwrap();
    // The request for the worker's volume may be refused.
    swarmr(manager, "backup run --detach");
    eventually("the other volume is backed up", 3 * WAIT_LIMIT, || {
        ensure!(newest("shop_uploads") != before);
        Ok(())
    })
    .unwrap();
}

#[test]
fn bad_input_is_explained() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    create_database(manager, manager, "db");
    let offsite = Offsite::new();
    let password = format!("--password-file {}", offsite.path("password"));
    let create = |arguments: &str| format!("backup destination create {arguments} {password}");
    let directory = offsite.path("backups");
    let cases: [(String, i32, &[&str]); 6] = [
        (
            create("offsite relative/path"),
            1,
            &["relative/path", "absolute path"],
        ),
        (create(&format!("a/b {directory}")), 1, &["a/b", "name"]),
        (
            create("offsite s3:http://127.0.0.1:1/bucket"),
            1,
            &["--access-key-id"],
        ),
        (
            create("offsite sftp://backup@127.0.0.1:1/backups"),
            1,
            &["--ssh-key-file"],
        ),
        (
            create(&format!("offsite {directory} --region eu")),
            1,
            &["--region", "S3"],
        ),
        (
            format!("backup destination update nowhere {password}"),
            3,
            &["nowhere"],
        ),
    ];
    verify_all(
        cases
            .iter()
            .map(|(words, code, phrases)| command(words, *code, phrases).verify(manager)),
    )
    .unwrap();
    let commands = [
        command("backup destination rm nowhere", 3, &["nowhere"]),
        command("backup run", 3, &["no backup destination"]),
        command("backup run db", 4, &["db", "policy"]),
        command("backup ls", 3, &["no backup destination"]),
        command("backup ls db --from nowhere", 3, &["nowhere"]),
        command("volume restore db --from nowhere", 3, &["nowhere"]),
        command("volume update db --backup to=nowhere", 3, &["nowhere"]),
        command(
            "volume update db --backup keep-daily=7",
            1,
            &["to=DESTINATION"],
        ),
        command(
            "volume update db --backup to=offsite,schedule=soon",
            1,
            &["soon", "cron"],
        ),
        command("volume update db --replicate every=1s", 1, &["1s", "10s"]),
        command("volume update db --replicate copies=9", 1, &["9", "1 to 3"]),
        command("volume update absent --replicate every=1m", 3, &["absent"]),
        command("volume sync db", 4, &["db", "replica"]),
        command("volume failover db --force --yes", 4, &["db", "replica"]),
    ];
    verify_all(commands.iter().map(|it| it.verify(manager))).unwrap();
    assert_eq!(run(manager, "backup destination ls -q"), "");
    assert_eq!(
        run(manager, "volume ls --format {{.Replica}}{{.Backup}}"),
        ""
    );
    assert_eq!(read_row(manager, "db"), "first");
}

#[test]
fn extended_a_restore_interrupts_a_running_backup() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    create_database(node, node, "db");
    let offsite = Offsite::create(node);
    run(node, &format!("volume update db --backup {ON_REQUEST}"));
    let first = wait_for_first_backup(&local, "db");

    // The holes take no space, but restic reads them for minutes.
    fs::write(row(node, "db"), "damaged").unwrap();
    let sparse = fs::File::create(row(node, "db").with_file_name("sparse")).unwrap();
    sparse.set_len(1 << 40).unwrap();
    run(node, "backup run --detach db");
    eventually("restic is uploading", WAIT_LIMIT, || {
        let locks = fs::read_dir(offsite.path("backups/volumes/db/locks"))?;
        ensure!(locks.count() > 0, "there is no lock");
        Ok(())
    })
    .unwrap();

    let restored = run(node, "volume restore db --from offsite --stop --force");
    assert_eq!(stated_time(&restored).unwrap(), first);
    assert_eq!(read_row(node, "db"), "first");
    eventually("the backup has run again", 2 * WAIT_LIMIT, || {
        ensure!(backup_times(node, "db").len() == 2, "it has not");
        Ok(())
    })
    .unwrap();
}

#[test]
fn extended_retention_keeps_the_newest_backups_and_restic_alone_restores_them() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    create_database(manager, manager, "db");
    let offsite = Offsite::create(manager);
    run(
        manager,
        &format!("volume update db --backup {ON_REQUEST},keep-last=2"),
    );
    let first = wait_for_first_backup(&local, "db");
    fs::write(row(manager, "db"), "second").unwrap();
    let second = back_up(&local, "db");
    fs::write(row(manager, "db"), "third").unwrap();
    let third = back_up(&local, "--verify db");
    assert_eq!(backup_times(manager, "db"), [second, third]);
    let verified = run(
        manager,
        "volume inspect -f {{.Backups.State.LastVerified}} db",
    );
    assert!(
        verified.parse::<Timestamp>().unwrap() >= third,
        "{verified}"
    );

    let target = offsite.path("restored");
    offsite
        .restic("volumes/db", &["restore", "latest", "--target", &target])
        .unwrap();
    assert_eq!(fs::read(format!("{target}/_data/row")).unwrap(), b"third");

    let restore = "volume restore db --from offsite";
    let too_early = format!("{restore} --stop --force --time {first}");
    let unknown_id = format!("{restore} --stop --force --id 0123456789abcdef");
    let invalid_time = format!("{restore} --stop --force --time yesterday");
    let in_use = format!("{restore} --force");
    let not_empty = format!("{restore} --stop");
    let commands = [
        command(&too_early, 3, &["no backup"]),
        command(&unknown_id, 3, &["0123456789abcdef"]),
        command(&invalid_time, 1, &["yesterday", "RFC 3339"]),
        command(&in_use, 4, &["--stop"]),
        command(&not_empty, 4, &["--force"]),
    ];
    verify_all(commands.iter().map(|it| it.verify(manager))).unwrap();
    assert_eq!(read_row(manager, "db"), "third");

    let ids = run(manager, "backup ls -q db");
    let oldest = ids.lines().next().unwrap();
    run(manager, &format!("{restore} --stop --force --id {oldest}"));
    assert_eq!(read_row(manager, "db"), "second");
}

#[test]
fn extended_the_schedule_of_the_cluster_covers_its_state_and_its_volumes() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    create_database(manager, manager, "db");
    create_database(manager, manager, "cache");
    run(manager, "volume update cache --backup off");
    let _offsite = Offsite::create(manager);
    let policy = "to=offsite,schedule=* * * * *,keep-last=9,max-pause=20s";
    manager
        .swarmr(&["update", "--backup", policy])
        .unwrap()
        .ok()
        .unwrap();
    wait_for_first_backup(&local, "db");
    fs::write(row(manager, "db"), "second").unwrap();
    let written_at = now();

    let scheduled = eventually("both are backed up again", Duration::from_secs(120), || {
        let volume = manager.api().get("/swarmr/v1/volumes/db")?;
        let destinations = manager.api().get("/swarmr/v1/backup-destinations")?;
        for time in [
            text(&volume, "/Backups/State/LastSuccess"),
            text(&destinations, "/0/ClusterBackup/LastSuccess"),
        ] {
            ensure!(
                time.parse::<Timestamp>()? > written_at,
                "{volume} {destinations}"
            );
        }
        Ok(())
    });
    local.explain(scheduled).unwrap();
    assert!(*backup_times(manager, "--from offsite").last().unwrap() > written_at);
    run(
        manager,
        "volume restore copy --from offsite --source db --node self",
    );
    assert_eq!(read_row(manager, "copy"), "second");
    assert_eq!(
        run(manager, "volume ls -f name=cache --format {{.Backup}}"),
        ""
    );
}

#[test]
fn extended_a_client_of_a_namespace_reaches_only_its_own_backups() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let offsite = Offsite::create(manager);
    // The node's own port is UDP, so the same number is free for TCP.
    let address = manager.address();
    let port = address.rsplit_once(':').unwrap().1;
    run(manager, &format!("update --api-port {port}"));
    let certificates = offsite.path("client");
    let create_client = format!("client create ci --grant team=operator --output {certificates}");
    let as_client = |words: &str| {
        let mut command = Command::new("timeout");
        command
            .args(["--signal=KILL", "120", env!("CARGO_BIN_EXE_swarmr")])
            .args(["-H", &format!("tcp://{address}")])
            .args(words.split(' '))
            .env("DOCKER_CERT_PATH", &certificates);
        Output::of(&mut command).unwrap()
    };
    run(manager, "namespace create team");
    run(manager, &create_client);
    eventually("the manager serves clients", WAIT_LIMIT, || {
        as_client("volume ls").ok()
    })
    .unwrap();
    create_database(manager, manager, "team_db");
    create_database(manager, manager, "payroll");
    fs::write(row(manager, "payroll"), "salaries").unwrap();
    run(
        manager,
        &format!("volume update payroll --backup {ON_REQUEST}"),
    );
    as_client(&format!("volume update db --backup {ON_REQUEST}"))
        .ok()
        .unwrap();
    wait_for_first_backup(&local, "payroll");

    let backed_up = as_client("backup run").ok().unwrap();
    assert!(
        backed_up.starts_with("backed up volume team_db as of "),
        "{backed_up}"
    );
    assert_eq!(backed_up.lines().count(), 1, "{backed_up}");
    as_client("volume restore copy --from offsite --source db --node self")
        .ok()
        .unwrap();
    assert_eq!(read_row(manager, "team_copy"), "first");

    // For this client, the name means team_payroll.
    let foreign = as_client("volume restore other --from offsite --source payroll --node self");
    refused(&foreign, 3, &["team_payroll"]).unwrap();
    assert!(!row(manager, "team_other").exists());
    let create = format!("backup destination create second {}", offsite.arguments());
    refused(&as_client(&create), 5, &[]).unwrap();
    refused(&as_client("backup destination rm offsite"), 5, &[]).unwrap();
    refused(&as_client("backup ls"), 2, &["namespace team"]).unwrap();

    // A restic that is still running would create the directory again.
    run(manager, "backup run");
    fs::rename(offsite.path("backups"), offsite.path("away")).unwrap();
    for words in [
        "backup run",
        "backup ls db",
        "volume restore db --from offsite",
        "volume inspect db",
    ] {
        let output = as_client(words);
        let shown = output.stdout + &output.stderr;
        assert!(
            shown.contains("[offsite]") && !shown.contains(&offsite.path("")),
            "{words}: {shown}"
        );
    }
    fs::rename(offsite.path("away"), offsite.path("backups")).unwrap();
    as_client("backup run").ok().unwrap();

    // A new namespace of the same name may belong to another team.
    run(manager, "client rm ci");
    run(manager, "service rm team_db");
    for words in [
        "volume rm --purge team_db",
        "volume rm --purge team_copy",
        "namespace rm team",
    ] {
        eventually(words, WAIT_LIMIT, || swarmr(manager, words).ok()).unwrap();
    }
    fs::remove_dir_all(&certificates).unwrap();
    run(manager, "namespace create team");
    run(manager, &create_client);
    assert_eq!(
        as_client("backup ls -q db --from offsite").ok().unwrap(),
        ""
    );
    let inherited = as_client("volume restore db --from offsite --node self");
    refused(&inherited, 3, &["no backup"]).unwrap();
    let restore = "volume restore team_db --from offsite --node self";
    refused(&swarmr(manager, restore), 3, &["earlier namespace", "--id"]).unwrap();
    let ids = run(manager, "backup ls -q team_db --from offsite");
    run(
        manager,
        &format!("{restore} --id {}", ids.lines().next().unwrap()),
    );
    assert_eq!(read_row(manager, "team_db"), "first");
}

#[test]
fn extended_the_lost_volumes_of_a_task_are_restored_to_one_node_and_one_time() {
    let local = cluster(1, 3).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    let worker_id = id(worker).unwrap();
    let volumes = ["rows", "wal"];
    for volume in volumes {
        run(manager, &format!("volume bind {volume} {worker_id}"));
    }
    let mounts = "--mount src=rows,dst=/rows --mount src=wal,dst=/wal";
    run(manager, &format!("service create --name db {mounts} db:1"));
    let write = |content: &str| {
        for volume in volumes {
            fs::write(row(worker, volume), content).unwrap();
        }
    };
    write("first");
    let offsite = Offsite::create(manager);
    run(
        manager,
        &format!("update --backup {ON_REQUEST},keep-last=9"),
    );
    wait_for_first_backup(&local, "rows");
    wait_for_first_backup(&local, "wal");
    write("second");
    back_up(&local, "wal");
    // As after a run that failed between the two volumes.
    let ids = run(manager, "backup ls -q wal");
    let newest = ids.lines().last().unwrap();
    offsite.restic("volumes/wal", &["forget", newest]).unwrap();

    worker.kill().unwrap();
    let removed = swarmr(manager, &format!("node rm --force {worker_id}"));
    assert!(
        removed.succeeded() && removed.stderr.contains("volume restore --lost"),
        "{removed}"
    );
    local
        .explain(swarmr(manager, "volume restore --lost").ok())
        .unwrap();
    let task = converged(manager, "db", 1).unwrap().remove(0);
    let is_target = |node: &&LocalNode| id(node).unwrap() == text(&task, "/NodeID");
    let target = [manager, &local[2]].into_iter().find(is_target).unwrap();
    assert_eq!(volumes.map(|it| read_row(target, it)), ["first", "first"]);
}

#[test]
fn extended_a_restore_of_one_volume_explains_how_to_restore_its_siblings_too() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let volumes = ["rows", "more"];
    let mounts = "--mount src=rows,dst=/rows --mount src=more,dst=/uploads";
    run(manager, &format!("service create --name db {mounts} db:1"));
    let write = |content: &str| {
        for volume in volumes {
            fs::write(row(manager, volume), content).unwrap();
        }
    };
    let read = || volumes.map(|it| read_row(manager, it));
    let restore = |words: &str| format!("volume restore --from offsite --stop --force {words}");
    write("first");
    let _offsite = Offsite::create(manager);
    run(manager, &format!("update --backup {ON_REQUEST}"));
    wait_for_first_backup(&local, "rows");
    wait_for_first_backup(&local, "more");
    write("mistake");

    let alone = swarmr(manager, &restore("rows"));
    refused(&alone, 4, &["db also writes to more", "--only"]).unwrap();
    assert_eq!(read(), ["mistake", "mistake"]);
    run(manager, &restore("rows --only"));
    assert_eq!(read(), ["first", "mistake"]);

    write("mistake");
    let together = run(manager, &restore("rows more"));
    assert_eq!(read(), ["first", "first"]);
    let times = Vec::from_iter(together.lines().map(|it| stated_time(it).unwrap()));
    assert!(times.len() == 2 && times[0] == times[1], "{together}");

    write("mistake");
    run(manager, "service stop db");
    for volume in volumes {
        run(manager, &restore(&format!("{volume} --time {}", times[0])));
    }
    run(manager, "service start db");
    assert_eq!(read(), ["first", "first"]);
}

#[test]
fn extended_the_password_is_changed_as_the_manual_describes() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    create_database(manager, manager, "db");
    let offsite = Offsite::create(manager);
    run(
        manager,
        &format!("volume update db --backup {ON_REQUEST},keep-last=5"),
    );
    let first = wait_for_first_backup(&local, "db");
    let file = offsite.path("new-password");
    fs::write(&file, "another password").unwrap();
    let update = format!("backup destination update offsite --password-file {file}");
    refused(&swarmr(manager, &update), 1, &["password"]).unwrap();

    for repository in ["cluster", "volumes/db"] {
        let add_key = ["key", "add", "--new-password-file", &file];
        // The first backup of the cluster's state may still hold its lock.
        eventually("the key is added", WAIT_LIMIT, || {
            offsite.restic(repository, &add_key)
        })
        .unwrap();
    }
    run(manager, &update);
    let second = back_up(&local, "db");
    assert_eq!(backup_times(manager, "db"), [first, second]);
}

#[test]
fn data_without_a_backup_is_listed_until_it_is_marked_as_disposable() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    run(
        manager,
        "service create -d --name web --replicas 2 --mount src=uploads,dst=/uploads --mount dst=/cache \
         --mount type=bind,src=/tmp,dst=/media --mount type=bind,src=/etc,dst=/settings,ro web:1",
    );
    converged(manager, "web", 2).unwrap();
    let coverage = || run(manager, "backup coverage --format {{.Name}}={{.Backup}}");
    assert_eq!(
        coverage(),
        "uploads=not covered\n/cache=not covered\n/media=not covered"
    );
    let status = run(manager, "status");
    for data in [
        "unbound volume uploads",
        "anonymous volume /cache",
        "bind mount /media",
    ] {
        assert!(status.contains(data), "{status}");
    }
    let _offsite = Offsite::create(manager);
    let partial = swarmr(manager, "backup run");
    assert!(
        partial.code == Some(1)
            && partial.stdout.contains("backed up the cluster state")
            && partial.stderr.contains("bind mount /media of web"),
        "{partial}"
    );
    run(
        manager,
        "service update -d --volume-backup uploads:off --volume-backup /cache:off --volume-backup /tmp:off web",
    );
    assert_eq!(
        coverage(),
        "uploads=disposable\n/cache=disposable\n/media=disposable"
    );
    assert!(!run(manager, "status").contains("Single points of failure"));
    run(manager, "backup run");
    let anonymous = swarmr(
        manager,
        "service update -d --volume-backup /cache:to=offsite web",
    );
    refused(&anonymous, 1, &["named volume"]).unwrap();
}

#[test]
fn extended_each_copy_of_an_unbound_volume_and_a_bind_mount_is_backed_up() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let offsite = Offsite::create(manager);
    let media = offsite.path("media");
    fs::create_dir(&media).unwrap();
    fs::write(offsite.path("media/row"), "picture").unwrap();
    run(
        manager,
        "service create -d --name web --mode global --mount src=uploads,dst=/uploads,ro web:1",
    );
    run(
        manager,
        &format!(
            "service create -d --name files --mount type=bind,src={media},dst=/media --volume-backup /media:{ON_REQUEST} web:1"
        ),
    );
    converged(manager, "web", 2).unwrap();
    for node in local.iter() {
        fs::write(row(node, "uploads"), node.name()).unwrap();
    }
    run(manager, &format!("update --backup {ON_REQUEST}"));
    wait_for_first_backup(&local, "uploads");
    let output = run(manager, "backup run");
    assert!(
        output.contains("uploads") && output.contains("files.bind.media"),
        "{output}"
    );
    let ages = run(manager, "backup coverage --format {{.Backup}}");
    assert_eq!(ages.matches(" ago").count(), 3, "{ages}");

    let restore = "volume restore copy --from offsite --node self --force --source";
    let refusal = swarmr(manager, &format!("{restore} uploads")).stderr;
    let mut rows = Vec::from_iter(refusal.split("--id ").skip(1).map(|rest| {
        run(manager, &format!("{restore} uploads --id {}", &rest[..8]));
        read_row(manager, "copy")
    }));
    rows.sort();
    assert_eq!(rows, [local[0].name(), local[1].name()], "{refusal}");
    run(manager, &format!("{restore} files.bind.media"));
    assert_eq!(read_row(manager, "copy"), "picture");
}

#[test]
fn extended_an_emptied_volume_fails_alone_and_a_restored_cluster_writes_only_after_its_takeover() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let offsite = Offsite::create(manager);
    run(
        manager,
        "service create -d --name app --mount src=db,dst=/db --mount src=queue,dst=/queue db:1",
    );
    converged(manager, "app", 1).unwrap();
    run(manager, &format!("update --backup {ON_REQUEST}"));
    wait_for_first_backup(&local, "queue");
    fs::write(row(manager, "queue"), "mail").unwrap();
    back_up(&local, "queue");
    fs::remove_file(row(manager, "queue")).unwrap();
    fs::write(row(manager, "db"), "newest").unwrap();
    let output = swarmr(manager, "backup run");
    assert!(
        !output.succeeded()
            && output.stderr.contains("volume queue is empty")
            && output.stdout.contains("backed up volume db"),
        "{output}"
    );
    let spare = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
    let new = &spare[0];
    new.start().unwrap();
    let restore = format!(
        "restore --listen-addr {0} --advertise-addr {0} --from {1} --password-file {2}",
        new.address(),
        offsite.path("moved"),
        offsite.path("password")
    );
    fs::rename(offsite.path("backups"), offsite.path("moved")).unwrap();
    let early = swarmr(new, &restore);
    assert!(
        !early.succeeded() && early.stderr.contains("is running"),
        "{early}"
    );
    manager.kill().unwrap();
    run(new, &restore);
    manager.start().unwrap();
    super::helpers::settled(&[manager], 1).unwrap();
    run(manager, "network create --driver overlay during-rehearsal");
    assert!(!manager.state_dir().join("raft.before").exists());
    manager.kill().unwrap();
    let own = id(new).unwrap();
    for old in run(new, "node ls -q").lines().filter(|it| *it != own) {
        run(new, &format!("node rm --force {old}"));
    }
    super::helpers::settled(&[new], 1).unwrap();
    run(new, "volume restore --lost");
    assert_eq!(
        [read_row(new, "db"), read_row(new, "queue")],
        ["newest", "mail"]
    );
    let lineages =
        || BTreeSet::from_iter(run(new, "backup ls --format {{.Lineage}}").lines()).len();
    assert_eq!(lineages(), 1);
    assert!(run(new, "status").contains("nothing is backed up to offsite"));
    fs::write(row(new, "db"), "later").unwrap();
    run(new, "backup run");
    assert_eq!(lineages(), 2);
    run(
        new,
        "volume restore db --from offsite --stop --force --only",
    );
    assert_eq!(read_row(new, "db"), "later");
}

#[test]
fn extended_tasks_that_leave_their_unbound_volume_are_reported_until_it_is_restored() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let _offsite = Offsite::create(manager);
    let constraint = "node.role==worker";
    run(
        manager,
        &format!(
            "service create -d --name web --replicas 2 --constraint {constraint} --mount src=uploads,dst=/data web:1"
        ),
    );
    converged(manager, "web", 2).unwrap();
    fs::write(row(&local[1], "uploads"), "photo").unwrap();
    run(manager, &format!("update --backup {ON_REQUEST}"));
    wait_for_first_backup(&local, "uploads");
    run(
        manager,
        &format!(
            "service update -q --constraint-rm {constraint} --constraint-add node.role==manager web"
        ),
    );
    let is_reported = || run(manager, "status").contains("may lack the data");
    eventually("status warns", WAIT_LIMIT, || {
        ensure!(is_reported());
        Ok(())
    })
    .unwrap();
    run(
        manager,
        "volume restore uploads --from offsite --node self --stop",
    );
    assert_eq!(read_row(manager, "uploads"), "photo");
    assert!(!is_reported());
}

#[test]
fn extended_a_lost_volume_returns_to_the_backup_that_was_last_restored() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    create_database(manager, worker, "db");
    let _offsite = Offsite::create(manager);
    run(manager, &format!("update --backup {ON_REQUEST}"));
    let good = wait_for_first_backup(&local, "db");
    fs::write(row(worker, "db"), "mistake").unwrap();
    back_up(&local, "db");
    run(
        manager,
        &format!("volume restore db --from offsite --time {good} --stop --force"),
    );
    let lost = id(worker).unwrap();
    worker.kill().unwrap();
    run(manager, &format!("node rm --force {lost}"));
    run(manager, "volume restore --lost");
    assert_eq!(read_row(manager, "db"), "first");
}

#[test]
fn extended_tasks_wait_for_the_only_copy_of_a_shared_volume() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    let _offsite = Offsite::create(manager);
    let own = id(manager).unwrap();
    run(manager, &format!("node update --availability pause {own}"));
    run(
        manager,
        "service create -d --name web --replicas 2 --mount src=uploads,dst=/data web:1",
    );
    converged(manager, "web", 2).unwrap();
    fs::write(row(worker, "uploads"), "photo").unwrap();
    run(manager, &format!("update --backup {ON_REQUEST}"));
    wait_for_first_backup(&local, "uploads");
    run(manager, &format!("node update --availability active {own}"));
    let lost = id(worker).unwrap();
    worker.kill().unwrap();
    run(manager, &format!("node rm --force {lost}"));
    let status = run(manager, "status");
    assert!(
        status.contains("volume restore uploads --from offsite"),
        "{status}"
    );
    run(manager, "volume restore --lost");
    converged(manager, "web", 2).unwrap();
    assert_eq!(read_row(manager, "uploads"), "photo");
}

#[test]
fn extended_retention_keeps_the_backup_that_a_failover_went_back_from() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    create_database(manager, worker, "db");
    let _offsite = Offsite::create(manager);
    run(
        manager,
        &format!(
            "volume update db --replicate every=1h,max-pause=20s --backup {ON_REQUEST},keep-last=1"
        ),
    );
    wait_for_first_backup(&local, "db");
    run(manager, "volume sync db");
    fs::write(row(worker, "db"), "second").unwrap();
    let newer = back_up(&local, "db");
    let failover = swarmr(manager, "volume failover db --yes --force");
    assert!(
        failover.succeeded() && failover.stderr.contains("is newer than the replica"),
        "{failover}"
    );
    assert_eq!(read_row(manager, "db"), "first");
    let newest = back_up(&local, "--verify db");
    let kept = backup_times(manager, "db");
    assert!(kept.contains(&newer) && kept.contains(&newest), "{kept:?}");
}

#[test]
fn extended_a_deployment_ends_backups_only_if_its_file_turns_them_off() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let offsite = Offsite::create(manager);
    let [file, media] = ["compose.yaml", "media"].map(|name| offsite.path(name));
    fs::create_dir(&media).unwrap();
    let policies_after_deploying = |volume: &str| {
        let web = format!("{{image: 'web:1', volumes: ['db:/db', '{media}:/media']}}");
        fs::write(
            &file,
            format!("services: {{web: {web}}}\nvolumes: {{db: {volume}}}"),
        )
        .unwrap();
        run(manager, &format!("stack deploy -c {file} shop"));
        let service = manager.api().get("/services/shop_web").unwrap();
        service["Spec"].to_string().matches("to=offsite").count()
    };
    assert_eq!(policies_after_deploying("{}"), 0);
    run(
        manager,
        "service update -q --volume-backup shop_db:to=offsite --volume-backup /media:to=offsite shop_web",
    );
    let undone = swarmr(manager, "service rollback -q shop_web");
    assert!(
        undone.stderr.contains("/db loses its backup policy"),
        "{undone}"
    );
    run(
        manager,
        "service update -q --volume-backup shop_db:to=offsite --volume-backup /media:to=offsite shop_web",
    );
    assert_eq!(policies_after_deploying("{}"), 2);
    run(manager, "service update -q --label-add later=1 shop_web");
    let to_first = swarmr(manager, "service rollback --to-revision 1 shop_web");
    refused(&to_first, 4, &["/media loses its backup policy"]).unwrap();
    assert_eq!(policies_after_deploying("{x-swarmr: {backup: 'off'}}"), 1);

    let has_replicas = || {
        let service = manager.api().get("/services/shop_web").unwrap();
        service["Spec"].to_string().contains("every=1h")
    };
    policies_after_deploying("{x-swarmr: {replicate: 'every=1h'}}");
    assert!(has_replicas());
    policies_after_deploying("{}");
    assert!(has_replicas());
    policies_after_deploying("{x-swarmr: {replicate: 'off'}}");
    assert!(!has_replicas());
}

#[test]
fn extended_a_shared_volume_is_bound_by_a_drain_and_keeps_its_lineage() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let _offsite = Offsite::create(manager);
    run(
        manager,
        "service create -q --name web --replicas 2 --mount src=uploads,dst=/data web:1",
    );
    fs::write(row(manager, "uploads"), "photo").unwrap();
    run(manager, &format!("update --backup {ON_REQUEST}"));
    wait_for_first_backup(&local, "uploads");
    let node = id(manager).unwrap();
    run(manager, &format!("node update --availability drain {node}"));
    let volume = manager.api().get("/swarmr/v1/volumes/uploads").unwrap();
    assert_eq!(text(&volume, "/NodeID"), node);
    run(
        manager,
        &format!("node update --availability active {node}"),
    );
    converged(manager, "web", 2).unwrap();
    back_up(&local, "uploads");
    let lineages = run(manager, "backup ls --format {{.Lineage}} uploads");
    assert_eq!(BTreeSet::from_iter(lineages.lines()).len(), 1, "{lineages}");
}

#[test]
fn extended_a_restore_names_the_migrations_that_it_undoes() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let offsite = Offsite::create(manager);
    let file = offsite.path("compose.yaml");
    let deploy = |more: &str| {
        let services = format!("{{db: {{image: 'db:1', volumes: ['db:/db']}}{more}}}");
        fs::write(&file, format!("services: {services}\nvolumes: {{db: }}")).unwrap();
        run(manager, &format!("stack deploy -c {file} shop"));
    };
    deploy("");
    fs::write(row(manager, "shop_db"), "first").unwrap();
    run(manager, &format!("update --backup {ON_REQUEST}"));
    wait_for_first_backup(&local, "shop_db");
    deploy(", migrate: {image: 'once:1', deploy: {mode: replicated-job}}");
    run(manager, &format!("secret create key {file}"));
    run(manager, "service update -q --secret-add key shop_db");
    let restored = swarmr(
        manager,
        "volume restore shop_db --from offsite --stop --force",
    );
    assert!(
        restored
            .stderr
            .contains("shop_migrate may not have run on this data")
            && restored.stderr.contains("secret key is newer"),
        "{restored}"
    );
}

#[test]
fn extended_a_restore_repeats_the_migration_and_waits() {
    const STACK: &str = "
services:
  db: {image: 'db:1', volumes: ['db:/db']}
  migrate: {image: 'once:1', restart: 'no', depends_on: [db]}
  web: {image: 'web:1', depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {db: }
";
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let files = Offsite::new();
    let (file, archive) = (files.path("compose.yaml"), files.path("db.tar"));
    fs::write(&file, STACK).unwrap();
    run(
        manager,
        &format!("stack deploy --detach=false -c {file} shop"),
    );
    fs::write(row(manager, "shop_db"), "first").unwrap();
    run(
        manager,
        &format!("volume backup shop_db --stop -o {archive}"),
    );
    let restore = format!("volume restore shop_db --stop --force -i {archive}");
    let migrations = || run(manager, "service ps -q shop_migrate").lines().count();

    run(manager, &format!("{restore} --detach"));
    let operations = run(manager, "operation ls -q");
    let newest = operations.lines().next().unwrap();
    run(manager, &format!("operation wait {newest}"));
    assert_eq!(migrations(), 2);
    run(manager, &restore);
    check_converged(&manager.api(), "shop_web", 1).unwrap();
    assert_eq!(migrations(), 3);

    run(manager, "service stop shop_db");
    let stopped = swarmr(manager, &restore);
    assert!(
        stopped.succeeded() && stopped.stderr.contains("runs again once"),
        "{stopped}"
    );
    run(manager, "service start shop_db");
    let deploy = format!("stack deploy --detach=false -c {file} shop");
    run(manager, &deploy);
    assert_eq!(migrations(), 4);

    run(manager, "service scale shop_db=0");
    run(manager, &restore);
    run(manager, "volume undelete --force shop_db");
    assert_eq!(migrations(), 4);
    run(manager, "service scale shop_db=1");
    run(manager, &deploy);
    assert_eq!(migrations(), 5);

    let update = "service update --update-failure-action pause --image broken:1 shop_migrate";
    assert!(!swarmr(manager, update).succeeded());
    let failed = swarmr(manager, &restore);
    assert!(!failed.succeeded(), "{failed}");
    for text in ["the restore is done, but", "update --force shop_migrate"] {
        assert!(failed.stderr.contains(text), "{failed}");
    }
    let status = swarmr(manager, "status --check");
    assert!(
        !status.succeeded() && status.stdout.contains("of shop_db has failed"),
        "{status}"
    );
}
