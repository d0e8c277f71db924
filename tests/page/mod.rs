//! Tests of the web UI, through the port in a sign-in link.

mod access;
pub(crate) mod browser;
mod compose;
mod files;
mod forms;
mod logs;
pub(crate) mod objects;
mod parity;
mod pods;
mod previews;
mod releases;
mod rendering;
mod route_stats;
pub(crate) mod routes;
pub(crate) mod shell;
mod statements;
pub(crate) mod ui_client;
mod volumes;

use serde_json::{Value, json};
use swarmr_spec::TaskId;
use swarmr_state::command::RaiseLevel;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::{ClusterVersion, Op};

use crate::api::harness::{Recorded, Server};

fn spec(name: &str, replicas: u64) -> Value {
    json!({"Name": name, "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}}})
}

/// Starts a manager with a service that has one task.
async fn with_web() -> (Server, TaskId) {
    let server = Server::manager();
    let created = server.post("/services/create", &spec("web", 2)).await;
    created.expect(201);
    let web = server.control.state().find_service("web").unwrap().id;
    let local_node = Recorded::load("api-1.41").node;
    let slot = Slot::Replica(1);
    let running = TaskState::Running;
    let task = server.control.run_task(web, slot, local_node, running);
    (server, task)
}

/// Upgrades the cluster and all its nodes to the format level that routes and volume moves need.
pub(crate) fn upgrade(server: &Server) {
    upgrade_to(server, ClusterVersion::THIRD);
}

fn upgrade_to(server: &Server, level: ClusterVersion) {
    let state = server.control.state();
    let nodes = state.nodes().map(|node| {
        let mut description = node.description.clone();
        description.release = Some(Release::of_this_program());
        (node.id, description)
    });
    server.control.apply(Op::RaiseLevel(Box::new(RaiseLevel {
        level,
        seen: state.index(),
        nodes: nodes.collect(),
    })));
}

/// Returns the path of every view.
fn views(server: &Server, task: TaskId) -> Vec<String> {
    let state = server.control.state();
    let mut views: Vec<String> = [
        "/page",
        "/page/access",
        "/page/backups",
        "/page/events",
        "/page/files",
        "/page/find?q=e",
        "/page/images",
        "/page/volumes",
        "/page/logs",
        "/page/logs?of=web",
        "/page/namespaces",
        "/page/namespaces/default",
        "/page/selector-services",
        "/page/network-policies",
        "/page/networks",
        "/page/networks/ingress",
        "/page/nodes",
        "/page/routes",
        "/page/services",
        "/page/services/web",
        "/page/services/web?span=day",
        "/page/stacks",
        "/page/stacks/deploy",
        "/page/waiting",
    ]
    .map(str::to_owned)
    .to_vec();
    views.push(format!("/page/tasks/{task}"));
    views.push(format!("/page/tasks/{task}/shell"));
    views.extend(state.nodes().map(|node| format!("/page/nodes/{}", node.id)));
    views
}
