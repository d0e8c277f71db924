//! Tests `stack history` and `stack rollback` on running daemons.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, image, list, run, running, text};

/// A service whose updates are monitored only briefly.
fn quick(image: &str) -> Value {
    json!({"image": image, "deploy": {"update_config": {"monitor": "100ms"}}})
}

fn deploy(node: &LocalNode, folder: &Path, file: &Value, flags: &[&str]) -> Result<Output> {
    let path = folder.join("compose.yml");
    fs::write(&path, file.to_string())?;
    let path = path.display().to_string();
    let command = [
        "stack",
        "deploy",
        "shop",
        "--resolve-image",
        "never",
        "-c",
        &path,
    ];
    node.swarmr(&[&command, flags].concat())
}

fn history(node: &LocalNode) -> String {
    run(
        node,
        "stack history --format {{.Release}}|{{.Cause}}|{{.Status}} shop",
    )
}

fn services(node: &LocalNode) -> String {
    run(
        node,
        "stack services --format {{.Name}}|{{.Image}}|{{.Replicas}} shop",
    )
}

fn git(folder: &Path, arguments: &str) -> Result<String> {
    let mut git = Command::new("git");
    git.args(["-c", "user.name=Ann", "-c", "user.email=ann@example.test"]);
    git.args(arguments.split(' ')).current_dir(folder);
    let output = Output::of(&mut git)?;
    ensure!(output.succeeded(), "{output}");
    Ok(output.stdout.trim().to_owned())
}

#[test]
fn rollback_restores_a_whole_stack_without_its_files() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join(".env"), "TAG=1\nKEY=hunter2\n")?;
    git(folder.path(), "init -q")?;
    git(folder.path(), "commit -q --allow-empty -m Start")?;
    let mut web = quick("web:${TAG}");
    web["secrets"] = json!(["key"]);
    web["ports"] = json!(["8080:80"]);
    let first = json!({
        "services": {"web": web, "old": quick("old:1")},
        "secrets": {"key": {"environment": "KEY"}},
    });
    deploy(node, folder.path(), &first, &[])?.ok()?;
    deploy(node, folder.path(), &first, &[])?.ok()?;
    assert_eq!(history(node), "1|deploy|succeeded");
    let refused = node.swarmr(&["stack", "rollback", "shop"])?;
    assert!(refused.stderr.contains("no earlier release"), "{refused}");

    let shown = node.swarmr(&["stack", "history", "shop", "1"])?;
    assert_eq!(shown.stdout, format!("{first}\n"), "{shown}");
    let commit = git(folder.path(), "rev-parse HEAD")?;
    for line in [
        "by uid:",
        &format!("{commit} (dirty)"),
        "variables: KEY, TAG\n",
    ] {
        assert!(shown.stderr.contains(line), "{line}: {shown}");
    }
    let stored = node.api().get("/swarmr/v1/stacks/shop/releases/1")?;
    assert!(!stored.to_string().contains("hunter2"), "{stored}");

    // The port moves to a new service, and the secret gets new content.
    fs::write(folder.path().join(".env"), "TAG=2\nKEY=other\n")?;
    let mut new = quick("new:1");
    new["ports"] = web["ports"].take();
    web["ports"] = json!([]);
    let second = json!({"services": {"web": web, "new": new}, "secrets": first["secrets"]});
    deploy(node, folder.path(), &second, &["--prune"])?.ok()?;
    drop(folder);

    run(node, "stack rollback --dry-run shop");
    assert_eq!(services(node), "shop_new|new:1|1/1\nshop_web|web:2|1/1");
    run(node, "stack rollback shop");
    assert_eq!(services(node), "shop_old|old:1|1/1\nshop_web|web:1|1/1");
    let spec = node.api().get("/services/shop_web")?["Spec"].take();
    let secret = text(&spec, "/TaskTemplate/ContainerSpec/Secrets/0/SecretName");
    assert_eq!(secret, "shop_key");
    assert_eq!(spec["EndpointSpec"]["Ports"][0]["PublishedPort"], 8080);
    assert_eq!(
        history(node),
        "3|rollback to 1|succeeded\n2|deploy|succeeded\n1|deploy|succeeded"
    );
    assert_eq!(run(node, "stack history shop 3"), first.to_string());
    let audit = run(node, "audit");
    assert!(audit.contains("stack rollback"), "{audit}");

    run(node, "secret rm shop_key.2");
    let refused = node.swarmr(&["stack", "rollback", "--to", "2", "shop"])?;
    let reason = "service shop_web needs secret shop_key.2, which was removed";
    assert!(
        !refused.succeeded() && refused.stderr.contains(reason),
        "{refused}"
    );
    assert_eq!(services(node), "shop_old|old:1|1/1\nshop_web|web:1|1/1");

    run(node, "stack rm shop");
    let removed = node.swarmr(&["stack", "history", "shop"])?;
    assert!(removed.stderr.contains("stack shop not found"), "{removed}");
    Ok(())
}

