//! Every view of the web UI in a real browser, on a live cluster. Screenshots are saved in the
//! target directory.

mod application;
mod fake_manager;
mod hosts;
mod local;
mod stacks;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, eventually};

use super::WAIT_LIMIT;
use crate::page::browser::Browser;
use crate::page::shell::with_container;
use crate::page::ui_client::link;

/// WebDriver's key codes.
const TAB: &str = "\u{e004}";
const ENTER: &str = testhosts::Browser::ENTER;
const DOWN: &str = "\u{e015}";

#[test]
fn extended_web_ui_views_and_actions_work_in_a_browser() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 3).unwrap();
    local.form(1).unwrap();
    let first = &local[0];
    run(
        first,
        "service create -d --name web --replicas 6 --publish 8080:80 web:1",
    )
    .unwrap();
    run(first, "service create -d --name db db:1").unwrap();
    run(
        first,
        "service create -d --name lost --constraint node.labels.a==b app:1",
    )
    .unwrap();
    let browser = Browser::open().unwrap();
    let base = browser.sign_in(first, "http://").unwrap();
    check_all_views(&browser, first, &base).unwrap();
    check_keyboard_navigation(&browser, &base).unwrap();
    check_search_suggestions(&browser, &base).unwrap();
    check_compose_form(&browser, &base).unwrap();
    check_live_events(&browser, first, &base).unwrap();
    check_update_progress(&browser, first, &base).unwrap();
    check_node_loss(&browser, &local, &base).unwrap();
    check_scale_form(&browser, &base).unwrap();
    check_remote_sign_in(&browser, first).unwrap();
}

#[test]
fn extended_an_application_is_created_edited_moved_and_backed_up() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 2).unwrap();
    local.form(1).unwrap();
    let browser = Browser::open().unwrap();
    let base = browser.sign_in(&local[0], "http://").unwrap();
    signs_in_with_a_password(&browser, &local[0]).unwrap();
    creates_a_service(&browser, &base).unwrap();
    edits_a_service(&browser, &base).unwrap();
    moves_and_backs_up_a_volume(&browser, &local, &base).unwrap();
}

/// The fake engine echoes the input.
#[tokio::test]
async fn extended_web_shell_works_in_a_browser() {
    let (_engine, server, task) = with_container().await;
    let link = link(&server, "admin", 3_600_000_000_000).await;
    let use_shell = move || {
        let browser = Browser::open()?;
        browser.goto(&link)?;
        browser.press(ENTER)?;
        browser.wait_for_text("Signed in as admin")?;
        let (base, _) = link.split_once("/login").context("an odd link")?;
        browser.goto(&format!("{base}/tasks/{task}/shell"))?;
        let has_focus_script = "return document.activeElement.closest('#terminal') !== null";
        eventually("the terminal has the focus", WAIT_LIMIT, || {
            ensure!(browser.run(has_focus_script)? == true, "it has not");
            Ok(())
        })?;
        browser.press("hello")?;
        browser.wait_for_text("hello")?;
        browser.save_screenshot("shell")?;
        let console_errors = browser.console_errors()?;
        ensure!(console_errors.is_empty(), "{console_errors:#?}");
        anyhow::Ok(())
    };
    tokio::task::spawn_blocking(use_shell)
        .await
        .unwrap()
        .unwrap();
    server.stop().await;
}

fn run(node: &LocalNode, words: &str) -> Result<String> {
    let words: Vec<&str> = words.split(' ').collect();
    node.swarmr(&words)?.ok()
}

fn ids(node: &LocalNode, path: &str) -> Result<Vec<String>> {
    let all = node.api().get(path)?;
    let all = all.as_array().context("no list")?;
    let id = |it: &Value| it["ID"].as_str().map(str::to_owned);
    Ok(all.iter().filter_map(id).collect())
}

