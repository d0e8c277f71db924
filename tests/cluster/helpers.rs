//! Helpers that start test clusters and query their state.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use testhosts::http::Api;
use testhosts::{Local, LocalNode, Output, eventually};

use crate::api::harness::encoded;

/// Timeout for any condition that must become true. It is generous, because the host may be busy
/// with other tests.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Timeout for any response. A daemon that exceeds it has hung.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts daemons that are not in a cluster.
pub(crate) fn daemons(count: usize) -> Result<Local> {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), count)?;
    for node in local.iter() {
        node.start()?;
    }
    Ok(local)
}

/// Forms a cluster whose first `managers` daemons are managers, and waits until all of them report
/// that.
pub(crate) fn cluster(managers: usize, nodes: usize) -> Result<Local> {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), nodes)?;
    local.form(managers)?;
    let all: Vec<&LocalNode> = local.iter().collect();
    settled(&all[..managers], nodes)?;
    Ok(local)
}

/// Waits until each of `managers` sees `nodes` nodes, all ready, with exactly these managers and
/// one leader.
pub(crate) fn settled(managers: &[&LocalNode], nodes: usize) -> Result<()> {
    let expected: BTreeSet<String> = managers
        .iter()
        .map(|node| id(node))
        .collect::<Result<_>>()?;
    eventually("the cluster settles", WAIT_LIMIT, || {
        for manager in managers {
            let seen = self::nodes(manager)?;
            ensure!(
                seen.len() == nodes,
                "{} sees {} nodes",
                manager.name(),
                seen.len()
            );
            for node in &seen {
                let state = node.pointer("/Status/State").and_then(Value::as_str);
                ensure!(state == Some("ready"), "{} sees {node}", manager.name());
            }
            let reachable: BTreeSet<String> = seen
                .iter()
                .filter(|node| text(node, "/ManagerStatus/Reachability") == "reachable")
                .map(|node| text(node, "/ID"))
                .collect();
            ensure!(
                reachable == expected,
                "{} sees managers {reachable:?}",
                manager.name()
            );
            leader_among(&seen)?;
        }
        Ok(())
    })
}

/// Runs a command that must succeed and returns its output. Arguments are separated by single
/// spaces.
pub(crate) fn run(node: &LocalNode, words: &str) -> String {
    let words: Vec<&str> = words.split(' ').collect();
    let output = node.swarmr(&words).and_then(Output::ok);
    output.unwrap_or_else(|error| panic!("on {}: {error:#}", node.name()))
}

/// Returns the two of three managers other than `index`.
pub(crate) fn others(local: &Local, index: usize) -> Vec<&LocalNode> {
    (0..3)
        .filter(|other| *other != index)
        .map(|other| &local[other])
        .collect()
}

/// Returns the nodes as `node` lists them.
pub(crate) fn nodes(node: &LocalNode) -> Result<Vec<Value>> {
    list(&node.api().within(RESPONSE_TIMEOUT), "/nodes")
}

/// Returns one node as `by` sees it.
pub(crate) fn inspect_node(by: &LocalNode, id: &str) -> Result<Value> {
    by.api()
        .within(RESPONSE_TIMEOUT)
        .get(&format!("/nodes/{id}"))
}

/// Returns a daemon's node ID. Fails if it is not in a cluster.
pub(crate) fn id(node: &LocalNode) -> Result<String> {
    let swarm = swarm_info(node)?;
    let id = text(&swarm, "/NodeID");
    ensure!(!id.is_empty(), "{} is in no cluster: {swarm}", node.name());
    Ok(id)
}

/// Returns the `Swarm` field of `GET /info`.
pub(crate) fn swarm_info(node: &LocalNode) -> Result<Value> {
    let info = node.api().within(RESPONSE_TIMEOUT).get("/info")?;
    info.get("Swarm").cloned().context("no Swarm in /info")
}

/// Returns `LocalNodeState`, such as `inactive`, `pending` or `active`.
pub(crate) fn local_state(node: &LocalNode) -> Result<String> {
    Ok(text(&swarm_info(node)?, "/LocalNodeState"))
}

fn leader_among(nodes: &[Value]) -> Result<String> {
    let leaders: Vec<String> = nodes
        .iter()
        .filter(|node| node.pointer("/ManagerStatus/Leader") == Some(&json!(true)))
        .map(|node| text(node, "/ID"))
        .collect();
    match leaders.as_slice() {
        [leader] => Ok(leader.clone()),
        _ => Err(anyhow!("leaders: {leaders:?}")),
    }
}

/// Returns the index in `local` of the leader that the running managers agree on.
pub(crate) fn leader(local: &Local) -> Result<usize> {
    eventually("there is a leader", WAIT_LIMIT, || {
        let mut seen = BTreeSet::new();
        for node in local.iter().filter(|node| node.is_running()) {
            if swarm_info(node)?.get("ControlAvailable") == Some(&json!(true)) {
                seen.insert(leader_among(&nodes(node)?)?);
            }
        }
        ensure!(seen.len() == 1, "leaders: {seen:?}");
        let found = local
            .iter()
            .enumerate()
            .find(|(_, node)| node.is_running() && id(node).is_ok_and(|id| seen.contains(&id)));
        found
            .map(|(index, _)| index)
            .context("the leader is not running")
    })
}

