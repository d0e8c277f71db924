//! Backups and restores of volumes, through a manager to another node.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use anyhow::ensure;
use serde_json::Value;
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, check_converged, cluster, converged, id, run, text};

/// A manager, and a worker on which the service `db` runs with the volume `data`.
struct Fixture {
    local: Local,
    files: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let local = cluster(1, 2).unwrap();
        let worker = id(&local[1]).unwrap();
        let flags = format!("--constraint node.id=={worker} --mount src=data,dst=/data");
        run(&local[0], &format!("service create --name db {flags} db:1"));
        let files = tempfile::tempdir().unwrap();
        let fixture = Self { local, files };
        fixture.task();
        fs::write(fixture.row(), "first").unwrap();
        fixture
    }

    fn row(&self) -> PathBuf {
        volume(&self.local[1], "data").join("row")
    }

    /// Much more than all buffers between the node and a client hold.
    fn add_large_file(&self) {
        fs::write(self.row().with_file_name("large"), vec![7; 48 << 20]).unwrap();
    }

    fn file(&self, name: &str) -> String {
        self.files.path().join(name).display().to_string()
    }

    fn task(&self) -> String {
        text(&converged(&self.local[0], "db", 1).unwrap()[0], "/ID")
    }

    #[track_caller]
    fn expect(&self, words: &str, code: i32, stderr: &str) {
        let words: Vec<&str> = words.split(' ').collect();
        let output = self.local[0].swarmr(&words).unwrap();
        assert!(
            output.code == Some(code) && output.stderr.contains(stderr),
            "{output:?}"
        );
        assert!(!stderr.is_empty() || output.stderr.is_empty(), "{output:?}");
    }

    fn is_paused(&self) -> bool {
        let engine = fs::read(self.local[1].state_dir().join("fake-engine")).unwrap();
        let engine: Value = serde_json::from_slice(&engine).unwrap();
        let mut containers = engine["containers"].as_object().unwrap().values();
        containers.any(|container| container["paused"] == true)
    }

    /// Begins a backup and reads no more than its status.
    fn start_stalled_backup(&self, query: &str) -> UnixStream {
        let mut stream = UnixStream::connect(self.local[0].socket()).unwrap();
        stream.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
        let path = format!("/swarmr/v1/volumes/data/backup?{query}");
        write!(stream, "POST {path} HTTP/1.1\r\nHost: swarmr\r\n\r\n").unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        stream
    }
}

fn volume(node: &LocalNode, name: &str) -> PathBuf {
    node.state_dir().join(format!("fake-volumes/{name}/_data"))
}

#[test]
fn a_backup_works_as_soon_as_a_killed_daemon_is_back() {
    let fixture = Fixture::new();
    let backup = format!("volume backup data -o {}", fixture.file("data.tar"));
    fixture.expect(&backup, 0, "");
    // Once `node ls` shows the new host name, the restarted daemon has a session with the leader.
    fixture.local[1].restart_with_own_hostname().unwrap();
    eventually("the worker has its new name", WAIT_LIMIT, || {
        let names = run(&fixture.local[0], "node ls --format {{.Hostname}}");
        ensure!(names.lines().any(|name| name == "n2"), "{names}");
        Ok(())
    })
    .unwrap();
    fixture.expect(&backup, 0, "");
}

#[test]
fn a_backup_is_restored_on_the_bound_node_or_on_another() {
    let fixture = Fixture::new();
    let manager = &fixture.local[0];
    let file = fixture.file("data.tar");
    let task = fixture.task();
    fixture.expect(&format!("volume backup data -o {file}"), 0, "");
    fixture.expect(&format!("volume backup data --pause -o {file}"), 0, "");
    assert!(fixture.task() == task && !fixture.is_paused());
    fixture.expect(&format!("volume backup data --stop -o {file}"), 0, "");
    assert_ne!(fixture.task(), task);

    fs::write(fixture.row(), "later").unwrap();
    let restore = format!("volume restore data -i {file}");
    fixture.expect(&format!("{restore} --force"), 4, "use --stop");
    fixture.expect(&format!("{restore} --stop"), 4, "use --force");
    assert_eq!(fs::read(fixture.row()).unwrap(), b"later");
    let task = fixture.task();
    run(manager, &format!("{restore} --stop --force"));
    check_converged(&manager.api(), "db", 1).unwrap();
    assert_eq!(fs::read(fixture.row()).unwrap(), b"first");
    assert_ne!(fixture.task(), task);

    let task = fixture.task();
    let aside = manager
        .swarmr(&["volume", "restore", "data", "-i", &file, "--node", "self"])
        .unwrap();
    assert_eq!(aside.code, Some(0), "{aside:?}");
    assert!(
        aside.stderr.contains("swarmr volume bind data"),
        "{aside:?}"
    );
    assert_eq!(fixture.task(), task);
    assert_eq!(
        fs::read(volume(manager, "data").join("row")).unwrap(),
        b"first"
    );
    let volumes = fs::read_dir(manager.state_dir().join("fake-volumes"));
    assert_eq!(volumes.unwrap().count(), 1);
    fixture.expect(&format!("volume restore new -i {file}"), 1, "--node");
    fixture.expect(&format!("volume backup new -o {file}"), 3, "no such volume");
    fixture.expect(
        &format!("volume backup .data -o {file}"),
        1,
        "invalid volume name",
    );
    assert_eq!(fs::read_dir(fixture.files.path()).unwrap().count(), 1);
    let audit = run(manager, "audit");
    for action in ["volume backup", "volume restore"] {
        assert!(audit.contains(action), "{audit}");
    }
    let operations = run(manager, "operation ls --format {{.Kind}}:{{.Status}}");
    let expected = ["restore:succeeded", "restore:succeeded", "backup:succeeded"];
    assert!(operations.lines().eq(expected), "{operations}");
}

