//! Redeploying and rolling back stacks in the web UI.

use serde_json::json;
use swarmr_state::command::{ReleaseStep, ReleaseVerdict};

use super::ui_client::{UiClient, assert_shows, attribute, form, text};
use crate::api::harness::{Server, TestResponse};

const DEPLOY: &str = "/page/stacks/deploy";
const ROLLBACK: &str = "/page/stacks/shop/releases/1/rollback";
const FILE: &str = "\
services:
  web:
    image: web:1
    environment: {PASSWORD: '${PASSWORD}', LEVEL: '${LEVEL:-info}'}
    secrets: [key]
secrets:
  key: {content: inline-secret}
";

async fn submit(client: &UiClient, path: &str, fields: &[(&str, &str)]) -> TestResponse {
    let token = client.token().await;
    let fields = [fields, &[("token", token.as_str()), ("stack", "shop")]].concat();
    client.post(path, &form(&fields)).await
}

fn previewed(page: &str) -> String {
    attribute(page, "name=\"previewed\" value=\"")
}

fn environment(server: &Server) -> Vec<String> {
    let state = server.control.state();
    let spec = &state.find_service("shop_web").unwrap().spec;
    spec.task_template.container_spec.env.clone()
}

/// Ends the release as the leader would, so that the next one need not wait.
fn finish_release(server: &Server) {
    let state = server.control.state();
    let step = ReleaseStep::Finish {
        stack: "shop".to_owned(),
        index: state.active_release("shop").unwrap().progress.index,
        verdict: ReleaseVerdict::Converged,
    };
    server.control.apply(step.into());
}

/// Starts a manager with release 1 of `shop`. Also returns its file as the form shows it.
async fn with_release() -> (Server, UiClient, String) {
    let server = Server::manager();
    server.control.raise_level();
    let client = UiClient::with_role(&server, "operator").await;
    let variables = "PASSWORD=first-password\nLEVEL=debug";
    let fields = [("file", FILE), ("variables", variables), ("do", "deploy")];
    submit(&client, DEPLOY, &fields).await.expect(303);
    finish_release(&server);
    let page = client.get("/page/stacks/deploy?stack=shop").await;
    let page = text(&page.expect(200));
    assert_shows(&page, &["name=\"value-PASSWORD\"", "name=\"value-LEVEL\""]);
    assert!(
        !page.contains("first-password") && !page.contains("inline-secret"),
        "{page}"
    );
    let (_, area) = page.split_once("<textarea id=\"file\"").unwrap();
    let (_, file) = area.split_once(">\n").unwrap();
    let (file, _) = file.split_once("</textarea>").unwrap();
    let file = file.replace("&quot;", "\"");
    (server, client, file)
}

#[tokio::test]
async fn a_redeployment_keeps_variables_and_applies_only_its_preview() {
    let (server, client, file) = with_release().await;
    let before = environment(&server);
    let base = [("release", "1"), ("file", file.as_str())];
    let send =
        async |fields: &[(&str, &str)]| submit(&client, DEPLOY, &[fields, &base].concat()).await;

    let other = send(&[("variables", "LEVEL=warn"), ("do", "plan")]).await;
    assert_shows(&text(&other.expect(200)), &["shop_web: env LEVEL<"]);
    let same = send(&[("do", "plan")]).await;
    let same = text(&same.expect(200));
    assert_shows(
        &same,
        &["No changes.", "secret shop_key keeps its deployed content"],
    );

    let changed = [
        ("value-PASSWORD", "$econd"),
        ("unset-LEVEL", "1"),
        ("do", "deploy"),
    ];
    let outdated =
        send(&[&changed[..], &[("previewed", previewed(&same).as_str())]].concat()).await;
    let outdated = text(&outdated.expect(409));
    assert_shows(&outdated, &["~ service shop_web: env LEVEL,PASSWORD<"]);
    assert_eq!(environment(&server), before);
    let applied = send(
        &[
            &changed[..],
            &[("previewed", previewed(&outdated).as_str())],
        ]
        .concat(),
    )
    .await;
    assert_eq!(
        applied.expect(303).headers["location"],
        "/page/stacks/shop/overview?follow=release&name=shop&number=2"
    );
    assert_eq!(environment(&server), ["LEVEL=info", "PASSWORD=$econd"]);
    assert_eq!(server.control.state().secrets().count(), 1);

    let again = text(
        &client
            .get("/page/stacks/deploy?stack=shop")
            .await
            .expect(200),
    );
    assert_eq!(again.matches("name=\"value-").count(), 1, "{again}");

    let stale = send(&changed).await.expect(409);
    assert_shows(&text(&stale), &["no longer the stack's newest"]);
}