#[test]
fn deployments_remove_the_generations_that_nothing_can_return_to() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let mut web = quick("web:1");
    web["secrets"] = json!(["key"]);
    web["configs"] = json!(["site"]);
    let file = json!({
        "services": {"web": web},
        "secrets": {"key": {"file": "content"}},
        "configs": {"site": {"file": "content"}},
    });
    for release in 1..=14 {
        fs::write(folder.path().join("content"), format!("value {release}"))?;
        deploy(node, folder.path(), &file, &[])?.ok()?;
        if release == 2 {
            // Only an early revision of another service refers to this generation.
            run(
                node,
                "service create -d --no-resolve-image --name other --secret shop_key.2 web:1",
            );
            run(node, "service update -d --secret-rm shop_key.2 other");
            run(node, "service update -d --env-add A=1 other");
        }
    }
    assert_eq!(run(node, "config ls -q").lines().count(), 11);
    assert_eq!(run(node, "secret ls -q").lines().count(), 12);
    run(node, "secret inspect shop_key.2");

    deploy(node, folder.path(), &file, &[])?.ok()?;
    assert!(history(node).starts_with("14|"));
    run(node, "stack rollback --to 5 shop");
    Ok(())
}

#[test]
fn deployments_remove_the_secrets_of_files_that_are_no_longer_shipped() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    fs::write(folder.path().join("content"), "value")?;
    let shipped = (2..=14).map(|build| {
        (
            format!("app.{build}.js"),
            json!({"io.swarmr.shipped": "true"}),
        )
    });
    for (name, labels) in
        std::iter::once(("declared-0123abcd".to_owned(), json!({}))).chain(shipped)
    {
        let mut web = quick("web:1");
        web["secrets"] = json!([name]);
        let secrets = json!({name: {"file": "content", "labels": labels}});
        let file = json!({"services": {"web": web}, "secrets": secrets});
        deploy(node, folder.path(), &file, &[])?.ok()?;
    }
    assert_eq!(run(node, "secret ls -q").lines().count(), 12);
    run(node, "secret inspect shop_declared-0123abcd");
    run(node, "stack rollback --to 5 shop");
    Ok(())
}

#[test]
fn old_generations_give_way_in_a_full_quota() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    run(node, "namespace create team --quota secrets=3,configs=3");
    let mut web = quick("web:1");
    web["secrets"] = json!(["key"]);
    web["configs"] = json!(["site"]);
    let file = json!({
        "services": {"web": web},
        "secrets": {"key": {"file": "content"}},
        "configs": {"site": {"file": "content"}},
    });
    let content = folder.path().join("content");
    for release in 1..=4 {
        fs::write(&content, format!("value {release}"))?;
        deploy(node, folder.path(), &file, &["-n", "team"])?.ok()?;
        if release == 1 {
            fs::write(&content, "rotated")?;
            let path = content.display();
            run(node, &format!("secret update team_shop_key {path}"));
        }
    }
    // The rotated value is in no file.
    run(node, "secret inspect team_shop_key team_shop_key.3");
    run(node, "config inspect team_shop_site.2");

    fs::write(&content, "value 5")?;
    deploy(node, folder.path(), &file, &["-n", "team", "--prune"])?.ok()?;

    // What is in use stays, and a refused release removes nothing.
    run(node, "namespace update team --quota secrets=1");
    fs::write(&content, "value 6")?;
    let refused = deploy(node, folder.path(), &file, &["-n", "team"])?;
    assert!(refused.stderr.contains("quota secrets"), "{refused}");
    run(node, "-n team stack rollback shop");
    Ok(())
}

