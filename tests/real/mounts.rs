//! Mounts take effect inside a container, or the task's error explains why not.

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, IMAGE_TOOLS, eventually};

use super::WAIT_LIMIT;

/// Creates a service with mounts that is pinned to this host.
fn create(host: &Host, name: &str, mounts: &[&str]) -> Result<()> {
    let constraint = format!("node.hostname=={}", host.name());
    let mut words = vec!["service", "create", "--detach", "--no-resolve-image"];
    words.extend(["--name", name, "--constraint", &constraint]);
    words.extend(mounts.iter().flat_map(|mount| ["--mount", *mount]));
    words.push(IMAGE_TOOLS);
    host.docker_on_swarmr(&words)?.ok().map(drop)
}

pub(super) fn check_mounts(host: &Host) -> Result<()> {
    let volume = "type=volume,source=data,target=/data,volume-driver=local,volume-opt=type=tmpfs,\
                  volume-opt=device=tmpfs,\"volume-opt=o=size={{.Task.Slot}}m,mode=0750\",volume-label=kind={{.Service.Name}},volume-nocopy";
    let scratch = "type=tmpfs,target=/scratch,tmpfs-size=2097152,tmpfs-mode=1700";
    let bind = "type=bind,source=/etc,target=/host,readonly,bind-propagation=private";
    create(host, "mounted", &[volume, scratch, bind])?;
    let script =
        "set -e; cat /proc/mounts; busybox stat -c '%n %a' /data /scratch; cat /host/hostname";
    let seen = eventually("the container", WAIT_LIMIT, || {
        host.swarmr(&["service", "exec", "mounted", "sh", "-c", script])?
            .ok()
    })?;
    let options = |target: &str| {
        let mut lines = seen.lines();
        let line = lines.find(|line| line.split(' ').nth(1) == Some(target));
        line.with_context(|| format!("{target} is not mounted: {seen}"))
    };
    ensure!(options("/data")?.contains("size=1024k"), "{seen}");
    ensure!(options("/scratch")?.contains("size=2048k"), "{seen}");
    ensure!(options("/host")?.contains(" ro,"), "{seen}");
    for line in ["/data 750", "/scratch 1700"] {
        ensure!(seen.lines().any(|seen| seen == line), "no {line}: {seen}");
    }
    let write = host.swarmr(&["service", "exec", "mounted", "busybox", "touch", "/host/x"])?;
    ensure!(write.code == Some(1), "{write}");
    ensure!(write.stderr.contains("Read-only file system"), "{write}");
    let label = ["volume", "inspect", "--format", "{{.Labels.kind}}", "data"];
    ensure!(host.docker(&label)?.ok()?.trim() == "mounted", "no label");

    create(host, "lost", &["type=bind,source=/srv/nowhere,target=/x"])?;
    let errors = [
        "service",
        "ps",
        "--no-trunc",
        "--format",
        "{{.Error}}",
        "lost",
    ];
    eventually("the reason", WAIT_LIMIT, || {
        let errors = host.docker_on_swarmr(&errors)?.ok()?;
        let expected = "bind mount source /srv/nowhere does not exist on this node";
        ensure!(errors.contains(expected), "{errors}");
        Ok(())
    })?;
    for service in ["mounted", "lost"] {
        host.docker_on_swarmr(&["service", "rm", service])?.ok()?;
    }
    // Wait for their removal, because a later check of another service's log counts containers.
    eventually("their end", WAIT_LIMIT, || {
        let left = host.service_containers("mounted")?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
}
