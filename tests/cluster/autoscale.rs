//! Tests autoscaling by the tasks' metrics.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::eventually;

use super::helpers::{RESPONSE_TIMEOUT, WAIT_LIMIT, cluster, converged, leader, run, text};

#[test]
fn service_follows_its_metrics_across_leader_changes() -> Result<()> {
    let local = cluster(3, 5)?;
    // The tasks run on workers, so killing the leader does not affect them. Each reports ten times
    // its target, however many there are.
    let metric = "metric=queue:3,metrics=:9090";
    let workers = "--constraint node.role==worker";
    let create =
        format!("service create -d --name work {workers} --autoscale max=4,{metric} queue-30:1");
    run(&local[0], &create);
    converged(&local[0], "work", 4)?;
    let listed = run(&local[1], "service ls");
    ensure!(listed.contains("4/4 (autoscaled 1-4)"), "{listed}");
    let output = run(&local[1], "service explain work");
    for part in [
        "queue 30 (target 3): ",
        "stays at 4 (1-4)",
        " ago: 1 to 4, queue 30 (target 3)",
    ] {
        ensure!(output.contains(part), "{output}");
    }
    let previous = leader(&local)?;
    local[previous].kill()?;
    let other = &local[leader(&local)?];
    run(other, "service update -d --autoscale max=2 work");
    converged(other, "work", 2)?;
    let output = run(other, "service explain work");
    ensure!(output.contains("4 to 2, max is 2"), "{output}");
    Ok(())
}

#[test]
fn idle_service_scales_to_zero() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let autoscale = "--autoscale min=0,max=3,scale-down-after=2s";
    run(
        node,
        &format!("service create -d --name web --publish 18095:80 {autoscale} web:1"),
    );
    converged(node, "web", 1)?;
    converged(node, "web", 0)?;
    let output = run(node, "service explain web");
    ensure!(output.contains("1 to 0, no connections for 2s"), "{output}");
    eventually("an event reports the scaling", WAIT_LIMIT, || {
        let events = run(node, "events --since 10m --until 1s --filter type=service");
        ensure!(events.contains("no connections for 2s"), "{events}");
        Ok(())
    })
}

/// Docker's client does not know about autoscaling, and sends back every field that it does know.
#[test]
fn unaware_clients_neither_disable_nor_override_autoscaling() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let api = node.api().within(RESPONSE_TIMEOUT);
    let labels = json!({"swarmr.autoscale": "min=2,max=6,requests=100/s"});
    let spec = json!({
        "Name": "web", "Labels": labels, "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
    });
    api.post("/services/create", &spec)?;
    let send = |replicas: Option<u64>, image: &str| -> Result<Value> {
        let service = api.get("/services/web")?;
        let mut spec = service["Spec"].clone();
        ensure!(spec["Swarmr"]["Autoscale"]["Max"] == 6, "{spec}");
        if let Some(spec) = spec.as_object_mut() {
            spec.remove("Swarmr");
        }
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
        if let Some(replicas) = replicas {
            spec["Mode"]["Replicated"]["Replicas"] = json!(replicas);
        }
        let id = text(&service, "/ID");
        let version = &service["Version"]["Index"];
        api.post(&format!("/services/{id}/update?version={version}"), &spec)
    };
    let replicas = || -> Result<Value> {
        let service = api.get("/services/web")?;
        Ok(service["Spec"]["Mode"]["Replicated"]["Replicas"].clone())
    };
    ensure!(replicas()? == 2, "as few as it may have");
    let response = send(Some(5), "web:1")?;
    ensure!(
        text(&response, "/Warnings/0").contains("autoscaling continues from 5"),
        "{response}"
    );
    ensure!(replicas()? == 5);
    send(None, "web:2")?;
    ensure!(replicas()? == 5);
    let response = send(Some(9), "web:2")?;
    ensure!(
        text(&response, "/Warnings/0").contains("from 6, not 9"),
        "{response}"
    );
    // Simulates deploying the same file again.
    send(Some(9), "web:3")?;
    ensure!(replicas()? == 6);
    Ok(())
}
