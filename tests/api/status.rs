//! The status report is right with and without a quorum.

use swarmr_control::status::status_report;
use swarmr_protocol::status::{Consensus, LocalNodeState};
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::objects::job::{Cause, End, Outcome};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Change, Job, Op};

use super::fake_control::FakeControl;
use super::harness::{Recorded, Server};
use serde_json::json;
use swarmr_control::daemon::Control as _;

#[tokio::test]
async fn reports_leader_missing_nodes_and_converging_services() {
    let server = Server::manager();
    let local_node = Recorded::load("api-1.41").node;
    let worker = NodeId::from_bits(77);
    server.control.add_worker(worker, "eco2");
    let spec = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": 3}},
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
    server.post("/services/create", &spec).await.expect(201);
    let web = server.control.state().find_service("web").unwrap().id;
    server
        .control
        .run_task(web, Slot::Replica(1), local_node, TaskState::Running);
    server
        .control
        .run_task(web, Slot::Replica(2), worker, TaskState::Running);
    server.control.node_state(worker, NodeState::Down);

    let report = server.get("/swarmr/v1/status").await.expect(200).json();
    assert_eq!(report["has_quorum"], true);
    assert_eq!(report["leader"], "eco1");
    assert_eq!(report["managers"][0]["tasks"], 1);
    assert_eq!(report["workers"][0]["state"], "down");
    assert_eq!(report["converging"], json!(["web: 1/3 running"]));
    let problem = &report["problems"][0];
    let what = problem["what"].as_str().unwrap();
    assert!(
        what.starts_with("node eco2 (10.99.0.2:2377) is down since "),
        "{what}"
    );
    assert!(
        problem["next"]
            .as_str()
            .unwrap()
            .contains("swarmr node rm eco2")
    );
}

#[tokio::test]
async fn a_service_that_has_run_once_is_not_converging() {
    let server = Server::manager();
    let local_node = Recorded::load("api-1.41").node;
    for (name, condition, replicas, state) in [
        ("done", "none", 1, TaskState::Complete),
        ("succeeded", "on-failure", 1, TaskState::Complete),
        ("again", "any", 1, TaskState::Complete),
        ("failed", "none", 1, TaskState::Failed),
        ("half", "none", 2, TaskState::Complete),
    ] {
        let spec = json!({"Name": name, "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Image": "a"}, "RestartPolicy": {"Condition": condition}}});
        server.post("/services/create", &spec).await.expect(201);
        let id = server.control.state().find_service(name).unwrap().id;
        let task = server
            .control
            .run_task(id, Slot::Replica(1), local_node, state);
        server.control.set_desired(task, DesiredState::Shutdown);
    }
    let report = server.get("/swarmr/v1/status").await.expect(200).json();
    let mut converging: Vec<String> = serde_json::from_value(report["converging"].clone()).unwrap();
    converging.sort();
    assert_eq!(converging, ["again: 0/1 running", "half: 0/1 running"]);
    let problems = report["problems"].to_string();
    assert!(
        problems.contains("1 task of failed has failed"),
        "{problems}"
    );
}

#[tokio::test]
async fn a_network_with_few_addresses_left_is_warned_of() {
    let server = Server::manager();
    let local_node = Recorded::load("api-1.41").node;
    let network = json!({"Name": "app", "Driver": "overlay",
        "IPAM": {"Config": [{"Subnet": "10.9.0.0/29"}]}});
    server.post("/networks/create", &network).await.expect(201);
    let spec = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": 2}},
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}, "Networks": [{"Target": "app"}]}});
    server.post("/services/create", &spec).await.expect(201);
    let report = server.get("/swarmr/v1/status").await.expect(200).json();
    let before = report["warnings"].as_array().unwrap().len();
    let web = server.control.state().find_service("web").unwrap().id;
    for slot in 1..=2 {
        server
            .control
            .run_task(web, Slot::Replica(slot), local_node, TaskState::Running);
    }
    let report = server.get("/swarmr/v1/status").await.expect(200).json();
    let warnings = report["warnings"].as_array().unwrap();
    assert_eq!(warnings.len(), before + 1, "{warnings:?}");
    let output = warnings[before].as_str().unwrap();
    assert!(
        output.starts_with("network app has 1 of 6 addresses left in 10.9.0.0/29: "),
        "{output}"
    );
}

#[tokio::test]
async fn a_job_that_failed_is_a_problem_until_a_run_of_it_has_completed() {
    let server = Server::manager();
    let spec = json!({"Name": "job", "Mode": {"ReplicatedJob": {"TotalCompletions": 1}},
        "TaskTemplate": {"ContainerSpec": {"Image": "job:1"}}});
    server.post("/services/create", &spec).await.expect(201);
    let control = &server.control;
    let write = |change: &dyn Fn(&mut Job)| {
        let state = control.state();
        let service = state.find_service("job").unwrap();
        let mut job = service.job.clone().unwrap();
        change(&mut job);
        control.apply(Op::Plan(vec![Change::SetJob {
            service: service.id,
            revision: job.revision,
            job: Box::new(job),
        }]));
    };
    let end = |run: u64, outcome| {
        write(&|job| {
            let end = End::replaced(Timestamp(1), 0);
            job.set_end(run, Some(End { outcome, ..end }));
        });
    };
    let failed = || {
        let state = control.state();
        let consensus = control.consensus();
        let report = status_report(&state, &consensus, &control.standing(), control.now());
        let mut problems = report.problems.into_iter().map(|problem| problem.what);
        problems.find(|what| what.contains(" of job has failed"))
    };
    end(0, Outcome::Failed);
    assert!(failed().unwrap().starts_with("run 0 "));
    write(&|job| {
        job.start(Cause::Updated, 1, false, Timestamp(2));
    });
    assert!(failed().unwrap().starts_with("run 0 "));
    end(1, Outcome::Completed);
    assert_eq!(failed(), None);
}

