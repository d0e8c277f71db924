//! A cluster of nodes with fake engines, and its tasks.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::http::Api;
use testhosts::{Local, LocalNode, eventually};

/// Number of nodes, as many as the nodes view shows at once. Only the first is a manager.
const NODES: usize = 24;
/// The service that is viewed.
pub(crate) const LARGE: &str = "large";
pub(crate) const LARGE_TASKS: u64 = 5_000;
/// Number of other services, which fill the services view.
pub(crate) const OTHERS: u64 = 50;
/// Tasks per other service. Together they have as many as the large one.
const TASKS_OF_OTHERS: u64 = LARGE_TASKS / OTHERS;

/// Timeout for all tasks to run, and for any other condition.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(120);
/// Time for the cluster to become idle after a change.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// Creates a cluster that runs 10,000 tasks.
pub(crate) fn full(swarmr: &Path) -> Result<Local> {
    let tasks = LARGE_TASKS + OTHERS * TASKS_OF_OTHERS;
    eprintln!("{NODES} nodes begin to run {tasks} tasks");
    let nodes = Local::new(swarmr, NODES)?;
    let fill = || {
        nodes.form(1)?;
        let api = nodes[0].api();
        create(&api, LARGE, LARGE_TASKS)?;
        for number in 1..=OTHERS {
            create(&api, &format!("web-{number}"), TASKS_OF_OTHERS)?;
        }
        wait_all_running(&api, tasks)
    };
    nodes.explain(fill())?;
    Ok(nodes)
}

/// Creates a service with `tasks` replicas.
pub(crate) fn create(api: &Api, name: &str, tasks: u64) -> Result<()> {
    let task = json!({"ContainerSpec": {"Image": "web:1"}});
    create_with(api, name, tasks, &task)
}

/// Like [`create`], with the given task template.
pub(crate) fn create_with(api: &Api, name: &str, tasks: u64, task: &Value) -> Result<()> {
    let mode = json!({"Replicated": {"Replicas": tasks}});
    let spec = json!({"Name": name, "Mode": mode, "TaskTemplate": task});
    api.post("/services/create", &spec).map(drop)
}

/// Waits until `tasks` tasks are running and the cluster is idle.
pub(crate) fn wait_all_running(api: &Api, tasks: u64) -> Result<()> {
    eventually("all tasks run", WAIT_LIMIT, || {
        let services = api.get("/services?status=true")?;
        let services = services.as_array().context("no list of services")?;
        let running = services
            .iter()
            .map(|it| &it["ServiceStatus"]["RunningTasks"]);
        let running: u64 = running.filter_map(Value::as_u64).sum();
        ensure!(running == tasks, "{running} of {tasks}");
        Ok(())
    })?;
    thread::sleep(SETTLE_TIME);
    Ok(())
}

/// Returns the node's ID.
pub(crate) fn id(node: &LocalNode) -> Result<String> {
    let info = node.api().get("/info")?;
    let id = info["Swarm"]["NodeID"].as_str();
    Ok(id.context("the node has no id")?.to_owned())
}
