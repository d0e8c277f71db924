//! The web UI's shell over a WebSocket. The fake engine echoes the input.

use hyper::Request;
use hyper_util::rt::TokioIo;
use serde_json::json;
use swarmr_api_types::format::short_id;
use swarmr_control::daemon::Control as _;
use swarmr_spec::Nanos;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::command::{OidcChange, SessionEnd};
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::oidc::{Confirmation, OidcSession};
use swarmr_state::objects::task::{Slot, TaskState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::ui_client::{UiClient, assert_shows, text};
use super::{Recorded, Server, TaskId, spec, upgrade, upgrade_to};
use crate::api::fake_control::FakeControl;
use crate::api::fake_engine::FakeEngine;
use crate::api::harness::WAIT_LIMIT;

type Socket = TokioIo<hyper::upgrade::Upgraded>;

/// Starts a manager with an engine that has the container of one task.
pub(crate) async fn with_container() -> (FakeEngine, Server, TaskId) {
    let engine = FakeEngine::start().await;
    let recorded = Recorded::load("api-1.41");
    let server = Server::start(FakeControl::manager(&recorded), engine.address());
    let created = server.post("/services/create", &spec("web", 1)).await;
    created.expect(201);
    let control = &server.control;
    let web = control.state().find_service("web").unwrap().id;
    let task = control.run_task(web, Slot::Replica(1), recorded.node, TaskState::Running);
    let container = format!("{:064x}", task.bits());
    engine.add_container(&container, 1, &json!({}));
    (engine, server, task)
}

async fn http_request(
    client: &UiClient,
    task: TaskId,
    origin: &str,
) -> hyper::Response<hyper::body::Incoming> {
    let request = Request::get(format!("/page/tasks/{task}/shell/stream"))
        .header("origin", origin)
        .header("connection", "Upgrade")
        .header("upgrade", "websocket")
        .header("sec-websocket-version", "13")
        .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==");
    client.open(request, "").await
}

async fn open(client: &UiClient, task: TaskId) -> Socket {
    let response = http_request(client, task, &format!("http://{}", client.host)).await;
    assert_eq!(response.status(), 101);
    TokioIo::new(hyper::upgrade::on(response).await.unwrap())
}

/// Reads until `expected` has arrived.
async fn read_until_expected(socket: &mut Socket, expected: &str) -> String {
    let mut received = Vec::new();
    let reading = async {
        while !String::from_utf8_lossy(&received).contains(expected) {
            let read = socket.read_buf(&mut received).await.unwrap();
            assert!(read > 0, "{:?}", String::from_utf8_lossy(&received));
        }
    };
    timeout(WAIT_LIMIT, reading).await.unwrap();
    String::from_utf8_lossy(&received).into_owned()
}

#[tokio::test]
async fn shell_echoes_input_until_the_user_signs_out() {
    let (engine, server, task) = with_container().await;
    let client = UiClient::with_role(&server, "admin").await;
    let mut socket = open(&client, task).await;
    // A binary frame with an all-zero mask.
    socket.write_all(b"\x82\x85\0\0\0\0hello").await.unwrap();
    read_until_expected(&mut socket, "hello").await;
    let request_log = engine.request_log().join("\n");
    let container = format!("{:064x}", task.bits());
    assert!(
        request_log.contains(&format!("/containers/{container}/exec")),
        "{request_log}"
    );

    let token = client.token().await;
    let form = format!("token={token}");
    client.post("/page/logout", &form).await.expect(303);
    read_until_expected(&mut socket, "You are no longer signed in.").await;
    server.stop().await;
}

#[tokio::test]
async fn shell_requires_the_same_role_as_exec() {
    let (engine, server, task) = with_container().await;
    let viewer = UiClient::with_role(&server, "viewer").await;
    let mut socket = open(&viewer, task).await;
    let received = read_until_expected(&mut socket, "role operator").await;
    assert!(
        received.contains("you are signed in as viewer"),
        "{received}"
    );
    assert!(
        !engine
            .request_log()
            .iter()
            .any(|request_log| request_log.contains("exec"))
    );

    // A cross-site request gets no shell, even with valid cookies.
    let admin = UiClient::with_role(&server, "admin").await;
    let refused = http_request(&admin, task, "https://evil.example").await;
    assert_eq!(refused.status(), 400);
}

#[tokio::test]
async fn shell_ends_when_its_user_gets_another_role() {
    let (_engine, server, task) = with_container().await;
    upgrade(&server);
    let alice = json!({"Name": "alice", "Role": "admin", "Password": "correct-horse"});
    server
        .post("/swarmr/v1/users/create", &alice)
        .await
        .expect(201);
    let (mut client, _) = UiClient::with_sign_in_code(&server, "viewer").await;
    let form = "name=alice&password=correct-horse";
    let signed_in = client.post("/page/login", form).await.expect(303);
    let cookie = signed_in.headers["set-cookie"].to_str().unwrap();
    client.cookie = cookie.split(';').next().map(str::to_owned);
    let mut socket = open(&client, task).await;
    socket.write_all(b"\x82\x85\0\0\0\0hello").await.unwrap();
    read_until_expected(&mut socket, "hello").await;
    let viewer = json!({"Role": "viewer"});
    server
        .post("/swarmr/v1/users/alice/update", &viewer)
        .await
        .expect(200);
    read_until_expected(&mut socket, "You are no longer signed in.").await;
}

/// Returns an admin whom the provider has confirmed for longer than a test takes, and the session.
async fn through_provider(server: &Server) -> (UiClient, OidcSession) {
    /// The SHA-256 of the cookie's secret.
    const ID: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    const ISSUER: &str = "http://127.0.0.1:0";
    let control = &server.control;
    upgrade_to(server, ClusterVersion::NEWEST);
    let groups = json!([{"Group": "<ops>", "Role": "admin"}]);
    let spec = json!({"Issuer": ISSUER, "ClientID": "swarmr", "Groups": groups});
    let set = OidcChange::Set {
        spec: serde_json::from_value(spec).unwrap(),
        client_secret: Some(SecretPayload::new("canary")),
    };
    control.apply(set.into());
    let until = control.now() + Nanos::from_secs(280);
    let session = OidcSession {
        id: ID.to_owned(),
        subject: "1".to_owned(),
        name: "alice".to_owned(),
        role: ClientRole::Admin,
        namespaces: NamespaceRoles::default(),
        client: None,
        refresh_token: SecretPayload::new("canary"),
        confirmation: Confirmation {
            groups: vec!["<ops>".to_owned()],
            renew_at: until,
            valid_until: until,
        },
        expires_at: until,
    };
    let sign_in = OidcChange::SignIn {
        issuer: ISSUER.to_owned(),
        session: Box::new(session.clone()),
    };
    control.apply(sign_in.into());
    let (mut client, _) = UiClient::with_sign_in_code(server, "viewer").await;
    let cluster = control.state().cluster().unwrap().id.to_string();
    client.cookie = Some(format!("swarmr-user-{}=abc", short_id(&cluster)));
    (client, session)
}

#[tokio::test]
async fn shell_ends_when_the_provider_refuses_its_user_or_no_longer_confirms_them() {
    for is_refused in [true, false] {
        let (_engine, server, task) = with_container().await;
        let (client, session) = through_provider(&server).await;
        let mut socket = open(&client, task).await;
        socket.write_all(b"\x82\x85\0\0\0\0hello").await.unwrap();
        read_until_expected(&mut socket, "hello").await;
        let change = if is_refused {
            OidcChange::End {
                id: session.id,
                cause: SessionEnd::Revoked,
            }
        } else {
            OidcChange::Refresh {
                id: session.id,
                refresh_token: session.refresh_token,
                confirmation: Some(Confirmation {
                    valid_until: server.control.now(),
                    ..session.confirmation
                }),
            }
        };
        server.control.apply(change.into());
        read_until_expected(&mut socket, "You are no longer signed in.").await;
    }
}

#[tokio::test]
async fn only_admins_see_the_provider_and_its_groups() {
    let (_engine, server, _) = with_container().await;
    let (admin, _) = through_provider(&server).await;
    let page = text(&admin.get("/page/access").await.expect(200));
    assert_shows(
        &page,
        &["http://127.0.0.1:0", "&lt;ops&gt;</th><td>admin</td>"],
    );
    assert!(!page.contains("canary"), "{page}");
    let operator = UiClient::with_role(&server, "operator").await;
    let page = text(&operator.get("/page/access").await.expect(200));
    assert!(!page.contains("&lt;ops&gt;"), "{page}");
}
