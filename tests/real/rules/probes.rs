//! Startup, readiness and liveness probes.

use std::collections::BTreeSet;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::assert_cases;
use testhosts::http::Connection;

use super::journal::Journal;
use super::test_cluster::{Container, Managers, TestCluster};
use super::web::cluster_with_app_network;
use super::{Rule, pods, task_files};

const RULES: &[Rule] = &[
    ("a task that is not ready gets no traffic", readiness),
    ("liveness is probed only after startup", liveness),
];
const EXTENDED_RULES: &[Rule] = &[("an update stops at a task that is not ready", update)];

#[test]
fn probes_files_and_sidecars_work_in_tasks() {
    assert_cases(
        || cluster_with_app_network(Managers::Three),
        [RULES, task_files::RULES, pods::RULES].concat(),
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

/// The number of requests on each path to a service.
const REQUESTS: usize = 30;

/// Returns the host names that requests from a task to the VIP get, or `failed`.
fn servers_behind_vip(cluster: &TestCluster, client: &Container) -> Result<BTreeSet<String>> {
    let script =
        format!("for i in $(busybox seq {REQUESTS}); do wget -qO- web || echo failed; done");
    let output = cluster.exec(client, &script)?;
    Ok(output.lines().map(str::to_owned).collect())
}

/// Returns the host names that requests from h2 to a port of h3 get, or why they failed.
fn servers_behind_port(cluster: &TestCluster, port: u16) -> Result<BTreeSet<String>> {
    let address = SocketAddr::from((cluster.hosts[2].address(), port));
    let timeout = Duration::from_secs(2);
    let request = || -> Result<String> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        let reply = Connection::new(stream, "web.test").send("GET", "/", "text/plain", b"")?;
        ensure!(reply.status == 200, "status {}", reply.status);
        Ok(reply.text().trim().to_owned())
    };
    cluster.hosts[1].inside(|| {
        let server = |_| request().unwrap_or_else(|error| format!("failed: {error:#}"));
        Ok((0..REQUESTS).map(server).collect())
    })
}

/// Waits until the VIP, the published port, the route and DNS lead to exactly these slots.
fn wait_until_served_by(cluster: &TestCluster, client: &Container, slots: &[&str]) -> Result<()> {
    cluster.until(&format!("{slots:?} serve"), || {
        let check = |path: &str, servers: BTreeSet<String>| {
            ensure!(servers.iter().eq(slots), "{path} leads to {servers:?}");
            Ok(())
        };
        check("the port", servers_behind_port(cluster, 8080)?)?;
        check("the route", servers_behind_port(cluster, 80)?)?;
        // These start processes, so they come last.
        check("the VIP", servers_behind_vip(cluster, client)?)?;
        let listed = cluster.exec(client, "getent hosts tasks.web | wc -l")?;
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
