//! Variables from secrets, directories that update in place, and sub-paths of volumes.

use anyhow::{Result, ensure};

use super::Rule;
use super::stage::Stage;

pub(super) const RULES: &[Rule] = &[
    ("a secret becomes a variable, and is never shown", variables),
    ("a config directory updates in place", directory),
];
pub(super) const EXTENDED_RULES: &[Rule] = &[("a sub-path cannot leave its volume", sub_path)];

/// Runs `swarmr` with `content` on its standard input.
fn feed(stage: &Stage, content: &str, command: &str) -> Result<()> {
    let script = format!("printf %s '{content}' | swarmr {command} -");
    stage.hosts[0].sh(&script)?.ok().map(drop)
}

fn variables(stage: &Stage) -> Result<String> {
    const VALUE: &str = "swordfish-7391";
    stage.create(
        "app",
        "--constraint node.hostname==h2 --env-secret PASSWORD=login,key=password \
         --env-secret EXTRA=absent,optional tools:latest",
    )?;
    let reason = stage.says("app", "secret login")?;
    ensure!(stage.running("app")?.is_empty(), "it started without it");
    let login = format!(r#"{{"user": "app", "password": "{VALUE}"}}"#);
    feed(stage, &login, "secret create login")?;
    let app = stage.only("app")?;
    stage.prints(
        &app,
        "echo $PASSWORD ${EXTRA-unset}",
        &format!("{VALUE} unset"),
    )?;
    stage.says("app", "Running Running")?;

    let docker = "docker --host unix:///run/swarmr/docker.sock";
    for host in [&stage.hosts[0], &stage.hosts[1]] {
        let shown = host.sh(&format!(
            "set -e; {docker} inspect {}; {docker} service inspect app; {docker} inspect $(swarmr service ps -q app); \
             {docker} events --since 0 --until $(date +%s); swarmr audit",
            app.id
        ))?;
        let shown = shown.ok()?;
        ensure!(shown.contains("PASSWORD="), "the container is not shown");
        ensure!(!shown.contains(VALUE), "{} shows the value", host.name());
    }
    let stored = stage.hosts[1].sh(&format!("grep -rl {VALUE} /var/lib/swarmr"))?;
    ensure!(stored.code == Some(1), "{stored}");
    Ok(format!("it started once the secret existed: {reason}"))
}

fn directory(stage: &Stage) -> Result<String> {
    feed(stage, "one", "config create motd")?;
    feed(stage, "red", "secret create colour")?;
    stage.create(
        "app",
        "--user 33 --config-dir /etc/app,config=motd:motd.txt,secret=colour:deep/colour tools:latest",
    )?;
    let app = stage.only("app")?;
    let show = "echo $(cat /etc/app/motd.txt) $(cat /etc/app/deep/colour)";
    stage.prints(&app, show, "one red")?;
    stage.prints(
        &app,
        "(: >/etc/app/new) 2>/dev/null || echo refused",
        "refused",
    )?;
    feed(stage, "two", "config update motd")?;
    stage.prints(&app, show, "two red")?;
    stage.hosts[app.host].kill_daemon()?;
    stage.hosts[app.host].start_daemon(&[])?;
    stage.until("all nodes are back", || {
        stage.hosts[0].swarmr_api()?.at_rest(3, 3)
    })?;
    feed(stage, "blue", "secret update colour")?;
    stage.prints(&app, show, "two blue")?;
    ensure!(
        stage.only("app")?.id == app.id,
        "the container was replaced"
    );
    Ok("the same container saw new versions, also after a restart of its agent".to_owned())
}

fn sub_path(stage: &Stage) -> Result<String> {
    stage.create("owner", "--mount src=site,dst=/site tools:latest")?;
    let owner = stage.only("owner")?;
    stage.exec(
        &owner,
        "set -e; cd /site; busybox mkdir public; echo hello >public/index; echo private >key; \
         busybox ln -s /etc absolute; busybox ln -s ../../../../../../etc relative",
    )?;
    let mount =
        |path: &str| format!("--mount src=site,dst=/part,volume-subpath={path} tools:latest");
    stage.create("reader", &mount("public"))?;
    stage.create(
        "writer",
        &format!("--user 1000 --fs-group 2000 {}", mount("new/logs")),
    )?;
    stage.prints(&stage.only("reader")?, "cat /part/*", "hello")?;
    stage.exec(&stage.only("writer")?, "echo logged >/part/log")?;
    let written = "cd /site/new/logs; echo $(cat log) $(busybox stat -c %g log)";
    stage.prints(&owner, written, "logged 2000")?;
    for link in ["absolute", "relative"] {
        stage.create(link, &mount(link))?;
        stage.says(link, "Rejected")?;
        let created = stage.containers(link)?;
        ensure!(
            created.iter().all(|it| it.name.ends_with(".sandbox")),
            "the {link} link was followed"
        );
    }
    stage.swarmr("service rm reader writer absolute relative")?;
    stage.until("the sub-paths are unmounted", || {
        let mounts = stage.hosts[owner.host].sh("cat /proc/mounts /proc/self/mountinfo")?;
        ensure!(
            !mounts.stdout.contains("/volumes/site/_data/"),
            "they are not"
        );
        Ok(())
    })?;
    stage.prints(
        &owner,
        "cat /site/public/index /site/new/logs/log",
        "hello\nlogged",
    )?;
    Ok("parts were mounted and created, and both links were refused".to_owned())
}
