//! The resource usage of containers is visible from another host.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testhosts::{Host, Hosts, IMAGE_TOOLS, eventually};

use crate::real::{WAIT_LIMIT, cluster};

/// Memory that the test container holds. It fits in the container's `/dev/shm`.
const HELD_BYTES: u64 = 60_000_000;

#[test]
fn cpu_and_memory_usage_is_visible_from_another_host() {
    let hosts = cluster(3).unwrap();
    check_usage(&hosts).unwrap();
}

/// Creates a service with one task that is pinned to this host and runs `script`.
fn create(host: &Host, name: &str, flags: &[&str], script: &str) -> Result<()> {
    let constraint = format!("node.hostname=={}", host.name());
    let mut words = vec!["service", "create", "--detach", "--no-resolve-image"];
    words.extend(["--name", name, "--constraint", &constraint]);
    words.extend(flags);
    words.extend([IMAGE_TOOLS, "sh", "-c", script]);
    host.docker_on_swarmr(&words)?.ok().map(drop)
}

fn check_usage(hosts: &Hosts) -> Result<()> {
    let host = &hosts[0];
    let cpu_host = &hosts[1];
    let memory_host = &hosts[2];
    let burn = "while :; do :; done";
    create(cpu_host, "burner", &["--limit-cpu", "0.5"], burn)?;
    let hold = format!("head -c {HELD_BYTES} /dev/zero >/dev/shm/held; exec sleep 1000000");
    create(memory_host, "holder", &[], &hold)?;
    eventually("both are seen", WAIT_LIMIT, || {
        let top = host.swarmr(&["top", "--json"])?.ok()?;
        let report: Value = serde_json::from_str(&top)?;
        let burner = task_of(&report, "burner", cpu_host)?;
        let cores = burner["Cores"].as_f64().context("no cores yet")?;
        // The range is wide, because other processes compete for the CPUs.
        ensure!((0.05..0.75).contains(&cores), "{burner}");
        ensure!(burner["CoresLimit"] == 0.5, "{burner}");
        let holder = task_of(&report, "holder", memory_host)?;
        let memory = holder["MemoryBytes"].as_u64().context("no memory yet")?;
        ensure!((HELD_BYTES..4 * HELD_BYTES).contains(&memory), "{holder}");
        let idle = holder["Cores"].as_f64().context("no cores yet")?;
        ensure!(idle < 0.05, "{holder}");
        // Connections are measured because each has its own network namespace, although there are
        // none.
        ensure!(holder["Connections"] == 0, "{holder}");
        let nodes = report["Nodes"].as_array().map_or(0, Vec::len);
        ensure!(nodes == 3, "{nodes} nodes in {report}");
        Ok(())
    })?;
    let stats = host.swarmr(&["service", "stats", "--json", "holder"])?;
    let report: Value = serde_json::from_str(&stats.ok()?)?;
    let steps = report["History"]["Steps"]
        .as_array()
        .context("no history")?;
    let history = steps.iter().filter_map(|step| step["MemoryBytes"].as_u64());
    ensure!(history.max() > Some(HELD_BYTES / 10), "{report}");
    Ok(())
}

/// Returns the report for a service's only task, which must be on `host`.
fn task_of<'a>(report: &'a Value, service: &str, host: &Host) -> Result<&'a Value> {
    let mut tasks = report["Tasks"].as_array().into_iter().flatten();
    let task = tasks.find(|task| task["Service"] == service && task["Node"] == host.name());
    task.with_context(|| format!("no task of {service} in {report}"))
}
