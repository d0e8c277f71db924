//! Tests against the installed restic. `real` repeats them with the newest, and adds S3 and SFTP.
//!
//! `fixtures/repository` is an empty repository whose key has the weakest scrypt parameters, so that
//! a call takes milliseconds. The other fixtures are locks of another host for it. One is dated
//! 2020, and two 2200, so that they never expire.

mod lineage;
mod real;

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::fs::XattrFlags;
use swarmr_spec::protection::{DestinationSpec, Retention};
use swarmr_spec::secret::SecretPayload;
use swarmr_state::objects::volume::NamespaceIdentity;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::messages::Messages;
use crate::{BackupLabel, Content, Error, ErrorKind, Expiry, Repository, retry_delay};

const PASSWORD: &str = "test password";
const RESTIC: &str = "restic";

/// A destination with one repository, and a volume to back up.
struct Fixture {
    directory: TempDir,
    program: String,
    repository: Repository,
}

impl Fixture {
    fn new(program: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let location = directory.path().join("destination");
        copy_fixture("repository", &location.join("cluster"));
        fs::create_dir(directory.path().join("_data")).unwrap();
        fs::write(directory.path().join("_data/file"), "content").unwrap();
        let spec = spec(location.to_str().unwrap(), PASSWORD);
        Self {
            directory,
            program: program.to_owned(),
            repository: repository(program, &spec),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Runs a shell script in place of restic, with restic's arguments.
    fn replace_program(&mut self, script: &str) {
        let path = self.path("wrapper");
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o700)).unwrap();
        self.repository.program = path.into();
    }

    async fn back_up(&self, label: &BackupLabel) -> Result<(), Error> {
        let content = Content::Directory {
            parent: self.directory.path(),
            name: "_data",
        };
        self.repository.back_up(content, label).await
    }

    /// Maintains the repository as after the newest backup of `identity`, keeping only that.
    async fn maintain(&self, identity: &str, verify: bool) -> Result<Option<String>, Error> {
        let mut earlier = self.repository.list().await?;
        let newest = earlier
            .iter()
            .rposition(|it| it.identity.as_deref() == Some(identity));
        let label = BackupLabel {
            time: earlier.remove(newest.unwrap()).time,
            ..label(identity, 1)
        };
        let expiry = Expiry {
            earlier: &earlier,
            label: &label,
            retention: keep_last(1),
            floor: None,
            verified: None,
            before_failover: None,
            stack_snapshot: None,
        };
        self.repository.maintain(expiry, verify).await
    }

    async fn restore_newest(&self) -> Result<PathBuf, Error> {
        let newest = self.repository.list().await?.pop().unwrap();
        let target = self.path("restored");
        let written = watch::Sender::new(0);
        self.repository.restore(&newest, &target, written).await?;
        Ok(target.join("_data"))
    }

    fn lock_count(&self) -> usize {
        fs::read_dir(self.path("destination/cluster/locks")).map_or(0, Iterator::count)
    }
}

