//! The content of views: escaped, bounded in length, and up to date.

use std::process::Command;

use hyper::Request;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec, TaskId, Timestamp};
use swarmr_state::command::{NewTask, TaskReport};
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Change, Op};

use super::ui_client::{UiClient, attribute, read_stream_until, text};
use super::{spec, views, with_web};
use crate::api::harness::{Recorded, Server, TestResponse};

/// Input that a page must never contain unescaped.
const HOSTILE: &str = "\"><script>alert(1)</script>";

#[tokio::test]
async fn search_matches_partial_input() {
    let (server, task) = with_web().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let location =
        |response: &TestResponse| response.headers["location"].to_str().unwrap().to_owned();
    let id = task.to_string();
    for (text, to) in [
        ("web", "/page/services/web".to_owned()),
        ("web.1", format!("/page/tasks/{task}")),
        ("Events", "/page/events".to_owned()),
        (id.as_str(), format!("/page/tasks/{task}")),
    ] {
        let found = client.get(&format!("/page/find?q={text}")).await;
        assert_eq!(location(&found.expect(303)), to);
    }
    let list = client.get("/page/find?q=e&list=1").await.expect(200);
    let list = text(&list);
    for name in ["web</a> service", "ingress</a> network", "Nodes</a> view"] {
        assert!(list.contains(name), "{name}: {list}");
    }
    assert!(!list.contains("<html"), "{list}");
}

#[tokio::test]
async fn change_shows_a_preview_first() {
    let (server, _) = with_web().await;
    let client = UiClient::with_role(&server, "operator").await;
    let version = || {
        let state = server.control.state();
        state.find_service("web").unwrap().meta.version
    };
    let before = version();
    let response = client.get("/page/services/web/scale").await.expect(200);
    let response = text(&response);
    // Only a form that can be submitted has an idempotency key.
    let has_confirm_form = |page: &str| page.contains("name=\"key\"");
    assert!(
        response.contains("value=\"2\"") && !has_confirm_form(&response),
        "{response}"
    );
    let response = client.get("/page/services/web/scale?replicas=3").await;
    let response = text(&response.expect(200));
    for output in ["web.3", "create", "nginx:1", "Scale web to 3", ">Cancel<"] {
        assert!(response.contains(output), "{output}: {response}");
    }
    assert!(has_confirm_form(&response), "{response}");
    // Only a destructive action has the destructive button style.
    let removes = "<button class=\"main removes\">";
    assert!(!response.contains(removes), "{response}");
    let response = client.get("/page/services/web/remove").await.expect(200);
    assert!(text(&response).contains(removes), "{}", text(&response));
    let response = text(&client.get("/page/services/web/pause").await.expect(409));
    assert!(
        response.contains("no update is in progress") && !has_confirm_form(&response),
        "{response}"
    );
    assert_eq!(version(), before);
}

#[tokio::test]
async fn empty_lists_suggest_a_create_command() {
    let server = Server::manager();
    let client = UiClient::with_role(&server, "admin").await;
    for (list, expected) in [
        ("services", "swarmr service create"),
        ("stacks", "swarmr stack deploy"),
        ("files", "swarmr secret create"),
        ("files", "swarmr config create"),
        ("images", "swarmr image load"),
        ("volumes", "swarmr service create"),
        ("access", "swarmr client create"),
        ("access", "swarmr user create"),
    ] {
        let page = text(&client.get(&format!("/page/{list}")).await.expect(200));
        let code = format!("<code>{expected}</code>");
        assert!(page.contains(&code), "{page}");
        let help = Command::new(env!("CARGO_BIN_EXE_swarmr"))
            .args(expected.split(' ').skip(1))
            .arg("--help")
            .output()
            .unwrap();
        assert!(help.status.success(), "{expected}: {help:?}");
    }
    let page = client.get("/page/images?q=nobody").await.expect(200);
    assert!(text(&page).contains("No matching images."));
}