fn check_all_views(browser: &Browser, node: &LocalNode, base: &str) -> Result<()> {
    let tasks = ids(node, "/tasks")?;
    let nodes = ids(node, "/nodes")?;
    let views = [
        ("cluster", String::new()),
        ("services", "/services".to_owned()),
        ("service", "/services/web".to_owned()),
        ("waiting", "/services/lost".to_owned()),
        ("scale", "/services/web/scale?replicas=7".to_owned()),
        ("nodes", "/nodes".to_owned()),
        ("node", format!("/nodes/{}", nodes[0])),
        ("task", format!("/tasks/{}", tasks[0])),
        ("stacks", "/stacks".to_owned()),
        ("compose", "/stacks/deploy?stack=shop".to_owned()),
        ("pending", "/waiting".to_owned()),
        ("networks", "/networks".to_owned()),
        ("network", "/networks/ingress".to_owned()),
        ("files", "/files".to_owned()),
        ("images", "/images".to_owned()),
        ("volumes", "/volumes".to_owned()),
        ("logs", "/logs".to_owned()),
        ("lines", "/logs?of=web".to_owned()),
        ("events", "/events".to_owned()),
        ("access", "/access".to_owned()),
    ];
    browser.requested_urls()?;
    for (name, path) in &views {
        browser.goto(&format!("{base}{path}"))?;
        inspect(browser, name)?;
        let console_errors = browser.console_errors()?;
        ensure!(console_errors.is_empty(), "{name}: {console_errors:#?}");
    }
    let requested = browser.requested_urls()?;
    let outside: Vec<&String> = requested
        .iter()
        .filter(|url| !url.starts_with(base))
        .collect();
    ensure!(!requested.is_empty() && outside.is_empty(), "{outside:?}");
    Ok(())
}

/// Checks the current page's accessibility and width in both colour schemes and on a narrow screen,
/// and saves a screenshot of its whole length for each.
fn inspect(browser: &Browser, name: &str) -> Result<()> {
    for (scheme, width) in [("light", 360), ("dark", 1280), ("light", 1280)] {
        browser.set_color_scheme(scheme)?;
        browser.resize(width, 1000)?;
        let accessibility_violations = browser.accessibility_violations()?;
        ensure!(
            accessibility_violations.is_empty(),
            "{name}, {scheme}: {accessibility_violations:#?}"
        );
        let wide = "return document.documentElement.scrollWidth > innerWidth";
        ensure!(browser.run(wide)? == false, "{name} is wider than {width}");
        let wide_tables = browser.run(
            "return [...document.querySelectorAll('table')].map((it) => it.closest('section'))
                .filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.id)",
        )?;
        ensure!(
            wide_tables == json!([]),
            "{name} at {width}: the tables in {wide_tables} scroll"
        );
        let height = browser.run("return document.documentElement.scrollHeight")?;
        let height = height.as_u64().context("no height")?.clamp(1000, 4000);
        browser.resize(width, u32::try_from(height)?)?;
        browser.save_screenshot(&format!("{name}-{scheme}-{width}"))?;
    }
    browser.resize(1280, 1000)
}

/// Every element that works with a mouse can be focused with the Tab key.
fn check_keyboard_navigation(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/services"))?;
    let used = "a[href], button, select, input:not([type=hidden])";
    let count = format!("return document.querySelectorAll('{used}').length");
    let count = browser.run(&count)?.as_u64().context("no number")?;
    ensure!(count > 10, "only {count} links and fields");
    // Allow extra presses: scrollable elements take focus too, and live updates may replace visited
    // elements.
    for _ in 0..count + 10 {
        browser.press(TAB)?;
        browser.run("(window.reached ??= new Set()).add(document.activeElement.outerHTML)")?;
    }
    let missed = format!(
        "return [...document.querySelectorAll('{used}')].map((it) => it.outerHTML)
            .filter((it) => !window.reached.has(it))"
    );
    let missed = browser.run(&missed)?;
    ensure!(missed == Value::Array(Vec::new()), "{missed}");
    browser.run("document.activeElement.blur()")?;
    browser.press("/")?;
    let focused = browser.run("return document.activeElement.id")?;
    ensure!(focused == "find", "{focused}");
    browser.press("web")?;
    browser.press(ENTER)?;
    browser.wait_for_text("Service web")
}

/// The search suggests matches while typing, and the arrow keys select one.
fn check_search_suggestions(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/nodes"))?;
    browser.press("/")?;
    browser.press("db")?;
    browser.wait_for_text("db service")?;
    browser.save_screenshot("find")?;
    browser.press(DOWN)?;
    browser.press(ENTER)?;
    browser.wait_for_text("Service db")
}

