//! What pages state about tasks, nodes, members, images and their own age.

use serde_json::json;
use swarmr_protocol::image::HeldImage;
use swarmr_protocol::status::Consensus;
use swarmr_spec::NodeId;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};

use super::ui_client::{UiClient, assert_shows, text};
use super::{spec, with_web};
use crate::api::harness::Recorded;
use crate::api::objects::with_team;
use crate::cluster::helpers::{cluster, run};

async fn page(client: &UiClient, path: &str) -> String {
    text(&client.get(&format!("/page{path}")).await.expect(200))
}

#[tokio::test]
async fn a_manager_without_a_quorum_says_that_its_pages_may_be_stale() {
    const NOTICE: &str = "may be out of date";
    let (server, _) = with_web().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let before = page(&client, "/nodes").await;
    assert!(
        before.contains("(leader)") && !before.contains(NOTICE),
        "{before}"
    );
    let here = Recorded::load("api-1.41").node;
    let others = [NodeId::from_bits(77), NodeId::from_bits(78)];
    server.control.add_worker(others[0], "eco2");
    server.control.set_consensus(Consensus {
        leader: Some(here),
        voters: vec![here, others[0], others[1]],
        unreachable: others.into(),
        ..Consensus::default()
    });
    for path in ["", "/nodes", "/services", "/services/web", "/events"] {
        assert_shows(&page(&client, path).await, &[NOTICE]);
    }
    let nodes = page(&client, "/nodes").await;
    assert_shows(&nodes, &["when last known", "unreachable"]);
    assert!(!nodes.contains("(leader)"), "{nodes}");
}

#[tokio::test]
async fn the_task_that_a_slot_keeps_is_its_current_one() {
    let (server, kept) = with_web().await;
    let control = &server.control;
    let web = control.state().find_service("web").unwrap().id;
    let node = Recorded::load("api-1.41").node;
    let failed = control.run_task(web, Slot::Replica(1), node, TaskState::Failed);
    control.set_desired(failed, DesiredState::Shutdown);
    let client = UiClient::with_role(&server, "viewer").await;
    let links = [
        format!("/tasks/{kept}\">1<"),
        format!("/tasks/{failed}\">task<"),
    ];
    assert_shows(
        &page(&client, "/services/web").await,
        &[&links[0], &links[1]],
    );
    let found = client.get("/page/find?q=web.1").await.expect(303);
    assert_eq!(found.headers["location"], format!("/page/tasks/{kept}"));
}

#[tokio::test]
async fn a_member_without_the_named_port_is_not_ready() {
    let server = with_team().await;
    let named = json!({
        "Name": "team_named", "Network": "team_net", "Selector": {"MatchLabels": {"name": "blue"}},
        "Ports": [{"Port": 80, "Target": "http"}],
    });
    let created = server.post("/swarmr/v1/selector-services/create", &named);
    created.await.expect(201);
    let client = UiClient::with_role(&server, "viewer").await;
    let page = page(&client, "/selector-services/team_named").await;
    assert_shows(&page, &[">0/1<", "It has no port http."]);
}

#[tokio::test]
async fn an_image_is_found_and_its_removal_says_why_it_failed() {
    let (server, _) = with_web().await;
    let image = HeldImage {
        id: format!("sha256:{}", "0a".repeat(32)),
        names: vec!["used:1".to_owned()],
        ..HeldImage::default()
    };
    let node = Recorded::load("api-1.41").node;
    server
        .control
        .images
        .lock()
        .unwrap()
        .insert(node, vec![image]);
    let client = UiClient::with_role(&server, "operator").await;
    assert_shows(
        &page(&client, "/find?q=ngin&list=1").await,
        &["nginx:1</a> image"],
    );
    let token = format!("token={}", client.token().await);
    let refused = client.post("/page/images/used:1/remove", &token).await;
    assert_shows(&text(&refused.expect(409)), &["a container has it"]);
}

#[tokio::test]
async fn a_password_in_a_health_check_takes_a_click() {
    let (server, _) = with_web().await;
    let mut spec = spec("db", 1);
    spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"] =
        json!({"Test": ["CMD", "ping", "--password=hunter2"]});
    server.post("/services/create", &spec).await.expect(201);
    let client = UiClient::with_role(&server, "operator").await;
    assert_shows(
        &page(&client, "/services/db").await,
        &["</summary>hunter2</details>"],
    );
}

#[tokio::test]
async fn a_form_can_ask_whether_its_session_lasts() {
    let (server, _) = with_web().await;
    let client = UiClient::with_role(&server, "operator").await;
    let token = client.token().await;
    assert_eq!(page(&client, "/session").await, token);
    client
        .post("/page/logout", &format!("token={token}"))
        .await
        .expect(303);
    client.get("/page/session").await.expect(401);
}

#[tokio::test]
async fn a_migration_that_failed_its_release_is_not_shown_as_completed() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let file = node.state_dir().with_file_name("compose.yml");
    for (image, succeeds) in [("once:1", true), ("broken:2", false)] {
        let awaited = json!({"migrate": {"condition": "service_completed_successfully"}});
        let deploy = json!({"update_config": {"monitor": "100ms", "failure_action": "rollback"}});
        let stack = json!({"services": {
            "migrate": {"image": image, "deploy": {"restart_policy": {"condition": "none"}}},
            "web": {"image": "web:1", "environment": {"V": image}, "depends_on": awaited, "deploy": deploy},
        }});
        std::fs::write(&file, stack.to_string()).unwrap();
        let file = file.to_str().unwrap();
        let words = [
            "stack",
            "deploy",
            "-q",
            "--resolve-image",
            "never",
            "-c",
            file,
            "shop",
        ];
        let output = node.swarmr(&words).unwrap();
        assert_eq!(output.succeeded(), succeeds, "{output}");
    }
    let links = run(node, "ui");
    let link = links.lines().find(|link| link.starts_with("http://"));
    let (mut client, code) = UiClient::with_link(link.unwrap());
    client.sign_in(&code).await.expect(303);
    for path in ["/stacks/shop/overview", "/services"] {
        let page = page(&client, path).await;
        assert!(!page.contains(">completed<"), "{page}");
    }
}

#[tokio::test]
async fn a_secret_names_the_services_that_have_returned_to_an_earlier_version() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let file = node.state_dir().with_file_name("key");
    std::fs::write(&file, "first").unwrap();
    run(node, &format!("secret create key {}", file.display()));
    run(
        node,
        "service create -q --name web --secret key --update-monitor 100ms web:1",
    );
    std::fs::write(&file, "second").unwrap();
    run(node, &format!("secret update key {}", file.display()));
    let links = run(node, "ui");
    let link = links.lines().find(|link| link.starts_with("http://"));
    let (mut client, code) = UiClient::with_link(link.unwrap());
    client.sign_in(&code).await.expect(303);
    let current = page(&client, "/secrets/key").await;
    assert!(!current.contains("has version"), "{current}");
    run(node, "service rollback -d web");
    assert_shows(&page(&client, "/secrets/key").await, &["has version 1"]);
    for path in ["/secrets/key", "/files"] {
        assert_shows(&page(&client, path).await, &["1 in use", "2 only stored"]);
    }
}
