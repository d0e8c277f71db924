//! Deploying stacks from the web UI.

use super::ui_client::{UiClient, form, text};
use super::{Server, with_web};

const FILE: &str = "services:\n  web:\n    image: web:1\n    deploy: {replicas: 2}\n";

async fn send(client: &UiClient, file: &str, what: &str) -> (u16, String) {
    let token = client.token().await;
    let form = form(&[
        ("token", &token),
        ("stack", "shop"),
        ("file", file),
        ("do", what),
    ]);
    let response = client.post("/page/stacks/deploy", &form).await;
    (response.status.as_u16(), text(&response))
}

fn services(server: &Server) -> Vec<String> {
    let state = server.control.state();
    let names = state.services().map(|service| service.name().to_owned());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_stack_is_checked_planned_and_deployed() {
    let (server, _) = with_web().await;
    server.control.raise_level();
    let client = UiClient::with_role(&server, "operator").await;
    let wrong = FILE.replace("image", "imag");
    let (status, received) = send(&client, &wrong, "check").await;
    assert_eq!(status, 200);
    assert!(
        received.contains("data-line=\"3\"") && !received.contains("<html"),
        "{received}"
    );
    let (status, received) = send(&client, &wrong, "deploy").await;
    assert_eq!(status, 400);
    assert!(
        received.contains("imag") && received.contains("data-line=\"3\""),
        "{received}"
    );

    let (status, received) = send(&client, FILE, "plan").await;
    assert_eq!(status, 200);
    assert!(
        received.contains("+ service shop_web") && received.contains("value=\"deploy\""),
        "{received}"
    );
    assert_eq!(services(&server), ["web"]);
    let (status, _) = send(&client, FILE, "deploy").await;
    assert_eq!(status, 303);
    assert_eq!(services(&server), ["shop_web", "web"]);
    // Deploying it again would change nothing.
    let (_, received) = send(&client, FILE, "plan").await;
    assert!(received.contains("No changes."), "{received}");
}

#[tokio::test]
async fn candidates_are_suggested_and_long_lists_are_folded() {
    let (server, _) = with_web().await;
    let client = UiClient::with_role(&server, "operator").await;
    let (_, received) = send(&client, &FILE.replace("image", "imag"), "check").await;
    assert!(
        received.contains("did you mean image?") && !received.contains("<details"),
        "{received}"
    );
    let (_, received) = send(&client, &format!("{FILE}    colour: red\n"), "check").await;
    let (before, list) = received.split_once("<details><summary>").unwrap();
    assert!(before.ends_with("unknown key</span>"), "{received}");
    assert!(
        !before.contains("working_dir") && list.contains("working_dir"),
        "{received}"
    );
}

#[tokio::test]
async fn viewers_deploy_nothing_and_files_of_the_manager_are_not_read() {
    let (server, _) = with_web().await;
    let client = UiClient::with_role(&server, "viewer").await;
    let (status, received) = send(&client, FILE, "deploy").await;
    assert_eq!(status, 403);
    assert!(
        received.contains("you are signed in as viewer"),
        "{received}"
    );
    assert_eq!(services(&server), ["web"]);
    let client = UiClient::with_role(&server, "operator").await;
    let reads = format!("{FILE}    env_file: /etc/passwd\n");
    let (status, received) = send(&client, &reads, "plan").await;
    assert_eq!(status, 400);
    assert!(
        received.contains("cannot read other files") && !received.contains("root:"),
        "{received}"
    );
}
