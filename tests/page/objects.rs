//! Namespaces, selector services and network policies in the web UI, and users of one namespace.

use serde_json::{Value, json};

use super::ui_client::{UiClient, assert_shows, attribute, form, text};
use crate::api::harness::{Server, TestResponse};
use crate::api::objects::{NAMESPACE, POLICY, SELECTOR, with_team};

/// Returns a sign-in link for a session with a role in the namespace `team`.
pub(crate) async fn team_link(server: &Server, role: &str) -> String {
    let grant = json!({"Role": role, "Namespaces": {"team": role}});
    let opened = server.post("/swarmr/v1/page", &grant).await.expect(201);
    opened.json()["Links"][0].as_str().unwrap().to_owned()
}

async fn team_client(server: &Server, role: &str) -> UiClient {
    let (mut client, code) = UiClient::with_link(&team_link(server, role).await);
    client.sign_in(&code).await.expect(303);
    client
}

async fn page(client: &UiClient, path: &str) -> String {
    text(&client.get(&format!("/page{path}")).await.expect(200))
}

/// Submits a form as it was rendered in `page`, with these fields.
async fn submit(
    client: &UiClient,
    path: &str,
    page: &str,
    fields: &[(&str, &str)],
) -> TestResponse {
    let hidden = ["token", "key", "version"]
        .map(|name| (name, attribute(page, &format!("name=\"{name}\" value=\""))));
    let hidden = hidden.iter().map(|(name, value)| (*name, value.as_str()));
    let fields: Vec<_> = hidden.chain(fields.iter().copied()).collect();
    client.post(&format!("/page{path}"), &form(&fields)).await
}

async fn spec(server: &Server, path: &str) -> Value {
    server.get(path).await.expect(200).json()["Spec"].take()
}

#[tokio::test]
async fn objects_have_lists_and_pages_and_are_found() {
    let server = with_team().await;
    let client = UiClient::with_role(&server, "viewer").await;
    for (path, texts) in [
        ("/namespaces", ["2 namespaces", ">team</a>"]),
        ("/namespaces/team", ["2/3", ">team_green</a>"]),
        ("/selector-services", ["name=blue", "80-&gt;8080/tcp"]),
        (
            "/selector-services/team_shop",
            [">team_blue.1</a>", ">team_net</a>"],
        ),
        (
            "/network-policies",
            ["<td>denied</td>", "<td>unrestricted</td>"],
        ),
        (
            "/network-policies/team_closed",
            ["None, unless", ">team_blue</a>"],
        ),
        (
            "/services/team_blue",
            [">team_shop</a>", ">team_closed</a>"],
        ),
    ] {
        let page = page(&client, path).await;
        assert_shows(&page, &texts);
        assert!(
            !page.contains("/edit\"") && !page.contains("/page/new/"),
            "{page}"
        );
    }
    client.get("/page/namespaces/nobody").await.expect(404);
    client.get("/page/new/selector-services").await.expect(403);
    let found = client.get("/page/find?q=team_sh").await.expect(303);
    assert_eq!(
        found.headers["location"],
        "/page/selector-services/team_shop"
    );
}

#[tokio::test]
async fn a_selector_is_previewed_and_switched_without_changing_anything_else() {
    let server = with_team().await;
    let client = team_client(&server, "operator").await;
    let path = "/selector-services/team_shop/edit";
    let mut expected = spec(&server, SELECTOR).await;
    let opened = page(&client, path).await;
    let ports = opened
        .split_once("</textarea>")
        .unwrap()
        .0
        .rsplit_once(">\n")
        .unwrap()
        .1;
    let press = async |button, selector| {
        let fields = [("do", button), ("selector", selector), ("ports", ports)];
        submit(&client, path, &opened, &fields).await
    };
    assert_shows(
        &text(&press("preview", "name=green").await.expect(200)),
        &["team_green (1)"],
    );
    assert_shows(
        &text(&press("preview", "name=red").await.expect(200)),
        &["connections will fail"],
    );
    let refused = text(&press("apply", "\"><script>").await.expect(400));
    assert!(
        refused.contains("aria-invalid") && !refused.contains("<script>"),
        "{refused}"
    );
    assert_eq!(spec(&server, SELECTOR).await, expected);

    let stale = page(&client, path).await;
    press("apply", "name=green").await.expect(303);
    expected["Selector"]["MatchLabels"]["name"] = json!("green");
    assert_eq!(spec(&server, SELECTOR).await, expected);
    let fields = [("do", "apply"), ("selector", "name=red"), ("ports", ports)];
    submit(&client, path, &stale, &fields).await.expect(409);
}

