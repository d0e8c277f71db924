//! Changes the variables of deployed projects, with the CLI and with the web UI.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use swarmr_api_types::uri::encode;
use tempfile::TempDir;
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, list, run, text};
use super::project_commands::in_project;
use super::users::{Browser, Page};

const FORM: &str = "/page/stacks/deploy";
const FILE: &str = "\
services:
  web:
    build: app
    env_file: web.env
    environment: {NAME: '${A}-${B}'}
    secrets: [key, login]
    volumes: ['./app.conf:/etc/app.conf:ro']
    deploy: {update_config: {monitor: 1s}}
  worker:
    image: worker:1
    post_start: [{command: ['${HOOK}']}]
    deploy: {update_config: {monitor: 1s}}
secrets:
  key: {environment: KEY}
  login: {content: 'user:${PW}'}
";

fn project(node: &LocalNode, name: &str) -> Result<TempDir> {
    let folder = tempfile::tempdir()?;
    fs::create_dir(folder.path().join("app"))?;
    for (file, content) in [
        ("compose.yaml", format!("name: {name}\n{FILE}").as_str()),
        ("app/Dockerfile", "FROM base\n"),
        ("app.conf", "shipped"),
        (".env", "A=x-y\nB=z\nKEY=first\nPW=one\nHOOK=true\n"),
        ("web.env", "LEVEL=info\n"),
    ] {
        fs::write(folder.path().join(file), content)?;
    }
    in_project(node, folder.path(), "deploy --resolve-image never")?.ok()?;
    Ok(folder)
}

fn container(node: &LocalNode, service: &str) -> Result<Value> {
    let service = node.api().get(&format!("/services/{service}"))?;
    Ok(service["Spec"]["TaskTemplate"]["ContainerSpec"].clone())
}

/// Returns the verdicts and what the services have, without the stack's name, once no release runs.
fn outcome(node: &LocalNode, stack: &str) -> Result<String> {
    let releases = eventually("the release has finished", WAIT_LIMIT, || {
        let releases = list(&node.api(), &format!("/swarmr/v1/stacks/{stack}/releases"))?;
        ensure!(releases[0]["InProgress"] == false, "{}", releases[0]);
        Ok(releases)
    })?;
    let verdicts = releases
        .iter()
        .map(|it| json!([it["Status"], it["Rollback"]]));
    let web = container(node, &format!("{stack}_web"))?;
    let secrets = web["Secrets"].as_array().into_iter().flatten();
    let secrets = secrets.map(|it| text(it, "/SecretName"));
    let outcome = json!([
        Vec::from_iter(verdicts),
        web["Env"],
        Vec::from_iter(secrets.filter(|name| name.contains("_key") || name.contains("_login"))),
    ]);
    Ok(outcome.to_string().replace(stack, "STACK"))
}

/// Submits the form of `page` with its hidden fields and `fields`.
fn submit(browser: &Browser, page: &Page, fields: &str) -> Result<Page> {
    let mut form = fields.to_owned();
    for name in [
        "token",
        "key",
        "stack",
        "release",
        "after",
        "only",
        "previewed",
    ] {
        if let Ok(value) = page.between(&format!("name=\"{name}\" value=\""), "\"") {
            form = format!("{form}&{name}={}", encode(value));
        }
    }
    browser.send("POST", FORM, &form)
}

/// Returns the preview, which it has also confirmed if it could.
fn set_in_browser(browser: &Browser, stack: &str, assignments: &[&str]) -> Result<Page> {
    let form = browser
        .get(&format!("{FORM}?stack={stack}&only=variables"))?
        .expect(200)?;
    let fields = format!("variables={}", encode(&assignments.join("\n")));
    let preview = submit(browser, &form, &format!("{fields}&do=plan"))?;
    if preview.0.contains("value=\"deploy\"") {
        submit(browser, &preview, &format!("{fields}&do=deploy"))?.expect(303)?;
    }
    Ok(preview)
}

fn set_in_shell(node: &LocalNode, stack: &str, arguments: &[&str]) -> Result<Output> {
    node.swarmr(&[&["stack", "set", stack][..], arguments].concat())
}

