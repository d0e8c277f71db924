//! A preview predicts what the change does, and a page offers only what the API would accept.

use anyhow::ensure;
use serde_json::json;
use swarmr_spec::NodeId;
use swarmr_state::Op;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::ContainerPhase;
use testhosts::eventually;

use super::ui_client::{UiClient, assert_shows, attribute, form, text};
use super::{spec, with_web};
use crate::api::harness::{Recorded, version_of};
use crate::api::objects::{NAMESPACE, with_team};
use crate::api::planning::plan;
use crate::api::pods::{Pod, pod_spec};
use crate::cluster::helpers::{WAIT_LIMIT, cluster, converged, id, run, running};

/// The field of a form that changes something.
const KEY: &str = "name=\"key\"";

#[tokio::test]
async fn a_drain_does_what_its_preview_says() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let other = id(manager).unwrap();
    let node = id(&local[1]).unwrap();
    run(manager, &format!("node pause {other}"));
    let pinned = format!("pinned --constraint node.id=={node}");
    let services = ["web", "db --mount src=rows,dst=/data", &pinned];
    for service in services {
        run(
            manager,
            &format!("service create -d --update-monitor 100ms --name {service} app:1"),
        );
    }
    for service in ["web", "db", "pinned"] {
        converged(manager, service, 1).unwrap();
    }
    run(manager, &format!("node activate {other}"));
    run(
        manager,
        "service create -d --name agent --mode global app:1",
    );
    converged(manager, "agent", 2).unwrap();

    let links = run(manager, "ui --role operator");
    let link = links.lines().find(|link| link.starts_with("http://"));
    let (mut client, code) = UiClient::with_link(link.unwrap());
    client.sign_in(&code).await.expect(303);
    let page = text(
        &client
            .get(&format!("/page/nodes/{node}/drain"))
            .await
            .expect(200),
    );
    let predicted = run(manager, &format!("node drain --dry-run {node}"));
    for preview in [&page, &predicted] {
        let outcomes = [
            "web.1 moves to ",
            "db.1 stays: ",
            "rows",
            "pinned.1 stays: ",
            "agent.",
        ];
        assert_shows(preview, &outcomes);
        assert_eq!(preview.matches(" moves to ").count(), 1, "{preview}");
        assert_shows(preview, &["volume rows is on this node", "--move-volumes"]);
        assert!(!preview.contains("which is drained"), "{preview}");
    }
    let forced = run(manager, &format!("node drain --dry-run --force {node}"));
    assert_shows(
        &forced,
        &["db.1 stops", "pinned.1 stops", "web.1 moves to "],
    );
    assert!(!forced.contains("node activate"), "{forced}");
    let runs_on = |service: &str, node: &str| {
        let tasks = running(&manager.api(), service)?;
        ensure!(tasks.len() == 1 && tasks[0]["NodeID"] == node, "{tasks:?}");
        Ok(())
    };
    runs_on("web", &node).unwrap();

    run(manager, &format!("node drain {node}"));
    eventually("web has moved", WAIT_LIMIT, || runs_on("web", &other)).unwrap();
    runs_on("db", &node).unwrap();
    runs_on("pinned", &node).unwrap();
    run(manager, "service rm pinned");
    eventually("the advice is to move the volume", WAIT_LIMIT, || {
        let status = manager.api().get("/swarmr/v1/status")?.to_string();
        ensure!(status.contains("drain --move-volumes"), "{status}");
        Ok(())
    })
    .unwrap();
}

#[tokio::test]
async fn a_task_that_is_getting_ready_predicts_no_failed_update() {
    let mut pod = Pod::start().await;
    let control = &pod.server.control;
    let mut spec = pod_spec("web");
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("nginx:2");
    spec["UpdateConfig"] = json!({"Order": "start-first", "FailureAction": "rollback"});
    let version = version_of(&pod.server, "/services/web").await;
    let update = format!("/services/web/update?version={version}");
    pod.server.post(&update, &spec).await.expect(200);
    plan(&pod.server);
    let state = control.state();
    let new = state.tasks().find(|task| task.id != pod.task).unwrap().id;
    pod.task = new;
    pod.report(1, 0, ContainerPhase::Running, false);
    assert!(!pod.server.control.state().task(new).unwrap().is_ready());

    let client = UiClient::with_role(&pod.server, "operator").await;
    let page = client.get("/page/services/web/scale?replicas=2").await;
    let page = text(&page.expect(200));
    assert_shows(&page, &["update completed"]);
    assert!(!page.contains("rollback"), "{page}");
}

#[tokio::test]
async fn a_removal_that_would_be_refused_is_not_offered() {
    let server = with_team().await;
    let manager = NodeId::from_bits(77);
    server.control.add_worker(manager, "eco2");
    let node = server.control.state().node(manager).unwrap().clone();
    let mut promoted = node.spec.clone();
    promoted.role = swarmr_spec::Role::Manager;
    server.control.apply(Op::UpdateNode {
        id: manager,
        version: node.meta.version,
        spec: promoted,
        drain_limit: None,
    });
    server.control.node_state(manager, NodeState::Down);
    let client = UiClient::with_role(&server, "admin").await;
    let token = format!("token={}", client.token().await);
    let down = format!("nodes/{manager}");
    for object in [down.as_str(), "networks/team_net", "namespaces/team"] {
        let path = format!("/page/{object}/remove");
        let preview = client.get(&path).await;
        let result = client.post(&path, &token).await;
        assert!(result.status.is_client_error(), "{object}");
        assert_eq!(preview.status, result.status, "{object}");
        assert!(!text(&preview).contains(KEY), "{object}");
    }
}

