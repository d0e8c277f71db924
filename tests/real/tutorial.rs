//! Runs every shell block of docs/tutorial.md, in order and unchanged, and checks the results that the page promises.
//! No registry is reachable, so local images stand in for those of Docker Hub.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_WEB_1, IMAGE_WEB_2, Setup, eventually, image_archive};

use super::{WAIT_LIMIT, running};

const PAGE: &str = include_str!("../../docs/tutorial.md");

/// Receives a block's standard output. Checks the result, and does what the page describes only in prose.
type FollowUp = fn(&Hosts, &str) -> Result<()>;

/// The page's blocks, in order.
const STEPS: [(&str, FollowUp); 16] = [
    ("init", initialized),
    ("first-service", two_replicas_run),
    ("first-request", |_, output| contains(output, "version=1")),
    ("join-token", join_workers),
    ("managers", |hosts, _| nodes(hosts, 3, 3)),
    ("scale", scaled_and_removed),
    ("prepare", |hosts, _| lists(hosts, "secret", "db_password")),
    ("compose-file", |hosts, _| {
        file_exists(hosts, "compose.yaml")
    }),
    ("deploy", deployed),
    ("write-row", |hosts, _| move_database_to_node3(hosts)),
    ("update", updated),
    ("rollback", |hosts, _| web_serves(hosts, "version=1")),
    ("drain", drained_and_rebalanced),
    ("read-row", |_, output| contains(output, "hello")),
    ("backup", |hosts, _| file_exists(hosts, "cluster.backup")),
    ("clean-up", cleaned_up),
];

/// Adds what the tutorial uses of the official PostgreSQL image.
const POSTGRES_SETUP: &str = r#"busybox ln -s /usr/lib/postgresql/*/bin/pg_isready /bin/pg_isready
busybox mkdir -p /var/lib/postgresql/data
busybox chown postgres:postgres /var/lib/postgresql/data
busybox cat >/bin/serve <<'END'
#!/bin/sh
set -e
export PGDATA=/var/lib/postgresql/data
if [ ! -s $PGDATA/PG_VERSION ]; then
    initdb --auth-local=trust --auth-host=scram-sha-256 --pwfile="$POSTGRES_PASSWORD_FILE" --locale=C
    echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
