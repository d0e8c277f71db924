//! Starting, stopping and restarting tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{IMAGE_WEB_1, assert_cases};

use super::Rule;
use super::test_cluster::{Managers, TestCluster};
use super::web::{cluster_with_app_network, serve};
use crate::real::check_no_failed_requests;

pub(super) const RULES: &[Rule] = &[
    ("depends on healthy", healthy),
    ("init containers run to completion, in order", inits),
    (
        "restarts back off, and the crash loop is reported",
        crash_loop,
    ),
    ("stop and start", stop_and_start),
];
const EXTENDED_RULES: &[Rule] = &[
    ("depends on started", started),
    ("depends on completed", completed),
    ("an update waits for what it depends on", on_update),
    ("an init container that fails", failing_init),
    ("a killed task is restarted in its slot", killed),
    ("conditions and attempts of restarts", conditions),
    ("the task history is limited", history_limit),
    (
        "restart replaces all tasks, following the update policy",
        restart,
    ),
];
/// A health check that passes once `/tmp/well` exists.
const CHECK: &str = "--health-cmd '[ -e /tmp/well ]' --health-interval 200ms \
    --health-retries 1000 --health-start-period 60s";

#[test]
fn extended_start_and_restart_rules() {
    assert_cases(
        || cluster_with_app_network(Managers::One),
        EXTENDED_RULES.to_vec(),
    );
}

/// Checks that none of a service's containers has started, although they may have been created.
fn check_not_started(cluster: &TestCluster, service: &str) -> Result<()> {
    for container in cluster.containers(service)? {
        ensure!(
            container.state == "created",
            "{} is {}",
            container.name,
            container.state
        );
    }
    Ok(())
}

fn started(cluster: &TestCluster) -> Result<String> {
    cluster.create("app", "--replicas 2 --depends-on db tools:latest")?;
    let reason =
        cluster.wait_for_task_reason("app", "waiting for service db, which does not exist yet")?;
    check_not_started(cluster, "app")?;
    cluster.create("db", "tools:latest")?;
    cluster.counted("app", "2", |counts| counts.iter().sum::<usize>() == 2)?;
    let (db, _) = cluster.lifetime(&cluster.wait_for_only_container("db")?)?;
    for container in cluster.running("app")? {
        let (app, _) = cluster.lifetime(&container)?;
        ensure!(app > db, "{} began at {app}, db at {db}", container.name);
    }
    Ok(format!("{}; then db began before both", quoted(&reason)))
}

/// Returns the quoted text at the end of a line of `service ps`.
fn quoted(line: &str) -> &str {
    line.split('"').nth(1).unwrap_or_default()
}

fn healthy(cluster: &TestCluster) -> Result<String> {
    cluster.create("db", &format!("{CHECK} tools:latest"))?;
    cluster.create("app", "--replicas 2 --depends-on db:healthy tools:latest")?;
    let db = cluster.wait_for_only_container("db")?;
    let reason = cluster.wait_for_task_reason(
        "app",
        "waiting for service db to be healthy: 0 of 1 tasks so far",
    )?;
    cluster.consistently(Duration::from_secs(1), || check_not_started(cluster, "app"))?;
    cluster.exec(&db, ": >/tmp/well")?;
    let two = cluster.counted("app", "2", |counts| counts.iter().sum::<usize>() == 2)?;
    Ok(format!("{}; once db is healthy: {two:?}", quoted(&reason)))
}

fn completed(cluster: &TestCluster) -> Result<String> {
    cluster.create("app", "--depends-on migrate:completed tools:latest")?;
    cluster.create(
        "migrate",
        "--mode replicated-job --replicas 2 tools:latest sh -c 'until [ -e /tmp/go ]; do sleep 0.1; done'",
    )?;
    let two = cluster.counted("migrate", "2", |counts| counts.iter().sum::<usize>() == 2)?;
    let running = cluster.running("migrate")?;
    cluster.let_finish(&running[0])?;
    let reason = cluster.wait_for_task_reason(
        "app",
        "waiting for service migrate to be completed: 1 of 2 tasks so far",
    )?;
    check_not_started(cluster, "app")?;
    cluster.let_finish(&running[1])?;
    let (app, _) = cluster.lifetime(&cluster.wait_for_only_container("app")?)?;
    for container in cluster.containers("migrate")? {
        let (_, end) = cluster.lifetime(&container)?;
        ensure!(
            end < app,
            "{} ended at {end}, app began at {app}",
            container.name
        );
    }
    Ok(format!(
        "{two:?} of migrate; {}; app began after the ends of both",
        quoted(&reason)
    ))
}

