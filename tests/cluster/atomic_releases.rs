//! Tests that a release is one operation: it is planned as a whole, takes its turn, and needs no client.

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, thread};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, Output, eventually};

use super::helpers::{WAIT_LIMIT, cluster, image, leader, list, others, run, running, tasks, text};
use super::random::Random;

fn stack(node: &LocalNode, words: &str, file: &Value) -> Result<Output> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("compose.yml");
    fs::write(&path, file.to_string())?;
    let line = format!(
        "stack {words} --resolve-image never -c {} shop",
        path.display()
    );
    node.swarmr(&Vec::from_iter(line.split(' ')))
}

fn deploy(node: &LocalNode, file: &Value) -> Result<Output> {
    stack(node, "deploy --prune --wait-timeout 60s", file)
}

/// A service that is monitored only briefly, and rolls back on failure.
fn quick(image: &str) -> Value {
    json!({"image": image, "deploy": {
        "update_config": {"monitor": "100ms", "failure_action": "rollback"},
        "rollback_config": {"monitor": "100ms"},
    }})
}

/// A migration, the web service that waits for it, and a worker that does not.
fn application(migration: &str, web: &str, version: u32) -> Value {
    let mut web = quick(&format!("{web}:{version}"));
    web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
    json!({"services": {"migrate": quick(&format!("{migration}:{version}")), "web": web, "worker": quick(&format!("worker:{version}"))}})
}

fn as_job(mut file: Value) -> Value {
    file["services"]["migrate"]["deploy"] =
        json!({"mode": "replicated-job", "restart_policy": {"condition": "none"}});
    file
}

fn history(node: &LocalNode) -> String {
    run(node, "stack history --format {{.Status}} shop").replace('\n', " ")
}

fn wait_until_finished(node: &LocalNode) -> Result<()> {
    eventually("the release has finished", WAIT_LIMIT, || {
        let newest = node.api().get("/swarmr/v1/stacks/shop")?["Newest"].take();
        ensure!(newest["InProgress"] == false, "{newest}");
        Ok(())
    })
}

/// Returns the image and state of each of the migration's tasks.
fn migrations(node: &LocalNode) -> Result<Vec<String>> {
    let tasks = tasks(&node.api(), "shop_migrate")?;
    let mut all = Vec::from_iter(
        tasks
            .iter()
            .map(|it| format!("{} {}", image(it), text(it, "/Status/State"))),
    );
    all.sort();
    Ok(all)
}

/// Waits until `count` of the migration's tasks run. Those of a job have the desired state "complete".
fn running_migrations(node: &LocalNode, count: usize) -> Result<Vec<Value>> {
    eventually("the migration runs or has ended", WAIT_LIMIT, || {
        let mut tasks = tasks(&node.api(), "shop_migrate")?;
        tasks.retain(|it| text(it, "/Status/State") == "running");
        ensure!(tasks.len() == count, "{tasks:?}");
        Ok(tasks)
    })
}

fn assert_runs(node: &LocalNode, version: u32) -> Result<()> {
    for name in ["web", "worker"] {
        let tasks = running(&node.api(), &format!("shop_{name}"))?;
        assert_eq!(
            Vec::from_iter(tasks.iter().map(image)),
            [format!("{name}:{version}")]
        );
    }
    Ok(())
}

/// Returns the ID and spec of each object of the stack, by its kind and name.
fn objects(node: &LocalNode) -> Result<BTreeMap<String, Value>> {
    let mut all = BTreeMap::new();
    for kind in ["service", "secret", "config", "network"] {
        for object in list(&node.api(), &format!("/{kind}s"))? {
            let name = text(&object, "/Spec/Name") + &text(&object, "/Name");
            if name.starts_with("shop_") {
                all.insert(
                    format!("{kind} {name}"),
                    json!([object["ID"], object["Spec"]]),
                );
            }
        }
    }
    Ok(all)
}

