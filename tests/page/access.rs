//! Authentication and authorization in the web UI.

use std::cmp::Ordering;

use hyper::Request;
use serde_json::{Value, json};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ClientId, NetworkId, NetworkSpec, NodeId, SecretId, SecretSpec, Timestamp};
use swarmr_state::Op;

use super::ui_client::{UiClient, text};
use super::{views, with_web};
use crate::api::remote::RemoteManager;

const ROLES: [&str; 3] = ["viewer", "operator", "admin"];

#[tokio::test]
async fn login_link_works_once_and_expires() {
    let (server, _) = with_web().await;
    let (mut client, code) = UiClient::with_sign_in_code(&server, "viewer").await;
    client.get("/page").await.expect(401);
    // Opening the link does not consume it.
    for _ in 0..2 {
        let response = client.get(&format!("/page/login?code={code}")).await;
        let response = text(&response.expect(200));
        assert!(
            response.contains("<strong>viewer</strong> for about an hour"),
            "{response}"
        );
    }
    let signed_in = client.sign_in(&code).await.expect(303);
    let cookie = signed_in.headers["set-cookie"].to_str().unwrap();
    for rule in [
        "; Path=/page; Max-Age=3600",
        "; HttpOnly",
        "; SameSite=Strict",
    ] {
        assert!(cookie.contains(rule), "{cookie}");
    }
    client.get("/page").await.expect(200);
    let mut second = UiClient {
        host: client.host.clone(),
        cookie: None,
    };
    second.sign_in(&code).await.expect(403);
    second.get("/page").await.expect(401);
    // This listener does not serve the API.
    second.get("/services").await.expect(404);

    let token = client.token().await;
    let signed_out = client.post("/page/logout", &format!("token={token}")).await;
    signed_out.expect(303);
    client.get("/page").await.expect(401);

    let (mut client, code) = UiClient::with_sign_in_code_for(&server, "admin", 1).await;
    client.sign_in(&code).await.expect(303);
    client.get("/page").await.expect(401);
}

#[tokio::test]
async fn users_cannot_grant_more_than_their_own_role() {
    let remote = RemoteManager::start().await;
    let operator = remote.client("operator").await;
    let open = |role: &str| json!({"Role": role});
    let refused = operator.post_bytes("/swarmr/v1/page", &open("admin")).await;
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("needs the role admin"), "{refused}");
    let links: Value = operator
        .post("/swarmr/v1/page", &open("viewer"))
        .await
        .unwrap();
    // A remote client gets no loopback link.
    let link = links["Links"][0].as_str().unwrap();
    let expected = format!(":{}/page/login?code=", remote.port);
    assert!(
        link.starts_with("https://") && link.contains(&expected),
        "{links}"
    );
    // The client's certificate also authenticates it, with its own role.
    let page = operator.get_bytes("/page").await.unwrap();
    let page = String::from_utf8_lossy(&page);
    assert!(page.contains("Signed in as operator"), "{page}");
}

