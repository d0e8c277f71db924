//! Creating secrets and configs, and rotating secrets, in the web UI.

use serde_json::json;

use super::ui_client::{UiClient, assert_shows, attribute, form, text};
use crate::api::harness::{Server, TestResponse};

pub(super) async fn create(
    client: &UiClient,
    kind: &str,
    name: &str,
    content: &str,
) -> TestResponse {
    let token = client.token().await;
    let form = form(&[("token", &token), ("name", name), ("content", content)]);
    client.post(&format!("/page/new/{kind}"), &form).await
}

#[tokio::test]
async fn secrets_and_configs_are_created_with_their_content() {
    let server = Server::manager();
    let client = UiClient::with_role(&server, "operator").await;
    let created = create(&client, "secret", "key", " one\ntwo").await;
    assert_eq!(created.expect(303).headers["location"], "/page/secrets/key");
    create(&client, "config", "motd", "hello\n")
        .await
        .expect(303);
    let state = server.control.state();
    let secret = state.find_secret("key").unwrap();
    assert_eq!(secret.spec.data.expose(), " one\ntwo");
    assert_eq!(state.find_config("motd").unwrap().spec.data.0, "hello\n");

    let taken = text(
        &create(&client, "secret", "key", "hunter2")
            .await
            .expect(409),
    );
    assert!(!taken.contains("hunter2"), "{taken}");
    let taken = text(&create(&client, "config", "motd", "<b>").await.expect(409));
    assert_shows(&taken, &["\n&lt;b&gt;</textarea>"]);

    let viewer = UiClient::with_role(&server, "viewer").await;
    create(&viewer, "secret", "other", "x").await.expect(403);
    assert_eq!(server.control.state().secrets().count(), 1);
}

#[tokio::test]
async fn operators_rotate_the_version_of_a_secret_that_they_saw() {
    let server = Server::manager();
    let spec = json!({"Name": "key", "Labels": {"a": "b"}, "Data": "b2xk"});
    server.post("/secrets/create", &spec).await.expect(201);
    let operator = UiClient::with_role(&server, "operator").await;
    let viewer = UiClient::with_role(&server, "viewer").await;
    let path = "/page/secrets/key/rotate";
    let page = text(&operator.get(path).await.expect(200));
    let version = attribute(&page, "name=\"version\" value=\"");
    let rotate = async |client: &UiClient, content: &str| {
        let token = client.token().await;
        let form = form(&[
            ("token", &token),
            ("version", &version),
            ("content", content),
        ]);
        client.post(path, &form).await
    };
    rotate(&viewer, "other").await.expect(403);
    rotate(&operator, "").await.expect(400);
    rotate(&operator, "new").await.expect(303);
    let stale = text(&rotate(&operator, "hunter2").await);
    assert!(
        stale.contains("refusal") && !stale.contains("hunter2"),
        "{stale}"
    );
    let state = server.control.state();
    let secret = state.find_secret("key").unwrap();
    assert_eq!(secret.spec.data.expose(), "new");
    assert_eq!(secret.spec.labels["a"], "b");
}