#[test]
fn deployments_take_turns_and_report_their_own_release() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    deploy(node, &application("once", "web", 1))?.ok()?;
    let (first, second) = thread::scope(|scope| {
        let first = scope.spawn(|| deploy(node, &application("completes-after-6", "broken", 2)));
        running_migrations(node, 1)?;
        let second = deploy(node, &application("once", "web", 3))?;
        anyhow::Ok((first.join().unwrap()?, second))
    })?;
    assert_eq!(first.code, Some(8), "{first}");
    assert!(
        second.succeeded() && second.stderr.contains("waiting for release 2 (by uid:"),
        "{second}"
    );
    assert_eq!(history(node), "succeeded failed succeeded");
    assert_eq!(
        migrations(node)?,
        [
            "completes-after-6:2 complete",
            "once:1 complete",
            "once:3 complete"
        ]
    );
    assert_runs(node, 3)
}

#[test]
fn a_superseded_release_fails_its_command() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    deploy(node, &application("once", "web", 1))?.ok()?;
    let supersede = |other: &dyn Fn() -> Result<Output>| {
        thread::scope(|scope| {
            let stuck = scope.spawn(|| deploy(node, &application("once", "pulls-for-600", 2)));
            eventually("the release has begun", WAIT_LIMIT, || {
                ensure!(history(node).starts_with("deploying"));
                Ok(())
            })?;
            let output = other()?;
            let stuck = stuck.join().unwrap()?;
            assert!(
                stuck.code == Some(4) && stuck.stderr.contains("superseded"),
                "{stuck}"
            );
            anyhow::Ok(output)
        })
    };
    // Its failure goes back past the release that it has replaced.
    let broken = supersede(&|| {
        stack(
            node,
            "deploy --supersede",
            &application("once", "broken", 3),
        )
    })?;
    assert_eq!(broken.code, Some(8), "{broken}");
    assert_runs(node, 1)?;
    supersede(&|| node.swarmr(&["stack", "rollback", "shop"]))?.ok()?;
    assert_runs(node, 1)?;
    supersede(&|| node.swarmr(&["service", "update", "-d", "--env-add", "A=b", "shop_worker"]))?
        .ok()?;
    Ok(())
}

#[test]
fn a_new_leader_rolls_back_and_prunes_without_a_client() -> Result<()> {
    let local = cluster(3, 3)?;
    let lost = leader(&local)?;
    let node = others(&local, lost)[0];
    run(
        node,
        &format!(
            "node update --availability drain {}",
            super::helpers::id(&local[lost])?
        ),
    );
    let mut first = application("once", "web", 1);
    first["services"]["old"] = quick("old:1");
    deploy(node, &first)?.ok()?;
    let before = objects(node)?;

    let mut second = application("completes-after-3", "broken", 2);
    second["services"]["new"] = quick("new:2");
    stack(node, "deploy -d --prune", &second)?.ok()?;
    local[lost].kill()?;
    wait_until_finished(node)?;
    assert_eq!(objects(node)?, before);
    assert_runs(node, 1)?;

    stack(node, "deploy -d --prune", &application("once", "web", 3))?.ok()?;
    wait_until_finished(node)?;
    assert_eq!(history(node), "succeeded failed succeeded");
    assert!(!objects(node)?.contains_key("service shop_old"));
    Ok(())
}

