//! Tasks of several containers in the web UI.

use swarmr_state::objects::task::ContainerPhase;

use super::ui_client::{UiClient, assert_shows, text};
use crate::api::pods::{Pod, init_spec};

#[tokio::test]
async fn containers_readiness_and_restarts_are_shown() {
    let pod = Pod::start().await;
    pod.report(2, 1, ContainerPhase::Running, false);
    let client = UiClient::with_role(&pod.server, "operator").await;
    let page = async |path: &str| text(&client.get(path).await.expect(200));
    let task = format!("/page/tasks/{}", pod.task);
    let both = [
        "running, not ready",
        "failed: &lt;refused&gt;",
        "1 restart in place",
        "envoy:1",
    ];
    let html = page(&task).await;
    assert_shows(&html, &both);
    assert_shows(
        &html,
        &[
            "exit code 3",
            "container=main&amp;previous=1",
            "shell?container=proxy",
        ],
    );
    let html = page("/page/services/web").await;
    assert_shows(&html, &both);
    assert_shows(
        &html,
        &["(1 not ready)", "<dt>Readiness probe</dt><dd>tcp=80<"],
    );

    let shell = page(&format!("{task}/shell?container=proxy")).await;
    assert_shows(&shell, &["shell/stream?container=proxy"]);
    client
        .get(&format!("{task}/shell?container=db"))
        .await
        .expect(404);
}

#[tokio::test]
async fn logs_name_their_container_and_can_be_limited_to_one() {
    let pod = Pod::start().await;
    pod.report(2, 1, ContainerPhase::Running, true);
    pod.engine
        .set_log(&["2026-11-23T00:00:01.000000000Z hello"]);
    let client = UiClient::with_role(&pod.server, "viewer").await;
    for (query, containers, label) in [
        ("", &["main-1", "proxy-0"][..], "</a>/proxy"),
        ("container=proxy", &["proxy-0"], "</a>/proxy"),
        ("container=main&previous=1", &["main-0"], "</a>/main"),
    ] {
        let before = pod.engine.request_log().len();
        let page = client.get(&format!("/page/logs?of=web&{query}")).await;
        assert_shows(&text(&page.expect(200)), &[label, "hello"]);
        assert_eq!(pod.logs_read(before), containers);
    }
}

#[tokio::test]
async fn init_containers_are_shown_with_their_images_and_logs() {
    let pod = Pod::unreported(&init_spec()).await;
    pod.report(1, 0, ContainerPhase::Running, true);
    pod.engine.set_log(&["2026-11-23T00:00:01.000000000Z a"]);
    let client = UiClient::with_role(&pod.server, "viewer").await;
    let task = format!("/page/tasks/{}", pod.task);
    for (path, shown) in [
        ("/page/services/web", "<h3>proxy (init)</h3>"),
        (task.as_str(), ", envoy:1"),
        ("/page/logs?of=web&container=proxy", "</a>/proxy"),
    ] {
        assert_shows(&text(&client.get(path).await.expect(200)), &[shown]);
    }
}
