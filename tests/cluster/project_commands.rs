//! Short names in a project's directory, and the lifetime of one-off jobs.

use std::fs;
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, list, run, text};

fn in_project(node: &LocalNode, folder: &Path, line: &str) -> Result<Output> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_swarmr"));
    command
        .current_dir(folder)
        .arg("--socket")
        .arg(node.socket());
    Output::of(command.args(line.split(' ')))
}

#[test]
fn short_names_stay_in_their_environment() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(node, folder.path(), line);
    fs::write(folder.path().join("compose.staging.yaml"), "services: {}")?;
    for (stack, image) in [
        ("shop-staging", "web:1"),
        ("shop", "web:1"),
        ("shop", "web:2"),
        ("shop", "web:3"),
    ] {
        let web = json!({"image": image, "secrets": ["key"], "deploy": {"update_config": {"monitor": "100ms"}}});
        let file =
            json!({"name": "shop", "services": {"web": web}, "secrets": {"key": {"file": "key"}}});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        fs::write(folder.path().join("key"), image)?;
        swarmr(&format!(
            "stack deploy --resolve-image never -c compose.yaml {stack}"
        ))?
        .ok()?;
    }
    let images = |arguments: &str| swarmr(&format!("ps --format {{{{.Image}}}} {arguments}"))?.ok();
    assert_eq!(images("web")?.trim(), "web:3");
    assert_eq!(images("-E staging")?.trim(), "web:1");
    let refused = swarmr("rollback")?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("shop_key.2"),
        "{refused}"
    );
    swarmr("rollback --to 2")?.ok()?;
    assert_eq!(images("web")?.trim(), "web:2");

    // The stack now uses neither the first nor the newest generation.
    let rotated = swarmr("secret update key compose.yaml")?;
    assert!(rotated.stderr.contains("use it: shop_web\n"), "{rotated}");
    for line in [
        "rollback -E staging shop_web",
        "exec -E staging shop_web true",
        "secret update -E staging shop_key key",
    ] {
        let refused = swarmr(line)?;
        assert_eq!(refused.code, Some(3), "{refused}");
    }
    Ok(())
}

#[test]
fn values_that_only_the_cluster_has_are_not_dropped() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let web = json!({
        "image": "web:1", "secrets": ["key"], "volumes": ["data:/data"], "environment": ["SHOP_TOKEN"],
        "deploy": {"update_config": {"monitor": "100ms"}},
    });
    let worker = json!({"image": "web:1", "deploy": web["deploy"], "x-swarmr": {"env_secrets": ["KEY=key"]}});
    let file = json!({"name": "shop", "services": {"web": web, "worker": worker}, "secrets": {"key": {"file": "key"}}, "volumes": {"data": {}}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    fs::write(folder.path().join("key"), "first")?;
    fs::write(folder.path().join(".env"), "SHOP_TOKEN=1")?;
    let deploy = || swarmr("deploy --resolve-image never");
    deploy()?.ok()?;
    fs::remove_file(folder.path().join("key"))?;
    let kept = deploy()?;
    assert!(
        kept.succeeded() && kept.stderr.contains("keeps its deployed value"),
        "{kept}"
    );
    fs::write(folder.path().join("key"), "first")?;
    fs::remove_file(folder.path().join(".env"))?;
    let refused = deploy()?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("SHOP_TOKEN"),
        "{refused}"
    );

    let before = swarmr("ps -q")?.ok()?;
    swarmr("secret update key compose.yaml")?.ok()?;
    let after = swarmr("ps -q")?.ok()?;
    assert_eq!(
        after.lines().filter(|task| !before.contains(task)).count(),
        2
    );
    let rotated = swarmr("secret ls -q")?.ok()?;
    swarmr("stack rm shop")?.ok()?;
    deploy()?.ok()?;
    assert_eq!(swarmr("secret ls -q")?.ok()?, rotated);
    swarmr("stack rm --volumes shop")?.ok()?;
    assert_eq!(swarmr("secret ls -q")?.ok()?, "");
    Ok(())
}