fn on_update(cluster: &TestCluster) -> Result<String> {
    cluster.create("db", "--update-monitor 500ms tools:latest")?;
    cluster.wait_for_only_container("db")?;
    cluster.create(
        "app",
        "--network app --update-monitor 500ms --depends-on db:healthy,update web:1",
    )?;
    let before = cluster.wait_for_only_container("app")?;
    cluster.swarmr(&format!("service update --detach --quiet {CHECK} db"))?;
    cluster.until("db is being updated", || {
        let db = cluster.wait_for_only_container("db")?;
        let check = &cluster.inspect(&db)?["Config"]["Healthcheck"];
        ensure!(check.is_object(), "it is the old one");
        Ok(())
    })?;
    cluster.swarmr("service update --detach --quiet --image web:2 app")?;
    let output = cluster.until("the update of app reports what it is waiting for", || {
        let output = cluster.swarmr("service explain app")?;
        ensure!(output.contains("db"), "{output}");
        Ok(output)
    })?;
    cluster.consistently(Duration::from_secs(1), || {
        let now = cluster.wait_for_only_container("app")?;
        ensure!(now.id == before.id, "the old one was stopped");
        Ok(())
    })?;
    cluster.exec(&cluster.wait_for_only_container("db")?, ": >/tmp/well")?;
    cluster.wait_for_image("app", "web:2", 1)?;
    Ok(format!(
        "{:?}; the old container stays until db is healthy",
        output.trim()
    ))
}

fn inits(cluster: &TestCluster) -> Result<String> {
    let first =
        "first=tools:latest,sh,-c,echo one >>/data/log; until [ -e /tmp/go ]; do sleep 0.1; done";
    let second = "second=tools:latest,sh,-c,grep one /data/log && echo two >>/data/log";
    cluster.create(
        "app",
        &format!(
            "--mount source=prepared,target=/data --init-container '{first}' \
             --init-container '{second}' tools:latest sh -c 'echo main >>/data/log; exec idle'"
        ),
    )?;
    let init = cluster.until("the first init container runs", || {
        let all = cluster.containers("app")?;
        let [init] = &all[..] else {
            anyhow::bail!("{all:?}");
        };
        ensure!(init.runs() && init.is_init(), "{init:?}");
        Ok(init.clone())
    })?;
    let reason = cluster.wait_for_task_reason(
        "app",
        "waiting for init container first to complete (1 of 2)",
    )?;
    cluster.consistently(Duration::from_secs(1), || {
        let all = cluster.containers("app")?;
        ensure!(all.len() == 1, "{all:?} exist while it runs");
        Ok(())
    })?;
    cluster.let_finish(&init)?;
    let own = cluster.wait_for_only_container("app")?;
    // A container is running before its command has written anything.
    let log = cluster.until("all three have written", || {
        let log = cluster.exec(&own, "cat /data/log")?;
        ensure!(log == "one\ntwo\nmain", "the output is {log:?}");
        Ok(log)
    })?;
    Ok(format!(
        "{} alone, {}; then {log:?} in the volume of all three",
        init.name,
        quoted(&reason)
    ))
}

fn failing_init(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "app",
        "--restart-delay 100ms --init-container 'check=tools:latest,sh,-c,exit 4' tools:latest",
    )?;
    let reason = cluster.wait_for_task_reason("app", "init container check")?;
    cluster.until("it was tried again", || {
        let tried = cluster
            .tasks("app")?
            .matches("init container check")
            .count();
        ensure!(tried >= 2, "{tried} times");
        Ok(())
    })?;
    let own = cluster.containers("app")?;
    let own: Vec<_> = own.iter().filter(|it| !it.is_init()).collect();
    ensure!(own.is_empty(), "{own:?} exist");
    Ok(format!(
        "{}; its task's container was never created",
        quoted(&reason)
    ))
}

fn crash_loop(cluster: &TestCluster) -> Result<String> {
    cluster.create("crash", "--restart-delay 400ms tools:latest sh -c 'exit 9'")?;
    let mut lifetimes = cluster.until("it has exited four times", || {
        let containers = cluster.containers("crash")?;
        let ended = containers.iter().filter(|it| it.state == "exited");
        let lifetimes = ended.map(|container| cluster.lifetime(container));
        let lifetimes = lifetimes.collect::<Result<Vec<_>>>()?;
        ensure!(lifetimes.len() >= 4, "{} times", lifetimes.len());
        Ok(lifetimes)
    })?;
    let reason = cluster.wait_for_task_reason("crash", "th time in a row")?;
    ensure!(
        reason.contains("\"task: non-zero exit (9); restarting at "),
        "{reason}"
    );
    lifetimes.sort();
    // The gaps from each exit to the next start, by the engines' timestamps.
    let gaps: Vec<f64> = lifetimes
        .windows(2)
        .map(|pair| seconds(&pair[1].0) - seconds(&pair[0].1))
        .map(|gap| if gap < 0.0 { gap + 86_400.0 } else { gap })
        .collect();
    for (index, gap) in gaps.iter().enumerate() {
        let least = 0.4 * f64::from(1 << index);
        ensure!(
            *gap >= least,
            "gaps are {gaps:.1?}: number {index} is below {least}"
        );
    }
    ensure!(gaps.len() >= 3, "gaps are {gaps:.1?}");
    Ok(format!(
        "{}; {gaps:.1?} s from each end to the next start",
        quoted(&reason)
    ))
}

