//! Authentication and authorization in the web UI.

use std::cmp::Ordering;

use hyper::Request;
use serde_json::{Value, json};
use swarmr::spec::remote::ClientRole;
use swarmr::spec::secret::SecretPayload;
use swarmr::spec::{ClientId, NetworkId, NetworkSpec, NodeId, SecretId, SecretSpec, Timestamp};
use swarmr::state::Op;

use super::visitor::{UiClient, text};
use super::{views, with_web};
use crate::api::remote::RemoteManager;

const ROLES: [&str; 3] = ["viewer", "operator", "admin"];

#[tokio::test]
async fn login_link_works_once_and_expires() {
    let (server, _) = with_web().await;
    let (mut visitor, code) = UiClient::invited(&server, "viewer").await;
    visitor.get("/page").await.expect(401);
    // Opening the link does not consume it.
    for _ in 0..2 {
        let asked = visitor.get(&format!("/page/login?code={code}")).await;
        let asked = text(&asked.expect(200));
        assert!(
            asked.contains("<strong>viewer</strong> for about an hour"),
            "{asked}"
        );
    }
    let entered = visitor.enter(&code).await.expect(303);
    let cookie = entered.headers["set-cookie"].to_str().unwrap();
    for rule in [
        "; Path=/page; Max-Age=3600",
        "; HttpOnly",
        "; SameSite=Strict",
    ] {
        assert!(cookie.contains(rule), "{cookie}");
    }
    visitor.get("/page").await.expect(200);
    let mut second = UiClient {
        host: visitor.host.clone(),
        cookie: None,
    };
    second.enter(&code).await.expect(403);
    second.get("/page").await.expect(401);
    // This listener does not serve the API.
    second.get("/services").await.expect(404);

    let token = visitor.token().await;
    let left = visitor
        .post("/page/logout", &format!("token={token}"))
        .await;
    left.expect(303);
    visitor.get("/page").await.expect(401);

    let (mut visitor, code) = UiClient::invited_for(&server, "admin", 1).await;
    visitor.enter(&code).await.expect(303);
    visitor.get("/page").await.expect(401);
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
async fn every_role_sees_everything_and_does_what_it_is_for() {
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
        let visitor = UiClient::with_role(&server, role).await;
        let token = visitor.token().await;
        for view in views(&server, task) {
            let page = text(&visitor.get(&view).await.expect(200));
            for (change, _, _, results) in &changes {
                let is_offered = page.contains(&format!("href=\"{change}"));
                assert!(
                    !is_offered || results[rank] != 403,
                    "{role}: {view} offers {change}"
                );
            }
        }
        let page = text(&visitor.get("/page/services/web").await);
        assert_eq!(page.contains("/web/scale\""), rank >= operator, "{role}");
        let page = text(&visitor.get(&format!("/page/nodes/{node}")).await);
        assert_eq!(page.contains("/promote\""), rank >= admin, "{role}");
        for (change, params, previews, results) in &changes {
            let preview = visitor.get(&format!("{change}?{params}")).await;
            let form = format!("token={token}&{params}");
            let result = visitor.post(change, &form).await;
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
    let stranger = UiClient {
        cookie: None,
        ..UiClient::with_role(&server, "viewer").await
    };
    for path in views(&server, task) {
        stranger.get(&path).await.expect(401);
    }
    for form in ["", &"x".repeat(100_000)] {
        let asked = stranger.post("/page/services/web/stop", form);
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
    let shown = text(&viewer.get("/page/secrets/key").await.expect(200));
    assert!(!shown.contains("canary"), "{shown}");
    let operator = 1;
    let admin = 2;
    let objects = [
        ("networks", "shop", operator),
        ("secrets", "key", operator),
        ("services", "web", operator),
        ("clients", "alice", admin),
    ];
    for (rank, role) in ROLES.into_iter().enumerate() {
        let visitor = UiClient::with_role(&server, role).await;
        let form = format!("token={}", visitor.token().await);
        for (kind, name, needs) in objects {
            let remove = format!("/page/{kind}/{name}/remove");
            let expected = match rank.cmp(&needs) {
                Ordering::Less => 403,
                Ordering::Equal => 303,
                // A lower role has already removed it.
                Ordering::Greater => 404,
            };
            let response = visitor.post(&remove, &form).await;
            assert_eq!(response.status.as_u16(), expected, "{role}: {remove}");
        }
        let rotate = visitor.post("/page/access/worker/rotate", &form).await;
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
    let visitor = UiClient::with_role(&server, "operator").await;
    let other = UiClient::with_role(&server, "operator").await;
    let stop = "/page/services/web/stop";
    let token = visitor.token().await;
    visitor.post(stop, "").await.expect(403);
    let stolen = format!("token={}", other.token().await);
    visitor.post(stop, &stolen).await.expect(403);
    let form = format!("token={token}&key=once");
    for (name, value) in [
        ("origin", "https://evil.example".to_owned()),
        ("origin", "null".to_owned()),
        ("sec-fetch-site", "cross-site".to_owned()),
    ] {
        let request = Request::post(stop).header(name, value);
        visitor.http_request(request, &form).await.expect(403);
    }
    assert!(!is_stopped());
    let origin = format!("http://{}", visitor.host);
    let request = || Request::post(stop).header("origin", &origin);
    let made = visitor.http_request(request(), &form).await.expect(303);
    assert_eq!(made.headers["location"], "/page/services/web");
    assert!(is_stopped());
    // A form that is submitted twice is applied once.
    let start = format!("token={token}&key=other");
    visitor
        .post("/page/services/web/start", &start)
        .await
        .expect(303);
    visitor.http_request(request(), &form).await.expect(303);
    assert!(!is_stopped());
}
