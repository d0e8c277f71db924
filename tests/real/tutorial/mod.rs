//! Runs the quick start and the shell blocks of docs/tutorial.md, in order and unchanged, and checks
//! the results that the page promises.
//!
//! They run on a client that has neither an engine nor the `docker` command, and reaches the nodes over SSH.
//! Local images replace those of Docker Hub, and Pebble replaces Let's Encrypt.

mod production;

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use testhosts::{Case, Fixture, Host, Hosts, Output, Setup, assert_cases, eventually};

use super::routes::acme::start_pebble_with_lifetime;
use super::{WAIT_LIMIT, sshd};

const README: &str = include_str!("../../../README.md");
const PAGE: &str = include_str!("../../../docs/tutorial.md");
const NAME: &str = "notes.example.com";
const FIRST_TITLE: &str = r#""title":"Notes""#;
const SECOND_TITLE: &str = r#""title":"My notes""#;

/// Runs a block, checks its result, and does what the page describes only in prose.
type Step = fn(&Tutorial, &str) -> Result<()>;

/// The page's blocks, in order.
const STEPS: [(&str, Step); 15] = [
    ("init", init),
    ("application", run),
    ("compose-file", run),
    ("deploy", deploy),
    ("first-request", first_request),
    ("inspect", inspect),
    ("change", change),
    ("rollback", roll_back),
    ("join", join),
    ("managers", promote),
    ("scale", scale),
    ("drain", drain),
    ("read-notes", read_notes),
    ("status", status),
    ("clean-up", clean_up),
];
/// The number of blocks up to the first request.
const DEPLOYED_STEPS: usize = 5;
/// The number of blocks that need only one node.
const ONE_NODE_STEPS: usize = 8;

/// All programs of the client.
const CLIENT_PROGRAMS: &str = "base64 cat curl head mkdir sed ssh swarmr";

/// Adds what the tutorial uses of the official PostgreSQL image.
const POSTGRES_SETUP: &str = r#"busybox ln -s /usr/lib/postgresql/*/bin/pg_isready /bin/pg_isready
busybox mkdir -p /var/lib/postgresql/data
busybox chown postgres:postgres /var/lib/postgresql/data
busybox cat >/bin/serve <<'END'
#!/bin/sh
set -e
export PGDATA=/var/lib/postgresql/data
if [ ! -s $PGDATA/PG_VERSION ]; then
    initdb --auth-local=trust --auth-host=scram-sha-256 --pwfile="$POSTGRES_PASSWORD_FILE" --locale=C -E UTF8
    echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
