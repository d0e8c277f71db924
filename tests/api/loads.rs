//! The cluster's resource usage, as its nodes report it.

use serde_json::{Value, json};
use swarmr_protocol::load::{NodeLoad, TaskLoad, Usage};
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::objects::task::{Slot, TaskState};

use super::harness::{Recorded, Server};

const WORKER: NodeId = NodeId::from_bits(77);
const UNRESPONSIVE_NODE: NodeId = NodeId::from_bits(78);

fn usage(cores: f64, memory_bytes: u64) -> Usage {
    Usage {
        cores: Some(cores),
        memory_bytes: Some(memory_bytes),
        ..Usage::default()
    }
}

/// Starts three nodes, one of which does not respond. `web` has a task on each of the others, and
/// `db` has one on the first.
async fn server() -> Server {
    let server = Server::manager();
    let local_node = Recorded::load("api-1.41").node;
    server.control.add_worker(WORKER, "eco2");
    server.control.add_worker(UNRESPONSIVE_NODE, "eco3");
    let limits = json!({"Limits": {"NanoCPUs": 500_000_000, "MemoryBytes": 1 << 30}});
    for (name, resources) in [("web", &limits), ("db", &json!({}))] {
        let template = json!({"ContainerSpec": {"Image": "nginx"}, "Resources": resources});
        let spec = json!({"Name": name, "TaskTemplate": template});
        server.post("/services/create", &spec).await.expect(201);
    }
    let run = |service: &str, slot, node| {
        let service = server.control.state().find_service(service).unwrap().id;
        let slot = Slot::Replica(slot);
        server
            .control
            .run_task(service, slot, node, TaskState::Running)
    };
    let task = |task: TaskId, cores| TaskLoad {
        task,
        usage: usage(cores, 1 << 20),
    };
    let local_tasks = vec![
        task(run("web", 1, local_node), 0.25),
        task(run("db", 1, local_node), 1.0),
    ];
    let worker_tasks = vec![task(run("web", 2, WORKER), 0.5)];
    let mut loads = server.control.loads.lock().unwrap();
    for (node, tasks) in [(local_node, local_tasks), (WORKER, worker_tasks)] {
        let load = NodeLoad {
            usage: usage(2.0, 1 << 30),
            cores_total: Some(4),
            tasks,
            ..NodeLoad::default()
        };
        loads.insert(node, load);
    }
    drop(loads);
    server
}

async fn get_usage(server: &Server, query: &str) -> Value {
    let path = format!("/swarmr/v1/load{query}");
    server.get(&path).await.expect(200).json()
}

fn names(list: &Value, key: &str) -> Vec<String> {
    let rows = list.as_array().unwrap().iter();
    let mut names: Vec<String> = rows
        .map(|row| row[key].as_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}

#[tokio::test]
async fn usage_is_reported_by_node_service_and_task() {
    let server = server().await;
    let report = get_usage(&server, "").await;
    assert_eq!(names(&report["Nodes"], "Hostname"), ["eco1", "eco2"]);
    assert_eq!(report["Nodes"][0]["CoresTotal"], 4);
    assert_eq!(report["Nodes"][0].get("Tasks"), None);
    assert_eq!(names(&report["Tasks"], "Name"), ["db.1", "web.1", "web.2"]);
    let expected_errors = json!([{"Hostname": "eco3", "Error": "no answer"}]);
    assert_eq!(
        (&report["Errors"], report.get("History")),
        (&expected_errors, None)
    );
    let find = |kind: &str, name: &str| {
        let mut rows = report[kind].as_array().unwrap().iter();
        rows.find(|row| row["Name"] == name).unwrap().clone()
    };
    let web = find("Services", "web");
    assert_eq!((&web["Tasks"], &web["Cores"]), (&json!(2), &json!(0.75)));
    let task = find("Tasks", "web.2");
    assert_eq!(
        (&task["Node"], &task["Service"]),
        (&json!("eco2"), &json!("web"))
    );
    assert_eq!(task["CoresLimit"], 0.5);
    assert_eq!(task["MemoryLimitBytes"], 1 << 30);
    let unlimited = find("Tasks", "db.1");
    // Unknown values and absent limits are omitted.
    assert_eq!(
        (unlimited.get("CoresLimit"), unlimited.get("Connections")),
        (None, None)
    );
}

#[tokio::test]
async fn single_object_is_reported_with_its_history() {
    let server = server().await;
    let report = get_usage(&server, "?service=web&since=10m&step=30s").await;
    assert_eq!(names(&report["Services"], "Name"), ["web"]);
    assert_eq!(names(&report["Tasks"], "Name"), ["web.1", "web.2"]);
    assert_eq!(report["Nodes"], json!([]));
    assert_eq!(report["Errors"], json!([]));
    assert_eq!(report["History"]["StepS"], 30);
    assert_eq!(report["History"]["Steps"][0]["Cores"], 0.75);
    let report = get_usage(&server, "?node=eco1&since=1h").await;
    assert_eq!(names(&report["Tasks"], "Name"), ["db.1", "web.1"]);
    assert_eq!(report["History"]["Steps"][0]["Cores"], 2.0);
    let web = server.control.state().find_service("web").unwrap().id;
    let task = server.control.state().tasks_of(web).next().unwrap().id;
    let report = get_usage(&server, &format!("?task={task}")).await;
    assert_eq!(report["Tasks"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn nodes_are_reported_without_tasks_and_with_their_summed_history() {
    let report = get_usage(&server().await, "?nodes=1&since=1h").await;
    assert_eq!(names(&report["Nodes"], "Hostname"), ["eco1", "eco2"]);
    assert_eq!(
        (&report["Services"], &report["Tasks"]),
        (&json!([]), &json!([]))
    );
    assert_eq!(report["History"]["Steps"][0]["Cores"], 4.0);
}

#[tokio::test]
async fn invalid_queries_are_rejected() {
    let server = server().await;
    for (query, status, output) in [
        ("?since=10m", 400, "since requires one of"),
        ("?node=eco1&service=web", 400, "mutually exclusive"),
        ("?nodes=1&service=web", 400, "mutually exclusive"),
        ("?service=nobody", 404, "nobody"),
        ("?service=web&since=x", 400, "invalid time"),
        ("?service=web&since=1h&step=fast", 400, "invalid step"),
    ] {
        let response = server.get(&format!("/swarmr/v1/load{query}")).await;
        let message = response.expect(status).message();
        assert!(message.contains(output), "{query}: {message}");
    }
}
