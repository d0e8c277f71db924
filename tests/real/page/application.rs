//! A stack's page in a real browser, with its jobs, credentials, secrets and backups.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::{Local, LocalNode};

use super::{ENTER, activate, fill, inspect, run, wait_for_success};
use crate::cluster::drills::{backed_up, checked_by};
use crate::page::browser::Browser;

const COMPOSE: &str = "\
name: shop
services:
  web:
    image: web:${TAG}
    environment:
      DATABASE_URL: postgres://shop:${DB_PASSWORD}@db/shop
      MODE: live
    secrets: [key]
    volumes: ['./site.conf:/etc/site.conf:ro', './pages:/pages:ro']
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-swarmr: {routes: ['${SWARMR_ENVIRONMENT}.shop.test=8080']}
  migrate:
    image: once:${TAG}
  db:
    image: db:1
    volumes: ['data:/data']
  report:
    image: broken-chatty:1
    deploy: {mode: replicated-job, restart_policy: {condition: none}}
    x-swarmr: {schedule: {cron: '0 0 29 2 *'}}
volumes: {data: {}}
secrets:
  key: {environment: KEY}
";
const PAGE: &str = "/stacks/shop-staging/overview";

#[test]
fn extended_a_stack_is_shown_and_changed_as_an_application() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
    local.form(1).unwrap();
    let node = &local[0];
    let project = tempfile::tempdir().unwrap();
    deploy(node, project.path()).unwrap();
    let browser = Browser::open().unwrap();
    let base = browser.sign_in(node, "http://").unwrap();
    shows_the_application(&browser, &base).unwrap();
    hides_credentials(&browser, &base).unwrap();
    rotates_a_secret(&browser, &base).unwrap();
    redeploys_without_input(&browser, &base).unwrap();
    shows_a_failed_run(&browser, &base).unwrap();
    assert_eq!(browser.console_errors().unwrap(), Vec::<String>::new());
}

#[test]
fn extended_backups_are_shown_and_restored() -> Result<()> {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1)?;
    local.form(1)?;
    let node = &local[0];
    let _offsite = backed_up(&local, checked_by(&["true"]))?;
    run(node, "backup test -q shop")?;
    run(
        node,
        "service create --name wiki --mount src=pages,dst=/data wiki:1",
    )?;
    let row = node.state_dir().join("fake-volumes/shop_data/_data/row");
    fs::write(&row, "second")?;
    let browser = Browser::open()?;
    let base = browser.sign_in(node, "http://")?;
    for (name, path, text) in [
        ("coverage", "/volumes", "not covered"),
        ("stack-drill", "/stacks/shop/overview", "Recovery time"),
        ("stored-backups", "/volumes/shop_data", "Lineage"),
    ] {
        browser.goto(&format!("{base}{path}"))?;
        browser.wait_for_text(text)?;
        inspect(&browser, name)?;
    }
    activate(&browser, "Restore")?;
    browser.wait_for_text("replaces all content")?;
    inspect(&browser, "restore")?;
    browser.run("document.querySelector('button.main').click()")?;
    wait_for_success(&browser)?;
    ensure!(fs::read_to_string(&row)? == "first");
    inspect(&browser, "restored")
}

fn deploy(node: &LocalNode, project: &Path) -> Result<()> {
    fs::create_dir(project.join("pages"))?;
    for (name, content) in [
        ("compose.yaml", COMPOSE),
        ("compose.staging.yaml", "services: {db: {image: 'db:2'}}"),
        (".env.staging", "TAG=1\nDB_PASSWORD=hunter2\nKEY=first\n"),
        ("site.conf", "listen 8080;"),
        ("pages/index.html", "hello"),
    ] {
        fs::write(project.join(name), content)?;
    }
    let output = Command::new(env!("CARGO_BIN_EXE_swarmr"))
        .args(["-H", &format!("unix://{}", node.socket().display())])
        .args(["deploy", "-E", "staging"])
        .current_dir(project)
        .output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

fn shows_the_application(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/stacks"))?;
    browser.wait_for_text("2/2")?;
    let amber =
        browser.run("return [...document.querySelectorAll('.busy')].map((it) => it.innerText)")?;
    ensure!(amber == json!([]), "{amber}");
    activate(browser, "shop-staging")?;
    for text in [
        "://staging.shop.test",
        "Release 1",
        "completed",
        "0 0 29 2 *",
        "not covered",
    ] {
        browser.wait_for_text(text)?;
    }
    inspect(browser, "stack")
}

fn hides_credentials(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/services/shop-staging_web"))?;
    browser.wait_for_text("MODE=live")?;
    ensure!(browser.run("return document.body.innerText.includes('hunter2')")? == false);
    inspect(browser, "credentials")?;
    browser.run("document.querySelector('.credential summary').focus()")?;
    browser.press(ENTER)?;
    browser.wait_for_text("hunter2")?;
    activate(browser, "Edit")?;
    browser.wait_for_text("Show the environment")?;
    ensure!(browser.run("return document.getElementById('env').checkVisibility()")? == false);
    inspect(browser, "edit-credentials")
}

fn rotates_a_secret(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}{PAGE}"))?;
    activate(browser, "Rotate")?;
    browser.wait_for_text("the services that use it: shop-staging_web")?;
    fill(browser, &[("content", "second")])?;
    inspect(browser, "rotate")?;
    activate(browser, "Rotate secret")?;
    wait_for_success(browser)?;
    browser.wait_for_text("version 2")
}

fn redeploys_without_input(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}{PAGE}"))?;
    activate(browser, "Redeploy")?;
    browser.wait_for_text("compose.staging.yaml")?;
    activate(browser, "Preview")?;
    browser.wait_for_text("No changes.")?;
    inspect(browser, "redeploy-unchanged")?;
    fill(browser, &[("value-TAG", "2")])?;
    browser.press(ENTER)?;
    browser.wait_for_text("image web:1 to web:2")?;
    activate(browser, "Deploy")?;
    wait_for_success(browser)?;
    // The release that the web UI has recorded serves as well.
    activate(browser, "Redeploy")?;
    browser.wait_for_text("files of release 3")?;
    activate(browser, "Preview")?;
    browser.wait_for_text("No changes.")
}

fn shows_a_failed_run(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}{PAGE}"))?;
    activate(browser, "Run now")?;
    browser.wait_for_text("Cancel")?;
    browser.run("document.querySelector('button.main').click()")?;
    browser.wait_for_text("logs of run 1")?;
    inspect(browser, "job")?;
    browser.goto(&format!("{base}{PAGE}"))?;
    browser.wait_for_text("shop-staging_report failed")?;
    inspect(browser, "stack-failed")?;
    activate(browser, "logs of run 1")?;
    browser.wait_for_text("Download all")
}