#[test]
fn extended_the_cli_and_the_web_ui_change_variables_alike() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    for name in ["left", "right"] {
        project(node, name)?.close()?;
    }
    let browser = Browser::of_operator(node)?;
    for (assignments, works, expected) in [
        (
            &["B=prod", "LEVEL=debug"][..],
            true,
            r#"["LEVEL=debug","NAME=x-y-prod"]"#,
        ),
        (&["PW=two"][..], true, "STACK_login.2"),
        (
            &["B=lost", "HOOK=false"][..],
            false,
            r#"[[["failed","completed"]"#,
        ),
        // The failed release's values are gone with it.
        (&["A=a"][..], true, "NAME=a-prod"),
    ] {
        let output = set_in_shell(node, "left", assignments)?;
        assert_eq!(output.code == Some(0), works, "{}", output.stderr);
        set_in_browser(&browser, "right", assignments)?.expect(200)?;
        let left = outcome(node, "left")?;
        assert_eq!(left, outcome(node, "right")?);
        assert!(left.contains(expected), "{left}");
    }

    let before = outcome(node, "left")?;
    let output = set_in_shell(node, "left", &["LEVLE=warn"])?;
    let page = set_in_browser(&browser, "right", &["LEVLE=warn"])?.expect(400)?;
    assert_ne!(output.code, Some(0));
    for message in [&output.stderr, &page.0] {
        assert!(
            message.contains("uses or sets the variable LEVLE"),
            "{message}"
        );
    }
    for stack in ["left", "right"] {
        assert_eq!(outcome(node, stack)?, before);
    }

    let form = browser
        .get(&format!("{FORM}?stack=right&release=4"))?
        .expect(200)?;
    for shown in [
        "This release has failed.",
        "The stack runs release 5.",
        "name=\"value-B\" value=\"lost\"",
    ] {
        assert!(form.0.contains(shown), "{}", form.0);
    }
    Ok(())
}

#[test]
fn extended_a_change_keeps_the_rest_and_lasts_until_the_next_deployment() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = project(node, "shop")?;
    fs::write(folder.path().join("rotated"), "second")?;
    in_project(node, folder.path(), "secret update key rotated")?.ok()?;
    let mut expected = container(node, "shop_web")?;

    let plan = run(node, "stack set shop --dry-run B=prod");
    assert_eq!(
        plan.trim_end(),
        "~ variable B\n~ service shop_web: env NAME"
    );
    assert_eq!(container(node, "shop_web")?, expected);
    run(node, "stack set shop B=prod");
    expected["Env"] = json!(["LEVEL=info", "NAME=x-y-prod"]);
    assert_eq!(container(node, "shop_web")?, expected);

    run(node, "stack set shop A=a --unset LEVEL");
    assert_eq!(container(node, "shop_web")?["Env"], json!(["NAME=a-prod"]));
    run(node, "stack rollback --to 3 shop");
    run(node, "stack set shop LEVEL=warn");
    let environment = json!(["LEVEL=warn", "NAME=x-y-prod"]);
    assert_eq!(container(node, "shop_web")?["Env"], environment);

    fs::write(folder.path().join("web.env"), "LEVEL=warn\n")?;
    let next = in_project(node, folder.path(), "deploy --resolve-image never")?;
    let warnings = next.stderr.clone();
    next.ok()?;
    assert!(
        warnings.contains("variable B was changed in the cluster"),
        "{warnings}"
    );
    assert!(!warnings.contains("variable LEVEL was"), "{warnings}");
    let environment = json!(["LEVEL=warn", "NAME=x-y-z"]);
    assert_eq!(container(node, "shop_web")?["Env"], environment);
    Ok(())
}

/// Deploys `shop`, whose image is made of `TAG`. Its other variables do not make its spec grow.
fn tagged(node: &LocalNode) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let quick = json!({"update_config": {"monitor": "100ms"}});
    let file = json!({"name": "shop", "services": {
        "web": {"image": "web:${TAG}", "environment": {"HAS": "${A:+a}${B:+b}${C:+c}"}, "deploy": quick},
        "db": {"image": "db:1", "deploy": quick},
    }});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    fs::write(folder.path().join(".env"), "TAG=1\n")?;
    in_project(node, folder.path(), "deploy --resolve-image never")?.ok()?;
    Ok(())
}

#[test]
fn extended_a_changed_tag_replaces_only_its_own_image() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    tagged(node)?;
    let db = container(node, "shop_db")?;
    let mut request = json!({"Variables": {"Values": {"TAG": "2"}}});
    let plan = node.api().post("/swarmr/v1/stacks/shop/plan", &request)?;
    assert_eq!(plan["NewImages"], json!(["web:2"]));

    let pinned = format!("web:2@sha256:{}", "0a".repeat(32));
    request["Variables"]["Images"] = json!({"web:2": {"Reference": pinned}});
    node.api().post("/swarmr/v1/stacks/shop/apply", &request)?;
    outcome(node, "shop")?;
    // The pin lasts for as long as the tag does.
    for (assignment, image) in [("A=1", pinned.as_str()), ("TAG=3", "web:3")] {
        set_in_shell(node, "shop", &[assignment])?.ok()?;
        assert_eq!(container(node, "shop_web")?["Image"], image);
    }
    let failed = set_in_shell(node, "shop", &["TAG=broken"])?;
    assert_eq!(failed.code, Some(8), "{failed}");
    outcome(node, "shop")?;
    assert_eq!(container(node, "shop_web")?["Image"], "web:3");
    assert_eq!(container(node, "shop_db")?, db);
    Ok(())
}