#[test]
fn rollbacks_run_no_older_migration_unless_asked() -> Result<()> {
    for form in [std::convert::identity, as_job] {
        let local = cluster(1, 1)?;
        let node = &local[0];
        let newest_task = || -> Result<Value> {
            let tasks = tasks(&node.api(), "shop_migrate")?.into_iter();
            Ok(tasks.max_by_key(|it| text(it, "/CreatedAt")).unwrap())
        };
        deploy(node, &form(application("once", "web", 1)))?.ok()?;
        let mut attempts = BTreeSet::new();
        for _ in 0..2 {
            let failed = deploy(node, &form(application("broken-chatty", "web", 2)))?;
            for expected in ["failed: service shop_migrate", "The stack was rolled back."] {
                assert!(
                    !failed.succeeded() && failed.stderr.contains(expected),
                    "{failed}"
                );
            }
            assert_eq!(image(&newest_task()?), "broken-chatty:2");
            assert!(attempts.insert(text(&newest_task()?, "/ID")));
            assert_runs(node, 1)?;
        }
        // A check between the failure and the rollback raises an alert, which the next one resolves.
        eventually("the migration has no alert", WAIT_LIMIT, || {
            let mut status = node.api().get("/swarmr/v1/status")?;
            let alerts = status["alerts"].take().to_string();
            assert!(!status.to_string().contains("shop_migrate"), "{status}");
            ensure!(!alerts.contains("shop_migrate"), "{alerts}");
            Ok(())
        })?;
        assert!(!run(node, "status").contains("shop_migrate"));

        deploy(node, &form(application("once", "web", 3)))?.ok()?;
        run(node, "stack rollback shop");
        assert_runs(node, 1)?;
        assert_eq!(image(&newest_task()?), "once:3");
        assert_eq!(
            stack(node, "diff", &form(application("once", "web", 1)))?.ok()?,
            ""
        );
        run(node, "stack rollback --to 1 --run-migrations shop");
        assert_eq!(image(&newest_task()?), "once:1");

        // The earlier migration has run, so the later one is due again, but only once.
        for is_due in [true, false] {
            run(node, "stack rollback --to 4 shop");
            assert_eq!(image(&newest_task()?), "once:3");
            assert_eq!(attempts.insert(text(&newest_task()?, "/ID")), is_due);
            run(node, "stack rollback --to 1 shop");
        }
    }
    Ok(())
}

#[test]
fn only_a_flag_or_its_own_deadline_stops_a_migration() -> Result<()> {
    for form in [std::convert::identity, as_job] {
        let local = cluster(1, 2)?;
        let node = &local[0];
        deploy(node, &form(application("once", "web", 1)))?.ok()?;
        stack(node, "deploy -d", &form(application("endless", "web", 2)))?.ok()?;
        let task = running_migrations(node, 1)?.remove(0);
        let host = text(&task, "/NodeID");
        let assert_waits = |output: Output| -> Result<()> {
            assert!(
                output.code == Some(124) && output.stderr.contains("waiting for the migration"),
                "{output}"
            );
            assert_eq!(running_migrations(node, 1)?[0]["ID"], task["ID"]);
            Ok(())
        };
        let next = form(application("once", "web", 3));
        assert_waits(stack(node, "deploy --wait-timeout 1s", &next)?)?;
        run(node, &format!("node update --availability drain {host}"));
        eventually("the drain names its reason", WAIT_LIMIT, || {
            ensure!(
                run(node, "service ps --no-trunc shop_migrate")
                    .contains("until the migration has finished")
            );
            Ok(())
        })?;
        assert_waits(stack(node, "deploy --supersede --wait-timeout 1s", &next)?)?;
        assert_waits(node.swarmr(&["stack", "rollback", "--wait-timeout", "1s", "shop"])?)?;
        stack(node, "deploy --stop-migrations --wait-timeout 60s", &next)?.ok()?;
        assert_runs(node, 3)?;

        let mut limited = form(application("endless", "web", 4));
        limited["services"]["migrate"]["x-swarmr"] = json!({"update": {"progress_deadline": "3s"}});
        let late = deploy(node, &limited)?;
        assert!(
            late.code == Some(124) && late.stderr.contains("stopped at its progress deadline"),
            "{late}"
        );
        running_migrations(node, 0)?;
        assert_runs(node, 3)?;
    }
    Ok(())
}

#[test]
fn a_first_deployment_that_cannot_start_ends() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let restarting = |image| json!({"image": image, "ports": ["8080:80"], "deploy": {"restart_policy": {"delay": "100ms"}}});
    let unplaced = json!({"image": "web:1", "deploy": {"placement": {"constraints": ["node.labels.a==b"]}},
        "x-swarmr": {"update": {"progress_deadline": "2s"}}});
    for (web, code) in [
        (restarting("broken:1"), 1),
        (restarting("once:1"), 1),
        (unplaced, 9),
    ] {
        let failed = deploy(node, &json!({"services": {"web": web}}))?;
        assert!(
            failed.code == Some(code) && failed.stderr.contains("shop_web"),
            "{failed}"
        );
        assert_eq!(history(node), "failed");
        run(node, "stack rm shop");
    }
    let periodic = json!({"image": "once:1", "deploy": {"restart_policy": {"delay": "1h"}}});
    deploy(node, &json!({"services": {"report": periodic}}))?.ok()?;
    Ok(())
}

