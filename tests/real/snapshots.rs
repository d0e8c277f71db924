//! The snapshot command and the pause, with a real engine.

use anyhow::{Result, ensure};
use testhosts::IMAGE_TOOLS;

use super::cluster_with_one_manager;

#[test]
fn extended_snapshots_run_the_command_and_keep_the_task() -> Result<()> {
    let hosts = cluster_with_one_manager(2)?;
    let host = &hosts[0];
    let sh = |script: &str| host.sh(script)?.ok();
    let check_sync_fails = |expected: &str| {
        let output = host.sh("swarmr volume sync --wait-timeout 60s data")?;
        ensure!(
            !output.succeeded() && output.stderr.contains(expected),
            "{output}"
        );
        Ok(())
    };
    let steps = || {
        sh("swarmr volume bind data h1")?;
        // The changed file makes each pause long enough to meet health checks.
        sh(&format!(
            "swarmr service create --no-resolve-image --name db --mount src=data,dst=/data \
             --health-cmd 'echo ok' --health-interval 50ms --health-retries 1 \
             --liveness-probe period=100ms,timeout=10s,failures=1,cmd=true \
             --snapshot-command 'cat /data/row > /data/dump; echo >> /data/large' {IMAGE_TOOLS}"
        ))?;
        let before = host.service_containers("db")?;
        let volume = host.volumes_directory().join("data");
        let volume = volume.display();
        sh(&format!(
            "cd {volume}/_data; echo > row; head -c 300M /dev/zero > large"
        ))?;
        sh("swarmr volume update data --replicate every=1h,copies=1,max-pause=20s")?;
        for row in ["first", "second", "third"] {
            sh(&format!("echo {row} > {volume}/_data/row"))?;
            sh("swarmr volume sync --wait-timeout 60s data")?;
            let dump = sh(&format!("cat {volume}/snapshot-replication/_data/dump"))?;
            ensure!(dump == row, "the snapshot has {dump:?}, not {row:?}");
        }

        sh("swarmr service update --snapshot-command 'echo no space; exit 3' db")?;
        check_sync_fails("exit code 3: no space")?;
        sh("swarmr service update --snapshot-command 'echo >> /data/large' db")?;
        sh("swarmr volume update data --replicate every=1h,copies=1,max-pause=1ms")?;
        check_sync_fails("Raise max-pause")?;
        sh("swarmr service exec db sh -c 'echo running'")?;
        ensure!(
            host.service_containers("db")? == before,
            "the task was replaced"
        );
        Ok(())
    };
    hosts.explain(steps())
}