#[test]
fn a_database_does_not_start_between_the_restores_of_its_files_and_its_log() {
    let fixture = Fixture::new();
    let manager = &fixture.local[0];
    let file = fixture.file("data.tar");
    fixture.expect(&format!("volume backup data --pause -o {file}"), 0, "");
    let flags = "--mount-add src=log,dst=/pg_wal --image stubborn:1 --stop-grace-period 2s";
    run(manager, &format!("service update {flags} db"));
    fs::write(fixture.row(), "later").unwrap();

    let restore = format!("volume restore data --stop --force -i {file}");
    fixture.expect(&restore, 4, "db also writes to log");
    assert_eq!(fs::read(fixture.row()).unwrap(), b"later");
    // The task is still stopping when the restore begins.
    run(manager, "service stop db");
    run(manager, &restore.replace(" --stop", ""));
    assert_eq!(fs::read(fixture.row()).unwrap(), b"first");

    run(manager, "service start db");
    fs::write(fixture.row(), "later").unwrap();
    run(manager, &format!("{restore} --only"));
    assert_eq!(fs::read(fixture.row()).unwrap(), b"first");
}

#[test]
fn a_bad_archive_stops_no_task_and_creates_no_volume() {
    let fixture = Fixture::new();
    fixture.add_large_file();
    let task = fixture.task();
    let file = fixture.file("data.tar");
    fixture.expect(&format!("volume backup data --pause -o {file}"), 0, "");
    fs::write(fixture.row(), "later").unwrap();
    let mut archive = fs::read(&file).unwrap();
    archive.truncate(archive.len() - 1024);
    for problem in ["truncated", "not a tar archive"] {
        fs::write(&file, &archive).unwrap();
        fixture.expect(
            &format!("volume restore data --stop --force -i {file}"),
            1,
            problem,
        );
        fixture.expect(
            &format!("volume restore new --node self -i {file}"),
            1,
            problem,
        );
        archive[0] ^= 1;
    }
    assert_eq!(fs::read(fixture.row()).unwrap(), b"later");
    assert_eq!(fixture.task(), task);
    let volumes = fs::read_dir(fixture.local[0].state_dir().join("fake-volumes"));
    assert_eq!(volumes.unwrap().count(), 0);
}

#[test]
fn a_backup_without_flags_has_the_files_of_one_instant() {
    let fixture = Fixture::new();
    fixture.add_large_file();
    // The archive has not reached `row` yet, which follows the large file.
    let mut stream = fixture.start_stalled_backup("");
    assert!(!fixture.is_paused());
    fs::write(fixture.row(), "written during the download").unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n0\r\n\r\n") {
        let mut chunk = [0; 64 << 10];
        let length = stream.read(&mut chunk).unwrap();
        assert!(length > 0, "the response is incomplete");
        response.extend_from_slice(&chunk[..length]);
    }
    let end = String::from_utf8_lossy(&response[response.len() - (64 << 10)..]);
    assert!(end.contains("first") && !end.contains("during the download"));

    let snapshot = volume(&fixture.local[1], "data").with_file_name("snapshot-archive");
    eventually("the snapshot is deleted", WAIT_LIMIT, || {
        ensure!(!snapshot.exists());
        Ok(())
    })
    .unwrap();
    fs::write(&snapshot, "not a directory").unwrap();
    let backup = format!("volume backup data -o {}", fixture.file("data.tar"));
    fixture.expect(&backup, 4, "use --stop or --pause");
}