#[test]
fn ports_and_routes_are_checked_against_the_final_state() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let holding = |image: &str, number: u16| {
        let mut service = quick(image);
        service["ports"] = json!([format!("{}:80", 8080 + number)]);
        // With a reservation, an obsolete service is removed before a new one is created.
        service["deploy"]["resources"] = json!({"reservations": {"memory": "16M"}});
        service["x-swarmr"] = json!({"routes": [format!("host{number}.test=80")]});
        service
    };
    deploy(
        node,
        &json!({"services": {"a": holding("web:1", 1), "b": holding("web:1", 2)}}),
    )?
    .ok()?;
    deploy(
        node,
        &json!({"services": {"a": holding("web:1", 2), "b": holding("web:1", 1)}}),
    )?
    .ok()?;
    let ports = || run(node, "stack services --format {{.Name}}{{.Ports}} shop");
    let swapped = "shop_a*:8082->80/tcp\nshop_b*:8081->80/tcp";
    assert_eq!(ports(), swapped);

    // A rollback swaps them back, and creates a service again that had to make way.
    let failed = deploy(
        node,
        &json!({"services": {"a": holding("web:1", 1), "c": {"image": "broken:1", "restart": "no", "ports": ["8082:80"]}}}),
    )?;
    assert!(
        failed.stderr.contains("The stack was rolled back."),
        "{failed}"
    );
    assert_eq!(ports(), swapped);

    run(
        node,
        "service create -d --no-resolve-image --name other -p 8083:80 web:1",
    );
    let before = objects(node)?;
    let mut taken = json!({"services": {"a": holding("web:2", 2), "b": holding("web:2", 3)},
        "networks": {"back": {}}, "secrets": {"key": {"content": "a"}}});
    taken["services"]["a"]["networks"] = json!(["back"]);
    for command in ["diff", "deploy"] {
        let refused = stack(node, command, &taken)?;
        assert!(
            refused.code == Some(4) && refused.stderr.contains("8083"),
            "{refused}"
        );
    }
    assert_eq!(objects(node)?, before);
    Ok(())
}

#[test]
fn a_rotated_secret_outlasts_files_with_an_earlier_value() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |value: &str| {
        let mut web = quick("web:1");
        web["secrets"] = json!(["key"]);
        json!({"services": {"web": web}, "secrets": {"key": {"content": value}}})
    };
    let assert_kept = |value| -> Result<()> {
        let output = deploy(node, &file(value))?;
        assert!(
            output.succeeded() && output.stderr.contains("keeps its rotated value"),
            "{output}"
        );
        assert_eq!(output.stdout, "");
        Ok(())
    };
    deploy(node, &file("leaked"))?.ok()?;
    let path = node.state_dir().with_file_name("value");
    for value in ["second", "third"] {
        fs::write(&path, value)?;
        run(node, &format!("secret update shop_key {}", path.display()));
    }
    assert_kept("leaked")?;
    assert_kept("second")?;
    assert_eq!(deploy(node, &file("third"))?.ok()?, "");
    assert!(
        deploy(node, &file("fourth"))?
            .ok()?
            .contains("Creating secret shop_key.2")
    );
    assert!(
        deploy(node, &file("fifth"))?
            .ok()?
            .ends_with("Removing secret shop_key")
    );
    assert_kept("leaked")?;
    // A value that a deployment has replaced was not revoked.
    assert!(
        deploy(node, &file("fourth"))?
            .ok()?
            .contains("Updating service shop_web")
    );
    Ok(())
}

