//! A secret is available to its task, and never reaches a disk in plaintext or a node without the
//! task.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, eventually};

use super::{WAIT_LIMIT, init, join_as, running};

const CANARY: &str = "correct-horse-battery-staple";
/// `CANARY` in base64.
const ENCODED: &str = "Y29ycmVjdC1ob3JzZS1iYXR0ZXJ5LXN0YXBsZQ==";

#[test]
fn a_secret_is_in_its_container_and_on_no_disk() {
    let setup = Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr"));
    let hosts = Hosts::with_engines(&setup).unwrap();
    check_secret_locations(&hosts).unwrap();
}

#[test]
fn extended_a_secret_has_its_owner_when_the_engine_remaps_users() -> Result<()> {
    let hosts = Hosts::with_engines(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr")))?;
    let host = &hosts[0];
    let steps = || {
        host.stop_engine()?;
        host.sh("set -e; echo nobody:200000:65536 >/etc/subuid; printf 'nobody:300000:65536\\nnogroup:300000:65536\\n' >/etc/subgid")?.ok()?;
        // The remapped root must reach the engine's data.
        for folder in host.folder().ancestors().take(2) {
            fs::set_permissions(folder, fs::Permissions::from_mode(0o711))?;
        }
        host.start_engine_with(&json!({"userns-remap": "nobody:nogroup"}))?;
        host.load_images(&testhosts::image_archive()?)?;
        host.start_daemon(&[])?;
        init(host)?;
        host.swarmr_api()?
            .post("/secrets/create", &json!({"Name": "db", "Data": ENCODED}))?;
        let create = "service create --detach --no-resolve-image --name app --user 1000 \
                      --secret source=db,uid=1000,gid=7,mode=0400";
        let words: Vec<&str> = create
            .split_whitespace()
            .chain([IMAGE_TOOLS, "sleep", "1000000"])
            .collect();
        host.docker_on_swarmr(&words)?.ok()?;
        running(&hosts, "app", 1)?;
        let script = "busybox stat -c %u:%g /run/secrets/db; cat /run/secrets/db";
        let seen = host
            .docker(&[
                "exec",
                &host.service_containers("app")?[0],
                "sh",
                "-c",
                script,
            ])?
            .ok()?;
        ensure!(seen == format!("1000:7\n{CANARY}"), "{seen}");
        Ok(())
    };
    hosts.explain(steps())
}

fn check_secret_locations(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    let worker = &hosts[1];
    let idle = &hosts[2];
    hosts.each(|host| host.start_daemon(&[]))?;
    init(manager)?;
    for host in [worker, idle] {
        join_as(manager, host, "worker")?;
    }
    let secret = json!({"Name": "db", "Data": ENCODED});
    manager.swarmr_api()?.post("/secrets/create", &secret)?;
    let create = "service create --detach --no-resolve-image --name app --secret db \
                  --constraint node.hostname==h2";
    let words: Vec<&str> = create.split_whitespace().collect();
    manager
        .docker_on_swarmr(&[&words[..], &[IMAGE_TOOLS, "sleep", "1000000"]].concat())?
        .ok()?;
    running(hosts, "app", 1)?;
    let container = check_secret_mounted(worker)?;

    // Verify that the search finds plaintext. Managers store the secret only in encrypted form.
    let written = manager.path("/var/lib/swarmr/canary")?;
    fs::write(&written, CANARY)?;
    let found = on_disk(manager)?;
    let only = found.len() == 1 && found[0].ends_with("/swarmr/canary");
    ensure!(only, "{found:?}");
    fs::remove_file(&written)?;
    ensure!(in_memory(manager)?, "the search of memory finds nothing");

    ensure!(
        !in_memory(idle)?,
        "a node without the task received the secret"
    );
    ensure!(!idle.path("/var/lib/swarmr/memory")?.exists());
    for host in [worker, idle] {
        ensure!(on_disk(host)?.is_empty(), "{:?}", on_disk(host)?);
    }

    // The file survives a daemon restart, as its container does.
    worker.kill_daemon()?;
    worker.start_daemon(&[])?;
    ensure!(
        check_secret_mounted(worker)? == container,
        "the container is replaced"
    );

    manager.docker_on_swarmr(&["service", "rm", "app"])?.ok()?;
    eventually("it is gone with the task", WAIT_LIMIT, || {
        ensure!(!worker.path("/var/lib/swarmr/memory")?.exists());
        Ok(())
    })?;
    ensure!(on_disk(worker)?.is_empty(), "{:?}", on_disk(worker)?);
    manager.docker_on_swarmr(&["secret", "rm", "db"])?.ok()?;
    Ok(())
}

/// Checks that the host's container can read the secret from memory that is never swapped, and
/// returns its ID.
fn check_secret_mounted(host: &Host) -> Result<String> {
    let containers = host.service_containers("app")?;
    let container = containers.first().context("no container")?;
    let read = host.docker(&["exec", container, "cat", "/run/secrets/db"])?;
    ensure!(read.ok()? == CANARY);
    let kind = host.sh("stat -f -c %T /var/lib/swarmr/memory/*/0")?.ok()?;
    ensure!(kind.trim() == "ramfs", "{kind}");
    Ok(container.clone())
}

/// Returns the files on a host's disk that contain the secret. Searches everything: engine data,
/// state and logs.
fn on_disk(host: &Host) -> Result<Vec<String>> {
    let found = Command::new("grep")
        .args(["-rlaF", "-D", "skip", "-e", CANARY, "-e", ENCODED])
        .arg(host.folder())
        .output()?;
    let text = String::from_utf8_lossy(&found.stdout);
    Ok(text.lines().map(str::to_owned).collect())
}

/// Returns whether the secret is in the memory of a host's daemon.
fn in_memory(host: &Host) -> Result<bool> {
    let pid = host.daemon().context("no daemon")?.pid;
    let maps = fs::read_to_string(format!("/proc/{pid}/maps"))?;
    let mut memory = File::open(format!("/proc/{pid}/mem"))?;
    // Most of the memory is zeros. Without `-z`, grep would see a line of a gigabyte.
    let mut grep = Command::new("grep")
        .args(["-zaqF", CANARY])
        .stdin(Stdio::piped())
        .spawn()?;
    let mut pipe = grep.stdin.take().context("no pipe")?;
    for line in maps.lines().filter(|line| line.contains(" rw")) {
        let range = line.split(' ').next().and_then(|it| it.split_once('-'));
        let (start, end) = range.context("a range")?;
        let start = u64::from_str_radix(start, 16)?;
        let mut region = Vec::new();
        memory.seek(SeekFrom::Start(start))?;
        // Some regions may have been unmapped by now.
        let length = u64::from_str_radix(end, 16)? - start;
        let mut reader = (&memory).take(length);
        drop(reader.read_to_end(&mut region));
        // grep closes the pipe at its first match.
        if pipe.write_all(&region).is_err() {
            break;
        }
    }
    drop(pipe);
    Ok(grep.wait()?.success())
}
