//! Measures the cost of collecting tasks' resource usage, by comparing a node that collects it with
//! one that has as many tasks and does not.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, Process, Report, Sleepers, eventually};

use crate::cluster::{WAIT_LIMIT, create_with, id, wait_all_running};

const TASKS: usize = 1_000;
/// Interval between memory samples.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Adds the rows for the difference in CPU and memory between the two nodes.
pub(crate) fn measure(swarmr: &Path, time: Duration, report: &mut Report) -> Result<()> {
    eprintln!("two nodes begin to run {TASKS} tasks each; one measures them");
    let sleepers = Sleepers::new(TASKS)?;
    let nodes = Local::new(swarmr, 3)?;
    let begun = nodes.form(1).and_then(|()| begin(&nodes, &sleepers));
    nodes.explain(begun)?;
    eprintln!("for {} s both are sampled", time.as_secs());
    let (cpu, memory) = compare(&nodes[1], &nodes[2], time)?;
    report.add("measuring_cpu", "%", vec![cpu]);
    report.add("measuring_memory", "MiB", memory);
    Ok(())
}

/// Creates the tasks and waits until the second node reports usage for all of its own. The third
/// node's tasks have no process to measure.
fn begin(nodes: &Local, sleepers: &Sleepers) -> Result<()> {
    let api = nodes[0].api();
    let measuring = id(&nodes[1])?;
    let other = id(&nodes[2])?;
    for (number, process) in sleepers.pids().into_iter().enumerate() {
        for (process, node) in [(process, &measuring), (0, &other)] {
            let task = json!({
                "ContainerSpec": {"Image": format!("process-{process}:{number}")},
                "Placement": {"Constraints": [format!("node.id=={node}")]},
            });
            create_with(&api, &format!("p{process}-{number}"), 1, &task)?;
        }
    }
    wait_all_running(&api, 2 * TASKS as u64)?;
    let tasks = api.get("/tasks")?;
    for task in tasks.as_array().context("no list of tasks")? {
        let container = &task["Status"]["ContainerStatus"];
        let process = container["PID"]
            .as_i64()
            .context("a task has no container")?;
        if process > 0 {
            let container = container["ContainerID"].as_str().unwrap_or_default();
            sleepers.move_to_cgroup(process.try_into()?, container)?;
        }
    }
    eventually("all are measured", WAIT_LIMIT, || {
        let load = api.get("/swarmr/v1/load")?;
        let tasks = load["Tasks"].as_array().into_iter().flatten();
        let is_known = |task: &&Value| {
            let metrics = ["Cores", "MemoryBytes", "ReceivedBytesPerS"];
            metrics.iter().all(|value| task[*value].is_number())
        };
        let measured = tasks.filter(is_known).count();
        ensure!(measured == TASKS, "{measured} of {TASKS}");
        Ok(())
    })
}

/// Returns how much more `one` uses than `other`: percent of a core, and MiB for each sample.
fn compare(one: &LocalNode, other: &LocalNode, time: Duration) -> Result<(f64, Vec<f64>)> {
    let both = || {
        let one = one.process();
        let other = other.process();
        one.zip(other).context("a daemon has ended")
    };
    let cpu = |(one, other): &(Process, Process)| one.cpu.as_secs_f64() - other.cpu.as_secs_f64();
    let begun = Instant::now();
    let before = cpu(&both()?);
    let mut memory = Vec::new();
    while begun.elapsed() < time {
        thread::sleep(POLL_INTERVAL);
        let (one, other) = both()?;
        let more = one.pss_bytes() as f64 - other.pss_bytes() as f64;
        memory.push(more / f64::from(1 << 20));
    }
    let more = cpu(&both()?) - before;
    Ok((more / begun.elapsed().as_secs_f64() * 100.0, memory))
}