fi
exec postgres -c listen_addresses='*' -c jit=off
END"#;
const POSTGRES_CONFIG: [&str; 3] = ["ENV PATH=/bin", "USER postgres", r#"CMD ["/bin/serve"]"#];
/// Makes the test web server listen on Adminer's port.
const ADMINER_SETUP: &str = "sed -i '/listen/s/80/8080/' /etc/nginx/nginx.conf";
const ADMINER_CONFIG: [&str; 1] = [r#"CMD ["nginx", "-c", "/etc/nginx/nginx.conf"]"#];

#[test]
fn every_block_has_a_step() -> Result<()> {
    scripts(PAGE)?;
    for added in ["```sh\ntrue\n```", "<!-- new -->\n```sh\ntrue\n```"] {
        let page = format!("{PAGE}\n{added}\n");
        ensure!(scripts(&page).is_err(), "not detected: {added}");
    }
    Ok(())
}

#[test]
fn the_tutorial_works_as_written() -> Result<()> {
    let scripts = scripts(PAGE)?;
    let hosts = Hosts::new(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr")))?;
    hosts.explain(prepare(&hosts))?;
    for ((name, follow_up), script) in STEPS.into_iter().zip(scripts) {
        let result = shell(&hosts[0], &script).and_then(|output| {
            println!("--- {name}\n{output}");
            follow_up(&hosts, &output)
        });
        hosts.explain(result.with_context(|| format!("block {name}")))?;
    }
    Ok(())
}

/// Returns the page's scripts. Fails unless its blocks, except sample output, are exactly those of [`STEPS`].
fn scripts(page: &str) -> Result<Vec<String>> {
    let mut names = Vec::new();
    let mut scripts = Vec::new();
    let mut lines = page.lines();
    let mut name = None;
    while let Some(line) = lines.next() {
        let line = line.trim();
        if let Some(language) = ["```", "~~~"].iter().find_map(|it| line.strip_prefix(it)) {
            let body = lines.by_ref().take_while(|it| it.trim() != &line[..3]);
            let body = body.collect::<Vec<_>>().join("\n");
            if language != "text" || name.is_some() {
                names.push(name.with_context(|| format!("no <!-- name --> before:\n{body}"))?);
                scripts.push(body);
            }
        }
        let comment = line.strip_prefix("<!-- ");
        name = comment.and_then(|rest| rest.strip_suffix(" -->"));
    }
    let expected = STEPS.map(|(name, _)| name);
    ensure!(
        names == expected,
        "the page has the blocks {names:?}, but STEPS has {expected:?}"
    );
    Ok(scripts)
}

/// Names the hosts and starts their engines. The daemons are started by `init` and `join`, as on the page.
fn prepare(hosts: &Hosts) -> Result<()> {
    for (number, host) in (1..).zip(hosts.iter()) {
        let rename = format!("hostname node{number} && hostname >/etc/hostname");
        shell(host, &rename)?;
        let log = host.path("/var/lib/swarmr/daemon.log")?;
        symlink(log, host.folder().join("log/swarmr.log"))?;
    }
    hosts.each(Host::start_engine)?;

    // The images are built once and copied, so that they have the same IDs on all hosts.
    let first = &hosts[0];
    first.load_images(&image_archive()?)?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/build-postgres-image");
    let built = Command::new(script).output()?;
    ensure!(built.status.success(), "{built:?}");
    let root = String::from_utf8(built.stdout)?;
    first.docker(&["import", root.trim(), "base"])?.ok()?;
    first.docker(&["tag", IMAGE_WEB_1, "nginx:1.27"])?.ok()?;
    derive(
        first,
        "base",
        "postgres:17",
        POSTGRES_SETUP,
        &POSTGRES_CONFIG,
    )?;
    for (base, name) in [(IMAGE_WEB_1, "adminer:4"), (IMAGE_WEB_2, "adminer:5")] {
        derive(first, base, name, ADMINER_SETUP, &ADMINER_CONFIG)?;
    }
    let archive = first.folder().join("tutorial-images.tar");
    let output = format!("--output={}", archive.display());
    let images = ["nginx:1.27", "postgres:17", "adminer:4", "adminer:5"];
    let save = [&["save", output.as_str()][..], &images[..]].concat();
    first.docker(&save)?.ok()?;
    let mut others = hosts.iter().skip(1);
    others.try_for_each(|host| host.load_images(&archive))
}

/// Creates the image `name` by running `setup` in `base` and applying the Dockerfile instructions `config`.
fn derive(host: &Host, base: &str, name: &str, setup: &str, config: &[&str]) -> Result<()> {
    let mut run = vec!["run", "--name=build", "--network=none"];
    run.extend([base, "/bin/sh", "-ec", setup]);
    host.docker(&run)?.ok()?;
    let mut commit = vec!["commit"];
    commit.extend(config.iter().flat_map(|line| ["--change", *line]));
    commit.extend(["build", name]);
    host.docker(&commit)?.ok()?;
    host.docker(&["rm", "build"])?.ok().map(drop)
}

/// Runs a script in the host's own home directory, and fails at the first command that fails.
fn shell(host: &Host, script: &str) -> Result<String> {
    host.sh(&format!("set -euo pipefail; cd\n{script}"))?.ok()
}

fn contains(output: &str, expected: &str) -> Result<()> {
    ensure!(output.contains(expected), "no {expected:?} in:\n{output}");
    Ok(())
}

fn lists(hosts: &Hosts, kind: &str, name: &str) -> Result<()> {
    contains(&hosts[0].swarmr(&[kind, "ls"])?.ok()?, name)
}

fn file_exists(hosts: &Hosts, name: &str) -> Result<()> {
    shell(&hosts[0], &format!("test -s {name}")).map(drop)
}

/// Counts the lines of `table` that have all of `cells`.
fn rows(table: &str, cells: &[&str]) -> usize {
    let has = |line: &str, cell: &str| line.split_whitespace().any(|word| word == cell);
    let matches = |line: &&str| cells.iter().all(|cell| has(line, cell));
    table.lines().filter(matches).count()
}

/// Waits until `node ls` shows that many ready nodes and managers.
fn nodes(hosts: &Hosts, ready: usize, managers: usize) -> Result<()> {
    eventually("the nodes have their roles", WAIT_LIMIT, || {
        let table = shell(&hosts[0], "swarmr node ls")?;
        let found = ["Ready", "Leader", "Reachable"].map(|cell| rows(&table, &[cell]));
        ensure!(found == [ready, 1, managers - 1], "{table}");
        Ok(())
    })
}

fn initialized(hosts: &Hosts, _: &str) -> Result<()> {
    nodes(hosts, 1, 1)?;
    let table = shell(&hosts[0], "docker --context swarmr node ls")?;
    contains(&table, "node1")
}

fn two_replicas_run(_: &Hosts, output: &str) -> Result<()> {
    let tasks = rows(output, &["nginx:1.27", "node1", "Running"]);
    ensure!(tasks == 2, "{output}");
    Ok(())
}

fn join_workers(hosts: &Hosts, output: &str) -> Result<()> {
    let command = output.lines().find(|line| line.contains("swarmr join "));
    let command = command.context("no join command was printed")?;
    for host in hosts.iter().skip(1) {
        shell(host, command)?;
    }
    nodes(hosts, 3, 1)
}

fn scaled_and_removed(hosts: &Hosts, output: &str) -> Result<()> {
    let tasks = ["node1", "node2", "node3"].map(|node| rows(output, &[node, "Running"]));
    ensure!(tasks == [2, 2, 2], "{output}");
    running(hosts, "hello", 0).map(drop)
}

fn deployed(hosts: &Hosts, output: &str) -> Result<()> {
    for row in [["shop_db", "1/1"], ["shop_web", "3/3"]] {
        ensure!(rows(output, &row) > 0, "no row {row:?} in:\n{output}");
    }
    lists(hosts, "network", "shop_default")?;
    running(hosts, "shop_db", 1)?;
    web_serves(hosts, "version=1")?;
    let sign_in = r#"swarmr service exec shop_db sh -c \
        "PGPASSWORD=$(cat db_password.txt) psql -w -h db -U postgres -c 'select 1'""#;
    shell(&hosts[0], sign_in).map(drop)
}

/// Waits until the three web replicas run and port 8081 of every node responds with `version`.
fn web_serves(hosts: &Hosts, version: &str) -> Result<()> {
    running(hosts, "shop_web", 3)?;
    eventually("every node serves port 8081", WAIT_LIMIT, || {
        hosts.iter().try_for_each(|host| {
            let request = format!("curl -fsS --max-time 5 http://{}:8081", host.address());
            contains(&shell(&hosts[0], &request)?, version)
        })
    })
}

/// The scheduler may place the database anywhere, but the drain only moves its volume if it is on `node3`.
fn move_database_to_node3(hosts: &Hosts) -> Result<()> {
    if hosts[2].service_containers("shop_db")?.is_empty() {
        shell(&hosts[0], "swarmr volume move shop_data node3")?;
    }
    eventually("the database is healthy on node3", WAIT_LIMIT, || {
        ensure!(hosts[2].service_containers("shop_db")?.len() == 1);
        let table = shell(&hosts[0], "swarmr stack services shop")?;
        ensure!(rows(&table, &["shop_db", "1/1"]) == 1, "{table}");
        Ok(())
    })
}

fn updated(hosts: &Hosts, output: &str) -> Result<()> {
    contains(output, "adminer:5")?;
    web_serves(hosts, "version=2")
}

fn drained_and_rebalanced(hosts: &Hosts, _: &str) -> Result<()> {
    let databases = hosts[2].service_containers("shop_db")?;
    ensure!(databases.is_empty(), "the database is still on node3");
    eventually("a web task is back on node3", WAIT_LIMIT, || {
        let tasks = hosts.each(|host| Ok(host.service_containers("shop_web")?.len()))?;
        ensure!(tasks == [1, 1, 1], "tasks per node: {tasks:?}");
        Ok(())
    })
}

fn cleaned_up(hosts: &Hosts, _: &str) -> Result<()> {
    running(hosts, "shop_web", 0)?;
    running(hosts, "shop_db", 0)?;
    let secrets = shell(&hosts[0], "swarmr secret ls --quiet")?;
    ensure!(secrets.is_empty(), "secrets remain: {secrets}");
    lists(hosts, "volume", "shop_data")
}
