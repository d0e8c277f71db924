//! Releases, secrets, configs and route options in a real browser, on a live cluster.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use testhosts::{Local, LocalNode, eventually};

use super::{ENTER, activate, fill, inspect, run};
use crate::page::browser::Browser;
use crate::real::WAIT_LIMIT;

const COMPOSE: &str = "\
include: [parts/db.yaml]
services:
  web:
    image: web:${TAG}
    env_file: web.env
    secrets: [key]
secrets:
  key: {file: key.txt}
";

#[test]
fn extended_a_stack_is_redeployed_and_rolled_back() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
    local.form(1).unwrap();
    let node = &local[0];
    let project = tempfile::tempdir().unwrap();
    deploy(node, project.path(), "first").unwrap();
    deploy(node, project.path(), "second").unwrap();
    let browser = Browser::open().unwrap();
    let base = browser.sign_in(node, "http://").unwrap();
    rolls_back(&browser, &base).unwrap();
    redeploys(&browser, node).unwrap();
    attaches_files_and_a_network(&browser, node, &base).unwrap();
    shows_route_options(&browser, node, &base).unwrap();
    assert_eq!(browser.console_errors().unwrap(), Vec::<String>::new());
}

/// Deploys the stack `shop` with the CLI. `word` goes into its secret and its env file.
fn deploy(node: &LocalNode, project: &Path, word: &str) -> Result<()> {
    fs::create_dir_all(project.join("parts"))?;
    for (name, content) in [
        ("compose.yaml", COMPOSE),
        ("parts/db.yaml", "services:\n  db:\n    image: db:1\n"),
        (".env", "TAG=1\n"),
        ("web.env", format!("WORD={word}\n").as_str()),
        ("key.txt", word),
    ] {
        fs::write(project.join(name), content)?;
    }
    let file = project.join("compose.yaml");
    run(node, &format!("stack deploy -c {} shop", file.display())).map(drop)
}

fn rolls_back(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/stacks"))?;
    inspect(browser, "stacks-released")?;
    activate(browser, "Releases")?;
    browser.wait_for_text("2 releases")?;
    activate(browser, "Release 1")?;
    browser.wait_for_text("parts/db.yaml")?;
    inspect(browser, "release")?;
    activate(browser, "Roll back to 1")?;
    browser.wait_for_text("~ service shop_web: env WORD, secrets")?;
    inspect(browser, "rollback")?;
    activate(browser, "Roll back")?;
    browser.wait_for_text("rollback to 1")?;
    inspect(browser, "releases")
}

/// The secret and the env file stay as the rollback left them, although a newer secret exists.
fn redeploys(browser: &Browser, node: &LocalNode) -> Result<()> {
    eventually("the rollback succeeds", WAIT_LIMIT, || {
        let release = node.api().get("/swarmr/v1/stacks/shop/releases/3")?;
        ensure!(release["Status"] == "succeeded", "{release}");
        Ok(())
    })?;
    activate(browser, "Redeploy")?;
    browser.wait_for_text("Redeploy stack shop")?;
    let shown = browser.run("return document.getElementById('file').value")?;
    ensure!(shown == COMPOSE, "{shown}");
    inspect(browser, "redeploy")?;
    fill(browser, &[("value-TAG", "3")])?;
    browser.press(ENTER)?;
    browser.wait_for_text("secret shop_key keeps its deployed content")?;
    let changes = browser.run("return document.querySelector('.changes').textContent")?;
    ensure!(
        changes == "~ variable TAG\n~ service shop_web: image web:1 to web:3",
        "{changes}"
    );
    inspect(browser, "redeploy-preview")?;
    activate(browser, "Deploy")?;
    browser.wait_for_text("Release 4 of shop")?;
    let service = node.api().get("/services/shop_web")?;
    let container = &service["Spec"]["TaskTemplate"]["ContainerSpec"];
    ensure!(
        container["Image"] == "web:3"
            && container["Env"][0] == "WORD=first"
            && container["Secrets"][0]["SecretName"] == "shop_key",
        "{container}"
    );
    Ok(())
}

fn attaches_files_and_a_network(browser: &Browser, node: &LocalNode, base: &str) -> Result<()> {
    for (kind, name, title) in [
        ("secret", "token", "Secret token"),
        ("config", "motd", "Config motd"),
    ] {
        browser.goto(&format!("{base}/files"))?;
        activate(browser, &format!("Create {kind}"))?;
        browser.wait_for_text(&format!("Create a {kind}"))?;
        fill(browser, &[("name", name), ("content", "one\ntwo")])?;
        inspect(browser, &format!("new-{kind}"))?;
        activate(browser, &format!("Create {kind}"))?;
        browser.wait_for_text(title)?;
    }
    run(node, "network create --driver overlay back")?;
    browser.goto(&format!("{base}/services/shop_web/edit"))?;
    let fields = [
        ("secrets", "token"),
        ("configs", "motd"),
        ("networks", "back"),
    ];
    fill(browser, &fields)?;
    activate(browser, "Preview")?;
    browser.wait_for_text("− source=shop_key,target=key")?;
    inspect(browser, "attach")?;
    activate(browser, "Apply changes")?;
    browser.wait_for_text("Revision history")?;
    let links =
        "return [...document.querySelectorAll('#summary a')].map((it) => it.textContent).join()";
    let links = browser.run(links)?;
    ensure!(links == "shop,back,token,motd", "{links}");
    Ok(())
}

fn shows_route_options(browser: &Browser, node: &LocalNode, base: &str) -> Result<()> {
    let route = "shop.test=8443,hsts,compress,rate-limit=10/s,request-header=X-Shop:1,\
                 remove-response-header=Server,forward-auth=shop_db:9091/verify,backend-tls=insecure";
    let redirect = "shop.test/old,redirect-to=/new";
    run(
        node,
        &format!("service create -d --name front --route {route} --route {redirect} front:1"),
    )?;
    browser.goto(&format!("{base}/routes/shop.test"))?;
    browser.wait_for_text("asks shop_db on port 9091")?;
    browser.wait_for_text("308 to /new")?;
    inspect(browser, "route-options")
}
