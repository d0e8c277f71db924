//! Tests of the web UI, through the port in a sign-in link.

#![expect(
    clippy::unwrap_used,
    reason = "test helpers panic on failure, as tests do"
)]

mod access;
pub(crate) mod browser;
mod compose;
mod logs;
pub(crate) mod shell;
mod shown;
pub(crate) mod visitor;

use serde_json::{Value, json};
use swarmr::spec::TaskId;
use swarmr::state::task::{Slot, TaskState};

use crate::api::harness::{Recorded, Server};

fn spec(name: &str, replicas: u64) -> Value {
    json!({"Name": name, "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}}})
}

/// Starts a manager with a service that has one task.
async fn with_web() -> (Server, TaskId) {
    let server = Server::manager();
    let made = server.post("/services/create", &spec("web", 2)).await;
    made.expect(201);
    let web = server.control.state().find_service("web").unwrap().id;
    let here = Recorded::load("api-1.41").node;
    let (slot, running) = (Slot::Replica(1), TaskState::Running);
    let task = server.control.run_task(web, slot, here, running);
    (server, task)
}

/// Returns the path of every view.
fn views(server: &Server, task: TaskId) -> Vec<String> {
    let state = server.control.state();
    let mut views: Vec<String> = [
        "/page",
        "/page/access",
        "/page/events",
        "/page/files",
        "/page/find?q=e",
        "/page/images",
        "/page/volumes",
        "/page/logs",
        "/page/logs?of=web",
        "/page/networks",
        "/page/networks/ingress",
        "/page/nodes",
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
