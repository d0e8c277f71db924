//! Tests with the oldest and the newest restic, against MinIO and OpenSSH on loopback.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Stdio};
use std::time::Instant;

use super::*;

const ACCESS_KEY_ID: &str = "test-user";
const SECRET_KEY: &str = "test-secret";

/// Runs a script that installs a program, and returns the directory that it prints.
fn install(script: &str, name: &str) -> String {
    let script = format!("{}/../../../scripts/{script}", env!("CARGO_MANIFEST_DIR"));
    run(Command::new(script).arg(name))
}

fn newest_restic() -> String {
    install("tool", "restic") + "/restic"
}

fn programs() -> [String; 2] {
    [RESTIC.to_owned(), newest_restic()]
}

fn free_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
}

struct Server(Child);

impl Server {
    async fn start(command: &mut Command, address: SocketAddr) -> Self {
        let server = Self(command.stdin(Stdio::null()).spawn().unwrap());
        wait_until("the server listens", || TcpStream::connect(address).is_ok()).await;
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test]
async fn extended_newest_restic_behaves_like_the_oldest() {
    let program = newest_restic();
    check_opening(&Fixture::new(&program)).await;
    check_round_trip(&Fixture::new(&program)).await;
    check_file_round_trip(&Fixture::new(&program)).await;
    check_retention(&Fixture::new(&program)).await;
    check_damage(&Fixture::new(&program)).await;
    check_locks(&Fixture::new(&program)).await;
    check_unreadable_file(Fixture::new(&program)).await;
}

#[tokio::test]
async fn extended_lock_of_a_killed_run_is_removed() {
    for program in programs() {
        let fixture = Fixture::new(&program);
        let mut killed = Command::new(&program)
            .args(["--no-cache", "--quiet", "backup", "--stdin", "--repo"])
            .arg(fixture.path("destination/cluster"))
            .env("RESTIC_PASSWORD", PASSWORD)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let locks = fixture.path("destination/cluster/locks");
        let is_complete = |lock: fs::DirEntry| lock.file_name().len() == 64;
        let is_locked = || fs::read_dir(&locks).unwrap().flatten().any(is_complete);
        wait_until("it has a lock", is_locked).await;
        killed.kill().unwrap();
        killed.wait().unwrap();
        // Only the removal of a backup needs an exclusive lock.
        fixture.back_up(&label("a", 1)).await.unwrap();
        fixture.back_up(&label("a", 2)).await.unwrap();
        assert_eq!(fixture.maintain("a", false).await, Ok(None));
        assert_eq!(fixture.lock_count(), 0);
        assert_eq!(fixture.repository.list().await.unwrap().len(), 1);
    }
}

struct Mounted(PathBuf);

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(&self.0).status();
    }
}

#[tokio::test]
async fn extended_full_destination_keeps_earlier_backups() {
    for program in programs() {
        let fixture = Fixture::new(&program);
        let mounted = Mounted(fixture.path("destination"));
        run(Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=1m", "tmpfs"])
            .arg(&mounted.0));
        copy_fixture("repository", &mounted.0.join("cluster"));
        fixture.back_up(&label("a", 1)).await.unwrap();
        fs::write(fixture.path("_data/file"), incompressible(2 << 20)).unwrap();
        assert_fails(
            fixture.back_up(&label("a", 2)).await,
            ErrorKind::Full,
            "no space",
        );
        let restored = fixture.restore_newest().await.unwrap();
        assert_eq!(fs::read(restored.join("file")).unwrap(), b"content");
        fs::write(fixture.path("_data/file"), "smaller").unwrap();
        fixture.back_up(&label("a", 3)).await.unwrap();
    }
}

fn s3(address: SocketAddr, bucket: &str) -> DestinationSpec {
    DestinationSpec {
        access_key_id: Some(ACCESS_KEY_ID.to_owned()),
        secret_access_key: Some(SecretPayload::new(SECRET_KEY)),
        ..spec(&format!("s3:http://{address}/{bucket}"), PASSWORD)
    }
}

async fn start_minio(directory: &Path, address: SocketAddr) -> Server {
    let mut command = Command::new(install("tool", "minio") + "/minio");
    command
        .args(["server", "--quiet", "--address", &address.to_string()])
        .arg(directory.join("data"))
        .env("HOME", directory)
        .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
        .env("MINIO_ROOT_USER", ACCESS_KEY_ID)
        .env("MINIO_ROOT_PASSWORD", SECRET_KEY);
    let server = Server::start(&mut command, address).await;
    let url = format!("http://{address}/minio/health/cluster");
    let is_ready = || {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail", "--noproxy", "*", &url])
            .status()
            .unwrap()
            .success()
    };
    wait_until("MinIO is ready", is_ready).await;
    server
}