/// The Compose form shows errors while typing, and then what deploying would do.
fn check_compose_form(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/stacks/deploy?stack=shop"))?;
    let write = |more: &str| {
        let file = format!("services:\\n  till:\\n    image: till:1\\n{more}");
        let script = format!(
            "const file = document.getElementById('file');
            file.value = '{file}';
            file.dispatchEvent(new Event('input', {{bubbles: true}}));"
        );
        browser.run(&script).map(drop)
    };
    write("    colour: red\\n")?;
    browser.wait_for_text("Line 4")?;
    browser.run("document.querySelector('#findings a').click()")?;
    let selected = "return document.activeElement.value.slice(
        document.activeElement.selectionStart, document.activeElement.selectionEnd)";
    let selected = browser.run(selected)?;
    ensure!(selected == "    colour: red", "{selected}");
    browser.save_screenshot("findings")?;
    write("")?;
    browser.run("document.querySelector('button[value=plan]').click()")?;
    browser.wait_for_text("+ service shop_till")?;
    browser.save_screenshot("plan")?;
    browser.run("document.querySelector('button[value=deploy]').click()")?;
    eventually("the services are shown", WAIT_LIMIT, || {
        let pathname = browser.run("return location.pathname")?;
        ensure!(pathname == "/page/stacks/shop/overview", "{pathname}");
        Ok(())
    })?;
    browser.wait_for_text("shop_till")
}

fn check_live_events(browser: &Browser, node: &LocalNode, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/events?kind=service"))?;
    wait_for_live_text(browser, "shop_till remove", || {
        run(node, "service rm shop_till").map(drop)
    })?;
    browser.save_screenshot("events").map(drop)
}

/// Runs `trigger` and waits until the page shows `text` without reloading.
fn wait_for_live_text(
    browser: &Browser,
    text: &str,
    trigger: impl FnOnce() -> Result<()>,
) -> Result<()> {
    browser.run("window.stays = true")?;
    trigger()?;
    browser.wait_for_text(text)?;
    let was_not_reloaded = browser.run("return window.stays")?;
    ensure!(was_not_reloaded == true, "the page was reloaded");
    let console_errors = browser.console_errors()?;
    ensure!(console_errors.is_empty(), "{console_errors:#?}");
    Ok(())
}

fn check_update_progress(browser: &Browser, node: &LocalNode, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/services/web"))?;
    let update = "service update -d --image web:2 --update-delay 2s --update-monitor 200ms web";
    wait_for_live_text(browser, "update: ", || run(node, update).map(drop))?;
    browser.save_screenshot("update")?;
    wait_for_live_text(browser, "completed: update completed", || Ok(()))
}

fn check_node_loss(browser: &Browser, local: &Local, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/nodes"))?;
    let tasks = |which: &str| {
        format!("[...document.querySelectorAll('{which}')].map((it) => it.href + it.textContent)")
    };
    // From here on, only changes caused by the node's loss should be highlighted.
    browser.run(&format!(
        "document.querySelectorAll('.came').forEach((it) => it.classList.remove('came'));
        window.before = new Set({})",
        tasks(".tasks a")
    ))?;
    wait_for_live_text(browser, "down", || local[2].kill())?;
    eventually("what changed is marked", WAIT_LIMIT, || {
        let marked = browser.run(&format!("return {}", tasks(".came")))?;
        ensure!(marked != Value::Array(Vec::new()), "nothing is");
        Ok(())
    })?;
    browser.save_screenshot("loss")?;
    let unchanged = format!(
        "return {}.filter((it) => window.before.has(it))",
        tasks(".came")
    );
    let unchanged = browser.run(&unchanged)?;
    ensure!(unchanged == Value::Array(Vec::new()), "{unchanged} too");
    browser.goto(base)?;
    browser.wait_for_text("1 down")
}

/// Scales a service through the confirmation page, after its dry run.
fn check_scale_form(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/services/web/scale?replicas=8"))?;
    browser.wait_for_text("web.8")?;
    browser.run("document.querySelector('button.main').click()")?;
    browser.wait_for_text("8/8")
}

/// Signs in over TLS with only a link and no client certificate.
fn check_remote_sign_in(browser: &Browser, node: &LocalNode) -> Result<()> {
    let address = node.address();
    let (_, port) = address.rsplit_once(':').context("no port")?;
    run(node, &format!("swarm update --api-port {port}"))?;
    eventually("the port is open", WAIT_LIMIT, || {
        std::net::TcpStream::connect(&address)?;
        Ok(())
    })?;
    let base = browser.sign_in(node, "https://")?;
    browser.goto(&format!("{base}/services"))?;
    browser.wait_for_text("3 services")?;
    browser.save_screenshot("elsewhere").map(drop)
}

/// Replaces the text of each named field by typing.
fn fill(browser: &Browser, fields: &[(&str, &str)]) -> Result<()> {
    for (name, text) in fields {
        let field = format!("document.querySelector('main [name={name}]')");
        browser.run(&format!("{field}.focus(); {field}.select()"))?;
        browser.press(&text.replace('\n', ENTER))?;
    }
    Ok(())
}

