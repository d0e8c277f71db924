//! Backups and restores with a real engine, verified from inside the containers.

use anyhow::{Result, ensure};
use testhosts::{Host, IMAGE_TOOLS, eventually};

use super::{WAIT_LIMIT, cluster, running};

fn in_task(host: &Host, script: &str) -> Result<String> {
    eventually("the task runs the command", WAIT_LIMIT, || {
        host.swarmr(&["service", "exec", "db", "sh", "-c", script])?
            .ok()
    })
}

#[test]
fn a_paused_backup_keeps_the_task_and_a_restore_brings_its_data_back() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    let steps = || {
        host.sh(&format!(
            "swarmr service create --no-resolve-image --name db --mount src=data,dst=/data \
             --health-cmd 'echo ok' --health-interval 200ms --stop-grace-period 1s {IMAGE_TOOLS}"
        ))?
        .ok()?;
        in_task(host, "echo first > /data/row")?;
        let before = host.service_containers("db")?;
        // The reader starts late, so that the container is paused for several health checks.
        in_task(host, "head -c 30000000 /dev/zero > /data/large")?;
        host.sh("set -o pipefail; swarmr volume backup data --pause | (sleep 2; cat > /var/lib/data.tar)")?
            .ok()?;
        ensure!(host.sh("tar -xOf /var/lib/data.tar ./row")?.ok()? == "first");
        // The engine shows a paused container as unhealthy to the restarted daemon.
        host.stop_daemon()?;
        host.docker(&["pause", &before[0]])?.ok()?;
        host.start_daemon(&[])?;
        host.swarmr(&[
            "service",
            "create",
            "--quiet",
            "--name",
            "witness",
            IMAGE_TOOLS,
        ])?
        .ok()?;
        host.docker(&["unpause", &before[0]])?.ok()?;
        in_task(host, "sleep 1; echo later > /data/row")?;
        ensure!(
            host.service_containers("db")? == before,
            "the task was replaced"
        );

        host.sh("swarmr volume restore data --stop --force < /var/lib/data.tar")?
            .ok()?;
        running(&hosts, "db", 1)?;
        ensure!(in_task(host, "cat /data/row")? == "first");

        host.sh("swarmr volume restore copy -i /var/lib/data.tar")?
            .ok()?;
        let read = format!("docker run --rm --network none -v copy:/v {IMAGE_TOOLS} cat /v/row");
        ensure!(host.sh(&read)?.ok()? == "first");
        ensure!(host.docker(&["volume", "ls", "-q"])?.ok()? == "copy\ndata");
        Ok(())
    };
    hosts.explain(steps())
}
