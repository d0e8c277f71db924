//! Startup, readiness and liveness probes.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, assert_cases};

use super::journal::Journal;
use super::test_cluster::{Container, Managers, TestCluster};
use super::web::cluster_with_app_network;
use super::{Rule, task_files};

const RULES: &[Rule] = &[
    ("a task that is not ready gets no traffic", readiness),
    ("liveness is probed only after startup", liveness),
];
const EXTENDED_RULES: &[Rule] = &[("an update stops at a task that is not ready", update)];

#[test]
fn probes_and_files_act_inside_containers() {
    assert_cases(
        || cluster_with_app_network(Managers::Three),
        [RULES, task_files::RULES].concat(),
    );
}

#[test]
fn extended_probe_and_file_rules() {
    assert_cases(
        || cluster_with_app_network(Managers::Three),
        [EXTENDED_RULES, task_files::EXTENDED_RULES].concat(),
    );
}

/// A server that answers with its host name, and on `/ready` with 503 while `/tmp/unready` exists.
const NGINX: &str = r#"daemon off; user root; pid /run/nginx.pid; error_log stderr warn; events {}
http {
    access_log off; client_body_temp_path /tmp/b; proxy_temp_path /tmp/p; fastcgi_temp_path /tmp/f;
    uwsgi_temp_path /tmp/u; scgi_temp_path /tmp/s;
    server {
        listen 80;
        location / { return 200 "$hostname\n"; }
        location /ready { if (-f /tmp/unready) { return 503; } return 200; }
    }
}"#;

/// Returns the host names that 30 requests get, or `failed`.
fn responding_servers(
    run: impl Fn(&str) -> Result<String>,
    request: &str,
) -> Result<BTreeSet<String>> {
    let script = format!("for i in $(busybox seq 30); do {request} || echo failed; done");
    Ok(run(&script)?.lines().map(str::to_owned).collect())
}

/// Waits until the VIP, the published port, the route and DNS lead to exactly these slots.
fn wait_until_served_by(cluster: &TestCluster, client: &Container, slots: &[&str]) -> Result<()> {
    let outside: &Host = &cluster.hosts[1];
    let node = cluster.hosts[2].address();
    let in_task = |script: &str| cluster.exec(client, script);
    let on_host = |script: &str| outside.sh(script)?.ok();
    cluster.until(&format!("{slots:?} serve"), || {
        for (path, servers) in [
            ("the VIP", responding_servers(in_task, "wget -qO- web")?),
            (
                "the port",
                responding_servers(on_host, &format!("curl -sfm 2 {node}:8080"))?,
            ),
            (
                "the route",
                responding_servers(on_host, &format!("curl -sfm 2 -H 'Host: web.test' {node}"))?,
            ),
        ] {
            ensure!(servers.iter().eq(slots), "{path} leads to {servers:?}");
        }
        let listed = in_task("getent hosts tasks.web | wc -l")?;
        ensure!(
            listed.trim() == slots.len().to_string(),
            "DNS lists {listed}"
        );
        Ok(())
    })
}

fn readiness(cluster: &TestCluster) -> Result<String> {
    let journal = Journal::new()?;
    fs::write(journal.directory().join("nginx.conf"), NGINX)?;
    cluster.create("client", "--network app tools:latest")?;
    cluster.create(
        "web",
        &format!(
            "--network app --replicas 2 --hostname 'slot{{{{.Task.Slot}}}}' --publish 8080:80 \
             --route web.test=80 --mount {} --named-port http=80 \
             --readiness-probe http=http/ready,period=1s,failures=1 \
             web:1 nginx -c /shared/nginx.conf",
            journal.mount()
        ),
    )?;
    let client = cluster.wait_for_only_container("client")?;
    let first = cluster.slot("web", 1)?;
    wait_until_served_by(cluster, &client, &["slot1", "slot2"])?;
    let before = cluster.ids("web")?;
    cluster.exec(&first, ": >/tmp/unready")?;
    wait_until_served_by(cluster, &client, &["slot2"])?;
    let tasks = cluster.swarmr("service ps --no-trunc web")?;
    ensure!(tasks.contains("503"), "the reason is not shown:\n{tasks}");
    cluster.exec(&first, "busybox rm /tmp/unready")?;
    wait_until_served_by(cluster, &client, &["slot1", "slot2"])?;
    ensure!(cluster.ids("web")? == before, "a container was replaced");
    Ok("it left the VIP, the published port, the route and DNS, and returned".to_owned())
}

fn liveness(cluster: &TestCluster) -> Result<String> {
    let journal = Journal::new()?;
    // The port is closed during the slow start, which liveness alone would not tolerate.
    journal.script(
        "slow",
        "note starts; sleep 4; nginx -c /etc/nginx/nginx.conf & sleep 1; : >/tmp/started; idle",
    )?;
    cluster.create(
        "slow",
        &format!(
            "--restart-delay 200ms --mount {} --startup-probe 'period=1s,failures=60,cmd=[ -e /tmp/started ]' \
             --liveness-probe tcp=80,period=1s,failures=1 web:1 /shared/slow",
            journal.mount()
        ),
    )?;
    cluster.wait_for_task_reason("slow", "Running Running")?;
    journal.expect_lines(cluster, &["starts"])?;
    let first = cluster.wait_for_only_container("slow")?;
    cluster.exec(&first, "kill $(cat /run/nginx.pid)")?;
    let reason = cluster.wait_for_task_reason("slow", "liveness probe")?;
    journal.expect_lines(cluster, &["starts"])?;
    Ok(format!("it survived its slow start; then {reason}"))
}

fn update(cluster: &TestCluster) -> Result<String> {
    let flags = "--replicas 2 --update-max-surge 1 --update-max-unavailable 0";
    // This waits until the tasks are ready. Otherwise the update could replace one at no cost.
    cluster.swarmr(&format!(
        "service create --name web {flags} --readiness-probe tcp=80,period=1s --update-monitor 500ms \
         --stop-grace-period 1s web:1"
    ))?;
    cluster.wait_for_image("web", "web:1", 2)?;
    let before = cluster.ids("web")?;
    cluster.swarmr("service update -d --image tools:latest web")?;
    cluster.counted("web", "3", |counts| counts.iter().sum::<usize>() == 3)?;
    let reason = cluster.wait_for_task_reason("web", "readiness probe")?;
    cluster.consistently(Duration::from_secs(3), || {
        let now = cluster.ids("web")?;
        ensure!(now.len() == 3 && now.is_superset(&before), "{now:?} run");
        Ok(())
    })?;
    cluster.swarmr("service update --image web:2 web")?;
    cluster
        .wait_for_image("web", "web:2", 2)
        .context("the fix")?;
    Ok(format!("both old tasks stayed: {reason}"))
}