fn copy_fixture(name: &str, to: &Path) {
    let from = format!("{}/tests/fixtures/{name}/.", env!("CARGO_MANIFEST_DIR"));
    for directory in ["data", "index", "locks", "snapshots"] {
        fs::create_dir_all(to.join(directory)).unwrap();
    }
    run(Command::new("cp").args(["-r", &from]).arg(to));
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn spec(location: &str, password: &'static str) -> DestinationSpec {
    DestinationSpec::new(location.parse().unwrap(), SecretPayload::new(password))
}

fn repository(program: &str, spec: &DestinationSpec) -> Repository {
    let mut repository = Repository::of_cluster(spec).unwrap();
    repository.program = program.into();
    repository
}

fn label(identity: &str, day: u32) -> BackupLabel {
    BackupLabel {
        time: format!("2026-01-{day:02}T03:04:05.123456789Z")
            .parse()
            .unwrap(),
        identity: identity.to_owned(),
        size: 7,
        ..BackupLabel::default()
    }
}

fn keep_last(last: u32) -> Retention {
    Retention {
        last,
        ..Retention::default()
    }
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, Error>, kind: ErrorKind, text: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(text), "{error}");
}

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    for _ in 0..3000 {
        if condition() {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("timed out waiting until {what}");
}

async fn check_round_trip(fixture: &Fixture) {
    let root = fixture.path("_data");
    chown(root.join("file"), Some(5), Some(6)).unwrap();
    fs::set_permissions(root.join("file"), Permissions::from_mode(0o4750)).unwrap();
    fs::hard_link(root.join("file"), root.join("hard")).unwrap();
    symlink("/etc/passwd", root.join("soft")).unwrap();
    run(Command::new("mkfifo").arg(root.join("fifo")));
    let sparse = File::create(root.join("sparse")).unwrap();
    sparse.write_all_at(b"end", 8 << 20).unwrap();
    rustix::fs::setxattr(&root, "user.origin", b"test", XattrFlags::empty()).unwrap();
    chown(&root, Some(70), Some(71)).unwrap();
    fs::set_permissions(&root, Permissions::from_mode(0o2710)).unwrap();
    let namespace = NamespaceIdentity {
        name: "shop".to_owned(),
        created_at: Some(label("", 1).time),
    };
    let label = BackupLabel {
        namespace: Some(namespace.clone()),
        ..label("a", 2)
    };

    fixture.back_up(&label).await.unwrap();
    let listed = fixture.repository.list().await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].time, label.time);
    assert_eq!(listed[0].size, Some(7));
    assert!(listed[0].is_of(&namespace));
    assert!(!listed[0].is_of(&NamespaceIdentity {
        created_at: None,
        ..namespace
    }));

    let restored = fixture.restore_newest().await.unwrap();
    for name in [".", "file", "hard", "soft", "fifo", "sparse"] {
        let describe = |root: &Path| {
            let it = fs::symlink_metadata(root.join(name)).unwrap();
            (
                it.uid(),
                it.gid(),
                it.mode(),
                it.nlink(),
                it.modified().unwrap(),
            )
        };
        assert_eq!(describe(&restored), describe(&root), "{name}");
    }
    for name in ["file", "sparse"] {
        assert!(fs::read(restored.join(name)).unwrap() == fs::read(root.join(name)).unwrap());
    }
    assert_eq!(
        fs::read_link(restored.join("soft")).unwrap(),
        Path::new("/etc/passwd")
    );
    let blocks = fs::metadata(restored.join("sparse")).unwrap().blocks();
    assert!(blocks <= 64, "the sparse file has {blocks} blocks");
    let mut value = [0_u8; 4];
    rustix::fs::getxattr(&restored, "user.origin", &mut value[..]).unwrap();
    assert_eq!(&value, b"test");
}

#[tokio::test]
async fn restore_keeps_owners_modes_links_attributes_and_holes() {
    check_round_trip(&Fixture::new(RESTIC)).await;
}

async fn check_file_round_trip(fixture: &Fixture) {
    let file = crate::memory_file().unwrap();
    file.write_all_at(b"the state", 0).unwrap();
    let content = Content::File {
        file: &file,
        name: "cluster.tar",
    };
    let repository = &fixture.repository;
    repository.back_up(content, &label("a", 9)).await.unwrap();
    let newest = repository.list().await.unwrap().pop().unwrap();
    let read = repository.read_file(&newest, "cluster.tar").await.unwrap();
    assert_eq!(std::io::read_to_string(read).unwrap(), "the state");
}

#[tokio::test]
async fn file_in_memory_is_stored_and_read() {
    check_file_round_trip(&Fixture::new(RESTIC)).await;
}

async fn check_retention(fixture: &Fixture) {
    for label in [label("old", 1), label("new", 3), label("new", 2)] {
        fixture.back_up(&label).await.unwrap();
    }
    assert_eq!(fixture.maintain("new", true).await, Ok(None));
    let listed = fixture.repository.list().await.unwrap();
    let times = Vec::from_iter(listed.iter().map(|it| it.time));
    assert_eq!(times, [label("old", 1).time, label("new", 3).time]);
}