/// Returns a timestamp's seconds since midnight.
fn seconds(moment: &str) -> f64 {
    let (_, time) = moment.split_once('T').unwrap_or_default();
    time.split(':').fold(0.0, |sum, part| {
        sum * 60.0 + part.parse::<f64>().unwrap_or(0.0)
    })
}

fn killed(cluster: &TestCluster) -> Result<String> {
    cluster.create("sturdy", "--replicas 3 --restart-delay 100ms tools:latest")?;
    cluster.wait_for_spread("sturdy", [1, 1, 1])?;
    let victim = cluster.running("sturdy")?.swap_remove(1);
    cluster.hosts[victim.host]
        .docker(&["kill", &victim.id])?
        .ok()?;
    let now = cluster.until("a replacement task is running", || {
        let running = cluster.running("sturdy")?;
        ensure!(
            running.len() == 3 && running.iter().all(|it| it.id != victim.id),
            "{running:?}"
        );
        cluster.counts("sturdy")
    })?;
    cluster.wait_for_task_reason("sturdy", "non-zero exit (137)")?;
    Ok(format!("{} of three killed: {now:?} again", victim.name))
}

fn conditions(cluster: &TestCluster) -> Result<String> {
    let end = |name: &str, flags: &str, code: u8| {
        let command = format!("{flags} --restart-delay 100ms tools:latest sh -c 'exit {code}'");
        cluster.create(name, &command)
    };
    end("done", "--restart-condition on-failure", 0)?;
    end("never", "--restart-condition none", 5)?;
    end("twice", "--restart-max-attempts 2", 5)?;
    let ended = |service: &str| -> Result<usize> {
        let all = cluster.containers(service)?;
        Ok(all.iter().filter(|it| it.state == "exited").count())
    };
    let all = || -> Result<[usize; 3]> { Ok([ended("done")?, ended("never")?, ended("twice")?]) };
    let counts = cluster.until("all have exited", || {
        let counts = all()?;
        ensure!(counts == [1, 1, 3], "{counts:?} containers have");
        Ok(counts)
    })?;
    cluster.consistently(Duration::from_secs(1), || {
        let counts = all()?;
        ensure!(counts == [1, 1, 3], "{counts:?} containers have exited");
        Ok(())
    })?;
    Ok(format!(
        "containers that ended: {counts:?} with exit 0 on-failure, exit 5 none, exit 5 with two more attempts"
    ))
}

fn history_limit(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("swarm update --task-history-limit 2")?;
    cluster.create(
        "brief",
        "--restart-delay 100ms --restart-backoff 1 tools:latest sh -c 'exit 5'",
    )?;
    let mut seen = BTreeSet::new();
    let left = cluster.until("seven containers were created and three remain", || {
        let now = cluster.containers("brief")?;
        seen.extend(now.iter().map(|container| container.id.clone()));
        ensure!(seen.len() >= 7, "{} were created", seen.len());
        ensure!(now.len() <= 3, "{} remain", now.len());
        Ok(now.len())
    });
    cluster.swarmr("swarm update --task-history-limit 5")?;
    Ok(format!(
        "limit 2: {} containers were created, {} remained",
        seen.len(),
        left?
    ))
}

fn restart(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 3, "--update-order start-first")?;
    let before = cluster.ids("web")?;
    let revisions = || cluster.swarmr("service history --format '{{.Revision}}' web");
    let known = revisions()?;
    cluster.swarmr("service restart --quiet web")?;
    let counts = cluster.wait_for_image("web", IMAGE_WEB_1, 3)?;
    let after = cluster.ids("web")?;
    ensure!(after.is_disjoint(&before), "some are the same");
    ensure!(revisions()? == known, "revisions were {known}");
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "3 others: {counts:?}, no new revision; {} requests, 0 failed",
        window.sent
    ))
}

fn stop_and_start(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 3, "")?;
    let address = std::net::SocketAddr::from((cluster.hosts[1].address(), 8080));
    probe.set_targets(Vec::new());
    cluster.swarmr("service stop web")?;
    let stopped = cluster.wait_for_spread("web", [0, 0, 0])?;
    let client = cluster.hosts.client();
    let refused = client.get(address, "/", Duration::from_secs(1));
    ensure!(refused.is_err(), "the port still responds: {refused:?}");
    let replicas = cluster.field("web", "{{.Spec.Mode.Replicated.Replicas}}")?;
    ensure!(replicas == "3", "the replica count was lost: {replicas}");
    cluster.swarmr("service start --quiet web")?;
    let started = cluster.wait_for_spread("web", [1, 1, 1])?;
    cluster.until("the service answers", || {
        client.get(address, "/", Duration::from_secs(2))
    })?;
    Ok(format!(
        "stopped: {stopped:?} and no response; started: {started:?}, answered"
    ))
}
