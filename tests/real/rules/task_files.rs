//! Variables from secrets, directories that update in place, and sub-paths of volumes.

use anyhow::{Result, ensure};

use super::Rule;
use super::test_cluster::TestCluster;

pub(super) const RULES: &[Rule] = &[
    ("a secret becomes a variable, and is never shown", variables),
    ("a config directory updates in place", directory),
];
pub(super) const EXTENDED_RULES: &[Rule] = &[("a sub-path cannot leave its volume", sub_path)];

/// Runs `swarmr` with `content` on its standard input.
fn feed(cluster: &TestCluster, content: &str, command: &str) -> Result<()> {
    let script = format!("printf %s '{content}' | swarmr {command} -");
    cluster.hosts[0].sh(&script)?.ok().map(drop)
}

fn variables(cluster: &TestCluster) -> Result<String> {
    const VALUE: &str = "swordfish-7391";
    cluster.create(
        "app",
        "--constraint node.hostname==h2 --env-secret PASSWORD=login,key=password \
         --env-secret EXTRA=absent,optional tools:latest",
    )?;
    let reason = cluster.wait_for_task_reason("app", "secret login")?;
    ensure!(cluster.running("app")?.is_empty(), "it started without it");
    let login = format!(r#"{{"user": "app", "password": "{VALUE}"}}"#);
    feed(cluster, &login, "secret create login")?;
    let app = cluster.wait_for_only_container("app")?;
    cluster.wait_for_output(
        &app,
        "echo $PASSWORD ${EXTRA-unset}",
        &format!("{VALUE} unset"),
    )?;
    cluster.wait_for_task_reason("app", "Running Running")?;

    let docker = "docker --host unix:///run/swarmr/docker.sock";
    for host in [&cluster.hosts[0], &cluster.hosts[1]] {
        let output = host.sh(&format!(
            "set -e; {docker} inspect {}; {docker} service inspect app; {docker} inspect $(swarmr service ps -q app); \
             {docker} events --since 0 --until $(date +%s); swarmr audit",
            app.id
        ))?;
        let output = output.ok()?;
        ensure!(output.contains("PASSWORD="), "the container is not shown");
        ensure!(!output.contains(VALUE), "{} shows the value", host.name());
    }
    let stored = cluster.hosts[1].sh(&format!("grep -rl {VALUE} /var/lib/swarmr"))?;
    ensure!(stored.code == Some(1), "{stored}");
    Ok(format!("it started once the secret existed: {reason}"))
}

fn directory(cluster: &TestCluster) -> Result<String> {
    feed(cluster, "one", "config create motd")?;
    feed(cluster, "red", "secret create colour")?;
    cluster.create(
        "app",
        "--user 33 --config-dir /etc/app,config=motd:motd.txt,secret=colour:deep/colour tools:latest",
    )?;
    let app = cluster.wait_for_only_container("app")?;
    let show = "echo $(cat /etc/app/motd.txt) $(cat /etc/app/deep/colour)";
    cluster.wait_for_output(&app, show, "one red")?;
    cluster.wait_for_output(
        &app,
        "(: >/etc/app/new) 2>/dev/null || echo refused",
        "refused",
    )?;
    feed(cluster, "two", "config update motd")?;
    cluster.wait_for_output(&app, show, "two red")?;
    cluster.hosts[app.host].kill_daemon()?;
    cluster.hosts[app.host].start_daemon(&[])?;
    cluster.until("all nodes are back", || {
        cluster.hosts[0].swarmr_api()?.ensure_stable(3, 3)
    })?;
    feed(cluster, "blue", "secret update colour")?;
    cluster.wait_for_output(&app, show, "two blue")?;
    ensure!(
        cluster.wait_for_only_container("app")?.id == app.id,
        "the container was replaced"
    );
    Ok("the same container saw new versions, also after a restart of its agent".to_owned())
}

fn sub_path(cluster: &TestCluster) -> Result<String> {
    cluster.create("owner", "--mount src=site,dst=/site tools:latest")?;
    let owner = cluster.wait_for_only_container("owner")?;
    cluster.exec(
        &owner,
        "set -e; cd /site; busybox mkdir public; echo hello >public/index; echo private >key; \
         busybox ln -s /etc absolute; busybox ln -s ../../../../../../etc relative",
    )?;
    let mount =
        |path: &str| format!("--mount src=site,dst=/part,volume-subpath={path} tools:latest");
    cluster.create("reader", &mount("public"))?;
    cluster.create(
        "writer",
        &format!("--user 1000 --fs-group 2000 {}", mount("new/logs")),
    )?;
    cluster.wait_for_output(
        &cluster.wait_for_only_container("reader")?,
        "cat /part/*",
        "hello",
    )?;
    cluster.exec(
        &cluster.wait_for_only_container("writer")?,
        "echo logged >/part/log",
    )?;
    let written = "cd /site/new/logs; echo $(cat log) $(busybox stat -c %g log)";
    cluster.wait_for_output(&owner, written, "logged 2000")?;
    for link in ["absolute", "relative"] {
        cluster.create(link, &mount(link))?;
        cluster.wait_for_task_reason(link, "Rejected")?;
        let created = cluster.containers(link)?;
        ensure!(
            created.iter().all(|it| it.name.ends_with(".sandbox")),
            "the {link} link was followed"
        );
    }
    cluster.swarmr("service rm reader writer absolute relative")?;
    cluster.until("the sub-paths are unmounted", || {
        let mounts = cluster.hosts[owner.host].sh("cat /proc/mounts /proc/self/mountinfo")?;
        ensure!(
            !mounts.stdout.contains("/volumes/site/_data/"),
            "they are not"
        );
        Ok(())
    })?;
    cluster.wait_for_output(
        &owner,
        "cat /site/public/index /site/new/logs/log",
        "hello\nlogged",
    )?;
    Ok("parts were mounted and created, and both links were refused".to_owned())
}