#[test]
fn a_volume_or_a_password_is_not_left_by_accident() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let deploy = |volume: &str, variables: &str| {
        let web = json!({
            "image": "web:1", "volumes": [format!("{volume}:/data")],
            "environment": Vec::from_iter(variables.split(' ')),
            "deploy": {"update_config": {"monitor": "100ms"}},
        });
        let file = json!({"name": "shop", "services": {"web": web}, "volumes": {volume: {}}});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        swarmr("deploy --resolve-image never")
    };
    let first = "DB_URL=db://shop:first@db API_KEY=first TOKEN_LIFETIME=60 AUTH_ENABLED=True";
    deploy("data", first)?.ok()?;
    let refused = deploy("rows", first)?;
    assert!(
        refused.code == Some(2) && refused.stderr.contains("mount data:/data"),
        "{refused}"
    );

    let settings = "DB_URL=db://shop:first@main API_KEY=first TOKEN_LIFETIME=90 AUTH_ENABLED=False";
    deploy("data", settings)?.ok()?;
    swarmr("rollback")?.ok()?;

    deploy("data", &first.replace("first", "second"))?.ok()?;
    let refused = swarmr("rollback")?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("secrets: API_KEY, DB_URL\n"),
        "{refused}"
    );
    swarmr("rollback --to 3")?.ok()?;
    Ok(())
}

#[test]
fn rotation_runs_a_skipped_migration_and_is_undone_if_that_fails() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let deploy = |migration: &str| {
        let quick = json!({"update_config": {"monitor": "100ms"}});
        let service = |image: &str| json!({"image": image, "secrets": ["key"], "deploy": quick});
        let mut file = json!({"name": "shop", "secrets": {"key": {"file": "key"}}});
        for name in ["web", "stopped", "zero"] {
            file["services"][name] = service("web:1");
        }
        file["services"]["zero"]["deploy"]["replicas"] = json!(0);
        file["services"]["migrate"] = service(migration);
        file["services"]["web"]["depends_on"] =
            json!({"migrate": {"condition": "service_completed_successfully"}});
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        swarmr("deploy --resolve-image never")
    };
    fs::write(folder.path().join("key"), "first")?;
    assert!(!deploy("broken:1")?.succeeded());
    deploy("once:2")?.ok()?;
    deploy("once:3")?.ok()?;
    swarmr("service stop shop_stopped")?.ok()?;
    swarmr("secret update key compose.yaml")?.ok()?;
    let rollback = swarmr("rollback")?;
    for words in ["rolled back to release 2", "keeps its rotated value"] {
        assert!(rollback.stderr.contains(words), "{rollback}");
    }

    swarmr("rollback --to 1")?.ok()?;
    let before = swarmr("secret ls -q")?.ok()?;
    // The rollback of the first attempt skips the migration again.
    for _ in 0..2 {
        let failed = swarmr("secret update key key")?;
        assert!(
            !failed.succeeded() && failed.stderr.contains("keeps its earlier value"),
            "{failed}"
        );
        assert_eq!(swarmr("secret ls -q")?.ok()?, before);
    }
    Ok(())
}

