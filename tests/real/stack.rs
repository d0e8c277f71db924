//! Checks from inside the containers that a Compose file's settings took effect.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, eventually};

use super::{WAIT_LIMIT, cluster, running};

/// Forbids one call, so that it is seen to be in force.
const PROFILE: &str = r#"{"defaultAction": "SCMP_ACT_ALLOW",
    "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}]}"#;

const FILE: &str = r#"
services:
  open:
    image: tools
    network_mode: host
    pid: host
    ipc: host
    uts: host
    cgroup: host
  closed:
    image: tools
    hostname: closed
    shm_size: 3m
    security_opt: [no-new-privileges, "seccomp=profile.json"]
    cpuset: "0"
    cpu_shares: 512
    mem_limit: 64m
    memswap_limit: 96m
    mem_swappiness: 7
    oom_kill_disable: true
    device_cgroup_rules: ["c 1:11 r"]
    blkio_config:
      device_read_bps: [{path: /dev/vda, rate: 1mb}]
    sysctls: {net.core.somaxconn: 99}
    ulimits: {nofile: 77}
    cap_drop: [ALL]
    cap_add: [CHOWN]
    oom_score_adj: 9
    group_add: ["55"]
    read_only: true
    init: true
    tmpfs: ["/scratch", "/owned:exec,uid=7,gid=8,size=1%"]
    extra_hosts: ["nas=192.0.2.9"]
    stop_signal: SIGINT
"#;

#[test]
fn compose_keys_take_effect_in_containers() {
    let hosts = cluster(1).unwrap();
    check_containers(&hosts).unwrap();
}

fn check_containers(hosts: &Hosts) -> Result<()> {
    let host = &hosts[0];
    let file = host.path("/root/stack.yml")?;
    fs::create_dir_all(file.parent().context("a folder")?)?;
    let disks = "lsblk --nodeps --noheadings --bytes --paths --output NAME,TYPE,SIZE";
    let first = "awk '$2 == \"disk\" && $3 > 0 { print $1; exit }'";
    let device = host.sh(&format!("{disks} | {first}"))?.ok()?;
    ensure!(!device.is_empty(), "this machine has no disk to limit");
    fs::write(&file, FILE.replace("/dev/vda", device.trim()))?;
    fs::write(file.with_file_name("profile.json"), PROFILE)?;
    let deploy = ["stack", "deploy", "--wait", "-c", "/root/stack.yml", "app"];
    let output = host.swarmr(&deploy)?.ok()?;
    ensure!(!output.contains("ignored"), "{output}");
    running(hosts, "app_open", 1)?;
    running(hosts, "app_closed", 1)?;
    let image = "--format={{.Spec.TaskTemplate.ContainerSpec.Image}}";
    let image = host
        .docker_on_swarmr(&["service", "inspect", image, "app_open"])?
        .ok()?;
    ensure!(
        image.contains("@sha256:"),
        "the image is not pinned: {image}"
    );
    check_host_namespaces(host)?;
    check_restrictions(host)?;
    check_privileged(host)?;
    host.swarmr(&["stack", "rm", "app"])?.ok()?;
    eventually("its containers are gone", WAIT_LIMIT, || {
        ensure!(host.containers(None)?.is_empty());
        Ok(())
    })
}

/// The container has the namespaces of its host.
fn check_host_namespaces(host: &Host) -> Result<()> {
    for namespace in ["net", "pid", "ipc", "uts", "cgroup"] {
        let link = format!("readlink /proc/self/ns/{namespace}");
        let in_container = inside(host, "app_open", &link)?;
        let on_host = host.sh(&link)?.ok()?;
        ensure!(
            in_container.trim() == on_host.trim(),
            "{namespace}: {in_container} and {on_host}"
        );
    }
    Ok(())
}

/// Engines that may not do all that root may cannot start such a container: it is enough that they
/// are asked to.
fn check_privileged(host: &Host) -> Result<()> {
    let create = "service create --detach --no-resolve-image --name root --privileged tools";
    let words: Vec<&str> = create.split(' ').collect();
    host.swarmr(&words)?.ok()?;
    eventually("the engine received the setting", WAIT_LIMIT, || {
        let filter = "--filter=label=com.docker.swarm.service.name=root";
        let containers = host.docker(&["ps", "-aq", filter])?.ok()?;
        let container = containers.lines().next().context("no container yet")?;
        let format = "--format={{.HostConfig.Privileged}}";
        let output = host.docker(&["inspect", format, container])?.ok()?;
        ensure!(output.trim() == "true", "{output}");
        Ok(())
    })?;
    host.swarmr(&["service", "rm", "root"])?.ok().map(drop)
}

fn check_restrictions(host: &Host) -> Result<()> {
    let group = "/sys/fs/cgroup";
    let rows = [
        ("hostname", "closed"),
        ("df -k /dev/shm | awk 'END { print $2 }'", "3072"),
        ("awk '/NoNewPrivs/ { print $2 }' /proc/self/status", "1"),
        (
            "mkdir /scratch/a 2>/dev/null || echo forbidden",
            "forbidden",
        ),
        (
            "awk '/Cpus_allowed_list/ { print $2 }' /proc/self/status",
            "0",
        ),
        (
            "awk '/CapEff/ { print $2 }' /proc/self/status",
            "0000000000000001",
        ),
        ("cat /proc/sys/net/core/somaxconn", "99"),
        ("ulimit -n", "77"),
        ("cat /proc/1/oom_score_adj", "9"),
        ("id -G", "0 55"),
        ("touch /a 2>/dev/null || echo forbidden", "forbidden"),
        ("touch /scratch/b && echo written", "written"),
        ("busybox stat -c %u:%g /owned", "7:8"),
        (
            "awk '$2 == \"/owned\" { print $3, $4 ~ /noexec/, $4 ~ /size=/ }' /proc/mounts",
            "tmpfs 0 1",
        ),
        ("awk '/nas/ { print $1 }' /etc/hosts", "192.0.2.9"),
    ];
    // Where the kernel keeps them depends on its generation of control groups.
    let groups = if host.path("/sys/fs/cgroup/cgroup.controllers")?.exists() {
        vec![
            ("cat cpu.weight", "20"),
            ("cat memory.swap.max", "33554432"),
        ]
    } else {
        vec![
            ("cat cpu/cpu.shares", "512"),
            ("cat memory/memory.limit_in_bytes", "67108864"),
            ("cat memory/memory.swappiness", "7"),
            ("head -1 memory/memory.oom_control", "oom_kill_disable 1"),
            ("grep -c '^c 1:11 r' devices/devices.list", "1"),
            (
                "awk '{ print $2 }' blkio/blkio.throttle.read_bps_device",
                "1048576",
            ),
        ]
    };
    for (command, expected) in rows {
        let got = inside(host, "app_closed", command)?;
        ensure!(got.trim() == expected, "{command}: {got}");
    }
    for (command, expected) in groups {
        let got = inside(host, "app_closed", &format!("cd {group} && {command}"))?;
        ensure!(got.trim() == expected, "{command}: {got}");
    }
    Ok(())
}

/// The image has links to few of busybox's commands.
const COMMANDS: &str = r#"for name in awk cat df grep head hostname id mkdir readlink touch; do
    eval "$name() { busybox $name \"\$@\"; }"
done; "#;

fn inside(host: &Host, service: &str, command: &str) -> Result<String> {
    let containers = host.service_containers(service)?;
    let container = containers.first().context("no container")?;
    let script = format!("{COMMANDS}{command}");
    let output = host.docker(&["exec", container, "sh", "-c", &script])?;
    output.ok().with_context(|| command.to_owned())
}
