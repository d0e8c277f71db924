//! Single sign-on with oidc-provider, in a browser and with `swarmr login`.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, Output, Setup, eventually};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/real/oidc");
const UI: &str = "http://127.0.0.1:2374";
const CLI: &str = "swarmr --context oidc-127.0.0.1";
const WAIT_LIMIT: Duration = Duration::from_secs(120);

#[test]
fn extended_people_have_access_while_a_real_provider_confirms_them() -> Result<()> {
    let modules = Output::of(&mut Command::new(format!("{HERE}/prepare")))?.ok()?;
    let hosts = Hosts::new(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr")))?;
    hosts.explain(check(&hosts[0], &modules))
}

fn check(host: &Host, modules: &str) -> Result<()> {
    let folder = host.folder().join("oidc");
    fs::create_dir(&folder)?;
    for (person, groups) in [("alice", "ops"), ("bob", "devs"), ("carol", "sales")] {
        fs::write(folder.join(person), groups)?;
    }
    let directory = folder.display().to_string();
    let sh = |script: &str| host.sh(&format!("cd {directory} && {script}"))?.ok();
    let launch = |log: &str, script: &str| {
        let script = format!("cd {directory} && {script}");
        host.launch(log, &["bash".to_owned(), "-c".to_owned(), script])
    };
    let wait_for = |script: &str| eventually(script, WAIT_LIMIT, || sh(script));
    let browse =
        |person: &str, url: &str| sh(&format!("{HERE}/browse {person}.jar {person} '{url}'"));

    launch(
        "provider",
        &format!("{modules}/node {HERE}/provider.mjs {modules} ."),
    )?;
    host.start_fake_daemon(&[])?;
    sh("swarmr init && swarmr update --api-port 2376 && swarmr namespace create shop")?;
    wait_for(
        "echo canary-client-secret | swarmr oidc set http://127.0.0.1:9000 --client-id swarmr \
         --client-secret-stdin --group ops=operator --group devs=shop:viewer --required",
    )?;
    wait_for(&format!("curl -s {UI}/page | grep 'single sign-on'"))?;

    let start = format!("{UI}/page/login/oidc");
    let page = browse("carol", &start)?;
    ensure!(page.contains("no group with a role"), "{page}");
    browse("bob", &start)?;
    let overview = format!("{UI}/page");
    let page = browse("bob", &overview)?;
    ensure!(page.contains("Signed in as bob@example.com"), "{page}");

    launch(
        "login",
        &format!("swarmr login {UI} >link && touch signed-in"),
    )?;
    let page = browse("alice", &wait_for("grep key= link")?)?;
    let mut links = page
        .split('"')
        .filter(|it| it.starts_with("http://127.0.0.1:"));
    browse("alice", links.next().with_context(|| page.clone())?)?;
    wait_for("test -e signed-in")?;
    wait_for(&format!("{CLI} node ls"))?;
    sh(&format!("{CLI} network create --driver overlay hers"))?;
    sh(&format!("! {CLI} oidc rm"))?;
    sh("swarmr audit --by oidc:alice@example.com | grep 'network create'")?;

    sh("swarmr update --kubernetes-port 6443")?;
    sh(&format!("{CLI} kubeconfig -o - >kube.json"))?;
    sh(&format!(
        "{CLI} kubeconfig --expires 90d -o - 2>&1 | grep 'your session'"
    ))?;
    let config: serde_json::Value = serde_json::from_slice(&fs::read(folder.join("kube.json"))?)?;
    let text = |pointer: &str| {
        config
            .pointer(pointer)
            .and_then(serde_json::Value::as_str)
            .unwrap_or_default()
    };
    let kubectl = format!(
        "curl -skf --noproxy '*' --cert {} --key {} {}/api/v1/namespaces/default/pods",
        text("/users/0/user/client-certificate"),
        text("/users/0/user/client-key"),
        text("/clusters/0/cluster/server"),
    );
    wait_for(&kubectl)?;

    // Both outlive their first confirmations.
    launch("events", &format!("{CLI} events; touch cut"))?;
    let deadlines = || sh("swarmr oidc inspect | grep ConfirmedUntil");
    for _ in 0..2 {
        let before = deadlines()?;
        eventually("both sessions are renewed", WAIT_LIMIT, || {
            let now = deadlines()?;
            ensure!(
                now.lines().filter(|it| !before.contains(it.trim())).count() == 2,
                "{now}"
            );
            Ok(())
        })?;
    }
    sh(&format!("{CLI} node ls && test ! -e cut"))?;

    fs::remove_file(folder.join("alice"))?;
    fs::write(folder.join("bob"), "sales")?;
    wait_for("test -e cut")?;
    sh(&format!("! {kubectl}"))?;
    sh(&format!("{CLI} node ls 2>&1 | grep 'swarmr login'"))?;
    wait_for("test $(swarmr audit --by oidc | grep -c 'session revoke') = 2")?;
    let page = browse("bob", &overview)?;
    ensure!(!page.contains("Signed in as"), "{page}");
    Ok(())
}