#[tokio::test]
async fn the_variable_of_a_secret_is_kept_and_not_shown() {
    let file = "\
services: {web: {image: 'web:1', secrets: [a, b]}}
secrets: {a: {environment: A}, b: {content: '${B:?}'}}
";
    let (_server, client, _) = with_release().await;
    let variables = "A=plum\nB=pear";
    let fields = [("file", file), ("variables", variables), ("do", "deploy")];
    submit(&client, DEPLOY, &fields).await.expect(303);
    for (from, to, expected) in [
        ("", "", "No changes."),
        ("image:", "environment: [A], image:", "shop_web: env A<"),
        ("environment: A", "environment: B", "+ secret shop_a.2"),
        ("${B:?}", "new-$B", "+ secret shop_b.2"),
    ] {
        let file = file.replace(from, to);
        let fields = [("release", "2"), ("file", &file), ("do", "plan")];
        let page = text(&submit(&client, DEPLOY, &fields).await.expect(200));
        assert_shows(&page, &[expected]);
        assert!(!page.contains("plum") && !page.contains("pear"), "{page}");
    }
}

#[tokio::test]
async fn a_release_without_inputs_asks_for_its_variables() {
    let (server, client, file) = with_release().await;
    let source = json!({
        "Files": [{"Path": "/compose.yaml", "Content": file}],
        "Directory": "/",
        "Variables": ["LEVEL", "PASSWORD"],
    });
    let record = json!({"Source": source});
    server
        .post("/swarmr/v1/stacks/shop/releases", &record)
        .await
        .expect(201);
    let change = json!({"Variables": {"Values": {"LEVEL": "warn"}}});
    server
        .post("/swarmr/v1/stacks/shop/plan", &change)
        .await
        .expect(409);

    let base = [("release", "2"), ("file", file.as_str()), ("do", "deploy")];
    let asked = submit(&client, DEPLOY, &base).await.expect(400);
    assert_shows(&text(&asked), &["has not kept it: LEVEL, PASSWORD<"]);
    let values = [("value-PASSWORD", "x-y"), ("unset-LEVEL", "1")];
    submit(&client, DEPLOY, &[&base[..], &values].concat())
        .await
        .expect(303);
    assert_eq!(environment(&server), ["LEVEL=info", "PASSWORD=x-y"]);
    server
        .post("/swarmr/v1/stacks/shop/plan", &change)
        .await
        .expect(200);
}

#[tokio::test]
async fn a_preview_refuses_what_needs_the_project() {
    let (_server, client, _) = with_release().await;
    for (service, expected) in [
        ("build: .", "has no image yet"),
        (
            "image: 'web:1', volumes: ['./site:/site']",
            "a relative path needs",
        ),
        ("image: 'web:1', env_file: .env", "/.env does not exist"),
    ] {
        let file = format!("services: {{site: {{{service}}}}}");
        let fields = [("file", file.as_str()), ("do", "plan")];
        let page = submit(&client, DEPLOY, &fields).await;
        assert_shows(&text(&page.expect(400)), &[expected]);
    }
}

#[tokio::test]
async fn a_stack_offers_its_actions_only_to_operators() {
    let (server, operator, _) = with_release().await;
    let viewer = UiClient::with_role(&server, "viewer").await;
    for (client, may_change) in [(&operator, true), (&viewer, false)] {
        let page = text(&client.get("/page/stacks/shop/overview").await.expect(200));
        assert_shows(&page, &["Release 1", "shop_web", "shop_key"]);
        assert_eq!(page.contains("Redeploy"), may_change);
        assert_eq!(page.contains("Rotate"), may_change);
        let form = text(&client.get("/page/stacks/deploy?stack=shop").await);
        assert_eq!(form.contains("debug"), may_change);
    }
    viewer.get("/page/stacks/none/overview").await.expect(404);
}

#[tokio::test]
async fn operators_roll_back_after_a_preview() {
    let (server, client, _) = with_release().await;
    let before = environment(&server);
    let fields = [
        ("file", FILE),
        ("variables", "PASSWORD=x"),
        ("do", "deploy"),
    ];
    submit(&client, DEPLOY, &fields).await.expect(303);
    let after = environment(&server);

    let viewer = UiClient::with_role(&server, "viewer").await;
    let list = text(&viewer.get("/page/stacks/shop/releases").await.expect(200));
    assert_shows(&list, &["2 releases"]);
    assert!(
        !list.contains("Roll back") && !list.contains("Redeploy"),
        "{list}"
    );
    submit(&viewer, ROLLBACK, &[]).await.expect(403);
    viewer.get("/page/stacks/shop/releases/3").await.expect(404);
    viewer.get("/page/stacks/none/releases").await.expect(404);

    let page = text(&client.get(ROLLBACK).await.expect(200));
    assert_shows(&page, &["~ service shop_web: env LEVEL,PASSWORD"]);
    submit(&client, ROLLBACK, &[]).await.expect(409);
    assert_eq!(environment(&server), after);
    let confirmed = submit(&client, ROLLBACK, &[("previewed", &previewed(&page))]).await;
    confirmed.expect(303);
    assert_eq!(environment(&server), before);
    let page = text(&client.get("/page/stacks/shop/releases/3").await.expect(200));
    assert_shows(&page, &["rollback to 1", "LEVEL, PASSWORD", "image: web:1"]);
}
