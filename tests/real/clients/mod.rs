//! Unmodified third-party clients: Docker's Python library, and Prometheus with its Swarm service
//! discovery.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testhosts::{Host, Hosts, Setup, Terminal, eventually, unpack_package};

use crate::real::{WAIT_LIMIT, form, init, serve};

#[test]
fn python_clients_and_prometheus_work() {
    let hosts = Hosts::with_engines(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts[0]
        .start_daemon(&["--metrics", "0.0.0.0:9324"])
        .unwrap();
    form(&hosts).unwrap();
    python(&hosts[0]).unwrap();
    serve(&hosts, 2).unwrap();
    check_metrics_with_promtool(&hosts[0]).unwrap();
    prometheus(&hosts[0]).unwrap();
    check_reinit(&hosts[0]).unwrap();
}

fn file(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/real/clients");
    folder.join(name).display().to_string()
}

fn python(host: &Host) -> Result<()> {
    let socket = "DOCKER_HOST=unix:///run/swarmr/docker.sock";
    let words = ["env", socket, "/usr/bin/python3", &file("docker_py.py")];
    let output = host.run(&words)?.ok()?;
    ensure!(output.contains("as it should be"), "{output}");
    Ok(())
}

/// Checks a node's metrics with `promtool`.
fn check_metrics_with_promtool(host: &Host) -> Result<()> {
    let body = eventually("both tasks are reported", WAIT_LIMIT, || {
        let body = host.get(([127, 0, 0, 1], 9324), "/metrics")?.text();
        let line = "swarmr_service_tasks_running{service=\"web\"} 2\n";
        ensure!(body.contains(line), "{body}");
        Ok(body)
    })?;
    std::fs::write(host.path("/run/metrics")?, body)?;
    let promtool = unpack_package("prometheus")?.join("usr/bin/promtool");
    let script = format!("{} check metrics < /run/metrics", promtool.display());
    host.sh(&script)?.ok().map(drop)
}

/// A node that leaves can immediately initialize a new cluster on the same port.
fn check_reinit(host: &Host) -> Result<()> {
    for _ in 0..2 {
        let leave = ["swarm", "leave", "--force"];
        host.docker_on_swarmr(&leave)?.ok()?;
        init(host)?;
    }
    Ok(())
}

fn prometheus(host: &Host) -> Result<()> {
    let program = unpack_package("prometheus")?.join("usr/bin/prometheus");
    let config = format!("--config.file={}", file("prometheus.yml"));
    let words = [
        program.to_str().context("an odd path")?,
        &config,
        "--storage.tsdb.path=/run/prometheus",
        "--web.listen-address=127.0.0.1:9090",
    ];
    let running = Terminal::run(host, &words, (24, 500))?;
    let targets_discovered = eventually("everything is found", WAIT_LIMIT, || {
        targets_discovered(host)
    });
    targets_discovered.with_context(|| running.transcript())
}

fn targets_discovered(host: &Host) -> Result<()> {
    let reply = host.get(([127, 0, 0, 1], 9090), "/api/v1/targets")?;
    let body: Value = serde_json::from_str(&reply.text())?;
    let targets = body["data"]["activeTargets"].as_array();
    let targets = targets.context("no targets")?;
    for (role, count, label, value) in [
        ("nodes", 1, "node_hostname", host.name()),
        ("nodes", 1, "node_manager_leader", "true"),
        ("services", 1, "service_name", "web"),
        ("tasks", 2, "service_name", "web"),
        ("tasks", 2, "task_state", "running"),
    ] {
        let label = format!("__meta_dockerswarm_{label}");
        let of_role = targets.iter().filter(|it| it["scrapePool"] == role);
        let matching = of_role.filter(|it| it["discoveredLabels"][&label] == value);
        let matching = matching.count();
        ensure!(matching == count, "{matching} {role} with {label}={value}");
    }
    let nodes = targets.iter().filter(|it| it["scrapePool"] == "swarmr");
    let health: Vec<_> = nodes.map(|it| (&it["health"], &it["lastError"])).collect();
    ensure!(matches!(*health, [(up, _)] if up == "up"), "{health:?}");
    Ok(())
}