fi
exec postgres -c listen_addresses='*' -c jit=off
END"#;
const POSTGRES_CONFIG: [&str; 3] = ["ENV PATH=/bin", "USER postgres", r#"CMD ["/bin/serve"]"#];

#[test]
fn every_block_has_a_step() -> Result<()> {
    cases(PAGE, &STEPS)?;
    for added in ["```sh\ntrue\n```", "<!-- new -->\n```sh\ntrue\n```"] {
        let page = format!("{PAGE}\n{added}\n");
        ensure!(cases(&page, &STEPS).is_err(), "not detected: {added}");
    }
    Ok(())
}

#[test]
fn the_tutorial_deploys_changes_and_rolls_back_on_one_node() -> Result<()> {
    follow(1, ONE_NODE_STEPS)
}

/// `scripts/test --full` repeats this on the newest engine.
#[test]
fn extended_builds_and_all_other_steps_of_the_tutorial_work_as_written() -> Result<()> {
    follow(3, STEPS.len())
}

fn follow(nodes: u8, steps: usize) -> Result<()> {
    let cases = cases(PAGE, &STEPS)?.into_iter().take(steps);
    assert_cases(|| Tutorial::new(nodes), cases);
    Ok(())
}

/// Returns a case for each block of a page. Fails unless its blocks, except sample output, are exactly
/// those of `steps`.
fn cases(page: &str, steps: &[(&'static str, Step)]) -> Result<Vec<Case<Tutorial>>> {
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
    let expected = Vec::from_iter(steps.iter().map(|(name, _)| *name));
    ensure!(
        names == expected,
        "the page has the blocks {names:?}, but STEPS has {expected:?}"
    );
    let cases = steps.iter().zip(scripts).map(|(&(name, step), script)| {
        Case::new(name, move |tutorial: &mut Tutorial| step(tutorial, &script)).required()
    });
    Ok(cases.collect())
}

/// The client, which is the first host, and the nodes.
struct Tutorial {
    hosts: Hosts,
}

impl Fixture for Tutorial {
    fn logs(&self) -> String {
        self.hosts.logs()
    }
}

impl Tutorial {
    fn new(nodes: u8) -> Result<Self> {
        let hosts = Hosts::new(&Setup::swarmr(nodes + 1, env!("CARGO_BIN_EXE_swarmr")))?;
        let tutorial = Self { hosts };
        tutorial.hosts.explain(tutorial.prepare())?;
        Ok(tutorial)
    }

    fn client(&self) -> &Host {
        &self.hosts[0]
    }

    fn nodes(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().skip(1)
    }

    /// Starts the engines and sshd. The daemons are started by `init` and `node add`, as on the page.
    fn prepare(&self) -> Result<()> {
        let client = self.client();
        sshd::prepare_client(client)?;
        let address = self.hosts[1].address();
        let furnish = format!(
            "cd && mkdir bin && ln -s $(type -P {CLIENT_PROGRAMS}) bin && echo 'PATH=~/bin' >session && \
             echo {address} {NAME} staging.{NAME} preview-12.{NAME} >>/etc/hosts"
        );
        client.sh(&furnish)?.ok()?;
        for (number, node) in (1..).zip(self.nodes()) {
            let name = format!("node{number}");
            let rename = format!("hostname {name} && hostname >/etc/hostname");
            node.sh(&rename)?.ok()?;
            let log = node.path("/var/lib/swarmr/daemon.log")?;
            symlink(log, node.folder().join("log/swarmr.log"))?;
            sshd::start(node, &name, client, &[])?;
            // An engine that has two image stores builds on one, and the last node receives on the other.
            let has_containerd_store = number < 3 && engine_version(node)? >= 28;
            node.start_engine_with(&if has_containerd_store {
                json!({"features": {"containerd-snapshotter": true}})
            } else {
                json!({})
            })?;
        }
        // The other nodes get their images from this one.
        install_images(&self.hosts[1])
    }

    /// Runs a script on the client, and fails at its first command that fails. Its variables and its
    /// directory last until the next one. Returns both outputs.
    fn shell(&self, script: &str) -> Result<String> {
        let save = "{ export -p; printf 'cd %q\\n' \"$PWD\"; } >~/session";
        let script = format!("set -euo pipefail; cd; . ~/session; exec 2>&1\n{script}\n{save}");
        let output = self.client().sh(&script)?.ok()?;
        println!("{output}");
        Ok(output)
    }

    /// Like [`Self::shell`], while notes are being posted to every node. Checks that each request was
    /// answered and stored once, and that both releases answered. The proxy does not retry a `POST` that it sent.
    fn shell_without_losing_requests(&self, script: &str, nodes: usize) -> Result<String> {
        let before = self.count_notes()?;
        let is_done = AtomicBool::new(false);
        let nodes: Vec<&Host> = self.nodes().take(nodes).collect();
        let mut responses = self.post_notes(nodes[0])?;
        let output = thread::scope(|scope| {
            let posting = scope.spawn(|| {
                for node in nodes.iter().cycle() {
                    let is_last = is_done.load(Ordering::Relaxed);
                    responses.extend(self.post_notes(node)?);
                    if is_last {
                        break;
                    }
                }
                anyhow::Ok(())
            });
            let output = self.shell(script);
            is_done.store(true, Ordering::Relaxed);
            posting.join().unwrap().context("a request was lost")?;
            output
        })?;
        let stored = self.count_notes()? - before;
        let sent = responses.len();
        ensure!(stored == sent, "{stored} of {sent} notes were stored");
        for title in [FIRST_TITLE, SECOND_TITLE] {
            let count = responses.iter().filter(|it| it.contains(title)).count();
            println!("{count} of {sent} responses had {title}");
            ensure!(count > 0, "no response had {title}");
        }
        Ok(output)
    }

    /// Posts ten notes in one second, and returns the responses.
    fn post_notes(&self, node: &Host) -> Result<Vec<String>> {
        let address = node.address();
        let post = format!(
            "curl -sS --fail --fail-early --max-time 60 --rate 10/s --cacert ~/ca.pem --connect-to ::{address}: \
             --data note=load 'https://{NAME}/?[1-10]'"
        );
        let responses = self.client().sh(&post)?.ok()?;
        Ok(responses.lines().map(str::to_owned).collect())
    }

    fn count_notes(&self) -> Result<usize> {
        let count = "echo 'select count(*) from notes' | swarmr service exec -i notes_db psql -U postgres -At";
        Ok(self.shell(count)?.parse()?)
    }

    /// Returns the running containers of a service on each node.
    fn containers(&self, service: &str) -> Result<Vec<Vec<String>>> {
        let nodes = self.nodes();
        nodes.map(|it| it.service_containers(service)).collect()
    }

    /// Waits until `node ls` shows that many ready nodes and managers.
    fn wait_for_nodes(&self, ready: usize, managers: usize) -> Result<()> {
        eventually("the nodes have their roles", WAIT_LIMIT, || {
            let table = self.hosts[1].swarmr(&["node", "ls"])?.ok()?;
            let found = ["Ready", "Leader", "Reachable"].map(|cell| rows(&table, &[cell]));
            ensure!(found == [ready, 1, managers - 1], "{table}");
            Ok(())
        })
    }
}

fn engine_version(host: &Host) -> Result<u32> {
    let version = host.run(&["dockerd", "--version"])?.ok()?;
    let major = version.split([' ', '.']).nth(2).context("no version")?;
    Ok(major.parse()?)
}

fn install_images(host: &Host) -> Result<()> {
    let import = |script: &str, name: &str| {
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
        let archive = Output::of(&mut Command::new(scripts.join(script)))?.ok()?;
        let path = "ENV PATH=/usr/local/bin:/usr/bin";
        host.docker(&["import", "-c", path, &archive, name])?.ok()
    };
    import("build-python-image", "python:3.13-slim")?;
    let serve = "docker create --name=site python:3.13-slim python -m http.server 80";
    host.sh(&format!(
        "{serve} && docker commit site nginx && docker rm site"
    ))?
    .ok()?;
    import("build-postgres-image", "base")?;
    let mut run = vec!["run", "--name=setup", "--network=none"];
    run.extend(["base", "/bin/sh", "-ec", POSTGRES_SETUP]);
    host.docker(&run)?.ok()?;
    let mut commit = vec!["commit"];
    commit.extend(POSTGRES_CONFIG.iter().flat_map(|line| ["--change", *line]));
    commit.extend(["setup", "postgres:17"]);
    host.docker(&commit)?.ok()?;
    host.docker(&["rm", "setup"])?.ok().map(drop)
}

fn contains(output: &str, expected: &str) -> Result<()> {
    ensure!(output.contains(expected), "no {expected:?} in:\n{output}");
    Ok(())
}

/// Counts the lines of `table` that have all of `cells`.
fn rows(table: &str, cells: &[&str]) -> usize {
    let has = |line: &str, cell: &str| line.split_whitespace().any(|word| word == cell);
    let matches = |line: &&str| cells.iter().all(|cell| has(line, cell));
    table.lines().filter(matches).count()
}

fn run(tutorial: &Tutorial, script: &str) -> Result<()> {
    tutorial.shell(script).map(drop)
}

fn init(tutorial: &Tutorial, script: &str) -> Result<()> {
    let after_build = README.split_once("cargo install --locked --path .\n");
    let quick_start = after_build.and_then(|(_, rest)| rest.split("```").next());
    let output = tutorial.shell(quick_start.context("the README has no quick start")?)?;
    contains(&output, "Directory listing")?;

    let output = tutorial.shell(script)?;
    ensure!(rows(&output, &["node1", "Leader"]) == 1, "{output}");
    let table = tutorial.shell("ssh root@node1 docker --context swarmr node ls")?;
    contains(&table, "node1")?;

    let client = tutorial.client();
    let (own_root, issuing_root) =
        start_pebble_with_lifetime(client, Duration::from_secs(90 * 86_400))?;
    let use_pebble = format!(
        "swarmr update --acme-directory https://{}:14000/dir --acme-root {}
         cat {} >~/ca.pem && export CURL_CA_BUNDLE=~/ca.pem",
        client.address(),
        own_root.display(),
        issuing_root.display()
    );
    run(tutorial, &use_pebble)
}

fn deploy(tutorial: &Tutorial, script: &str) -> Result<()> {
    let node = &tutorial.hosts[1];
    let logins = sshd::logins(node)?;
    let output = tutorial.shell(script)?;
    contains(&output, &format!("https://{NAME}"))?;
    ensure!(
        !output.contains("swarmr route ls"),
        "the command did not wait for the certificate: {output}"
    );
    ensure!(
        sshd::logins(node)? == logins + 2,
        "not one login for each command"
    );
    eventually("the certificate is served", WAIT_LIMIT, || {
        tutorial.shell(&format!("curl -sS -o /dev/null https://{NAME}/missing"))
    })?;
    let files = tutorial.shell("swarmr service exec notes_web ls /app")?;
    ensure!(
        files.contains("app.py") && !files.contains("compose.yaml"),
        "the image has {files}"
    );

    let before = tutorial.containers("notes_web")?;
    contains(&tutorial.shell("swarmr deploy")?, "nothing to change")?;
    let after = tutorial.containers("notes_web")?;
    ensure!(after == before, "an unchanged directory restarted tasks");
    Ok(())
}

fn first_request(tutorial: &Tutorial, script: &str) -> Result<()> {
    let expected = r#"{"notes":["hello"],"title":"Notes"}"#;
    contains(PAGE, expected)?;
    contains(&tutorial.shell(script)?, expected)
}

fn inspect(tutorial: &Tutorial, script: &str) -> Result<()> {
    let output = tutorial.shell(script)?;
    ensure!(rows(&output, &["node1", "Up"]) == 2, "{output}");
    contains(&output, "Listening at: http://0.0.0.0:8000")?;
    contains(&output, "/health")
}

fn change(tutorial: &Tutorial, script: &str) -> Result<()> {
    let database = tutorial.containers("notes_db")?;
    let output = tutorial.shell_without_losing_requests(script, 1)?;
    ensure!(!output.contains("Installing collected"), "pip ran again");
    ensure!(tutorial.containers("notes_db")? == database, "db restarted");
    contains(&output, SECOND_TITLE)
}

fn roll_back(tutorial: &Tutorial, script: &str) -> Result<()> {
    let script = format!("{script}\nswarmr stack history notes");
    let output = tutorial.shell_without_losing_requests(&script, 1)?;
    for release in ["1", "2"] {
        ensure!(rows(&output, &[release, "succeeded"]) > 0, "{output}");
    }
    contains(&output, FIRST_TITLE)
}

fn join(tutorial: &Tutorial, script: &str) -> Result<()> {
    tutorial.shell(script)?;
    tutorial.wait_for_nodes(3, 1)
}

fn promote(tutorial: &Tutorial, script: &str) -> Result<()> {
    tutorial.shell(script)?;
    tutorial.wait_for_nodes(3, 3)
}

fn scale(tutorial: &Tutorial, script: &str) -> Result<()> {
    let output = tutorial.shell(script)?;
    let tasks = ["node1", "node2", "node3"].map(|node| rows(&output, &[node, "Up"]));
    ensure!(tasks == [2, 1, 1], "{output}");

    // The directory still has the change. Shipping it now needs transfers between nodes.
    let ship = "sed -i 's/replicas: 2/replicas: 4/' compose.yaml; swarmr deploy";
    tutorial.shell_without_losing_requests(ship, 3)?;
    // A rollback needs no files.
    tutorial.shell_without_losing_requests("(cd; swarmr stack rollback notes)", 3)?;
    let keep = "swarmr service scale notes_web=4; curl -sSf --data note=before-the-drain https://notes.example.com/";
    run(tutorial, keep)
}

fn drain(tutorial: &Tutorial, script: &str) -> Result<()> {
    tutorial.shell(script)?;
    let databases = tutorial.containers("notes_db")?;
    ensure!(databases[0].is_empty(), "the database is still on node1");
    eventually("a web task is back on node1", WAIT_LIMIT, || {
        let containers = tutorial.containers("notes_web")?;
        let tasks: Vec<usize> = containers.iter().map(Vec::len).collect();
        let is_even = tasks.iter().collect::<BTreeSet<_>>() == BTreeSet::from([&1, &2]);
        ensure!(is_even, "tasks per node: {tasks:?}");
        Ok(())
    })
}

fn read_notes(tutorial: &Tutorial, script: &str) -> Result<()> {
    contains(&tutorial.shell(script)?, "before-the-drain")
}

fn status(tutorial: &Tutorial, script: &str) -> Result<()> {
    contains(&tutorial.shell(script)?, "notes_data")
}

fn clean_up(tutorial: &Tutorial, script: &str) -> Result<()> {
    tutorial.shell(script)?;
    for service in ["notes_web", "notes_db"] {
        eventually("its containers are gone", WAIT_LIMIT, || {
            let containers = tutorial.containers(service)?.concat();
            ensure!(containers.is_empty(), "{service} has {containers:?}");
            Ok(())
        })?;
    }
    let secrets = tutorial.shell("swarmr secret ls --quiet")?;
    ensure!(secrets.is_empty(), "secrets remain: {secrets}");
    let volumes = tutorial.shell("swarmr volume ls")?;
    ensure!(!volumes.contains("notes_data"), "{volumes}");
    tutorial.shell("swarmr volume undelete notes_data")?;
    contains(&tutorial.shell("swarmr volume ls")?, "notes_data")
}
