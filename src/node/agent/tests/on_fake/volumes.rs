//! The volumes in a node's description.

use std::time::Duration;

use swarmr_agent::Agent;
use swarmr_runtime::EngineVolume;
use swarmr_runtime::Runtime as _;
use swarmr_spec::{ContainerSpec, NodeId, parse};
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::TaskState;
use swarmr_state::objects::volume::AssignedTransfer;

use super::Node;
use crate::fixture::{WAIT, report_of, wait_for_state};

async fn wait_for_volumes(agent: &Agent, expected: &[(&str, bool)]) {
    WAIT.eventually("the volumes are listed", async || {
        let volumes = agent.describe().volumes?;
        let listed = volumes.iter().map(|it| (it.name.as_str(), it.shared));
        listed.eq(expected.iter().copied()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn named_volumes_are_reported_and_survive_an_engine_outage() {
    let node = Node::new();
    let mut nfs = EngineVolume::local("nfs");
    let mut labelled = EngineVolume::local("labelled");
    nfs.options.insert("type".to_owned(), "nfs".to_owned());
    let anonymous = "com.docker.volume.anonymous".to_owned();
    labelled.labels.insert(anonymous, String::new());
    for volume in [nfs, labelled, EngineVolume::local(&"0f".repeat(32))] {
        node.engine.create_volume(&volume).await.unwrap();
    }
    node.engine.go_down(true);
    let agent = node.start();
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(agent.describe().volumes, None);
    node.engine.come_back();
    wait_for_volumes(&agent, &[("nfs", true)]).await;

    let data = EngineVolume::local("data");
    node.engine.create_volume(&data).await.unwrap();
    wait_for_volumes(&agent, &[("data", false), ("nfs", true)]).await;
    let before = agent.describe().volumes;
    for _ in 0..2 {
        node.engine.go_down(true);
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(agent.describe().volumes, before);
        node.engine.come_back();
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(agent.describe().volumes, before);
    }
}

#[tokio::test]
async fn a_volume_is_removed_with_the_containers_of_ended_tasks_only() {
    let mut node = Node::new();
    let service = node.fixture.service_of(ContainerSpec {
        image: "db:1".to_owned(),
        mounts: vec![parse::mount("src=data,dst=/data").unwrap()],
        ..ContainerSpec::default()
    });
    let task = node.fixture.task(service, &[]);
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Running).await;
    wait_for_volumes(&agent, &[("data", false)]).await;
    let path = agent.volumes().await.unwrap().remove(0).mountpoint;
    std::fs::write(format!("{path}/file"), [1; 5_000]).unwrap();
    let held = agent.volumes().await.unwrap().remove(0);
    assert_eq!(
        (held.size, held.containers[0].task),
        (Some(5_000), Some(task))
    );
    let error = agent.remove_volume("data").await.unwrap_err();
    assert!(error.to_string().contains("is in use by container"));

    node.fixture.want(task, DesiredPhase::Stopped);
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, task, TaskState::Shutdown).await;
    agent.remove_volume("data").await.unwrap();
    wait_for_volumes(&agent, &[]).await;
}

#[tokio::test]
async fn a_transfer_on_disk_is_ignored_until_a_leader_confirms_it() {
    let mut node = Node::new();
    let mut assignment = node.fixture.assignment();
    assignment.volume_transfers.push(AssignedTransfer {
        volume: "data".to_owned(),
        id: 7,
        source: NodeId::from_bits(99),
        source_addr: "127.0.0.1:1".to_owned(),
        target: assignment.node,
        pass: None,
        images: Vec::new(),
    });
    // A volume cannot be removed while its transfer is active.
    let is_active = async |agent: &Agent| match agent.remove_volume("data").await {
        Ok(()) => false,
        Err(swarmr_runtime::RuntimeError::Refused(why)) if why.contains("is being moved") => true,
        Err(error) => panic!("unexpected error: {error:?}"),
    };
    let agent = node.start();
    agent.assign(assignment.clone());
    assert!(is_active(&agent).await);
    agent.close().await;

    let agent = node.start();
    assert_eq!(agent.assignment().unwrap().volume_transfers.len(), 1);
    assert!(!is_active(&agent).await);
    agent.assign(assignment.clone());
    assert!(is_active(&agent).await);
    agent.assign(node.fixture.assignment());
    agent.assign(assignment);
    assert!(!is_active(&agent).await);
}

#[tokio::test]
async fn no_task_starts_on_a_volume_that_an_outside_container_writes_to() {
    let add_task = |node: &mut Node, mount: &str| {
        let service = node.fixture.service_of(ContainerSpec {
            image: "db:1".to_owned(),
            mounts: vec![parse::mount(mount).unwrap()],
            ..ContainerSpec::default()
        });
        node.fixture.task(service, &[])
    };
    let mut outside = Node::new();
    let other_writer = add_task(&mut outside, "src=data,dst=/data");
    let other_reader = add_task(&mut outside, "src=files,dst=/files,ro");
    let other_agent = outside.start();
    other_agent.assign(outside.fixture.assignment());
    wait_for_state(&other_agent, other_writer, TaskState::Running).await;
    wait_for_state(&other_agent, other_reader, TaskState::Running).await;

    let mut node = Node::new();
    node.engine = outside.engine.clone();
    let refused = add_task(&mut node, "src=data,dst=/data");
    let mounts = [
        "src=data,dst=/data,ro",
        "src=files,dst=/a",
        "src=files,dst=/b",
    ];
    let harmless = mounts.map(|mount| add_task(&mut node, mount));
    let agent = node.start();
    agent.assign(node.fixture.assignment());
    for task in harmless {
        wait_for_state(&agent, task, TaskState::Running).await;
    }
    wait_for_state(&agent, refused, TaskState::Rejected).await;
    let error = report_of(&agent, refused).unwrap().err;
    assert!(
        error.contains("writing to data; run `docker stop s0."),
        "{error}"
    );

    outside.fixture.want(other_writer, DesiredPhase::Stopped);
    other_agent.assign(outside.fixture.assignment());
    wait_for_state(&other_agent, other_writer, TaskState::Shutdown).await;
    let successor = add_task(&mut node, "src=data,dst=/data");
    agent.assign(node.fixture.assignment());
    wait_for_state(&agent, successor, TaskState::Running).await;
}