/// Returns a service's tasks, including those that have exited.
pub(crate) fn tasks(api: &Api, service: &str) -> Result<Vec<Value>> {
    let filters = json!({"service": [service]}).to_string();
    list(api, &format!("/tasks?filters={}", encoded(&filters)))
}

/// Returns a service's tasks whose current and desired states are both `running`.
pub(crate) fn running(api: &Api, service: &str) -> Result<Vec<Value>> {
    let mut tasks = tasks(api, service)?;
    tasks.retain(runs);
    Ok(tasks)
}

/// Returns whether a task's current and desired states are both `running`.
pub(crate) fn runs(task: &Value) -> bool {
    text(task, "/Status/State") == "running" && text(task, "/DesiredState") == "running"
}

/// Waits until exactly `count` tasks of a service are running and none is in transition, and
/// returns them.
pub(crate) fn converged(node: &LocalNode, service: &str, count: usize) -> Result<Vec<Value>> {
    let api = node.api().within(RESPONSE_TIMEOUT);
    eventually(
        &format!("{count} tasks of {service} run"),
        WAIT_LIMIT,
        || check_converged(&api, service, count),
    )
}

/// Like `converged`, but fails instead of waiting.
pub(crate) fn check_converged(api: &Api, service: &str, count: usize) -> Result<Vec<Value>> {
    let all = tasks(api, service)?;
    let running: Vec<Value> = all.iter().filter(|task| runs(task)).cloned().collect();
    let in_progress = all.iter().filter(|task| !runs(task) && !ended(task));
    let in_progress: Vec<String> = in_progress.map(brief).collect();
    ensure!(
        running.len() == count && in_progress.is_empty(),
        "{} run, under way: {in_progress:?}",
        running.len()
    );
    Ok(running)
}

/// Returns whether a task is in a terminal state.
pub(crate) fn ended(task: &Value) -> bool {
    let state = text(task, "/Status/State");
    [
        "complete", "shutdown", "failed", "rejected", "remove", "orphaned",
    ]
    .contains(&state.as_str())
}

/// Summarizes a task for failure messages.
pub(crate) fn brief(task: &Value) -> String {
    format!(
        "{} {} on {} {}/{} {} {}",
        text(task, "/ID"),
        image(task),
        text(task, "/NodeID"),
        text(task, "/Status/State"),
        text(task, "/DesiredState"),
        text(task, "/Status/Message"),
        text(task, "/Status/Err"),
    )
}

/// Counts the tasks per node.
pub(crate) fn spread(tasks: &[Value]) -> BTreeMap<String, usize> {
    let mut spread = BTreeMap::new();
    for task in tasks {
        *spread.entry(text(task, "/NodeID")).or_insert(0) += 1;
    }
    spread
}

pub(crate) fn image(task: &Value) -> String {
    text(task, "/Spec/ContainerSpec/Image")
}

/// Returns the containers of a daemon's fake engine by ID, each with its task.
pub(crate) fn containers(node: &LocalNode) -> Result<BTreeMap<String, Container>> {
    containers_in(&node.state_dir())
}

fn containers_in(state_dir: &Path) -> Result<BTreeMap<String, Container>> {
    let engine = engine_file(state_dir)?;
    let containers = engine.get("containers").and_then(Value::as_object);
    let containers = containers.context("no containers in the engine's file")?;
    Ok(containers
        .iter()
        .map(|(id, container)| {
            let task = container
                .get("labels")
                .and_then(|all| all.get("com.docker.swarm.task.id"));
            let container = Container {
                task: task.and_then(Value::as_str).unwrap_or_default().to_owned(),
                runs: container.pointer("/phase/Running").is_some(),
            };
            (id.clone(), container)
        })
        .collect())
}

/// Waits until the engines run exactly the containers of these tasks.
pub(crate) fn wait_for_engine_containers(local: &Local, tasks: &[Value]) -> Result<()> {
    let state_dirs: Vec<PathBuf> = local.iter().map(LocalNode::state_dir).collect();
    eventually(
        "the engines hold the tasks and no others",
        WAIT_LIMIT,
        || check_engine_containers(&state_dirs, tasks),
    )
}

/// Like `wait_for_engine_containers`, but takes the daemons' state directories and fails instead of waiting.
pub(crate) fn check_engine_containers(state_dirs: &[PathBuf], tasks: &[Value]) -> Result<()> {
    let expected: BTreeSet<String> = tasks.iter().map(|task| text(task, "/ID")).collect();
    let mut running_tasks = BTreeSet::new();
    for state_dir in state_dirs {
        let containers = containers_in(state_dir)?;
        for (id, container) in containers.into_iter().filter(|(_, it)| it.runs) {
            let is_owner = |task: &&Value| text(task, "/ID") == container.task;
            let task = tasks.iter().find(is_owner);
            let known = task.map(|task| text(task, "/Status/ContainerStatus/ContainerID"));
            ensure!(known.as_deref() == Some(&id), "{id} is of {known:?}");
            let is_first = running_tasks.insert(container.task.clone());
            ensure!(is_first, "two containers of task {}", container.task);
        }
    }
    ensure!(
        running_tasks == expected,
        "held {running_tasks:?}, wanted {expected:?}"
    );
    Ok(())
}