#[test]
fn without_a_quorum_reports_unreachable_managers_and_recovery_steps() {
    let control = FakeControl::manager(&Recorded::load("api-1.41"));
    let local_node = Recorded::load("api-1.41").node;
    let second = NodeId::from_bits(2);
    let third = NodeId::from_bits(3);
    control.add_worker(second, "eco2");
    let consensus = Consensus {
        term: 4,
        leader: None,
        voters: vec![local_node, second, third],
        unreachable: vec![second, third],
        ..Consensus::default()
    };
    let report = status_report(
        &control.state(),
        &consensus,
        &control.standing(),
        control.now(),
    );
    assert!(!report.has_quorum);
    assert_eq!(report.leader, None);
    let messages: Vec<&str> = report
        .problems
        .iter()
        .map(|problem| problem.what.as_str())
        .collect();
    assert!(
        messages[0].starts_with("no quorum: 2 of 3 managers are required, 1 reachable"),
        "{messages:?}"
    );
    assert!(
        report.problems[0].next.contains("eco2"),
        "{}",
        report.problems[0].next
    );
    assert!(report.problems[0].next.contains("--force-new-cluster"));
    assert!(
        messages[1].starts_with("manager eco2 (10.99.0.2:2377) is unreachable"),
        "{messages:?}"
    );
    assert!(messages[2].contains(&third.to_string()), "{messages:?}");
}

#[test]
fn shut_down_node_is_a_problem_only_if_it_does_not_return() {
    let control = FakeControl::manager(&Recorded::load("api-1.41"));
    let worker = NodeId::from_bits(2);
    control.add_worker(worker, "eco2");
    let status_after = |after_s: i64| {
        let state = control.state();
        let consensus = control.consensus();
        let now = state.clock() + Nanos::from_secs(after_s);
        let report = status_report(&state, &consensus, &control.standing(), now);
        let mut problems = report.problems.iter().map(|problem| problem.what.clone());
        let problem = problems.find(|what| what.contains("eco2"));
        (report.workers[0].state.clone(), problem.unwrap_or_default())
    };
    control.apply(Op::NodeShutsDown {
        node: worker,
        limit: Nanos::from_secs(30),
    });
    assert_eq!(status_after(0), ("going down".to_owned(), String::new()));
    control.node_state(worker, NodeState::Down);
    assert_eq!(status_after(300), ("shut down".to_owned(), String::new()));
    let (state, problem) = status_after(1_200);
    assert_eq!(state, "down");
    assert!(problem.ends_with("its host was shut down"), "{problem}");
}

#[test]
fn outside_a_cluster_explains_how_to_join() {
    let control = FakeControl::outside();
    let report = status_report(
        &control.state(),
        &Consensus::default(),
        &LocalNodeState::Inactive,
        control.now(),
    );
    assert_eq!(report.role, "none");
    assert!(report.problems[0].next.contains("swarmr init"));
}

#[test]
fn an_even_number_of_managers_is_warned_of() {
    let control = FakeControl::manager(&Recorded::load("api-1.41"));
    let warned = |managers: u128| {
        let consensus = Consensus {
            voters: (1..=managers).map(NodeId::from_bits).collect(),
            ..Consensus::default()
        };
        let node_state = control.standing();
        let report = status_report(&control.state(), &consensus, &node_state, control.now());
        let mut warnings = report.warnings.into_iter();
        warnings.find(|warning| warning.contains("tolerate"))
    };
    assert_eq!(warned(3), None);
    assert!(warned(2).unwrap().contains("cannot tolerate any failure"));
    assert!(
        warned(4)
            .unwrap()
            .contains("the loss of 1, the same as 3 managers")
    );
}

#[tokio::test]
async fn a_start_interval_on_an_old_engine_is_reported() {
    let server = Server::manager();
    let container = json!({"Image": "nginx", "Healthcheck": {"StartInterval": 1_000_000_000}});
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": container}});
    server.post("/services/create", &spec).await.expect(201);
    let warnings = async || server.get("/swarmr/v1/status").await.json()["warnings"].to_string();
    assert!(!warnings().await.contains("start interval"));
    let web = server.control.state().find_service("web").unwrap().id;
    let local_node = Recorded::load("api-1.41").node;
    server
        .control
        .run_task(web, Slot::Replica(1), local_node, TaskState::Running);
    let output = warnings().await;
    assert!(
        output.contains("service web has a health check start interval") && output.contains("eco1"),
        "{output}"
    );
}