#[test]
fn a_failed_release_restores_its_config_directories() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |image: &str| {
        let mut web = quick(image);
        web["configs"] = json!(["site"]);
        web["x-swarmr"] = json!({"config_dirs": ["/etc/app,config=site"]});
        json!({"services": {"web": web}, "configs": {"site": {"content": image}}})
    };
    deploy(node, &file("web:1"))?.ok()?;
    let before = objects(node)?;
    let failed = deploy(node, &file("broken:2"))?;
    assert!(
        failed.code == Some(8) && failed.stdout.contains("config shop_site: content"),
        "{failed}"
    );
    assert_eq!(objects(node)?, before);
    Ok(())
}

#[test]
fn a_stack_that_is_staged_takes_effect_in_one_entry() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let path = node.state_dir().with_file_name("content");
    fs::write(&path, "x".repeat(450 << 10))?;
    let configs = BTreeMap::from_iter((0..8).map(|it| (format!("c{it}"), json!({"file": path}))));
    deploy(
        node,
        &json!({"services": {"web": quick("web:1")}, "configs": configs}),
    )?
    .ok()?;
    let versions = list(&node.api(), "/configs")?
        .into_iter()
        .map(|it| it["Version"].to_string());
    let versions = Vec::from_iter(versions);
    assert_eq!(versions, vec![versions[0].clone(); 8]);
    Ok(())
}

fn random_stack(random: &mut Random) -> Value {
    let mut file =
        json!({"services": {}, "secrets": {}, "configs": {}, "networks": {"n0": {}, "n1": {}}});
    let first_port = random.below(3);
    for number in 0..3 {
        if number > 0 && random.below(3) == 0 {
            continue;
        }
        let mut service = json!({
            "image": format!("web:{}", random.below(2)),
            "deploy": {"replicas": 0},
            "networks": [format!("n{}", random.below(4) / 3)],
            "ports": [format!("{}:80", 8080 + (first_port + number) % 3)],
        });
        for kind in ["secrets", "configs"] {
            if random.below(3) > 0 {
                let name = format!("{kind}{}", random.below(2));
                file[kind][&name] = json!({"content": random.below(2).to_string()});
                service[kind] = json!([name]);
            }
        }
        file["services"][format!("s{number}")] = service;
    }
    file
}

#[test]
fn every_preview_lists_exactly_what_its_deployment_changes() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut random = Random::new(1);
    let mut seen = BTreeSet::new();
    for _ in 0..30 {
        let file = random_stack(&mut random);
        let flags = [" --prune", " --prune", ""][random.below(3)];
        let before = objects(node)?;
        let preview = stack(node, &format!("diff{flags}"), &file)?;
        assert_eq!(objects(node)?, before);
        let deployed = stack(node, &format!("deploy{flags}"), &file)?;
        assert_eq!(preview.code, deployed.code, "{preview}\n{deployed}");
        let after = objects(node)?;
        let changed = before.keys().chain(after.keys()).filter_map(|name| {
            match (before.get(name), after.get(name)) {
                (None, _) => Some(format!("+ {name}")),
                (_, None) => Some(format!("- {name}")),
                (old, new) => (old != new).then(|| format!("~ {name}")),
            }
        });
        let listed = preview
            .stdout
            .lines()
            .map(|it| it.split(':').next().unwrap().to_owned());
        let listed = BTreeSet::from_iter(listed);
        assert_eq!(listed, BTreeSet::from_iter(changed), "{file}");
        seen.extend(
            listed
                .iter()
                .map(|it| it.rsplit_once(' ').unwrap().0.to_owned()),
        );
    }
    for kind in [
        "- secret",
        "- config",
        "- service",
        "~ service",
        "+ network",
    ] {
        assert!(seen.contains(kind), "{seen:?}");
    }
    Ok(())
}

