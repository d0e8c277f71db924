//! Jobs and servers: what runs in a deployment, a rollback, a rotation and a restore, and how often.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, run};
use super::project_commands::in_project;

/// Deploys a stack whose services have a short monitor time.
fn deploy_services(node: &LocalNode, folder: &Path, mut services: Value) -> Result<Output> {
    for service in services.as_object_mut().context("no map")?.values_mut() {
        service["deploy"] =
            json!({"update_config": {"monitor": "1s", "failure_action": "rollback"}});
    }
    let file = json!({"name": "shop", "services": services, "volumes": {"static": {}}});
    fs::write(folder.join("compose.yaml"), file.to_string())?;
    in_project(node, folder, "deploy --resolve-image never")
}

fn task_count(node: &LocalNode, service: &str) -> usize {
    let tasks = run(node, &format!("service ps -q shop_{service}"));
    tasks.lines().count()
}

#[test]
fn a_server_without_restart_stays_finished() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    for web in ["web:1", "web:2"] {
        let name = web.replace(':', "");
        let services = json!({
            "base": {"image": "once:1"}, "web": {"image": web},
            name: {"image": web, "depends_on": ["base"]},
        });
        deploy_services(node, folder.path(), services)?.ok()?;
    }
    let plain = "stack deploy --resolve-image never -c compose.yaml shop";
    for command in [plain, "rollback --to 1"] {
        in_project(node, folder.path(), command)?.ok()?;
    }
    assert_eq!(task_count(node, "base"), 1);
    assert!(!run(node, "status").contains("shop_base"));
    Ok(())
}

#[test]
fn a_server_that_has_stopped_is_reported_and_started_by_the_next_deployment() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let services = json!({"worker": {"image": "completes-after-5:1"}});
    deploy_services(node, folder.path(), services.clone())?.ok()?;
    eventually("the status has a problem", WAIT_LIMIT, || {
        let status = in_project(node, folder.path(), "status --check")?;
        let problem = "a task of shop_worker has exited with 0";
        ensure!(
            !status.succeeded() && status.stdout.contains(problem),
            "{status}"
        );
        Ok(())
    })?;
    let output = deploy_services(node, folder.path(), services)?.ok()?;
    assert!(output.contains("it has stopped"), "{output}");
    assert_eq!(task_count(node, "worker"), 2);
    Ok(())
}

#[test]
fn the_status_warns_of_a_stack_that_repeats_a_service_for_lack_of_a_policy() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let file = json!({"name": "shop", "services": {"seed": {"image": "once:1"}}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    swarmr("stack deploy --detach --resolve-image never -c compose.yaml shop")?.ok()?;
    eventually("the status warns", WAIT_LIMIT, || {
        let status = swarmr("status")?;
        ensure!(status.stdout.contains("shop_seed runs again"), "{status}");
        Ok(())
    })
}

#[test]
fn a_changed_dependency_repeats_only_the_services_that_follow_it() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let after = json!({"condition": "service_completed_successfully"});
    let follows = json!({"condition": "service_started", "restart": true});
    for database in ["db:1", "db:2", "db:2"] {
        let services = json!({
            "db": {"image": database},
            "pool": {"image": "pool:1", "depends_on": ["db"]},
            "cache": {"image": "cache:1", "depends_on": {"db": follows}},
            "migrate": {"image": "once:1", "depends_on": ["pool"]},
            "seed": {"image": "once:1", "restart": "no", "depends_on": ["db"]},
            "web": {"image": "web:1", "depends_on": {"migrate": after}},
        });
        deploy_services(node, folder.path(), services)?.ok()?;
    }
    let counts = ["pool", "cache", "migrate", "seed", "web"].map(|it| task_count(node, it));
    assert_eq!(counts, [1, 2, 2, 1, 1]);

    let path = folder.path().join("compose.yaml");
    fs::write(
        &path,
        fs::read_to_string(&path)?.replace("pool:1", "pool:2"),
    )?;
    in_project(
        node,
        folder.path(),
        "deploy --resolve-image never pool migrate",
    )?
    .ok()?;
    assert_eq!(task_count(node, "migrate"), 3);
    Ok(())
}

