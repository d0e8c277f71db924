//! Tests that a stack's release goes live only if it works, and that the exit code reflects that.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, image, run, running, tasks, text};
use crate::api::docker_clients;

fn write(node: &LocalNode, services: &Value) -> Result<String> {
    let path = node.state_dir().with_file_name("compose.yml");
    fs::write(
        &path,
        json!({"version": "3.8", "services": services}).to_string(),
    )?;
    Ok(path.display().to_string())
}

fn deploy(node: &LocalNode, services: &Value) -> Result<Output> {
    let file = write(node, services)?;
    node.swarmr(&[
        "stack",
        "deploy",
        "--prune",
        "--resolve-image",
        "never",
        "--wait-timeout",
        "60s",
        "-c",
        &file,
        "shop",
    ])
}

/// A service whose updates are monitored only briefly.
fn quick(image: &str) -> Value {
    json!({"image": image, "deploy": {"update_config": {"monitor": "100ms"}}})
}

fn with_migration(migration: &str, web: &str) -> Value {
    let mut web = quick(web);
    web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
    // The dependant comes first in the file.
    json!({"app": web, "migrate": quick(migration)})
}

fn running_images(node: &LocalNode, service: &str) -> Result<Vec<String>> {
    Ok(running(&node.api(), service)?.iter().map(image).collect())
}

#[test]
fn a_migration_that_fails_late_fails_the_deployment_and_runs_again_with_the_next() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    deploy(node, &with_migration("once:1", "web:1"))?.ok()?;
    let unchanged = deploy(node, &with_migration("once:1", "web:1"))?;
    assert!(
        unchanged.stderr.contains("nothing to change"),
        "{unchanged}"
    );

    for attempts in [1, 2] {
        let failed = deploy(node, &with_migration("fleeting:2", "web:2"))?;
        assert!(
            !failed.succeeded() && failed.stderr.contains("shop_migrate"),
            "{failed}"
        );
        assert!(!failed.stderr.contains("nothing to change"), "{failed}");
        eventually("the dependant's update has failed", WAIT_LIMIT, || {
            let message = text(
                &node.api().get("/services/shop_app")?,
                "/UpdateStatus/Message",
            );
            ensure!(
                message.contains("service shop_migrate has failed"),
                "{message}"
            );
            Ok(())
        })?;
        assert_eq!(running_images(node, "shop_app")?, ["web:1"]);
        assert_eq!(tasks(&node.api(), "shop_migrate")?.len(), 1 + attempts);
    }
    deploy(node, &with_migration("once:3", "web:2"))?.ok()?;
    assert_eq!(running_images(node, "shop_app")?, ["web:2"]);
    Ok(())
}

#[test]
fn a_first_deployment_does_not_wait_for_the_dependants_of_a_failed_migration() -> Result<()> {
    let local = cluster(1, 1)?;
    let failed = deploy(&local[0], &with_migration("broken:1", "web:1"))?;
    assert_eq!(failed.code, Some(10), "{failed}");
    Ok(())
}

#[test]
fn both_clients_run_a_failed_job_again() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let policy = json!({"mode": "replicated-job", "restart_policy": {"condition": "none"}});
    let services = json!({"seed": {"image": "broken:1", "deploy": policy}});
    let iteration = || {
        Ok::<_, anyhow::Error>(
            node.api().get("/services/shop_seed")?["JobStatus"]["JobIteration"]["Index"].take(),
        )
    };
    let mut seen = Vec::new();
    for _ in 0..2 {
        assert_eq!(deploy(node, &services)?.code, Some(10));
        seen.push(iteration()?);
    }
    let file = write(node, &services)?;
    // Docker 20.10's client knows no jobs in a stack.
    let newest = &docker_clients()[0];
    for _ in 0..2 {
        let mut docker = Command::new(newest);
        docker.env("DOCKER_HOST", format!("unix://{}", node.socket().display()));
        docker.args([
            "stack",
            "deploy",
            "--resolve-image",
            "never",
            "-c",
            &file,
            "shop",
        ]);
        Output::of(&mut docker)?.ok()?;
        seen.push(iteration()?);
    }
    assert!(seen.windows(2).all(|pair| pair[0] != pair[1]), "{seen:?}");
    Ok(())
}