#[test]
fn an_interrupted_backup_is_incomplete_and_leaves_the_task_running() {
    let fixture = Fixture::new();
    fixture.add_large_file();
    let task = fixture.task();
    drop(fixture.start_stalled_backup("stop=1"));
    assert_ne!(fixture.task(), task);

    let is_unpaused = || {
        ensure!(!fixture.is_paused(), "a container is paused");
        Ok(())
    };
    let stream = fixture.start_stalled_backup("pause=1");
    assert!(fixture.is_paused());
    drop(stream);
    eventually("the client's end unpauses", WAIT_LIMIT, is_unpaused).unwrap();

    let mut stream = fixture.start_stalled_backup("pause=1");
    fixture.local[1].kill().unwrap();
    fixture.local[1].start().unwrap();
    eventually("the restart unpauses", WAIT_LIMIT, is_unpaused).unwrap();
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).unwrap();
    assert!(
        !rest.ends_with(b"\r\n0\r\n\r\n"),
        "the response looks complete"
    );
}

#[test]
fn a_volume_cannot_be_removed_during_its_backup_without_failing_it() {
    let fixture = Fixture::new();
    fixture.add_large_file();
    run(&fixture.local[0], "service rm db");
    // Only an unused volume is read in place.
    eventually("the container is gone", WAIT_LIMIT, || {
        let engine = fs::read(fixture.local[1].state_dir().join("fake-engine"))?;
        let engine: Value = serde_json::from_slice(&engine)?;
        ensure!(engine["containers"] == serde_json::json!({}), "{engine}");
        Ok(())
    })
    .unwrap();
    let mut stream = fixture.start_stalled_backup("");
    fixture.expect("volume rm data", 4, "a backup is reading volume data");

    // A client of the engine itself can still remove it.
    fs::remove_dir_all(volume(&fixture.local[1], "data")).unwrap();
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).unwrap();
    assert!(
        !rest.ends_with(b"\r\n0\r\n\r\n"),
        "the response looks complete"
    );
}

#[test]
fn a_stopped_service_starts_again_if_the_manager_dies_but_not_if_a_user_stops_it() {
    let fixture = Fixture::new();
    fixture.add_large_file();
    let manager = &fixture.local[0];
    let _stream = fixture.start_stalled_backup("stop=1");
    manager.kill().unwrap();
    manager.start().unwrap();
    fixture.task();

    let mut stream = fixture.start_stalled_backup("stop=1");
    run(manager, "service stop db");
    stream.shutdown(std::net::Shutdown::Read).unwrap();
    let _ = stream.read_to_end(&mut Vec::new());
    eventually("the backup has ended", WAIT_LIMIT, || {
        ensure!(manager.log(20).contains("a volume backup failed"));
        Ok(())
    })
    .unwrap();
    converged(manager, "db", 0).unwrap();
}

#[test]
fn replicas_follow_the_only_copy_that_a_restore_has_created() {
    let fixture = Fixture::new();
    let file = fixture.file("data.tar");
    fixture.expect(&format!("volume backup data --pause -o {file}"), 0, "");
    run(
        &fixture.local[0],
        &format!("volume restore site --node self -i {file}"),
    );
    let manager = &fixture.local[0];
    run(
        manager,
        "service create -d --name web --replicas 3 --mount src=site,dst=/site,readonly web:1",
    );
    for task in converged(manager, "web", 3).unwrap() {
        assert_eq!(text(&task, "/NodeID"), id(manager).unwrap());
    }
}

#[test]
fn replicas_that_would_miss_restored_data_get_a_warning() {
    let fixture = Fixture::new();
    let manager = &fixture.local[0];
    let file = fixture.file("data.tar");
    fixture.expect(&format!("volume backup data --pause -o {file}"), 0, "");
    let mount = "--mount src=site,dst=/site,readonly web:1";
    // A binding would keep a global service from the other node.
    run(
        manager,
        &format!(
            "service create -d --name edge --mode global --constraint node.role==manager {mount}"
        ),
    );
    converged(manager, "edge", 1).unwrap();
    let restore = format!("volume restore site -d --stop --force --node self -i {file}");
    run(manager, &restore);
    let create = format!("service create -d --name web --replicas 2 {mount}");
    fixture.expect(&create, 0, "swarmr volume bind site");
    converged(manager, "web", 2).unwrap();
    fixture.expect(&restore, 0, "do not get the restored data");
}

#[test]
fn a_volume_that_replicas_split_is_reported_until_that_is_confirmed() -> anyhow::Result<()> {
    let local = cluster(1, 2)?;
    let manager = &local[0];
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("compose.yaml").display().to_string();
    let file = "
services: {web: {image: 'web:1', volumes: ['uploads:/data'], deploy: {replicas: 2}}}
volumes: {uploads: }
";
    fs::write(&path, file)?;
    let deployed = manager.swarmr(&["stack", "deploy", "-c", &path, "shop"])?;
    assert!(deployed.stderr.contains("x-swarmr.pin"), "{deployed}");
    converged(manager, "shop_web", 2)?;
    let is_reported = || run(manager, "status").contains("separate copies of volume shop_uploads");
    assert!(is_reported());
    run(
        manager,
        "service update -d --volume-pin shop_uploads=false shop_web",
    );
    assert!(!is_reported());
    Ok(())
}
