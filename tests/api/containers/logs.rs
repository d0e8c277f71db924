//! Logs of tasks on several nodes.

use bytes::Bytes;
use futures::StreamExt as _;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use swarmr_state::objects::task::{Slot, TaskState};
use tokio::time::timeout;

use super::{Cluster, REMOTE_NODE};
use crate::api::harness::{Recorded, WAIT_LIMIT, send};

const QUERY: &str = "stdout=1&stderr=1&timestamps=1&details=1";

/// Returns the text of each log entry, without its timestamp and details.
fn texts(body: &Bytes) -> Vec<String> {
    let text = String::from_utf8_lossy(body).into_owned();
    let lines = text
        .lines()
        .filter(|line| line.contains("com.docker.swarm"));
    lines
        .map(|line| line.rsplit(' ').next().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn logs_of_all_nodes_are_merged_by_timestamp() {
    let cluster = Cluster::start().await;
    let server = &cluster.server;
    let path = format!("/services/web/logs?{QUERY}");
    cluster.here.set_log(&[
        "2026-11-23T00:00:01.000000000Z a",
        "2026-11-23T00:00:04.000000000Z d",
    ]);
    cluster.there.set_log(&[
        "2026-11-23T00:00:02.000000000Z b",
        "2026-11-23T00:00:03.000000000Z c",
    ]);
    let response = server.get(&path).await.expect(200);
    assert_eq!(texts(&response.body), ["a", "b", "c", "d"]);
    let of_task = format!("/tasks/{}/logs?{QUERY}", cluster.remote_task);
    let response = server.get(&of_task).await.expect(200);
    assert_eq!(texts(&response.body), ["b", "c"]);

    server.control.set_proxy(REMOTE_NODE, None);
    let response = server.get(&path).await.expect(200);
    assert_eq!(texts(&response.body), ["a", "d"]);
    let text = String::from_utf8_lossy(&response.body).into_owned();
    let missing = format!("web.2.{}", cluster.remote_task);
    assert!(
        text.contains("incomplete log stream") && text.contains(&missing),
        "{text}"
    );
    let refused = server.get(&of_task).await.expect(503);
    assert!(
        refused.message().contains("peer is offline"),
        "{}",
        refused.message()
    );
}

#[tokio::test]
async fn followed_log_includes_new_tasks() {
    let cluster = Cluster::start().await;
    let server = &cluster.server;
    cluster
        .here
        .set_log(&["2026-11-23T00:00:01.000000000Z here"]);
    cluster
        .there
        .set_log(&["2026-11-23T00:00:02.000000000Z there"]);
    server
        .control
        .report(cluster.remote_task, REMOTE_NODE, TaskState::Shutdown);
    server.control.set_proxy(REMOTE_NODE, None);
    let request = Request::builder()
        .uri(format!("/services/web/logs?follow=1&{QUERY}"))
        .header("host", "docker")
        .body(Full::default())
        .unwrap();
    let body = send(&server.socket, request).await.into_body();
    let mut chunks = std::pin::pin!(body.into_data_stream());
    let mut output = String::new();
    let mut read_until = async |expected: &str| {
        let read = async {
            while !output.contains(expected) {
                let chunk = chunks
                    .next()
                    .await
                    .expect("the stream is still open")
                    .unwrap();
                output.push_str(&String::from_utf8_lossy(&chunk));
            }
        };
        timeout(WAIT_LIMIT, read).await.unwrap();
    };
    read_until("here\n").await;
    read_until(&format!(
        "the log of web.2.{} is missing",
        cluster.remote_task
    ))
    .await;
    let web = server.control.state().find_service("web").unwrap().id;
    let node = Recorded::load("api-1.41").node;
    let next = server
        .control
        .run_task(web, Slot::Replica(2), node, TaskState::Running);
    read_until(&format!("com.docker.swarm.task.id={next} here\n")).await;
}