#[tokio::test]
async fn retention_spares_the_backups_of_other_identities() {
    check_retention(&Fixture::new(RESTIC)).await;
}

#[tokio::test]
async fn backup_that_cannot_be_deleted_keeps_its_data() {
    let mut fixture = Fixture::new(RESTIC);
    for day in 1..=3 {
        fs::write(fixture.path("_data/file"), incompressible(1 << 10)).unwrap();
        fixture.back_up(&label("a", day)).await.unwrap();
    }
    let protected = fixture.repository.list().await.unwrap().remove(0);
    fixture.replace_program(&format!(
        r#"for word; do shift; [ "$word" = {} ] || set -- "$@" "$word"; done; exec restic "$@""#,
        protected.id
    ));
    let warning = fixture.maintain("a", false).await.unwrap().unwrap();
    assert!(warning.contains(&protected.id[..8]), "{warning}");
    assert_eq!(fixture.repository.list().await.unwrap().len(), 2);
    fixture.repository.check(true).await.unwrap();
}

#[tokio::test]
async fn backup_that_depends_on_a_lost_file_displaces_nothing() {
    let fixture = Fixture::new(RESTIC);
    fixture.back_up(&label("a", 1)).await.unwrap();
    fs::write(fixture.path("_data/photo"), incompressible(64 << 10)).unwrap();
    fixture.back_up(&label("a", 2)).await.unwrap();
    run(Command::new("find")
        .arg(fixture.path("destination/cluster/data"))
        .args(["-type", "f", "-size", "+32k", "-delete"]));
    fixture.back_up(&label("a", 3)).await.unwrap();
    assert_fails(
        fixture.maintain("a", false).await,
        ErrorKind::Damaged,
        "cannot verify",
    );
    assert_eq!(fixture.repository.list().await.unwrap().len(), 3);
}

async fn check_damage(fixture: &Fixture) {
    fs::write(fixture.path("_data/file"), incompressible(64 << 10)).unwrap();
    fixture.back_up(&label("a", 1)).await.unwrap();
    let data = fixture.path("destination/cluster/data");
    let pack = run(Command::new("find")
        .arg(data)
        .args(["-type", "f", "-size", "+32k"]));
    let pack = File::options().write(true).open(pack).unwrap();
    pack.write_all_at(b"damage", 1000).unwrap();
    let verified = fixture.maintain("a", true).await;
    assert_fails(verified, ErrorKind::Damaged, "cannot verify");
    assert_fails(
        fixture.restore_newest().await,
        ErrorKind::Other,
        "/_data/file",
    );
}

fn incompressible(length: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut random = std::io::Read::take(File::open("/dev/urandom").unwrap(), length);
    std::io::copy(&mut random, &mut bytes).unwrap();
    bytes
}

#[tokio::test]
async fn damaged_data_fails_verification_and_restore() {
    check_damage(&Fixture::new(RESTIC)).await;
}

async fn check_locks(fixture: &Fixture) {
    let directory = fixture.path("destination/cluster");
    copy_fixture("expired-lock", &directory);
    fixture.back_up(&label("a", 1)).await.unwrap();
    assert_eq!(fixture.lock_count(), 0);

    copy_fixture("shared-lock", &directory);
    fixture.back_up(&label("a", 2)).await.unwrap();
    let warning = fixture.maintain("a", true).await;
    let warning = warning.unwrap().unwrap();
    assert!(warning.contains("on other-host"), "{warning}");

    copy_fixture("exclusive-lock", &directory);
    assert_fails(
        fixture.back_up(&label("a", 3)).await,
        ErrorKind::Locked,
        "on other-host",
    );
    assert_eq!(fixture.lock_count(), 2);
    assert_eq!(fixture.repository.list().await.unwrap().len(), 2);
    fixture.restore_newest().await.unwrap();
}