/// Creates a one-off job of `web`, and returns its connection and its prepared task.
fn create_one_off(node: &LocalNode) -> Result<(UnixStream, Value)> {
    let mut connection = UnixStream::connect(node.socket())?;
    let body = json!({"Args": ["console"]}).to_string();
    let head = "POST /swarmr/v1/services/web/one-off HTTP/1.1\r\nHost: localhost";
    write!(
        connection,
        "{head}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    Ok((connection, wait_for_task(node, "ready")?))
}

fn wait_for_task(node: &LocalNode, state: &str) -> Result<Value> {
    eventually("the task has its state", WAIT_LIMIT, || {
        let mut tasks = list(&node.api(), "/tasks")?.into_iter();
        tasks
            .find(|task| task["Status"]["State"] == state)
            .context("none has")
    })
}

fn wait_for_removal(node: &LocalNode) -> Result<()> {
    eventually("the job is removed", WAIT_LIMIT, || {
        ensure!(list(&node.api(), "/services")?.len() == 1);
        ensure!(list(&node.api(), "/tasks")?.is_empty());
        Ok(())
    })
}

#[test]
fn one_off_job_gets_no_traffic_and_ends_with_its_connection() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(node, "network create -d overlay back");
    let web = json!({
        "Name": "web", "Labels": {"app": "web"}, "Mode": {"Replicated": {"Replicas": 0}},
        "EndpointSpec": {"Ports": [{"TargetPort": 80}]},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "web:1", "Hostname": "www", "Mounts": [
                {"Type": "volume", "Source": "{{.Service.Name}}-{{.Task.Slot}}", "Target": "/data"},
            ]},
            "Networks": [{"Target": "back", "Aliases": ["www"]}],
        },
        "Swarmr": {"Containers": [{"Name": "proxy", "ContainerSpec": {"Image": "proxy:1"}}]},
    });
    node.api().post("/services/create", &web)?;

    let (connection, task) = create_one_off(node)?;
    assert_eq!(task["DesiredState"], "ready");
    assert_eq!(text(&task, "/Spec/ContainerSpec/Mounts/0/Source"), "web-1");
    let job = text(&task, "/ServiceID");
    let spec = node.api().get(&format!("/services/{job}"))?["Spec"].take();
    assert_eq!(spec["Labels"], json!({}));
    for absent in ["\"www\"", "TargetPort"] {
        assert!(!spec.to_string().contains(absent), "{spec}");
    }
    let status = node.api().get("/swarmr/v1/status")?.to_string();
    assert!(!status.contains("web-exec-"), "{status}");
    run(node, &format!("service start --detach {job}"));
    wait_for_task(node, "running")?;
    let update = node.swarmr(&["service", "update", "--force", &job])?;
    assert!(update.stderr.contains("cannot be written"), "{update}");
    drop(connection);
    wait_for_removal(node)?;

    let _connected = create_one_off(node)?;
    node.kill()?;
    node.start()?;
    wait_for_removal(node)
}

#[test]
fn a_rollback_does_not_keep_generated_files_unasked() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    for version in 1..=2 {
        let service = |image: &str| {
            json!({
                "image": format!("{image}:{version}"), "volumes": ["static:/static", format!("{image}:/cache")],
                "deploy": {"update_config": {"monitor": "100ms"}},
            })
        };
        let mut web = service("web");
        web["depends_on"] = json!({"assets": {"condition": "service_completed_successfully"}});
        let file = json!({
            "name": "shop", "services": {"web": web, "assets": service("once")},
            "volumes": {"static": {}, "web": {}, "once": {}},
        });
        fs::write(folder.path().join("compose.yaml"), file.to_string())?;
        swarmr("deploy --resolve-image never")?.ok()?;
    }
    let refused = swarmr("rollback")?;
    assert!(
        refused.code == Some(5) && refused.stderr.contains("files: shop_static\n"),
        "{refused}"
    );
    let kept = swarmr("rollback --to 1")?;
    assert!(
        kept.succeeded() && kept.stderr.contains("volume shop_static keeps"),
        "{kept}"
    );
    swarmr("rollback --to 2")?.ok()?;
    swarmr("rollback --run-migrations")?.ok()?;
    let images = swarmr("service ps --format {{.Image}} shop_assets")?.ok()?;
    assert_eq!(images.lines().next(), Some("once:1"));
    Ok(())
}

#[test]
fn a_deployment_names_the_one_shot_services_that_it_does_not_await() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let file = json!({"name": "shop", "services": {
        "seed": {"image": "once:1", "restart": "no"},
        "job": {"image": "once:1", "restart": "no", "deploy": {"mode": "replicated-job"}},
    }});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    let output = in_project(&local[0], folder.path(), "deploy --resolve-image never")?;
    let is_named = |name: &str| {
        output
            .stderr
            .contains(&format!("while service shop_{name} is running"))
    };
    assert!(
        output.succeeded() && is_named("seed") && !is_named("job"),
        "{output}"
    );
    Ok(())
}