#[test]
fn a_routed_service_keeps_its_old_task_until_the_new_one_listens() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let routed = |image: &str| {
        let own = json!({"routes": ["shop.test=8080"], "update": {"progress_deadline": "12s"}});
        json!({"web": {"image": image, "x-swarmr": own}})
    };
    deploy(node, &routed("web:1"))?.ok()?;
    let policy = node.api().get("/services/shop_web")?["Spec"]["UpdateConfig"].take();
    assert_eq!(
        [&policy["Order"], &policy["FailureAction"]],
        ["start-first", "rollback"]
    );
    let before = running(&node.api(), "shop_web")?.remove(0);

    let failed = deploy(node, &routed("closed:2"))?;
    assert_eq!(failed.code, Some(8), "{failed}");
    let events = run(
        node,
        "service history shop_web --format {{.Revision}}/{{.Healthy}}",
    );
    assert_eq!(events, "3 (current)/true\n2/false\n1/true");
    assert!(failed.stderr.contains("port 8080"), "{failed}");
    let after = running(&node.api(), "shop_web")?;
    assert_eq!(
        Vec::from_iter(after.iter().map(|it| &it["ID"])),
        [&before["ID"]]
    );
    Ok(())
}

#[test]
fn an_authentication_service_must_listen_and_is_rolled_back() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let protected = |login: &str| {
        let mut web = quick("web:1");
        web["x-swarmr"] = json!({"routes": ["shop.test=80,forward-auth=login:9091"]});
        let mut login = quick(login);
        login["x-swarmr"] = json!({"update": {"progress_deadline": "5s"}});
        json!({"web": web, "login": login})
    };
    deploy(node, &protected("login:1"))?.ok()?;
    let before = running(&node.api(), "shop_login")?.remove(0);

    let failed = deploy(node, &protected("closed:2"))?;
    assert_eq!(failed.code, Some(8), "{failed}");
    assert!(failed.stderr.contains("port 9091"), "{failed}");
    let again = node.swarmr(&["service", "rollback", "shop_login"])?;
    assert!(
        again.succeeded() && again.stderr.contains("already rolled back"),
        "{again}"
    );
    assert_eq!(running(&node.api(), "shop_login")?[0]["ID"], before["ID"]);
    Ok(())
}

#[test]
fn a_published_port_that_stays_closed_is_a_warning() -> Result<()> {
    let local = cluster(1, 1)?;
    let create = "service create -q --update-monitor 100ms --name web -p 8080:80 closed:1";
    let created = local[0].swarmr(&Vec::from_iter(create.split(' ')))?;
    assert!(created.succeeded(), "{created}");
    assert!(
        created
            .stderr
            .contains("did not listen on its published port 80"),
        "{created}"
    );
    Ok(())
}

#[test]
fn a_missing_image_stops_no_task_of_any_shape() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    for (name, options) in [
        ("plain", ""),
        (
            "port",
            " --mode global -p mode=host,published=8080,target=80",
        ),
        ("data", " --mount src=rows,dst=/data"),
        ("init", " --init-container setup=once:1"),
        ("pod", " --sidecar proxy=proxy:1"),
    ] {
        let quick = "-q --no-resolve-image --update-monitor 100ms";
        run(
            node,
            &format!("service create {quick} --name {name}{options} web:1"),
        );
        let before = running(&node.api(), name)?;
        let update = format!("service update {quick} --image missing:2 {name}");
        let failed = node.swarmr(&Vec::from_iter(update.split(' ')))?;
        assert_eq!(failed.code, Some(8), "{failed}");
        assert_eq!(
            running(&node.api(), name)?[0]["ID"],
            before[0]["ID"],
            "{name}"
        );
        run(
            node,
            &format!("service update {quick} --image web:3 {name}"),
        );
        assert_eq!(running_images(node, name)?, ["web:3"]);
    }
    Ok(())
}

#[test]
fn a_service_with_a_port_and_a_route_can_be_renamed_even_to_a_name_with_a_dot() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut web = quick("web:1");
    web["ports"] = json!(["8088:80"]);
    web["x-swarmr"] = json!({"routes": ["shop.test=80"]});
    deploy(node, &json!({"web": web}))?.ok()?;
    deploy(node, &json!({"front.v2": web}))?.ok()?;
    assert_eq!(
        run(node, "service ls --format {{.Name}}/{{.Ports}}"),
        "shop_front.v2/*:8088->80/tcp"
    );
    assert!(run(node, "service ps shop_front.v2").contains("shop_front.v2.1"));
    web.as_object_mut().unwrap().remove("ports");
    deploy(node, &json!({"site": web}))?.ok()?;
    assert!(run(node, "route ls").contains("shop_site"));
    Ok(())
}