#[tokio::test]
async fn hostile_names_are_html_escaped() {
    let (server, web_task) = with_web().await;
    let worker = NodeId::from_bits(77);
    let service = ServiceId::from_bits(5);
    server.control.add_worker(worker, HOSTILE);
    let mut spec = ServiceSpec {
        name: HOSTILE.to_owned(),
        ..ServiceSpec::default()
    };
    spec.task_template.container_spec.image = HOSTILE.to_owned();
    spec.labels
        .insert("com.docker.stack.namespace".to_owned(), HOSTILE.to_owned());
    server.control.apply(Op::CreateService {
        id: service,
        spec: Box::new(spec),
        login: None,
    });
    let slot = Slot::Replica(1);
    let task = server
        .control
        .run_task(service, slot, worker, TaskState::Running);
    server.control.apply(Op::Report(vec![TaskReport {
        node: worker,
        task,
        state: TaskState::Failed,
        at: Timestamp(1),
        message: HOSTILE.to_owned(),
        err: HOSTILE.to_owned(),
        container: None,
    }]));
    let client = UiClient::with_role(&server, "admin").await;
    let mut paths = views(&server, task);
    paths.push(format!("/page/tasks/{web_task}"));
    paths.push(format!("/page/services/{service}"));
    paths.push(format!("/page/services/{service}/stop"));
    paths.push(format!("/page/services/{service}/edit"));
    paths.push("/page/services?q=%22%3E%3Cscript%3Ealert(1)%3C/script%3E".to_owned());
    let mut received = 0;
    for path in paths {
        let page = text(&client.get(&path).await.expect(200));
        assert!(!page.contains("<script>alert"), "{path}: {page}");
        received += usize::from(page.contains("&quot;&gt;&lt;script&gt;alert(1)"));
    }
    assert!(received > 5, "it was shown on only {received} pages");
}

#[tokio::test]
async fn view_row_count_is_bounded() {
    let server = Server::manager();
    let created = server.post("/services/create", &spec("web", 10_000)).await;
    created.expect(201);
    let state = server.control.state();
    let web = state.find_service("web").unwrap();
    let nodes: Vec<NodeId> = (1000..1100).map(NodeId::from_bits).collect();
    for node in &nodes {
        server.control.add_worker(*node, &format!("n{node}"));
    }
    let new = |number: u64| NewTask {
        id: TaskId::of(web.id, number),
        service: web.id,
        slot: Slot::Replica(number),
        spec_version: web.spec_version,
        // One task in a hundred is unassigned.
        node: (!number.is_multiple_of(100)).then(|| nodes[number as usize % nodes.len()]),
        desired: DesiredState::Running,
        gate: DefaultBox::default(),
        restarts: DefaultBox::default(),
        in_rollout: false,
        in_move: false,
        taken_at: None,
    };
    let changes = (1..=10_000).map(|number| Change::CreateTask(new(number)));
    server.control.apply(Op::Plan(changes.collect()));
    assert_eq!(server.control.state().task_count(), 10_000);
    let client = UiClient::with_role(&server, "viewer").await;
    for (path, most) in [
        ("/page".to_owned(), 150),
        ("/page/nodes".to_owned(), 1100),
        ("/page/services".to_owned(), 150),
        ("/page/services/web".to_owned(), 150),
        (format!("/page/nodes/{}", nodes[1]), 150),
    ] {
        let page = text(&client.get(&path).await.expect(200));
        let rows = page.matches("<tr").count() + page.matches("<li").count();
        assert!((1..=most).contains(&rows), "{path} has {rows} rows");
    }
    // The last page is reachable.
    let last = text(&client.get("/page/services/web?page=200").await.expect(200));
    assert!(
        last.contains("9951 to 10000 of 10000") && last.contains(">10000</a>"),
        "{last}"
    );
}

#[tokio::test]
async fn changes_are_pushed_to_viewers() {
    let (server, _) = with_web().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let page = text(&client.get("/page/services/web").await.expect(200));
    let live = attribute(&page, "data-live=\"");
    let mut events = client.open(Request::get(live), "").await;
    let state = server.control.state();
    let web = state.find_service("web").unwrap().id;
    let local_node = Recorded::load("api-1.41").node;
    let second = server
        .control
        .run_task(web, Slot::Replica(2), local_node, TaskState::Running);
    let received = read_stream_until(&mut events, &format!("/page/tasks/{second}")).await;
    assert!(received.contains("event: part\ndata: {"), "{received}");
    server.stop().await;
}

#[tokio::test]
async fn search_filter_applies_to_live_updates() {
    let (server, _) = with_web().await;
    server
        .post("/services/create", &spec("db", 1))
        .await
        .expect(201);
    let client = UiClient::with_role(&server, "viewer").await;
    let page = text(&client.get("/page/services?q=db").await.expect(200));
    let live = attribute(&page, "data-live=\"");
    let mut events = client.open(Request::get(live), "").await;
    let db = server.control.state().find_service("db").unwrap().id;
    let local_node = Recorded::load("api-1.41").node;
    server
        .control
        .run_task(db, Slot::Replica(1), local_node, TaskState::Running);
    let received = read_stream_until(&mut events, "1/1").await;
    assert!(!received.contains("services/web"), "{received}");
}