#[tokio::test]
async fn no_page_has_a_button_that_the_role_may_not_use() {
    let (server, task) = with_web().await;
    let mut reserved = spec("agent", 1);
    reserved["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/etc", "Target": "/host"}]);
    server.post("/services/create", &reserved).await.expect(201);
    let node = Recorded::load("api-1.41").node;
    let pause = format!("nodes/{node}/pause");
    let task = format!("tasks/{task}");
    let roles = ["viewer", "operator", "admin"];
    for (rank, role) in roles.into_iter().enumerate() {
        let client = UiClient::with_role(&server, role).await;
        for (path, control, needs) in [
            ("services/web/stop", KEY, 1),
            ("services/web/remove", KEY, 1),
            ("services/web/scale?replicas=3", KEY, 1),
            (pause.as_str(), KEY, 1),
            (task.as_str(), "/shell\"", 1),
            ("access/worker/rotate", KEY, 2),
            ("services/agent", "/agent/stop\"", 2),
            ("services/agent/stop", KEY, 2),
            ("services/agent/edit", KEY, 2),
        ] {
            let page = text(&client.get(&format!("/page/{path}")).await);
            assert_eq!(page.contains(control), rank >= needs, "{role}: {path}");
        }
    }
}

#[tokio::test]
async fn the_preview_of_a_policy_refuses_what_applying_it_would() {
    let (server, _) = with_web().await;
    super::upgrade(&server);
    let mut reserved = spec("agent", 1);
    reserved["Labels"] = json!({"app": "agent"});
    reserved["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/etc", "Target": "/host"}]);
    server.post("/services/create", &reserved).await.expect(201);
    let client = UiClient::with_role(&server, "operator").await;
    let token = client.token().await;
    let press = async |button: &str| {
        let fields = form(&[
            ("token", &token),
            ("name", "closed"),
            ("selector", "app=agent"),
            ("ingress", "none"),
            ("do", button),
        ]);
        client
            .post("/page/new/network-policies", &fields)
            .await
            .status
    };
    let previewed = press("preview").await;
    let applied = press("apply").await;
    assert_eq!(
        previewed.is_success(),
        applied.is_redirection(),
        "{previewed}, {applied}"
    );
    let policy = json!({"Name": "closed"});
    server
        .post("/swarmr/v1/network-policies/create", &policy)
        .await;
    assert_eq!(press("preview").await, 409, "the name is taken");
}

/// Returns the hidden fields of a namespace's form that these tests need.
fn hidden(page: &str) -> Vec<(&'static str, String)> {
    let names = [
        "token",
        "key",
        "version",
        "original-quota",
        "original-weight",
    ];
    let value = |name: &str| attribute(page, &format!("name=\"{name}\" value=\""));
    names.map(|name| (name, value(name))).into()
}

async fn edit_team(client: &UiClient, page: &str, fields: &[(&str, &str)], status: u16) -> String {
    let hidden = hidden(page);
    let hidden = hidden.iter().map(|(name, value)| (*name, value.as_str()));
    let fields: Vec<_> = hidden
        .chain(fields.iter().copied())
        .chain([("do", "apply")])
        .collect();
    let response = client
        .post("/page/namespaces/team/edit", &form(&fields))
        .await;
    text(&response.expect(status))
}

#[tokio::test]
async fn a_form_recovers_from_a_conflict_and_keeps_both_changes() {
    let server = with_team().await;
    let client = UiClient::with_role(&server, "admin").await;
    let opened = text(&client.get("/page/namespaces/team/edit").await.expect(200));
    let other = text(&client.get("/page/namespaces/team/edit").await.expect(200));
    edit_team(
        &client,
        &other,
        &[("quota", "services=9"), ("weight", "2")],
        303,
    )
    .await;

    let mine = [("quota", "services=3"), ("weight", "5")];
    let refused = edit_team(&client, &opened, &mine, 409).await;
    assert_shows(
        &refused,
        &["someone else has changed", "services=9", "value=\"5\""],
    );
    edit_team(
        &client,
        &refused,
        &[("quota", "services=9"), ("weight", "5")],
        303,
    )
    .await;
    let spec = server.get(NAMESPACE).await.json()["Spec"].take();
    assert_eq!(
        (&spec["Quota"]["Services"], &spec["Weight"]),
        (&json!(9), &json!(5))
    );
}

#[tokio::test]
async fn a_quota_asks_for_a_field_of_the_form_unless_the_namespace_has_a_default() {
    let server = with_team().await;
    let client = UiClient::with_role(&server, "admin").await;
    let token = client.token().await;
    let service = form(&[
        ("token", &token),
        ("name", "team_api"),
        ("image", "api:1"),
        ("replicas", "1"),
        ("do", "preview"),
    ]);
    for (default, status) in [("", 400), ("64m", 200)] {
        let page = text(&client.get("/page/namespaces/team/edit").await.expect(200));
        let fields = [("quota", "memory=1g"), ("default-reserve-memory", default)];
        edit_team(&client, &page, &fields, 303).await;
        let page = text(
            &client
                .post("/page/new/service", &service)
                .await
                .expect(status),
        );
        assert_eq!(
            page.contains("href=\"#memory-reservation\""),
            status == 400,
            "{page}"
        );
        assert!(!page.contains("MemoryBytes"), "{page}");
    }
    let fields = form(&[("token", &token), ("name", "default"), ("do", "apply")]);
    let refused = client.post("/page/new/namespaces", &fields).await;
    assert_shows(&text(&refused.expect(409)), &["built in"]);
}