#[test]
fn a_change_beyond_the_limits_is_refused_whole() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    tagged(node)?;
    let large = ["A", "B", "C"].map(|name| format!("{name}={}", "x".repeat(100 << 10)));
    set_in_shell(node, "shop", &[&large[0], &large[1]])?.ok()?;
    let before = outcome(node, "shop")?;
    assert!(before.contains("HAS=ab"), "{before}");
    let many = Vec::from_iter((0..257).map(|it| format!("V{it}=1")));
    for (arguments, reason) in [
        (&large[2..], "put large values into secrets or configs"),
        (&many[..], "at most 256 at once"),
    ] {
        let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
        let output = set_in_shell(node, "shop", &arguments)?;
        assert!(!output.succeeded(), "{}", output.stderr);
        assert!(output.stderr.contains(reason), "{}", output.stderr);
        assert_eq!(outcome(node, "shop")?, before);
    }
    set_in_shell(node, "shop", &["--unset", "A", &large[2]])?.ok()?;
    assert_eq!(container(node, "shop_web")?["Env"], json!(["HAS=bc"]));
    Ok(())
}

/// Deploys `shop`, whose `web` has these variables, awaits a migration and has a secret from `KEY`.
fn deploy_shop(node: &LocalNode, code: &str, environment: &Value) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let web = json!({
        "image": "web:1",
        "environment": environment,
        "secrets": ["key"],
        "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
        "deploy": {"update_config": {"monitor": "100ms"}, "rollback_config": {"monitor": "100ms"}},
    });
    let file = json!({"name": "shop", "secrets": {"key": {"environment": "KEY"}}, "services": {
        "web": web,
        "migrate": {"image": format!("once:{code}"), "environment": ["LEVEL"]},
    }});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    fs::write(folder.path().join(".env"), "LEVEL=info\nKEY=first\n")?;
    in_project(node, folder.path(), "deploy --resolve-image never")?.ok()?;
    Ok(())
}

fn refusal(node: &LocalNode, assignment: &str) -> Result<String> {
    let output = set_in_shell(node, "shop", &[assignment])?;
    ensure!(!output.succeeded(), "{output}");
    Ok(output.stderr)
}

#[test]
fn a_change_starts_from_the_files_that_were_deployed_last() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    deploy_shop(node, "1", &json!({"LEVEL": "info"}))?;
    // The second time, nothing changes.
    for _ in 0..2 {
        deploy_shop(node, "1", &json!({"LEVEL": "${LEVEL}"}))?;
        let history = list(&node.api(), "/swarmr/v1/stacks/shop/releases")?;
        assert_eq!(history.len(), 2);
    }
    run(node, "stack set shop LEVEL=debug");
    assert_eq!(container(node, "shop_web")?["Env"], json!(["LEVEL=debug"]));
    Ok(())
}

#[test]
fn a_change_undoes_no_rollback_and_no_rotation() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    for code in ["1", "2"] {
        deploy_shop(node, code, &json!({"CODE": code, "LEVEL": "${LEVEL}"}))?;
    }
    run(node, "service rollback shop_web");
    let error = refusal(node, "LEVEL=debug")?;
    assert!(error.contains("rolled back since release 2"), "{error}");

    run(node, "stack rollback --to 1 shop");
    let migrations = || run(node, "service ps -q shop_migrate");
    let before = migrations();
    run(node, "stack set shop LEVEL=debug");
    let environment = json!(["CODE=1", "LEVEL=debug"]);
    assert_eq!(container(node, "shop_web")?["Env"], environment);
    assert!(migrations().lines().all(|task| before.contains(task)));

    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("rotated"), "second")?;
    in_project(node, folder.path(), "secret update shop_key rotated")?.ok()?;
    let error = refusal(node, "KEY=first")?;
    assert!(error.contains("swarmr secret update shop_key"), "{error}");
    run(node, "stack set shop KEY=third");
    Ok(())
}

