//! One manager's CPU time and peak memory with many services and tasks, on four nodes.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::http::Api;
use testhosts::{Local, LocalNode};

use crate::agents::{Agents, Reporting};
use crate::observe::{DEADLINE, cpu_seconds, has_tasks, memory_mb, metric, node_id, wait_for};
use crate::{Options, Row};

const WORKERS: usize = 4;

/// What the managers used during one phase.
struct Cost {
    cpu_s: f64,
    /// The highest resident memory of any one manager.
    peak_mb: f64,
}

/// Runs all phases on a new cluster of `factor` times the configured size.
pub(crate) fn measure(options: &Options, factor: u32) -> Result<Vec<Row>> {
    let services = options.services * factor as usize;
    let tasks = options.tasks * factor as usize;
    // A poll costs the manager time in proportion to the cluster, so larger ones are polled less.
    let poll = Duration::from_millis(300) * factor;
    let local = Local::new(&options.swarmr, 2)?;
    local.form(1)?;
    let manager = &local[0];
    let spare = &local[1];
    let spare_id = node_id(spare)?;
    for id in [&node_id(manager)?, &spare_id] {
        manager
            .swarmr(&["node", "update", "--availability", "drain", id])?
            .ok()?;
    }
    let agents = Agents::new(Reporting::FinalState)?;
    agents.add_worker(spare)?;
    agents.join(manager, WORKERS)?;
    wait_for(Duration::from_millis(100), || {
        Ok(agents.in_session_since(0) == WORKERS)
    })?;
    let api = manager.api().within(DEADLINE);
    let ipam = json!({"Config": [{"Subnet": "10.128.0.0/14"}]});
    api.post(
        "/networks/create",
        &json!({"Name": "back", "Driver": "overlay", "IPAM": ipam}),
    )?;
    let spec = |number: usize, image: &str| {
        let replicas = (number + 1) * tasks / services - number * tasks / services;
        json!({
            "Name": format!("web{number}"),
            "TaskTemplate": {"ContainerSpec": {"Image": image}, "Networks": [{"Target": "back"}]},
            "Mode": {"Replicated": {"Replicas": replicas}},
            "UpdateConfig": {"Parallelism": 0, "Monitor": 1_000_000},
        })
    };
    let mut rows = Vec::new();
    let mut phase = |name, managers: &[&LocalNode], work: &dyn Fn() -> Result<()>| {
        let started = Instant::now();
        let cost = local.explain(cost_of(name, managers, work))?;
        eprintln!(
            "{factor}x {name}: {:.1?}, {:.2} s of CPU",
            started.elapsed(),
            cost.cpu_s
        );
        let values = [("cpu", "s", cost.cpu_s), ("memory", "MB", cost.peak_mb)];
        rows.extend(values.map(|(kind, unit, value)| Row {
            name: format!("{name}_{kind}"),
            unit,
            value,
        }));
        anyhow::Ok(())
    };
    phase("create", &[manager], &|| {
        for number in 0..services {
            api.post("/services/create", &spec(number, "web:1"))?;
        }
        wait_for(poll, || has_tasks(&api, "running", tasks))
    })?;
    phase("list", &[manager], &|| {
        let mut paths = ["/services?status=true", "/tasks"].repeat(5).into_iter();
        paths.try_for_each(|path| download(&api, path))
    })?;
    phase("update", &[manager], &|| {
        for number in 0..services {
            let version = api.get(&format!("/services/web{number}"))?["Version"]["Index"].take();
            let path = format!("/services/web{number}/update?version={version}");
            api.post(&path, &spec(number, "web:2"))?;
        }
        wait_for(poll, || {
            Ok(has_tasks(&api, "shutdown", tasks)? && has_tasks(&api, "running", tasks)?)
        })
    })?;
    // A backup encodes the same snapshot that compacts the log.
    phase("snapshot", &[manager], &|| {
        let key = manager.state_dir().join("backup-key").display().to_string();
        fs::write(&key, manager.swarmr(&["backup", "key"])?.ok()?)?;
        for number in 0..3 {
            let file = format!("{key}-{number}");
            manager
                .swarmr(&["backup", "create", "--key-file", &key, &file])?
                .ok()?;
        }
        Ok(())
    })?;
    let term = metric(&api, "swarmr_raft_term")?;
    manager.kill()?;
    phase("restart", &[manager], &|| {
        manager.start()?;
        wait_for(Duration::from_millis(100), || {
            Ok(api.get("/services/web0").is_ok())
        })?;
        wait_for(Duration::from_millis(100), || {
            Ok(agents.in_session_since(term + 1) == WORKERS)
        })?;
        wait_for(poll, || has_tasks(&api, "running", tasks))
    })?;
    phase("catch_up", &[manager, spare], &|| {
        manager.swarmr(&["node", "promote", &spare_id])?.ok()?;
        let path = format!("/nodes/{spare_id}");
        let is_voter = |node: Value| node["ManagerStatus"].is_object();
        wait_for(Duration::from_millis(100), || {
            Ok(spare.api().get(&path).is_ok_and(is_voter))
        })
    })?;
    Ok(rows)
}

fn cost_of(
    phase: &'static str,
    managers: &[&LocalNode],
    work: &dyn Fn() -> Result<()>,
) -> Result<Cost> {
    let mut cpu_s = 0.0;
    for (manager, pid) in managers.iter().filter_map(|it| Some((it, it.pid()?))) {
        cpu_s -= cpu_seconds(manager)?;
        // Resets the process's peak memory to its current one.
        fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
    }
    work().with_context(|| format!("phase {phase}"))?;
    let mut peak_mb: f64 = 0.0;
    for manager in managers {
        cpu_s += cpu_seconds(manager)?;
        peak_mb = peak_mb.max(memory_mb(manager, "VmHWM")?);
    }
    Ok(Cost { cpu_s, peak_mb })
}

/// Reads a response without keeping it, because the list of all tasks exceeds `Api`'s size limit.
fn download(api: &Api, path: &str) -> Result<()> {
    let mut stream = UnixStream::connect(api.socket())?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: swarmr\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut status = *b"HTTP/1.1 000";
    stream.read_exact(&mut status)?;
    ensure!(
        status.ends_with(b"200"),
        "{path}: {}",
        status.escape_ascii()
    );
    io::copy(&mut stream, &mut io::sink())?;
    Ok(())
}