#[tokio::test]
async fn only_expired_locks_of_other_hosts_are_removed() {
    check_locks(&Fixture::new(RESTIC)).await;
}

async fn check_unreadable_file(mut fixture: Fixture) {
    let file = fixture.path("_data/private");
    fs::write(&file, "unreadable").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o000)).unwrap();
    let program = fixture.program.clone();
    // Without all of root's capabilities, restic cannot open this process's descriptors.
    fixture.replace_program(&format!(
        "password=$(cat \"$4\"); repository=$2; shift 4\n\
         RESTIC_PASSWORD=$password exec setpriv --bounding-set -dac_override,-dac_read_search \
         {program} --repo \"$repository\" \"$@\""
    ));
    assert_fails(
        fixture.back_up(&label("a", 1)).await,
        ErrorKind::Incomplete,
        "_data/private",
    );
    assert!(fixture.repository.list().await.unwrap().is_empty());
}

#[tokio::test]
async fn incomplete_backup_is_an_error_and_is_removed() {
    check_unreadable_file(Fixture::new(RESTIC)).await;
}

async fn check_opening(fixture: &Fixture) {
    let location = fixture.path("destination");
    let location = location.to_str().unwrap();
    fixture.repository.open().await.unwrap();
    let wrong = repository(&fixture.program, &spec(location, "wrong"));
    assert_fails(
        wrong.open().await,
        ErrorKind::WrongPassword,
        "wrong password",
    );
    let mut missing = Repository::of_volume(&spec(location, PASSWORD), "timeout").unwrap();
    missing.program = fixture.program.clone().into();
    assert_fails(
        missing.list().await,
        ErrorKind::NoRepository,
        "volumes/timeout",
    );
}

#[tokio::test]
async fn wrong_password_and_missing_repository_are_distinguished() {
    check_opening(&Fixture::new(RESTIC)).await;
}

#[tokio::test]
async fn missing_program_is_named() {
    let opened = Fixture::new("no-such-restic").repository.open().await;
    assert_fails(opened, ErrorKind::NotInstalled, "apt-get install restic");
}

#[test]
fn invalid_names_and_missing_keys_are_refused() {
    let path = spec("/backups", PASSWORD);
    for name in ["", "..", "../cluster", "a/b"] {
        assert_fails(
            Repository::of_volume(&path, name),
            ErrorKind::Invalid,
            "volume name",
        );
    }
    let s3 = spec("s3:http://127.0.0.1:1/bucket", PASSWORD);
    assert_fails(
        Repository::of_cluster(&s3),
        ErrorKind::Invalid,
        "--access-key-id",
    );
}

#[tokio::test]
async fn background_call_has_a_low_priority_and_no_visible_password() {
    let mut fixture = Fixture::new(RESTIC);
    let seen = fixture.path("seen");
    fixture.replace_program(&format!(
        "(nice; cat /proc/self/oom_score_adj; echo \"$@\"; env) >{}",
        seen.display()
    ));
    fixture.back_up(&label("a", 1)).await.unwrap();
    let seen = fs::read_to_string(seen).unwrap();
    let niceness = rustix::process::getpriority_process(None).unwrap().max(10);
    assert!(seen.starts_with(&format!("{niceness}\n1000\n")), "{seen}");
    assert!(!seen.contains(PASSWORD), "{seen}");
}

#[tokio::test]
async fn cancelled_call_returns_after_the_process_has_exited() {
    let mut fixture = Fixture::new(RESTIC);
    let pid_file = fixture.path("pid");
    fixture.replace_program(&format!("echo $$ >{}; exec sleep 60", pid_file.display()));
    let cancel = CancellationToken::new();
    let repository = fixture.repository.clone().cancelled_by(cancel.clone());
    let pid = || fs::read_to_string(&pid_file).unwrap_or_default();
    let cancelling = async {
        wait_until("it runs", || pid().ends_with('\n')).await;
        cancel.cancel();
    };
    let (opened, ()) = tokio::join!(repository.open(), cancelling);
    assert_fails(opened, ErrorKind::Cancelled, "cancelled");
    assert!(!Path::new("/proc").join(pid().trim()).exists());
}