#[tokio::test]
async fn objects_are_created_and_removed() {
    let server = with_team().await;
    let client = UiClient::with_role(&server, "admin").await;
    for (kind, fields, pointer, value) in [
        (
            "namespaces",
            [("quota", "tasks=5\nports=1"), ("weight", "3")],
            "/Quota/Tasks",
            json!(5),
        ),
        (
            "selector-services",
            [("selector", "a=b"), ("network", "team_net")],
            "/Selector/MatchLabels/a",
            json!("b"),
        ),
        (
            "network-policies",
            [("ingress", "port=80"), ("egress", "none")],
            "/Egress",
            json!([]),
        ),
    ] {
        let path = format!("/new/{kind}");
        let api = format!("/swarmr/v1/{kind}/new");
        let fields = [fields[0], fields[1], ("name", "new"), ("do", "apply")];
        let created = submit(&client, &path, &page(&client, &path).await, &fields).await;
        assert_eq!(
            created.expect(303).headers["location"],
            format!("/page/{kind}/new")
        );
        assert_eq!(spec(&server, &api).await.pointer(pointer), Some(&value));
        let token = format!("token={}", client.token().await);
        client
            .post(&format!("/page/{kind}/new/remove"), &token)
            .await
            .expect(303);
        server.get(&api).await.expect(404);
    }
}

#[tokio::test]
async fn a_user_of_one_namespace_sees_and_changes_only_that() {
    let server = with_team().await;
    let client = team_client(&server, "operator").await;
    let start = page(&client, "").await;
    assert_shows(&start, &["as operator in team<"]);
    assert!(!start.contains("/page/images"), "{start}");
    let state = server.control.state();
    let node = format!("/nodes/{}", state.nodes().next().unwrap().id);
    let others = [
        &node,
        "/namespaces/team",
        "/networks/team_net",
        "/services/team_blue",
        "/find?q=e",
        "/images",
        "/waiting",
    ];
    let navigation = start
        .split_once("<nav")
        .unwrap()
        .1
        .split_once("</nav>")
        .unwrap()
        .0;
    let linked = navigation
        .split("href=\"/page")
        .skip(1)
        .map(|rest| rest.split('"').next().unwrap());
    for path in linked.chain(others) {
        let page = page(&client, path).await;
        assert!(
            !page.contains("private") && !page.contains("denied:"),
            "{path}: {page}"
        );
    }
    assert!(!page(&client, &node).await.contains("/drain"));
    for path in [
        "/services/private",
        "/services/private/edit",
        "/namespaces/default",
    ] {
        client.get(&format!("/page{path}")).await.expect(404);
    }
    client.get("/page/namespaces/team/edit").await.expect(403);
    assert_shows(
        &page(&client, "/new/service").await,
        &["<code>team_</code>"],
    );

    let token = format!("token={}", client.token().await);
    client
        .post("/page/namespaces/team/remove", &token)
        .await
        .expect(403);
    server.get(NAMESPACE).await.expect(200);
    let viewer = team_client(&server, "viewer").await;
    let removal = "/page/network-policies/team_closed/remove";
    viewer
        .post(removal, &format!("token={}", viewer.token().await))
        .await
        .expect(403);
    client.post(removal, &token).await.expect(303);
    server.get(POLICY).await.expect(404);
}

#[tokio::test]
async fn grants_and_taints_are_shown() {
    let server = with_team().await;
    let user = json!({"Name": "alice", "Role": "viewer", "Password": "correct horse", "Namespaces": {"team": "viewer"}});
    server
        .post("/swarmr/v1/users/create", &user)
        .await
        .expect(201);
    let mut node = server.get("/nodes").await.json()[0].take();
    node["Spec"]["Labels"] = json!({"swarmr.taint.NoSchedule.gpu": "yes"});
    let path = format!("/nodes/{}", node["ID"].as_str().unwrap());
    let update = format!("{path}/update?version={}", node["Version"]["Index"]);
    server.post(&update, &node["Spec"]).await.expect(200);
    assert_eq!(
        server.get(&path).await.json()["Swarmr"]["Taints"],
        json!(["gpu=yes:NoSchedule"])
    );
    let client = UiClient::with_role(&server, "admin").await;
    assert_shows(&page(&client, "/access").await, &["<td>team=viewer</td>"]);
    assert_shows(
        &page(&client, &path).await,
        &["<dt>Taints</dt><dd>gpu=yes:NoSchedule<"],
    );
}