#[test]
fn a_job_that_has_failed_with_its_present_spec_does_not_count_as_done() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let deploy = |database: &str, label: &str, flags: &str| {
        let id = run(node, "node ls -q");
        run(node, &format!("node update --label-add jobs={label} {id}"));
        let quick = json!({"update_config": {"monitor": "100ms"}});
        let placed = json!({"placement": {"constraints": ["node.labels.jobs==yes"]}});
        let after = json!({"migrate": {"condition": "service_completed_successfully"}});
        let file = json!({"name": "shop", "services": {
            "db": {"image": database, "deploy": quick},
            "migrate": {"image": "once:1", "depends_on": ["db"], "deploy": placed},
            "web": {"image": "web:1", "depends_on": after, "deploy": quick},
        }});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        in_project(
            node,
            folder.path(),
            &format!("deploy --resolve-image never{flags}"),
        )
    };
    deploy("db:1", "yes", "")?.ok()?;
    let failed = deploy("db:2", "no", " --wait-timeout 10s")?;
    assert!(
        failed.stderr.contains("failed: timed out") && failed.stderr.contains("rolled back"),
        "{failed}"
    );
    let output = deploy("db:1", "yes", "")?.ok()?;
    assert!(
        output.contains("shop_migrate: its last run failed"),
        "{output}"
    );
    Ok(())
}

#[test]
fn a_dependency_that_is_not_required_may_fail() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let after = json!({"condition": "service_completed_successfully", "required": false});
    let services = json!({
        "warm": {"image": "broken:1"},
        "web": {"image": "web:1", "depends_on": {"warm": after}},
    });
    let output = deploy_services(node, folder.path(), services)?;
    assert!(
        output.succeeded()
            && output
                .stderr
                .contains("warning: optional service shop_warm"),
        "{output}"
    );
    let state = run(node, "service ps --format {{.CurrentState}} shop_web");
    assert!(state.starts_with("Running"), "{state}");
    Ok(())
}

#[test]
fn a_worker_that_is_never_restarted_can_be_a_server() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    // It has no kind, like one that an earlier version has deployed.
    let policy = "--restart-condition none --update-monitor 100ms";
    let label = "--label com.docker.stack.namespace=shop";
    run(
        node,
        &format!("service create --name shop_old {label} {policy} worker:1"),
    );
    let services = json!({
        "old": {"image": "worker:2", "restart": "no"},
        "new": {"image": "worker:1", "restart": "no", "x-swarmr": {"kind": "server"}},
    });
    deploy_services(node, folder.path(), services)?.ok()?;
    let states = run(node, "stack ps --format {{.CurrentState}} shop");
    assert_eq!(states.matches("Running").count(), 2, "{states}");
    Ok(())
}

#[test]
fn the_defaults_of_a_project_repeat_no_seeder_of_an_existing_stack() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let seed = json!({"image": "once:1", "restart": "on-failure", "volumes": ["rows:/rows"]});
    let file = json!({"name": "shop", "services": {"seed": seed}, "volumes": {"rows": {}}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    for command in ["stack deploy -c compose.yaml shop", "deploy"] {
        let line = format!("{command} --resolve-image never");
        in_project(node, folder.path(), &line)?.ok()?;
    }
    assert_eq!(task_count(node, "seed"), 1);
    Ok(())
}

#[test]
fn a_rotation_runs_no_job() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(node, folder.path(), line);
    let deploy = |migration: &str| {
        let quick = json!({"update_config": {"monitor": "1s"}});
        let service = |image: &str| json!({"image": image, "secrets": ["key"], "deploy": quick});
        let mut file = json!({"name": "shop", "secrets": {"key": {"file": "key"}}, "services": {
            "web": service("web:1"), "migrate": service(migration), "seed": service("once:1"),
        }});
        file["services"]["web"]["depends_on"] =
            json!({"migrate": {"condition": "service_completed_successfully"}});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        swarmr("deploy --resolve-image never")?.ok()
    };
    let counts = || ["migrate", "seed", "web"].map(|it| task_count(node, it));
    fs::write(folder.path().join("key"), "first")?;
    fs::write(folder.path().join("next"), "second")?;
    deploy("once:1")?;
    deploy("once:2")?;
    swarmr("secret update key next")?.ok()?;
    assert_eq!(counts(), [2, 1, 2]);
    deploy("once:2")?;
    assert_eq!(counts(), [2, 1, 2]);

    let rollback = swarmr("rollback")?;
    for words in ["rolled back to release 1", "keeps its rotated value"] {
        assert!(rollback.stderr.contains(words), "{rollback}");
    }
    swarmr("secret update shop_key compose.yaml")?.ok()?;
    assert_eq!(counts()[..2], [2, 1]);
    Ok(())
}

#[test]
fn a_rollback_runs_the_jobs_that_ask_for_it() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    for image in ["once:1", "once:2"] {
        let services = json!({
            "seed": {"image": image, "restart": "no"},
            "render": {"image": image, "restart": "no", "x-swarmr": {"on_rollback": "run"}},
        });
        deploy_services(node, folder.path(), services)?.ok()?;
    }
    in_project(node, folder.path(), "rollback")?.ok()?;
    assert_eq!(["seed", "render"].map(|it| task_count(node, it)), [2, 3]);
    Ok(())
}