#[test]
fn a_deployment_that_catches_up_with_a_service_is_what_a_change_starts_from() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    deploy_shop(node, "1", &json!({"LOGIN": "old"}))?;
    run(node, "service update --env-add LOGIN=new shop_web");
    let error = refusal(node, "KEY=second")?;
    assert!(error.contains("deploy the project"), "{error}");
    deploy_shop(node, "1", &json!({"LOGIN": "new"}))?;
    run(node, "stack set shop KEY=second");
    assert_eq!(container(node, "shop_web")?["Env"], json!(["LOGIN=new"]));
    Ok(())
}

#[test]
fn a_new_variable_that_the_compose_file_overrides_is_refused() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let web = json!({
        "image": "web:1",
        "env_file": ".env",
        "environment": {"MODE": "fixed"},
        "deploy": {"update_config": {"monitor": "100ms"}},
    });
    let file = json!({"name": "shop", "services": {"web": web}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    fs::write(folder.path().join(".env"), "LEVEL=info\n")?;
    in_project(node, folder.path(), "deploy --resolve-image never")?.ok()?;
    let error = refusal(node, "MODE=other")?;
    assert!(error.contains("give MODE a fixed value"), "{error}");
    run(node, "stack set shop ADDED=1");
    Ok(())
}

/// Previews Redeploy at `query` with `file`, and a generated file that changes nothing.
fn preview_file(browser: &Browser, query: &str, file: &str) -> Result<Page> {
    let form = browser.get(&format!("{FORM}?{query}"))?.expect(200)?;
    let (file, generated) = (encode(file), encode("x-swarmr: {}"));
    submit(
        browser,
        &form,
        &format!("file={file}&file1={generated}&do=plan"),
    )
}

#[test]
fn a_release_is_not_applied_again_over_a_changed_or_removed_service() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    deploy_shop(node, "1", &json!({"LEVEL": "${LEVEL}"}))?;
    run(node, "service scale shop_web=2");
    run(node, "stack set shop LEVEL=warn");
    let browser = Browser::of_operator(node)?;
    let assert_refused = |reason: &str| -> Result<()> {
        let error = refusal(node, "LEVEL=debug")?;
        assert!(error.contains(reason), "{error}");
        let file = "services: {web: {image: 'web:1'}}";
        let page = preview_file(&browser, "stack=shop", file)?.expect(409)?;
        assert!(page.0.contains(reason), "{}", page.0);
        Ok(())
    };
    run(node, "service update --label-add team=a shop_web");
    assert_refused("has been updated or rolled back since release 2")?;

    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("rotated"), "second")?;
    in_project(node, folder.path(), "secret update shop_key rotated")?.ok()?;
    assert_refused("has been updated or rolled back since release 2")?;

    run(node, "service rm shop_web");
    assert_refused("has been removed since release 2")
}

#[test]
fn a_redeployment_runs_no_job_that_a_rollback_has_skipped() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    for code in ["1", "2"] {
        deploy_shop(node, code, &json!({"CODE": code}))?;
    }
    run(node, "stack rollback --to 1 shop");
    let browser = Browser::of_operator(node)?;
    for (image, stays_skipped) in [("once:1", true), ("once:3", false)] {
        let file = json!({"services": {
            "web": {
                "image": "web:1",
                "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            },
            "migrate": {"image": image, "environment": {"LEVEL": "debug"}},
        }});
        let page = preview_file(&browser, "stack=shop", &file.to_string())?.expect(200)?;
        let is_skipped = page.0.contains("a rollback has skipped it");
        assert_eq!(is_skipped, stays_skipped, "{}", page.0);
    }
    Ok(())
}

#[test]
fn the_form_replaces_no_project_and_edits_no_environment() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let web = json!({
        "image": "web:1",
        "environment": {"LEVEL": "${LEVEL:-info}"},
        "deploy": {"update_config": {"monitor": "100ms"}},
    });
    let file = json!({"name": "shop", "services": {"web": web}}).to_string();
    fs::write(folder.path().join("compose.yaml"), &file)?;
    in_project(
        node,
        folder.path(),
        "deploy -E staging --resolve-image never",
    )?
    .ok()?;
    let browser = Browser::of_operator(node)?;

    let empty = browser.get(FORM)?.expect(200)?;
    let fields = format!("stack=shop-staging&file={}&do=plan", encode(&file));
    let pasted = submit(&browser, &empty, &fields)?.expect(409)?;
    assert!(pasted.0.contains("use Redeploy"), "{}", pasted.0);

    let file = file.replace("web:1", "web:2");
    let edited = preview_file(&browser, "stack=shop-staging", &file)?.expect(409)?;
    assert!(edited.0.contains("swarmr deploy -E"), "{}", edited.0);
    set_in_browser(&browser, "shop-staging", &["LEVEL=debug"])?.expect(200)?;
    Ok(())
}