#[test]
fn old_tasks_keep_the_port_of_their_route() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |image: &str, port: u16| {
        let mut web = quick(image);
        web["x-swarmr"] = json!({"routes": [format!("shop.test={port},tls=off")]});
        json!({"services": {"web": web}})
    };
    let task = || anyhow::Ok(text(&running(&node.api(), "shop_web")?[0], "/ID"));
    deploy(node, &file("web:1", 7001))?.ok()?;
    let first = task()?;
    deploy(node, &file("web:1", 7002))?.ok()?;
    assert_ne!(task()?, first, "no task was checked for the new port");
    assert_eq!(deploy(node, &file("web:1", 7002))?.ok()?, "");
    for port in [7001, 7002] {
        let before = task()?;
        run(
            node,
            &format!("service update -q --route-add shop.test={port},tls=off shop_web"),
        );
        assert_ne!(task()?, before);
    }

    stack(node, "deploy -d", &file("closed:2", 7003))?.ok()?;
    let routes = node.api().get("/swarmr/v1/routes")?.to_string();
    assert!(
        routes.contains(":7002\"") && !routes.contains(":7003\""),
        "{routes}"
    );
    Ok(())
}

#[test]
fn crashes_after_the_monitor_time_keep_a_release_from_succeeding() -> Result<()> {
    let local = cluster(1, 1)?;
    let mut file = application("completes-after-6", "web", 1);
    file["services"]["worker"] = quick("fleeting:1");
    file["services"]["worker"]["deploy"]["restart_policy"] = json!({"delay": "100ms"});
    file["services"]["worker"]["deploy"]["update_config"]["monitor"] = json!("2s");
    let output = stack(&local[0], "deploy --wait-timeout 15s", &file)?;
    assert!(
        !output.succeeded() && output.stderr.contains("shop_worker"),
        "{output}"
    );
    Ok(())
}

#[test]
fn a_renamed_database_does_not_start_beside_its_predecessor() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut database = quick("db:1");
    database["volumes"] = json!(["rows:/rows"]);
    let file = |services: Value| json!({"services": services, "volumes": {"rows": {}}});
    deploy(node, &file(json!({"db": database})))?.ok()?;
    let both = file(json!({"db": database, "postgres": database}));
    stack(node, "deploy --dry-run", &both)?.ok()?;

    let renamed = file(json!({"postgres": database}));
    let refused = stack(node, "deploy", &renamed)?;
    assert!(
        !refused.succeeded() && refused.stderr.contains("shop_rows beside shop_db"),
        "{refused}"
    );
    assert_eq!(run(node, "service ls --format {{.Name}}"), "shop_db");
    deploy(node, &renamed)?.ok()?;
    assert_eq!(run(node, "service ls --format {{.Name}}"), "shop_postgres");
    Ok(())
}

#[test]
fn deploying_again_does_not_pass_between_two_crashes() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut worker = quick("fleeting:1");
    worker["deploy"]["restart_policy"] = json!({"delay": "100ms"});
    worker["deploy"]["update_config"]["monitor"] = json!("2s");
    let file = json!({"services": {"worker": worker}});
    stack(node, "deploy --detach", &file)?.ok()?;
    eventually("the worker has crashed twice", WAIT_LIMIT, || {
        ensure!(tasks(&node.api(), "shop_worker")?.len() > 2);
        Ok(())
    })?;
    let again = stack(node, "deploy --wait-timeout 10s", &file)?;
    assert!(
        !again.succeeded() && again.stderr.contains("shop_worker"),
        "{again}"
    );
    Ok(())
}

#[test]
fn a_release_fails_when_its_migration_loses_its_node() -> Result<()> {
    let local = cluster(1, 2)?;
    let node = &local[0];
    let lost = super::helpers::id(&local[1])?;
    let mut file = application("completes-after-600", "web", 1);
    file["services"]["migrate"]["deploy"] = json!({"restart_policy": {"condition": "none"}, "placement": {"constraints": [format!("node.id=={lost}")]}});
    stack(node, "deploy -d", &file)?.ok()?;
    running_migrations(node, 1)?;
    local[1].kill()?;
    run(node, &format!("node rm --force {lost}"));
    wait_until_finished(node)?;
    assert_eq!(history(node), "failed");
    Ok(())
}

#[test]
fn a_rotation_is_refused_while_a_rollback_could_undo_it() -> Result<()> {
    ["old", "other"]
        .into_iter()
        .try_for_each(check_rotation_during_release)
}