#[test]
fn a_release_fails_with_a_one_shot_service_that_nothing_awaits() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    for (image, code) in [("completes-after-2:1", 0), ("fails-after-3:2", 10)] {
        let services = json!({"seed": {"image": image, "restart": "no"}});
        let output = deploy_services(&local[0], folder.path(), services)?;
        assert_eq!(output.code, Some(code), "{output}");
    }
    Ok(())
}

#[test]
fn rollbacks_repeat_no_seeder() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line)?.ok();
    let deploy = |seed: &str| {
        let services = json!({
            "seed": {"image": seed, "restart": "no", "volumes": ["static:/static"]},
            "web": {"image": "web:1", "volumes": ["static:/static"], "depends_on": ["seed"]},
        });
        deploy_services(&local[0], folder.path(), services)
    };
    let runs = || swarmr("service ps --format {{.Image}} shop_seed");
    deploy("once:1")?.ok()?;
    deploy("once:2")?.ok()?;
    swarmr("rollback --to 1")?;
    assert_eq!(runs()?, "once:2\nonce:1");

    let failed = deploy("fails-after-2:3")?;
    assert_eq!(failed.code, Some(10), "{failed}");
    assert_eq!(runs()?, "fails-after-2:3\nonce:2\nonce:1");
    swarmr("stack rollback --run-migrations shop")?;
    assert!(runs()?.starts_with("once:1\n"), "{}", runs()?);
    Ok(())
}

#[test]
fn a_rollback_does_not_repeat_a_seeder_that_was_pruned() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line)?.ok();
    let web = json!({"image": "web:1"});
    let services = json!({"seed": {"image": "once:1", "restart": "no"}, "web": web});
    deploy_services(&local[0], folder.path(), services)?.ok()?;
    deploy_services(&local[0], folder.path(), json!({"web": {"image": "web:2"}}))?.ok()?;
    swarmr("deploy --prune --resolve-image never")?;
    assert_eq!(swarmr("service ls --format {{.Name}}")?, "shop_web");

    swarmr("rollback --to 1")?;
    assert_eq!(swarmr("service ps --format {{.Image}} shop_seed")?, "");
    swarmr("stack rollback --run-migrations --to 1 shop")?;
    assert_eq!(
        swarmr("service ps --format {{.Image}} shop_seed")?,
        "once:1"
    );
    Ok(())
}

#[test]
fn stopping_for_a_backup_or_a_restore_repeats_no_one_shot() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let runs = |service: &str| -> Result<usize> {
        let tasks = swarmr(&format!("service ps -q shop_{service}"))?.ok()?;
        Ok(tasks.lines().count())
    };
    let volumes = ["static:/data"];
    let after = json!({"migrate": {"condition": "service_completed_successfully"}});
    let services = json!({
        "seed": {"image": "once:1", "restart": "no", "volumes": volumes},
        "migrate": {"image": "once:1", "volumes": volumes},
        "web": {"image": "web:1", "volumes": volumes, "depends_on": after},
    });
    deploy_services(&local[0], folder.path(), services)?.ok()?;

    swarmr("volume backup shop_static --stop -o saved.tar")?.ok()?;
    swarmr("service start shop_web")?.ok()?;
    assert_eq!((runs("seed")?, runs("migrate")?, runs("web")?), (1, 1, 2));

    let restore = swarmr("volume restore shop_static --stop --force -i saved.tar")?;
    assert!(
        restore.succeeded() && !restore.stderr.contains("has exited"),
        "{restore}"
    );
    assert_eq!((runs("seed")?, runs("migrate")?), (1, 2));
    assert!(!swarmr("status")?.stdout.contains("exited with 0"));
    Ok(())
}

#[test]
fn a_restore_retries_a_failed_server_but_no_failed_seeder() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let create = "service create -d --restart-condition none --mount src=rows,dst=/data";
    swarmr(&format!("{create} --name db -p 5432:5432 fails-after-1:1"))?.ok()?;
    swarmr(&format!("{create} --name seed fails-after-1:1"))?.ok()?;
    eventually("both have failed", WAIT_LIMIT, || {
        let status = swarmr("status")?;
        let failed = status.stdout.matches("has failed and is not restarted");
        ensure!(failed.count() == 2, "{status}");
        Ok(())
    })?;
    swarmr("volume backup rows --stop -o saved.tar")?.ok()?;
    assert_eq!(swarmr("service ps -q db")?.ok()?.lines().count(), 1);

    swarmr("volume restore rows --stop --force --detach -i saved.tar")?.ok()?;
    eventually("the server runs again", WAIT_LIMIT, || {
        let tasks = swarmr("service ps -q db")?.ok()?;
        ensure!(tasks.lines().count() == 2, "{tasks}");
        Ok(())
    })?;
    assert_eq!(swarmr("service ps -q seed")?.ok()?.lines().count(), 1);
    Ok(())
}