/// Waits until the page reports that the change which it follows has succeeded.
fn wait_for_success(browser: &Browser) -> Result<()> {
    eventually("the change succeeds", WAIT_LIMIT, || {
        let verdict = browser
            .run("return document.querySelector('[data-verdict]')?.dataset.verdict ?? null")?;
        ensure!(verdict == "succeeded", "{verdict}");
        Ok(())
    })
}

/// Presses the button or link with this text by keyboard.
fn activate(browser: &Browser, text: &str) -> Result<()> {
    browser.run(&format!(
        "[...document.querySelectorAll('button, a')].find((it) => it.textContent === '{text}').focus()"
    ))?;
    browser.press(ENTER)
}

fn signs_in_with_a_password(browser: &Browser, node: &LocalNode) -> Result<()> {
    let user = json!({"Name": "alice", "Role": "operator", "Password": "correct horse"});
    node.api().post("/swarmr/v1/users/create", &user)?;
    activate(browser, "Sign out")?;
    browser.wait_for_text("Password")?;
    inspect(browser, "sign-in")?;
    fill(browser, &[("name", "alice"), ("password", "correct horse")])?;
    browser.press(ENTER)?;
    browser.wait_for_text("Signed in as alice (operator)")
}

fn creates_a_service(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/services"))?;
    activate(browser, "Create service")?;
    browser.wait_for_text("Create a service")?;
    inspect(browser, "create")?;
    let fields = [
        ("name", "shop"),
        ("image", "shop:1"),
        ("env", "MODE=live\nCOLOUR=blue"),
        ("routes", "shop.test=8080"),
        ("volumes", "orders:/data"),
        ("memory-limit", "lots"),
    ];
    fill(browser, &fields)?;
    browser.press(ENTER)?;
    browser.wait_for_text("invalid size")?;
    inspect(browser, "create-error")?;
    fill(browser, &[("memory-limit", "256m")])?;
    browser.press(ENTER)?;
    browser.wait_for_text("+ orders:/data")?;
    inspect(browser, "create-preview")?;
    activate(browser, "Create service")?;
    browser.wait_for_text("1/1")?;
    browser.wait_for_text("COLOUR=blue")?;
    inspect(browser, "application")?;
    browser.goto(&format!("{base}/routes"))?;
    inspect(browser, "routes")?;
    activate(browser, "shop.test")?;
    browser.wait_for_text("shop.1 on")?;
    inspect(browser, "route")
}

fn edits_a_service(browser: &Browser, base: &str) -> Result<()> {
    browser.goto(&format!("{base}/services/shop/edit"))?;
    inspect(browser, "edit")?;
    fill(
        browser,
        &[("env", "MODE=live\nCOLOUR=red"), ("image", "shop:2")],
    )?;
    browser.press(ENTER)?;
    browser.wait_for_text("− COLOUR=blue")?;
    inspect(browser, "edit-preview")?;
    activate(browser, "Apply changes")?;
    browser.wait_for_text("completed: update completed")?;
    browser.wait_for_text("COLOUR=red")?;
    browser.goto(base)?;
    browser.wait_for_text("image shop:1 to shop:2")?;
    inspect(browser, "deployments")
}

fn moves_and_backs_up_a_volume(browser: &Browser, local: &Local, base: &str) -> Result<()> {
    let data = |node: &LocalNode| node.state_dir().join("fake-volumes/orders/_data");
    let source = local.iter().find(|node| data(node).exists());
    let source = source.context("no node has the volume")?;
    std::fs::write(data(source).join("first"), "one pair of socks")?;
    browser.goto(&format!("{base}/volumes/orders"))?;
    inspect(browser, "volume")?;
    browser.goto(&format!("{base}/volumes/orders/move"))?;
    activate(browser, "Preview")?;
    browser.wait_for_text("The data will be copied")?;
    inspect(browser, "move")?;
    browser.run("document.querySelector('button.main').click()")?;
    browser.wait_for_text("Last move")?;
    browser.wait_for_text("completed")?;
    inspect(browser, "moved")?;
    // Only the moved copy can now provide the file.
    std::fs::remove_file(data(source).join("first"))?;
    browser.goto(&format!("{base}/volumes/orders/backup"))?;
    inspect(browser, "backup")?;
    let archive = browser.run_async(
        "const body = new URLSearchParams(new FormData(document.querySelector('main form')));
        fetch(location.href, {method: 'POST', body}).then((it) => it.text()).then(arguments[0]);",
    )?;
    let archive = archive.as_str().context("no archive")?;
    ensure!(archive.contains("one pair of socks"), "{archive}");
    Ok(())
}