#[tokio::test]
async fn extended_s3_works_and_its_errors_come_soon() {
    for program in programs() {
        let mut fixture = Fixture::new(&program);
        let address = free_address();
        let server = start_minio(&fixture.path("minio"), address).await;
        let spec = s3(address, "backups");
        let admin = repository(&program, &spec);
        assert_fails(admin.open().await, ErrorKind::NoRepository, "no repository");
        admin.init().await.unwrap();
        let node = DestinationSpec {
            password: SecretPayload::new("derived"),
            ..spec.clone()
        };
        admin.add_key(&node).await.unwrap();
        fixture.repository = repository(&program, &node);
        check_round_trip(&fixture).await;

        let wrong_id = DestinationSpec {
            access_key_id: Some("wrong".to_owned()),
            ..spec.clone()
        };
        let secret_access_key = Some(SecretPayload::new("wrong"));
        for wrong in [
            wrong_id,
            DestinationSpec {
                secret_access_key,
                ..spec
            },
        ] {
            assert_fails(
                repository(&program, &wrong).open().await,
                ErrorKind::Denied,
                "you provided",
            );
        }
        drop(server);
        let started_at = Instant::now();
        assert_fails(
            admin.open().await,
            ErrorKind::Unreachable,
            "connection refused",
        );
        assert!(started_at.elapsed() < Duration::from_secs(30), "{program}");
    }
}

#[tokio::test]
async fn extended_server_that_never_answers_is_unreachable() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let spec = s3(listener.local_addr().unwrap(), "backups");
    assert_fails(
        repository(RESTIC, &spec).open().await,
        ErrorKind::Unreachable,
        "within 45 s",
    );
}

/// Starts sshd without privileges, as a user that exists only in its mount namespace.
async fn start_sshd(fixture: &Fixture, address: SocketAddr) -> Server {
    let script = r#"
        for key in host client; do ssh-keygen -q -N '' -t ed25519 -f $key; done
        echo 'backups:*:54321:54321::/:/bin/sh' >passwd
        chown -R 54321 .
        mount --bind passwd /etc/passwd
        export LD_LIBRARY_PATH=$(echo "$2"/usr/lib/*-linux-*)
        exec setpriv --reuid 54321 --regid 54321 --clear-groups "$1"/usr/sbin/sshd -D -e -f /dev/null \
            -h "$PWD/host" -o ListenAddress="$3" -o AuthorizedKeysFile="$PWD/client.pub" \
            -o StrictModes=no -o PidFile=none -o 'Subsystem=sftp internal-sftp'"#;
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-ec", script, "sh"])
        .args([
            install("unpack", "openssh-server"),
            install("unpack", "libwrap0"),
        ])
        .arg(address.to_string())
        .current_dir(fixture.directory.path());
    Server::start(&mut command, address).await
}

#[tokio::test]
async fn extended_sftp_checks_both_keys() {
    for program in programs() {
        let mut fixture = Fixture::new(&program);
        let address = free_address();
        let server = start_sshd(&fixture, address).await;
        let directory = fixture.directory.path().to_owned();
        let read = |name: &str| fs::read_to_string(directory.join(name)).unwrap();
        let connect = |key: &str, host_key: &str, path: &str| {
            let location = format!("sftp://backups@{address}/{}/{path}", directory.display());
            let spec = DestinationSpec {
                ssh_key: Some(SecretPayload::new(read(key))),
                known_hosts: Some(format!("[127.0.0.1]:{} {}", address.port(), read(host_key))),
                ..spec(&location, PASSWORD)
            };
            repository(&program, &spec)
        };
        fixture.repository = connect("client", "host.pub", "destination");
        check_round_trip(&fixture).await;
        assert_eq!(fixture.maintain("a", true).await, Ok(None));

        let missing = connect("client", "host.pub", "missing").open().await;
        assert_fails(missing, ErrorKind::NoRepository, "no repository");
        let wrong_key = connect("host", "host.pub", "destination").open().await;
        assert_fails(wrong_key, ErrorKind::Denied, "publickey");
        let wrong_host = connect("client", "client.pub", "destination").open().await;
        assert_fails(
            wrong_host,
            ErrorKind::Untrusted,
            "Host key verification failed",
        );
        drop(server);
        assert_fails(
            fixture.repository.open().await,
            ErrorKind::Unreachable,
            "Connection refused",
        );
    }
}