#[test]
fn the_secret_of_a_rollback_target_does_not_vanish_silently() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    node.api()
        .post("/secrets/create", &super::helpers::config("old", "value"))?;
    run(
        node,
        "service create -q --update-monitor 100ms --name web --secret old web:1",
    );
    run(
        node,
        "service update -d --secret-rm old --image pulls-for-600:2 web",
    );
    let refused = node.swarmr(&["secret", "rm", "old"])?;
    assert!(
        !refused.succeeded() && refused.stderr.contains("web"),
        "{refused}"
    );

    run(node, "service rollback -q web");
    run(node, "service update -q --secret-rm old web");
    let removed = node.swarmr(&["secret", "rm", "old"])?;
    assert!(
        removed.succeeded() && removed.stderr.contains("no longer be rolled back"),
        "{removed}"
    );
    assert!(run(node, "status").contains("service web cannot be rolled back"));
    Ok(())
}

#[test]
fn a_worker_that_is_meant_to_exit_can_be_updated() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut worker = json!({"image": "web:1", "deploy": {
        "update_config": {"monitor": "3s", "failure_action": "rollback"},
        "rollback_config": {"monitor": "100ms"},
    }});
    deploy(node, &json!({"worker": worker}))?.ok()?;
    worker["image"] = json!("completes-after-1:2");
    let failed = deploy(node, &json!({"worker": worker}))?;
    assert!(
        !failed.succeeded() && failed.stderr.contains("deploy.restart_policy.delay"),
        "{failed}"
    );
    worker["deploy"]["restart_policy"] = json!({"delay": "100ms"});
    deploy(node, &json!({"worker": worker}))?.ok()?;
    Ok(())
}

#[test]
fn extended_a_worker_that_exits_after_its_monitor_time_needs_no_delay() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut services = json!({"worker": {"image": "web:1", "deploy": {
        "update_config": {"monitor": "5s", "failure_action": "rollback"},
        "rollback_config": {"monitor": "100ms"},
    }}});
    deploy(node, &services)?.ok()?;
    services["worker"]["image"] = json!("completes-after-8:2");
    deploy(node, &services)?.ok()?;
    services["worker"]["image"] = json!("completes-after-2:3");
    let failed = deploy(node, &services)?;
    assert_eq!(failed.code, Some(8), "{failed}");
    Ok(())
}

#[test]
fn the_docker_cli_fails_if_its_update_is_rolled_back() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut web = quick("web:1");
    web["deploy"]["labels"] = json!({"swarmr.route": "shop.test=80"});
    web["deploy"]["rollback_config"] = json!({"monitor": "100ms"});
    deploy(node, &json!({"web": web}))?.ok()?;
    let prepare = "service update --update-progress-deadline 2s --image web:2 shop_web";
    let docker = |line: &str| {
        let mut docker = Command::new(&docker_clients()[0]);
        docker.env("DOCKER_HOST", format!("unix://{}", node.socket().display()));
        Output::of(docker.args(line.split(' ')))
    };
    let file = write(node, &json!({"web": web}))?;
    for next in [
        "service update -q shop_web",
        "service scale shop_web=2",
        "service rollback -q shop_web",
        &format!("stack deploy --detach=false --resolve-image never -c {file} shop"),
    ] {
        run(node, prepare);
        let failed = docker("service update -q --no-resolve-image --image closed:2 shop_web")?;
        assert_eq!(failed.code, Some(1), "{failed}");
        assert!(failed.stderr.contains("port 80"), "{failed}");
        let web = node.api().get("/services/shop_web")?;
        assert_eq!(text(&web, "/UpdateStatus/State"), "rollback_completed");
        docker(next)?.ok()?;
    }
    Ok(())
}

#[test]
fn pruning_keeps_the_services_of_inactive_profiles() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut services = json!({"web": quick("web:1"), "db": quick("db:1"), "old": quick("old:1")});
    let mounts = json!([{"type": "bind", "source": "/tmp", "target": "/data"}]);
    services["db"]["volumes"] = mounts.clone();
    deploy(node, &services)?.ok()?;
    services["db"]["profiles"] = json!(["local"]);
    services.as_object_mut().unwrap().remove("old");
    deploy(node, &services)?.ok()?;
    let names = run(node, "service ls --format {{.Name}}");
    assert_eq!(names, "shop_db\nshop_web");
    services["web"]["image"] = json!("web:2");
    deploy(node, &services)?.ok()?;
    run(node, "stack rollback shop");
    assert_eq!(run(node, "service ls --format {{.Name}}"), names);

    services["newer"] = json!({"image": "db:2", "volumes": mounts});
    let refused = deploy(node, &services)?;
    assert!(refused.stderr.contains("profile"), "{refused}");
    assert!(!refused.succeeded(), "{refused}");
    Ok(())
}