#[tokio::test]
async fn every_role_can_view_all_pages_and_make_only_permitted_changes() {
    let (server, task) = with_web().await;
    let node = NodeId::from_bits(77);
    server.control.add_worker(node, "eco2");
    let operator = 1;
    let admin = 2;
    let node_change = |word: &str| format!("/page/nodes/{node}/{word}");
    let service_change = |word: &str| format!("/page/services/web/{word}");
    // The statuses of the confirmation page and of the change itself, for each of `ROLES`. Changes
    // accumulate, and the update that the operator's restart begins never finishes.
    let changes = [
        (
            service_change("scale"),
            "replicas=3",
            [200, 200, 200],
            [403, 303, 303],
        ),
        (
            service_change("restart"),
            "",
            [200, 200, 409],
            [403, 303, 409],
        ),
        (
            service_change("pause"),
            "",
            [409, 200, 200],
            [403, 303, 303],
        ),
        (
            service_change("resume"),
            "",
            [409, 200, 200],
            [403, 303, 303],
        ),
        (
            service_change("promote"),
            "",
            [409, 409, 409],
            [403, 409, 409],
        ),
        (
            service_change("rollback"),
            "revision=1",
            [409, 409, 409],
            [403, 409, 409],
        ),
        (service_change("stop"), "", [200, 200, 200], [403, 303, 303]),
        (
            service_change("start"),
            "",
            [200, 200, 200],
            [403, 303, 303],
        ),
        (service_change("run"), "", [200, 200, 200], [403, 400, 400]),
        (node_change("drain"), "", [200, 200, 200], [403, 303, 303]),
        (node_change("pause"), "", [200, 200, 200], [403, 303, 303]),
        (
            node_change("activate"),
            "",
            [200, 200, 200],
            [403, 303, 303],
        ),
        (node_change("promote"), "", [200, 200, 200], [403, 403, 303]),
    ];
    let mut mismatches = Vec::new();
    for (rank, role) in ROLES.into_iter().enumerate() {
        let client = UiClient::with_role(&server, role).await;
        let token = client.token().await;
        for view in views(&server, task) {
            let page = text(&client.get(&view).await.expect(200));
            for (change, _, _, results) in &changes {
                let is_offered = page.contains(&format!("href=\"{change}"));
                assert!(
                    !is_offered || results[rank] != 403,
                    "{role}: {view} offers {change}"
                );
            }
        }
        let page = text(&client.get("/page/services/web").await);
        assert_eq!(page.contains("/web/scale\""), rank >= operator, "{role}");
        let page = text(&client.get(&format!("/page/nodes/{node}")).await);
        assert_eq!(page.contains("/promote\""), rank >= admin, "{role}");
        for (change, params, previews, results) in &changes {
            let preview = client.get(&format!("{change}?{params}")).await;
            let form = format!("token={token}&{params}");
            let result = client.post(change, &form).await;
            for (method, response, expected) in [
                ("GET", preview, previews[rank]),
                ("POST", result, results[rank]),
            ] {
                let status = response.status.as_u16();
                if status != expected {
                    let page = text(&response);
                    let alert = page.split("role=\"alert\">").nth(1);
                    let alert = alert.and_then(|it| it.split('<').next());
                    mismatches.push(format!(
                        "{role}: {method} {change}: expected {expected}, got {status} {alert:?}"
                    ));
                }
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    let anonymous = UiClient {
        cookie: None,
        ..UiClient::with_role(&server, "viewer").await
    };
    for path in views(&server, task) {
        anonymous.get(&path).await.expect(401);
    }
    for form in ["", &"x".repeat(100_000)] {
        let asked = anonymous.post("/page/services/web/stop", form);
        asked.await.expect(401);
    }
}

#[tokio::test]
async fn removal_follows_the_api_permissions() {
    let (server, _) = with_web().await;
    let control = &server.control;
    control.apply(Op::CreateNetwork {
        id: NetworkId::from_bits(30),
        spec: Box::new(NetworkSpec {
            name: "shop".to_owned(),
            ..NetworkSpec::default()
        }),
    });
    control.apply(Op::CreateSecret {
        id: SecretId::from_bits(31),
        spec: Box::new(SecretSpec {
            name: "key".to_owned(),
            data: SecretPayload::new("canary"),
            ..SecretSpec::default()
        }),
    });
    control.apply(Op::CreateClient {
        id: ClientId::from_bits(32),
        name: "alice".to_owned(),
        role: ClientRole::Viewer,
        namespaces: Default::default(),
        expires_at: Timestamp(i64::MAX),
    });
    let viewer = UiClient::with_role(&server, "viewer").await;
    let html = text(&viewer.get("/page/secrets/key").await.expect(200));
    assert!(!html.contains("canary"), "{html}");
    let operator = 1;
    let admin = 2;
    let objects = [
        ("networks", "shop", operator),
        ("secrets", "key", operator),
        ("services", "web", operator),
        ("clients", "alice", admin),
    ];
    for (rank, role) in ROLES.into_iter().enumerate() {
        let client = UiClient::with_role(&server, role).await;
        let form = format!("token={}", client.token().await);
        for (kind, name, needs) in objects {
            let remove = format!("/page/{kind}/{name}/remove");
            let expected = match rank.cmp(&needs) {
                Ordering::Less => 403,
                Ordering::Equal => 303,
                // A lower role has already removed it.
                Ordering::Greater => 404,
            };
            let response = client.post(&remove, &form).await;
            assert_eq!(response.status.as_u16(), expected, "{role}: {remove}");
        }
        let rotate = client.post("/page/access/worker/rotate", &form).await;
        let expected = if rank < admin { 403 } else { 303 };
        rotate.expect(expected);
    }
    let state = server.control.state();
    let token = &state.cluster().unwrap().join_tokens.worker;
    assert!(token.starts_with("SWMTKN-1-fresh-"), "{token}");
}

#[tokio::test]
async fn cross_site_form_posts_are_rejected() {
    let (server, _) = with_web().await;
    let is_stopped = || server.control.state().find_service("web").unwrap().stopped;
    let client = UiClient::with_role(&server, "operator").await;
    let other = UiClient::with_role(&server, "operator").await;
    let stop = "/page/services/web/stop";
    let token = client.token().await;
    client.post(stop, "").await.expect(403);
    let stolen = format!("token={}", other.token().await);
    client.post(stop, &stolen).await.expect(403);
    let form = format!("token={token}&key=once");
    for (name, value) in [
        ("origin", "https://evil.example".to_owned()),
        ("origin", "null".to_owned()),
        ("sec-fetch-site", "cross-site".to_owned()),
    ] {
        let request = Request::post(stop).header(name, value);
        client.http_request(request, &form).await.expect(403);
    }
    assert!(!is_stopped());
    let origin = format!("http://{}", client.host);
    let request = || Request::post(stop).header("origin", &origin);
    let response = client.http_request(request(), &form).await.expect(303);
    assert_eq!(response.headers["location"], "/page/services/web");
    assert!(is_stopped());
    // A form that is submitted twice is applied once.
    let start = format!("token={token}&key=other");
    client
        .post("/page/services/web/start", &start)
        .await
        .expect(303);
    client.http_request(request(), &form).await.expect(303);
    assert!(!is_stopped());
}
