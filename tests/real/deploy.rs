//! `swarmr deploy`: what a container sees of the files that its project mounts.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::{Host, Hosts, IMAGE_WEB_1, Setup};

use super::init;

#[test]
fn shipped_files_follow_releases_and_environments() {
    let hosts = Hosts::with_engines(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.explain(check(&hosts[0])).unwrap();
}

#[test]
fn extended_a_forced_update_does_not_take_another_environments_build() {
    let hosts = Hosts::with_engines(&Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.explain(check_forced_update(&hosts[0])).unwrap();
}

fn check_forced_update(host: &Host) -> Result<()> {
    host.start_daemon(&[])?;
    init(host)?;
    let project = host.folder().join("shop");
    fs::create_dir_all(&project)?;
    let web = json!({
        "build": ".", "image": "localhost/app", "stop_grace_period": "0s",
        "deploy": {"update_config": {"monitor": "100ms"}},
    });
    let compose = json!({"services": {"web": web}}).to_string();
    fs::write(project.join("compose.yaml"), compose)?;
    let dockerfile = format!("FROM {IMAGE_WEB_1}\nCOPY page /page\n");
    fs::write(project.join("Dockerfile"), dockerfile)?;
    let run = |script: &str| host.sh(&format!("cd {}; {script}", project.display()));
    run("echo released > page; swarmr deploy")?.ok()?;
    run("echo untested > page; swarmr deploy -E staging")?.ok()?;
    run("swarmr service update --force shop_web")?.ok()?;
    let page = run("swarmr service exec shop_web cat /page")?.ok()?;
    ensure!(page.trim() == "released", "{page}");
    Ok(())
}

fn check(host: &Host) -> Result<()> {
    host.start_daemon(&[])?;
    init(host)?;
    let project = host.folder().join("shop");
    fs::create_dir_all(project.join("conf/sub"))?;
    let web = json!({
        "build": ".", "command": ["/start"], "stop_grace_period": "0s",
        "volumes": ["./start:/start", "./conf:/etc/app"],
        "deploy": {"update_config": {"monitor": "100ms"}},
        "x-swarmr": {"routes": ["shop.test=80,tls=off"]},
    });
    let compose = json!({"services": {"web": web}}).to_string();
    let dockerfile = format!("FROM {IMAGE_WEB_1}\nCOPY Dockerfile /etc/app/hidden\nVOLUME /rows\n");
    for (path, content) in [
        ("compose.yaml", compose.as_str()),
        ("Dockerfile", &dockerfile),
        ("start", "#!/bin/sh\nexec nginx -c /etc/nginx/nginx.conf\n"),
        (".env", "TOKEN=production"),
        ("conf/site", "first\n"),
        ("conf/sub/empty", ""),
    ] {
        fs::write(project.join(path), content)?;
    }
    let run = |script: &str| host.sh(&format!("cd {}; {script}", project.display()));
    let expect = |stack: &str, content: &str| -> Result<()> {
        let script = "cd /etc/app; echo *; cat site sub/empty && ! (: > new)";
        let seen = run(&format!("swarmr service exec {stack}_web sh -c '{script}'"))?.ok()?;
        ensure!(seen.trim() == format!("site sub\n{content}"), "{seen}");
        Ok(())
    };
    let first = run("chmod +x start; swarmr deploy")?;
    for text in ["http://shop.test", "keeps /rows in volume", "without 5xx"] {
        ensure!(first.succeeded() && first.stderr.contains(text), "{first}");
    }
    let preview = run("echo second > conf/site; swarmr deploy -E preview-1")?;
    ensure!(
        preview.succeeded() && preview.stderr.contains("Left out of the build: .env"),
        "{preview}"
    );
    expect("shop-preview-1", "second")?;
    expect("shop", "first")?;
    run("cd conf/sub; swarmr deploy")?.ok()?;
    expect("shop", "second")?;
    run("swarmr stack rollback shop")?.ok()?;
    let diff = run("swarmr stack diff shop")?;
    ensure!(diff.stderr.contains("swarmr deploy --dry-run"), "{diff}");
    run("mkdir ../other; cp -a ../shop ../other; cd ../other/shop; swarmr deploy --dry-run")?
        .ok()?;
    let other = |edit: &str| format!("cd ../other/shop; sed -i {edit} compose.yaml; swarmr deploy");
    for (script, advice) in [
        (
            other("s/shop.test/blog.test/").as_str(),
            "none of its routes",
        ),
        ("cd ../other/shop; swarmr rollback", "none of its routes"),
        (
            "cd ../other/shop; swarmr exec web true",
            "none of its routes",
        ),
        ("cd ../other/shop; swarmr logs web", "none of its routes"),
        (other("s/web/blog/").as_str(), "none of its services"),
        (
            "cd ../other/shop; swarmr stack rm -E preview-1",
            "none of its services",
        ),
        (
            "cd ../other/shop; swarmr volume undelete -E preview-1 data",
            "none of its services",
        ),
        (
            "cd ../other/shop; swarmr backup ls -E preview-1 data",
            "none of its services",
        ),
        (
            "cd ../other/shop; swarmr secret update -E preview-1 key start",
            "none of its services",
        ),
        ("swarmr deploy -E production", "without -E"),
        ("mv conf gone; swarmr deploy", "does not exist here"),
    ] {
        let refused = run(script)?;
        ensure!(
            !refused.succeeded() && refused.stderr.contains(advice),
            "{refused}"
        );
    }
    run("cd ../other/shop; COMPOSE_PROJECT_NAME=shop swarmr deploy --dry-run")?.ok()?;
    run("cd ../other/shop; swarmr ps shop_web")?.ok()?;
    run("cp compose.yaml ../other/shop; cd ../other/shop; rm -r .env conf; swarmr ps web")?.ok()?;
    run("echo SWARMR_ENVIRONMENT=staging > .env; swarmr ps -E preview-1 web")?.ok()?;
    for script in ["swarmr deploy", "swarmr rollback", "swarmr exec web true"] {
        let refused = run(script)?;
        ensure!(
            !refused.succeeded() && refused.stderr.contains("cannot select"),
            "{refused}"
        );
    }
    expect("shop", "first")
}