/// `content` is that of the secret in the running release.
fn check_rotation_during_release(content: &str) -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |image: &str| {
        let mut web = quick(image);
        web["secrets"] = json!(["key"]);
        json!({"services": {"web": web}, "secrets": {"key": {"content": "old"}}})
    };
    deploy(node, &file("web:1"))?.ok()?;
    let mut slow = file("pulls-for-600:2");
    slow["secrets"]["key"]["content"] = json!(content);
    stack(node, "deploy -d", &slow)?.ok()?;
    let path = node.state_dir().with_file_name("value");
    fs::write(&path, "new")?;
    let rotate = || node.swarmr(&["secret", "update", "shop_key", &path.to_string_lossy()]);
    let refused = rotate()?;
    assert!(
        !refused.succeeded()
            && refused
                .stderr
                .contains("release 2 is updating service shop_web"),
        "{refused}"
    );
    run(node, "stack rollback shop");
    rotate()?.ok()?;
    Ok(())
}

#[test]
fn a_rotation_that_was_rolled_back_does_not_override_the_file() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let mut web = quick("web:1");
    web["secrets"] = json!(["key"]);
    let file = json!({"services": {"web": web}, "secrets": {"key": {"content": "good"}}});
    deploy(node, &file)?.ok()?;
    let path = node.state_dir().with_file_name("value");
    fs::write(&path, "bad")?;
    run(node, &format!("secret update shop_key {}", path.display()));
    run(node, "service rollback -q shop_web");
    let output = deploy(node, &file)?.ok()?;
    assert!(output.contains("Creating secret shop_key.2"), "{output}");
    Ok(())
}

#[test]
fn a_database_stays_on_the_old_network_of_tasks_that_await_a_migration() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let networks_of_db = |network: &str| {
        let mut file = application("once", "web", 1);
        file["services"]["db"] = quick("db:1");
        for service in file["services"].as_object_mut().unwrap().values_mut() {
            service["networks"] = json!([network]);
        }
        file["networks"] = json!({network: {}});
        deploy(node, &file)?.ok()?;
        let tasks = running(&node.api(), "shop_db")?;
        anyhow::Ok(tasks[0]["NetworksAttachments"].as_array().unwrap().len())
    };
    assert_eq!(
        [
            networks_of_db("old")?,
            networks_of_db("new")?,
            networks_of_db("new")?
        ],
        [1, 2, 1]
    );
    Ok(())
}

#[test]
fn update_of_a_migration_waits_for_its_end() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    deploy(node, &application("once", "web", 1))?.ok()?;
    run(
        node,
        "service update -q --no-resolve-image --image completes-after-7:2 shop_migrate",
    );
    let tasks = migrations(node)?;
    assert!(
        tasks.contains(&"completes-after-7:2 complete".to_owned()),
        "{tasks:?}"
    );
    Ok(())
}

#[test]
fn a_renamed_service_with_a_port_stays_until_its_successor_works() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |name: &str, image: &str| {
        let mut service = quick(image);
        service["ports"] = json!(["8080:80"]);
        service["restart"] = json!("no");
        json!({"services": {name: service}})
    };
    deploy(node, &file("old", "web:1"))?.ok()?;
    let before = objects(node)?;
    let failed = deploy(node, &file("new", "broken:1"))?;
    assert!(
        failed.stderr.contains("The stack was rolled back."),
        "{failed}"
    );
    assert_eq!(objects(node)?, before);
    Ok(())
}

#[test]
fn a_renamed_authentication_service_must_listen() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let file = |login: &str, image: &str| {
        let mut web = quick("web:1");
        web["x-swarmr"] = json!({"routes": [format!("shop.test=80,forward-auth={login}:9091")]});
        json!({"services": {"web": web, login: quick(image)}})
    };
    deploy(node, &file("old", "login:1"))?.ok()?;
    let output = stack(
        node,
        "deploy --prune --wait-timeout 4s",
        &file("new", "closed:1"),
    )?;
    assert!(
        !output.succeeded() && output.stderr.contains("9091"),
        "{output}"
    );
    Ok(())
}