#[test]
fn backups_and_moves_do_not_interrupt_a_one_shot() -> Result<()> {
    let local = cluster(1, 2)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let after = json!({"migrate": {"condition": "service_completed_successfully"}});
    let file = json!({"name": "shop", "volumes": {"migrate": {}, "seed": {}}, "services": {
        "migrate": {"image": "endless:1", "volumes": ["migrate:/data"]},
        "seed": {"image": "endless:1", "restart": "no", "volumes": ["seed:/data"]},
        "web": {"image": "web:1", "depends_on": after},
    }});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    swarmr("deploy --detach --resolve-image never")?.ok()?;
    for name in ["shop_migrate", "shop_seed"] {
        eventually("the one-shot runs on its volume", WAIT_LIMIT, || {
            let state =
                swarmr(&format!("service ps --format {{{{.CurrentState}}}} {name}"))?.ok()?;
            ensure!(state.starts_with("Running"), "{state}");
            swarmr(&format!("volume inspect {name}"))?.ok().map(drop)
        })?;
        for command in ["backup --stop -o saved.tar", "move"] {
            let output = swarmr(&format!("volume {command} {name}"))?;
            assert!(
                !output.succeeded() && output.stderr.contains(&format!("service {name} is using")),
                "{output}"
            );
        }
    }
    Ok(())
}

#[test]
fn a_worker_is_no_one_shot_because_one_of_its_releases_has_exited() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line)?.ok();
    let running = "service ps --filter desired-state=running --format {{.Image}} shop_worker";
    for (image, code, live) in [
        ("worker:1", 0, "worker:1"),
        ("once:2", 8, "worker:1"),
        ("once:2", 8, "worker:1"),
        ("worker:3", 0, "worker:3"),
    ] {
        let services = json!({"worker": {"image": image, "restart": "on-failure"}});
        let output = deploy_services(&local[0], folder.path(), services)?;
        assert_eq!(output.code, Some(code), "{output}");
        assert_eq!(swarmr(running)?, live);
    }
    swarmr("rollback --to 1")?;
    assert_eq!(swarmr(running)?, "worker:1");
    Ok(())
}

#[test]
fn a_release_fails_if_a_server_with_a_health_check_exits_with_0() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    for (image, works) in [("db:1", true), ("once:2", false)] {
        let services = json!({"db": {"image": image, "restart": "on-failure", "healthcheck": {"test": "true"}}});
        let output = deploy_services(&local[0], folder.path(), services)?;
        assert_eq!(output.succeeded(), works, "{output}");
    }
    Ok(())
}

#[test]
fn failed_releases_never_start_the_earlier_seeder() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let deploy = |image: &str| {
        let services = json!({"seed": {"image": image, "restart": "no"}});
        deploy_services(&local[0], folder.path(), services)
    };
    deploy("once:1")?.ok()?;
    let first = run(&local[0], "service ps --format {{.ID}} shop_seed");
    // More than the history of tasks holds.
    for version in 2..=8 {
        assert!(!deploy(&format!("broken:{version}"))?.succeeded());
        let tasks = run(
            &local[0],
            "service ps --format {{.ID}},{{.Image}} shop_seed",
        );
        let mut earlier = tasks.lines().filter(|task| task.ends_with(",once:1"));
        assert!(earlier.all(|task| task.starts_with(&first)), "{tasks}");
    }
    Ok(())
}

#[test]
fn rollbacks_generate_the_files_that_servers_only_read() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line)?.ok();
    let deploy = |web: &str, version: u32| {
        let after_assets = json!({"assets": {"condition": "service_completed_successfully"}});
        let services = json!({
            "assets": {"image": format!("once:{version}"), "volumes": ["static:/static"]},
            "web": {"image": format!("{web}:{version}"), "volumes": ["static:/static:ro"], "depends_on": after_assets},
        });
        deploy_services(&local[0], folder.path(), services)
    };
    let last_run = || -> Result<String> {
        let tasks = swarmr("service ps --format {{.Image}},{{.CurrentState}} shop_assets")?;
        Ok(tasks.lines().next().unwrap_or_default().to_owned())
    };
    deploy("web", 1)?.ok()?;
    deploy("web", 2)?.ok()?;
    swarmr("rollback")?;
    assert!(
        last_run()?.starts_with("once:1,Complete"),
        "{}",
        last_run()?
    );

    let failed = deploy("broken", 3)?;
    assert_eq!(failed.code, Some(8), "{failed}");
    assert!(
        last_run()?.starts_with("once:1,Complete"),
        "{}",
        last_run()?
    );
    Ok(())
}