/// The test runs itself as the daemon, with a restic that kills its parent.
#[tokio::test]
async fn process_does_not_outlive_a_killed_daemon() {
    const PROGRAM: &str = "SWARMR_TEST_RESTIC";
    if let Ok(program) = std::env::var(PROGRAM) {
        let _ = repository(&program, &spec("/backups", PASSWORD))
            .open()
            .await;
        return;
    }
    let mut fixture = Fixture::new(RESTIC);
    let pid_file = fixture.path("pid");
    fixture.replace_program(&format!(
        "echo $$ >{}; kill -KILL $PPID; exec sleep 60",
        pid_file.display()
    ));
    let daemon = Command::new(std::env::current_exe().unwrap())
        .arg("process_does_not_outlive_a_killed_daemon")
        .env(PROGRAM, &fixture.repository.program)
        .output()
        .unwrap();
    assert_eq!(daemon.status.code(), None, "{daemon:?}");
    let stat = format!(
        "/proc/{}/stat",
        fs::read_to_string(pid_file).unwrap().trim()
    );
    let has_exited = || {
        fs::read_to_string(&stat)
            .ok()
            .is_none_or(|it| it.contains(") Z "))
    };
    wait_until("restic has exited", has_exited).await;
}

#[test]
fn retries_show_their_delay_and_cause() {
    let cases = [
        (
            "863.518574ms: Stat: The Access Key Id you provided does not exist in our records.",
            863,
            ErrorKind::Denied,
        ),
        (
            "1.115486927s: Stat: The specified bucket does not exist",
            1115,
            ErrorKind::NoRepository,
        ),
        (
            "1m2.5s: dial tcp 127.0.0.1:1: connect: connection refused",
            62500,
            ErrorKind::Unreachable,
        ),
    ];
    for (text, millis, kind) in cases {
        let line = format!("Stat(<config/>) returned error, retrying after {text}");
        let retry = Messages::default().add(&line).unwrap();
        assert_eq!(retry.delay.as_millis(), millis);
        assert_eq!(retry.failure.kind, kind);
    }
}

#[test]
fn retry_delay_grows_to_a_limit() {
    let delays = [1, 2, 3, u32::MAX].map(|failures| retry_delay(failures, None).as_secs());
    assert_eq!(delays, [5, 10, 20, 1800]);
}

#[tokio::test]
async fn unchanged_files_are_skipped_but_not_one_that_kept_its_size_and_modification_time() {
    let mut fixture = Fixture::new(RESTIC);
    let key = fixture.repository.key_id().await;
    assert!(
        key.as_ref().is_some_and(|id| id.starts_with("d256a01d")),
        "{key:?}"
    );
    let repository = fixture.repository.clone().with_key_hint(key);
    fixture.repository = repository.skipping_unchanged(true);
    fs::write(fixture.path("_data/other"), "unchanged").unwrap();
    fixture.back_up(&label("a", 1)).await.unwrap();

    let file = File::options().write(true).open(fixture.path("_data/file"));
    let file = file.unwrap();
    let modified = file.metadata().unwrap().modified().unwrap();
    file.write_all_at(b"CONTENT", 0).unwrap();
    file.set_modified(modified).unwrap();
    let summary = fixture.path("summary");
    fixture.replace_program(&format!("restic \"$@\" | tee {}", summary.display()));
    fixture.back_up(&label("a", 2)).await.unwrap();
    let summary = fs::read_to_string(summary).unwrap();
    assert!(
        summary.contains(r#""files_changed":1,"files_unmodified":1"#),
        "{summary}"
    );
    let restored = fixture.restore_newest().await.unwrap();
    assert_eq!(fs::read(restored.join("file")).unwrap(), b"CONTENT");
}