/// Deploys a stack whose services have a short monitor time.
fn deploy_services(node: &LocalNode, folder: &Path, mut services: Value) -> Result<Output> {
    for service in services.as_object_mut().context("no map")?.values_mut() {
        service["deploy"] =
            json!({"update_config": {"monitor": "100ms", "failure_action": "rollback"}});
    }
    let file = json!({"name": "shop", "services": services, "volumes": {"static": {}}});
    fs::write(folder.join("compose.yaml"), file.to_string())?;
    in_project(node, folder, "deploy --resolve-image never")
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
fn extended_a_one_shot_service_that_has_completed_is_awaited_whatever_its_policy() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    for (image, works) in [("once:1", true), ("fails-after-2:2", false)] {
        let services = json!({
            "seed": {"image": image, "restart": "on-failure"},
            "web": {"image": "web:1", "depends_on": ["seed"]},
        });
        let output = deploy_services(&local[0], folder.path(), services)?;
        assert_eq!(output.succeeded(), works, "{output}");
    }
    Ok(())
}

#[test]
fn rollbacks_repeat_no_seeder_and_name_the_volume_that_it_wrote_to() -> Result<()> {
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
    assert!(
        !failed.succeeded() && failed.stderr.contains("volume shop_static keeps"),
        "{failed}"
    );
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
        restore.succeeded()
            && restore.stderr.contains("shop_seed has exited with 0")
            && !restore.stderr.contains("shop_migrate has exited"),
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
    assert!(!swarmr("audit")?.ok()?.contains("service stop"));

    swarmr("volume restore rows --stop --force --detach -i saved.tar")?.ok()?;
    eventually("the server runs again", WAIT_LIMIT, || {
        let tasks = swarmr("service ps -q db")?.ok()?;
        ensure!(tasks.lines().count() == 2, "{tasks}");
        Ok(())
    })?;
    assert_eq!(swarmr("audit")?.ok()?.matches("service stop").count(), 1);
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
fn the_status_warns_of_a_worker_that_has_exited_with_0() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let swarmr = |line: &str| in_project(&local[0], folder.path(), line);
    let services = json!({"worker": {"image": "worker:1", "restart": "on-failure"}});
    deploy_services(&local[0], folder.path(), services)?.ok()?;
    swarmr("service update --detach --image completes-after-2:2 shop_worker")?.ok()?;
    eventually("the status warns", WAIT_LIMIT, || {
        let status = swarmr("status")?;
        let warning = "a task of shop_worker has exited with 0";
        ensure!(status.stdout.contains(warning), "{status}");
        Ok(())
    })
}

#[test]
fn the_status_warns_of_a_service_that_repeats_for_lack_of_a_restart_policy() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let file = json!({"name": "shop", "services": {"seed": {"image": "once:1"}}});
    fs::write(folder.path().join("compose.yaml"), file.to_string())?;
    in_project(
        &local[0],
        folder.path(),
        "deploy --detach --resolve-image never",
    )?
    .ok()?;
    eventually("the status warns", WAIT_LIMIT, || {
        let status = in_project(&local[0], folder.path(), "status")?;
        ensure!(status.stdout.contains("shop_seed runs again"), "{status}");
        Ok(())
    })?;
    let services = json!({"seed": {"image": "once:1", "restart": "no"}});
    deploy_services(&local[0], folder.path(), services)?.ok()?;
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
        assert!(
            output.code == Some(code) && !output.stderr.contains("for it to exit"),
            "{output}"
        );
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
fn a_worker_that_is_never_restarted_holds_up_no_later_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let folder = tempfile::tempdir()?;
    let mut outputs = Vec::new();
    for (image, restart) in [("worker:1", "always"), ("worker:2", "no")] {
        let services = json!({"worker": {"image": image, "restart": restart}});
        outputs.push(deploy_services(&local[0], folder.path(), services)?);
    }
    let last = &outputs[1];
    assert!(
        last.succeeded() && !last.stderr.contains("to exit"),
        "{last}"
    );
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
