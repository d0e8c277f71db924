//! `volume prune` means the same on every engine, although engines before API 1.42 prune named volumes too.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{IMAGE_TOOLS, eventually};

use super::{WAIT_LIMIT, cluster};

#[test]
fn named_volumes_are_pruned_only_on_request() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    let prune = |filters: &str| -> Result<Value> {
        let reply = host.swarmr_api()?.connect()?.send(
            "POST",
            &format!("/v1.44/volumes/prune?filters={filters}"),
            "",
            b"",
        )?;
        ensure!(reply.status == 200, "{reply:?}");
        Ok(reply.json()?["VolumesDeleted"].take())
    };
    let steps = || {
        let anonymous = host.docker(&["volume", "create"])?.ok()?;
        host.docker(&["volume", "create", "named"])?.ok()?;
        host.docker(&["volume", "create", "--label", "keep", "labelled"])?
            .ok()?;
        host.docker(&[
            "create",
            "--network",
            "none",
            "-v",
            "used:/v",
            IMAGE_TOOLS,
            "true",
        ])?
        .ok()?;
        ensure!(prune("")? == json!([anonymous]));
        // {"all":{"true":true},"label!":{"keep":true}}
        let all = "%7B%22all%22:%7B%22true%22:true%7D,%22label!%22:%7B%22keep%22:true%7D%7D";
        ensure!(prune(all)? == json!(["named"]));
        ensure!(host.docker(&["volume", "ls", "-q"])?.ok()? == "labelled\nused");

        // No container refers to the volume of a service without replicas.
        let create = format!(
            "service create -d --name db --replicas 0 --mount src=rows,dst=/v {IMAGE_TOOLS}"
        );
        host.sh(&format!("swarmr {create} && swarmr volume bind rows self"))?
            .ok()?;
        host.docker(&["volume", "create", "rows"])?.ok()?;
        let record = host.folder().join("engine/volumes/rows/swarmr.json");
        eventually("the node knows of the binding", WAIT_LIMIT, || {
            ensure!(record.exists(), "the copy has no record");
            Ok(())
        })?;
        ensure!(prune(all)? == json!([]));
        let refused = host.docker_on_swarmr(&["volume", "rm", "--force", "rows"])?;
        ensure!(refused.stderr.contains("in use by service db"), "{refused}");
        host.swarmr(&["service", "rm", "db"])?.ok()?;

        // Both commands set the data of a bound volume aside.
        let row = record.with_file_name("_data/row");
        std::fs::write(&row, "precious")?;
        eventually("the volume can be removed", WAIT_LIMIT, || {
            host.docker_on_swarmr(&["volume", "rm", "rows"])?.ok()
        })?;
        host.swarmr(&["volume", "undelete", "rows"])?.ok()?;
        ensure!(prune(all)? == json!(["rows"]));
        ensure!(host.docker(&["volume", "ls", "-q"])?.ok()? == "labelled\nused");
        host.swarmr(&["volume", "undelete", "rows"])?.ok()?;
        ensure!(std::fs::read(&row)? == b"precious");
        Ok(())
    };
    hosts.explain(steps())
}
