//! Views in a real browser whose content comes from a fake manager: traffic, namespaces and pods.

use anyhow::{Context as _, Result, ensure};
use swarmr_state::objects::task::ContainerPhase;

use super::{ENTER, inspect};
use crate::api::objects::with_team;
use crate::api::pods::Pod;
use crate::page::browser::Browser;
use crate::page::objects::team_link;
use crate::page::routes::with_traffic;
use crate::page::ui_client::link;

/// The fake engine has no proxy, so the figures come from a fake manager.
#[tokio::test]
async fn extended_usage_and_traffic_are_shown() {
    let server = with_traffic().await;
    let link = link(&server, "operator", 3_600_000_000_000).await;
    let check_views = move || {
        let views = [
            ("traffic-cluster", "", "Requests per second"),
            ("traffic-routes", "/routes", "2.5%"),
            ("traffic-route", "/routes/shop.test", "40 per second"),
            ("traffic-service", "/services/web", "Requests per second"),
        ];
        inspect_views(&link, &views).map(drop)
    };
    tokio::task::spawn_blocking(check_views)
        .await
        .unwrap()
        .unwrap();
    server.stop().await;
}

#[tokio::test]
async fn extended_a_team_switches_its_selector_service() {
    let server = with_team().await;
    let link = team_link(&server, "operator").await;
    let switch_selector = move || {
        let browser = inspect_views(
            &link,
            &[
                ("team", "", "as operator in team"),
                ("namespaces", "/namespaces", "1 namespace"),
                ("namespace", "/namespaces/team", "Usage and quota"),
                ("policies", "/network-policies", "denied"),
                ("policy", "/network-policies/team_closed", "team_blue"),
                ("new-policy", "/new/network-policies", "One rule per line"),
                ("selectors", "/selector-services", "name=blue"),
                ("selector", "/selector-services/team_shop", "team_blue.1"),
                ("new-selector", "/new/selector-services", "Headless"),
                (
                    "switch",
                    "/selector-services/team_shop/edit",
                    "Apply changes",
                ),
            ],
        )?;
        browser.run("document.getElementById('selector').select()")?;
        browser.run("document.getElementById('selector').focus()")?;
        browser.press("name=green")?;
        browser.press(ENTER)?;
        browser.wait_for_text("team_green (1)")?;
        browser.run("document.querySelector('button[value=apply]').click()")?;
        browser.wait_for_text("team_green.1")
    };
    tokio::task::spawn_blocking(switch_selector)
        .await
        .unwrap()
        .unwrap();
    server.stop().await;
}

#[tokio::test]
async fn extended_the_containers_of_a_task_are_shown() {
    let pod = Pod::start().await;
    pod.report(2, 1, ContainerPhase::Running, false);
    let link = link(&pod.server, "operator", 3_600_000_000_000).await;
    let task = format!("/tasks/{}", pod.task);
    let check_views = move || {
        let views = [
            ("pod-service", "/services/web", "Readiness probe"),
            ("pod-task", task.as_str(), "Previous logs"),
            (
                "pod-logs",
                "/logs?of=web&container=proxy",
                "Before the last restart",
            ),
        ];
        inspect_views(&link, &views).map(drop)
    };
    tokio::task::spawn_blocking(check_views)
        .await
        .unwrap()
        .unwrap();
    pod.server.stop().await;
}

/// Signs in with a link, and inspects views. Each has a name, a path and a text that it shows.
fn inspect_views(link: &str, views: &[(&str, &str, &str)]) -> Result<Browser> {
    let browser = Browser::open()?;
    browser.goto(link)?;
    browser.press(ENTER)?;
    browser.wait_for_text("Signed in as operator")?;
    let (base, _) = link.split_once("/login").context("an odd link")?;
    for (name, path, text) in views {
        browser.goto(&format!("{base}{path}"))?;
        browser.wait_for_text(text)?;
        inspect(&browser, name)?;
    }
    let console_errors = browser.console_errors()?;
    ensure!(console_errors.is_empty(), "{console_errors:#?}");
    Ok(browser)
}
