//! The web UI in a browser, on local daemons: long lists, a lost quorum, and what the
//! script does for forms.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{activate, fill, inspect, run};
use crate::cluster::helpers::{cluster, id};
use crate::page::browser::Browser;

#[test]
fn extended_long_lists_have_pages() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    for number in 1..=130 {
        let spec = json!({
            "Name": format!("a-service-with-a-name-that-is-wider-than-a-phone-{number}"),
            "Mode": {"Replicated": {"Replicas": if number == 1 { 60 } else { 0 }}},
            "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
        });
        node.api().post("/services/create", &spec)?;
    }

    let browser = Browser::open()?;
    let base = browser.sign_in(node, "http://")?;
    let service = "/services/a-service-with-a-name-that-is-wider-than-a-phone-1";
    let own_node = format!("/nodes/{}", id(node)?);
    for (name, path, total) in [
        ("long-services", "/services", 130),
        ("long-service", service, 60),
        ("long-node", own_node.as_str(), 60),
    ] {
        browser.goto(&format!("{base}{path}"))?;
        browser.wait_for_text(&format!(" of {total}"))?;
        inspect(&browser, name)?;
        activate(&browser, "Next")?;
        browser.wait_for_text("Previous")?;
    }
    Ok(())
}

#[test]
fn extended_an_open_page_says_while_its_manager_has_no_quorum() -> Result<()> {
    let local = cluster(3, 3)?;
    let browser = Browser::open()?;
    let base = browser.sign_in(&local[0], "http://")?;
    browser.goto(&format!("{base}/nodes"))?;
    browser.wait_for_text("(leader)")?;
    local[1].kill()?;
    local[2].kill()?;
    browser.wait_for_text("This page may be out of date")?;
    let page = browser.run("return document.body.innerText")?.to_string();
    ensure!(!page.contains("(leader)"), "{page}");
    inspect(&browser, "stale")?;
    local[1].start()?;
    browser.wait_for_text("(leader)")?;
    let notice = browser.run("return document.getElementById('stale')")?;
    ensure!(notice.is_null(), "{notice}");
    Ok(())
}

#[test]
fn extended_forms_send_only_what_was_previewed_and_survive_their_session() -> Result<()> {
    let local = cluster(1, 2)?;
    let node = &local[0];
    run(
        node,
        "service create -q --name web --replicas 2 --update-monitor 100ms web:1",
    )?;
    let browser = Browser::open()?;
    let base = browser.sign_in(node, "http://")?;
    browser.goto(&format!("{base}/nodes/{}/drain", id(node)?))?;
    browser.wait_for_text("moves to")?;
    inspect(&browser, "drain")?;

    browser.goto(&format!("{base}/services/web/scale?replicas=3"))?;
    fill(&browser, &[("replicas", "4")])?;
    activate(&browser, "Scale web to 3")?;
    browser.wait_for_text("Scale web to 4")?;

    browser.goto(&format!("{base}/new/config"))?;
    fill(&browser, &[("name", "motd"), ("content", "a long text")])?;
    let sign_out = "const body = new URLSearchParams(new FormData(document.querySelector('header form[method=post]')));
        fetch('/page/logout', {method: 'POST', body}).then(() => arguments[0]());";
    browser.run_async(sign_out)?;
    browser.run("document.querySelector('button.main').click()")?;
    browser.wait_for_text("Your session has ended")?;
    inspect(&browser, "session-ended")?;
    // As from another tab, with a new session and so a new token.
    let links = run(node, "ui")?;
    let code = links
        .split_whitespace()
        .find_map(|it| it.split_once("/login?"));
    let code = code.map_or("", |(_, code)| code);
    browser.run_async(&format!(
        "fetch('/page/login', {{method: 'POST', body: new URLSearchParams('{code}')}}).then(() => arguments[0]());"
    ))?;
    browser.run("document.querySelector('button.main').click()")?;
    browser.wait_for_text("Config motd")?;
    browser.wait_for_text("a long text")
}