/// Returns how many containers a daemon's fake engine has ever created.
pub(crate) fn containers_created_total(node: &LocalNode) -> Result<u64> {
    let engine = engine_file(&node.state_dir())?;
    engine
        .get("created")
        .and_then(Value::as_u64)
        .context("no count in the engine's file")
}

/// A container of a fake engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Container {
    pub(crate) task: String,
    pub(crate) runs: bool,
}

/// Reads a fake engine's state file. Returns an empty state if the file does not exist yet.
fn engine_file(state_dir: &Path) -> Result<Value> {
    match fs::read(state_dir.join("fake-engine")) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            Ok(json!({"containers": {}, "created": 0}))
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the replicated state without the parts that change by themselves. Two results are equal
/// if nothing was written in between.
pub(crate) fn replicated_state(node: &LocalNode) -> Result<Value> {
    replicated_state_at(&node.api().within(RESPONSE_TIMEOUT))
}

/// Like `replicated_state`, for any Docker-compatible API.
pub(crate) fn replicated_state_at(api: &Api) -> Result<Value> {
    let specs: Vec<Value> = list(api, "/nodes")?
        .iter()
        .map(|node| json!([node.get("ID"), node.get("Spec")]))
        .collect();
    Ok(json!({
        "swarm": api.get("/swarm")?,
        "nodes": specs,
        "services": api.get("/services")?,
        "networks": api.get("/networks")?,
        "configs": api.get("/configs")?,
    }))
}

/// Creates a config and returns its id.
pub(crate) fn create_config(api: &Api, name: &str, data: &str) -> Result<String> {
    let created = api.post("/configs/create", &config(name, data))?;
    Ok(text(&created, "/ID"))
}

/// Creates a config, retrying until the write is accepted. A conflict counts as success, because an
/// attempt with an unknown outcome may have created it.
pub(crate) fn create_config_with_retry(node: &LocalNode, name: &str) -> Result<()> {
    let api = node.api().within(RESPONSE_TIMEOUT);
    eventually("a write is accepted", WAIT_LIMIT, || {
        match create_config(&api, name, "x") {
            Err(error) if !format!("{error:#}").contains("status 409") => Err(error),
            _ => Ok(()),
        }
    })
}

/// Returns the names of all configs, as `node` sees them.
pub(crate) fn config_names(node: &LocalNode) -> Result<BTreeSet<String>> {
    let configs = list(&node.api().within(RESPONSE_TIMEOUT), "/configs")?;
    Ok(configs
        .iter()
        .map(|config| text(config, "/Spec/Name"))
        .collect())
}

/// Returns the request body that creates a config.
pub(crate) fn config(name: &str, data: &str) -> Value {
    json!({"Name": name, "Data": base64(data.as_bytes())})
}

/// Fetches a list from the API.
pub(crate) fn list(api: &Api, path: &str) -> Result<Vec<Value>> {
    match api.get(path)? {
        Value::Array(all) => Ok(all),
        Value::Null => Ok(Vec::new()),
        other => Err(anyhow!("{path} is not a list: {other}")),
    }
}

/// Returns the string at `pointer`, or an empty one if there is none.
pub(crate) fn text(value: &Value, pointer: &str) -> String {
    value
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}

fn base64(bytes: &[u8]) -> String {
    use base64::Engine as _;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}

/// A backup of a cluster's state, with its key.
pub(crate) struct ClusterBackup {
    arguments: String,
    _files: tempfile::TempDir,
}

impl ClusterBackup {
    pub(crate) fn create(manager: &LocalNode) -> Self {
        let files = tempfile::tempdir().unwrap();
        let key = files.path().join("key");
        fs::write(&key, run(manager, "backup key")).unwrap();
        let arguments = format!(
            "--key-file {} {}",
            key.display(),
            files.path().join("backup").display()
        );
        run(manager, &format!("backup create {arguments}"));
        Self {
            arguments,
            _files: files,
        }
    }

    /// Replaces the manager's state with the backup. Its engine keeps its containers and volumes.
    pub(crate) fn restore(&self, manager: &LocalNode) {
        manager.kill().unwrap();
        for part in ["node", "tls", "raft", "agent"] {
            fs::remove_dir_all(manager.state_dir().join(part)).unwrap();
        }
        manager.start().unwrap();
        let address = manager.address();
        let addresses = format!("--advertise-addr {address} --listen-addr {address}");
        run(manager, &format!("restore {addresses} {}", self.arguments));
    }
}
