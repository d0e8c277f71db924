//! Creating secrets and configs in the web UI.

use super::ui_client::{UiClient, assert_shows, form, text};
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
