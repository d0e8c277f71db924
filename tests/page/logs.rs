//! Streaming lists of logs and events.

use hyper::Request;
use swarmr_state::objects::task::{Slot, TaskState};

use super::ui_client::{UiClient, attribute, read_stream_until, text};
use super::{Recorded, Server, spec};
use crate::api::fake_control::FakeControl;
use crate::api::fake_engine::FakeEngine;

/// Starts a manager with an engine. Two tasks of one service and one of another have each logged
/// two lines.
async fn with_logs() -> (FakeEngine, Server) {
    let engine = FakeEngine::start().await;
    let recorded = Recorded::load("api-1.41");
    let server = Server::start(FakeControl::manager(&recorded), engine.address());
    for (name, tasks) in [("web", 2), ("db", 1)] {
        let created = server.post("/services/create", &spec(name, tasks)).await;
        created.expect(201);
        let id = server.control.state().find_service(name).unwrap().id;
        for number in 1..=tasks {
            let slot = Slot::Replica(number);
            let control = &server.control;
            control.run_task(id, slot, recorded.node, TaskState::Running);
        }
    }
    (engine, server)
}

#[tokio::test]
async fn logs_of_many_tasks_are_merged() {
    let (_engine, server) = with_logs().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let lines = async |query: &str| {
        let page = client.get(&format!("/page/logs?{query}")).await;
        let page = text(&page.expect(200));
        let names = ["web.1</a>", "web.2</a>", "db.1</a>"];
        names.map(|name| page.matches(name).count())
    };
    assert_eq!(lines("of=web").await, [2, 2, 0]);
    assert_eq!(lines("of=web.1,db&q=ERR").await, [1, 0, 1]);
    assert_eq!(lines("of=web+db&q=err").await, [1, 1, 1]);
    assert_eq!(lines("of=eco1").await, [2, 2, 2]);
    let page = client.get("/page/logs?of=nobody").await;
    assert!(text(&page.expect(200)).contains("No service, stack, node or task is named nobody."));

    let file = client.get("/page/logs/download?of=db").await.expect(200);
    let file = text(&file);
    let lines: Vec<&str> = file.lines().collect();
    assert!(
        lines[0].starts_with("2026-11-23T00:00:00.000000001Z db.1.") && lines[0].ends_with(" out"),
        "{file}"
    );
    assert_eq!(lines.len(), 2, "{file}");
}

/// Reads a page's feed until it contains `expected`.
async fn read_feed_until(client: &UiClient, page: &str, expected: &str) -> String {
    // Read from the beginning, regardless of when the page was rendered.
    let feed = attribute(page, "data-feed=\"") + "&since=0";
    let mut lines = client.open(Request::get(feed), "").await;
    read_stream_until(&mut lines, expected).await
}

#[tokio::test]
async fn logs_and_events_are_streamed_to_viewers() {
    let (_engine, server) = with_logs().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let page = text(&client.get("/page/logs?of=db&q=err").await);
    let received = read_feed_until(&client, &page, "err</span>").await;
    assert!(
        received.contains("event: lines\ndata: {\"html\":"),
        "{received}"
    );
    assert!(!received.contains("out</span>"), "{received}");

    let page = text(&client.get("/page/events?kind=service").await);
    let created = server.post("/services/create", &spec("new", 1)).await;
    created.expect(201);
    let received = read_feed_until(&client, &page, "new</a>").await;
    assert!(!received.contains("task <b>"), "{received}");
    server.stop().await;
}