#[test]
fn rollback_fails_if_the_newest_release_only_pruned_files() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    for (tag, flags) in [(1, &[][..]), (2, &[]), (3, &[]), (3, &["--prune"])] {
        let mut web = quick(&format!("web:{tag}"));
        web["configs"] = json!(["site"]);
        let file = json!({"services": {"web": web}, "configs": {"site": {"file": "content"}}});
        fs::write(folder.path().join("content"), format!("value {tag}"))?;
        deploy(node, folder.path(), &file, flags)?.ok()?;
    }
    let refused = node.swarmr(&["stack", "rollback", "shop"])?;
    assert!(
        !refused.succeeded() && refused.stderr.contains("with --to"),
        "{refused}"
    );
    run(node, "stack rollback --to 2 shop");
    assert!(services(node).contains("web:2"));
    Ok(())
}

#[test]
fn rollback_skips_failed_releases_and_undoes_unrecorded_changes() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let file = |migration: &str, web: &str| {
        let mut web = quick(web);
        web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
        json!({"services": {"web": web, "migrate": quick(migration)}})
    };
    let expect_history = |expected: &str| {
        eventually("the daemon has decided the status", WAIT_LIMIT, || {
            let history = history(node);
            ensure!(history.starts_with(expected), "{history}");
            Ok(())
        })
    };
    let web_images = || {
        let tasks = running(&node.api(), "shop_web")?;
        anyhow::Ok(Vec::from_iter(tasks.iter().map(image)))
    };
    deploy(node, folder.path(), &file("once:1", "web:1"), &["-d"])?.ok()?;
    expect_history("1|deploy|succeeded")?;
    deploy(node, folder.path(), &file("broken:2", "web:2"), &["-d"])?.ok()?;
    expect_history("2|deploy|failed\n1|deploy|succeeded")?;
    deploy(node, folder.path(), &file("once:3", "web:3"), &[])?.ok()?;

    run(node, "service scale -d shop_web=2");
    run(node, "stack rollback shop");
    assert_eq!(web_images()?, ["web:1", "web:1"]);
    assert_eq!(
        history(node),
        "4|rollback to 1|succeeded\n3|deploy|succeeded\n2|deploy|failed\n1|deploy|succeeded"
    );

    run(
        node,
        "service update -d --no-resolve-image --image web:hotfix shop_web",
    );
    run(node, "stack rollback shop");
    assert_eq!(web_images()?, ["web:1", "web:1"]);
    expect_history("5|rollback to 4|succeeded")
}

#[test]
fn rollback_changes_nothing_if_a_port_is_taken() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let first = json!({"services": {"web": {"image": "web:1", "ports": ["8080:80"]}}});
    deploy(node, folder.path(), &first, &["-d"])?.ok()?;
    let second = json!({"services": {"web": quick("web:2")}});
    deploy(node, folder.path(), &second, &["-d"])?.ok()?;
    run(
        node,
        "service create -d --no-resolve-image --name other -p 8080:80 web:1",
    );
    let refused = node.swarmr(&["stack", "rollback", "-d", "--to", "1", "shop"])?;
    let reason = "port 8080/tcp is already in use by service other";
    assert!(
        !refused.succeeded() && refused.stderr.contains(reason),
        "{refused}"
    );
    assert_eq!(refused.stdout, "");
    assert_eq!(
        list(&node.api(), "/swarmr/v1/stacks/shop/releases")?.len(),
        2
    );
    Ok(())
}
