//! Backups to a real S3 server: a cluster is destroyed and rebuilt by the commands in docs/backups.md,
//! and backups recover from wrong credentials, an unreachable server and locks.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use testhosts::{
    Host, Hosts, IMAGE_POSTGRES, IMAGE_TOOLS, IMAGE_WEB_1, Output, Postgres, Setup, eventually,
    image_archive, tool,
};

use super::routes::swarmr;
use super::timed::losses::nodes_ready;
use super::{WAIT_LIMIT, init, join_as};
use crate::cluster::replicas::{now, stated_time};

const S3_PORT: u16 = 9000;
const ACCESS_KEY_ID: &str = "swarmr";
pub(super) const SECRET_KEY: &str = "first-secret-key";
const PASSWORD: &str = "repository-password";

/// MinIO on a test host, and the shell in which users reach it.
pub(super) struct Storage<'a> {
    host: &'a Host,
}

impl<'a> Storage<'a> {
    pub(super) fn new(host: &'a Host) -> Result<Self> {
        let storage = Self { host };
        storage.start(SECRET_KEY)?;
        Ok(storage)
    }

    fn start(&self, secret_key: &str) -> Result<()> {
        let command = format!(
            "env MINIO_UPDATE=off MINIO_BROWSER=off MINIO_ROOT_USER={ACCESS_KEY_ID} MINIO_ROOT_PASSWORD={secret_key} \
             {} server --quiet --address {}:{S3_PORT} {}",
            tool("minio")?.display(),
            self.host.address(),
            self.host.folder().join("s3").display()
        );
        let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
        self.host.launch("minio", &words)?;
        eventually("MinIO is ready", WAIT_LIMIT, || {
            let reply = self
                .host
                .get((self.host.address(), S3_PORT), "/minio/health/cluster")?;
            ensure!(reply.status == 200, "status {}", reply.status);
            Ok(())
        })
    }

    fn stop(&self) -> Result<()> {
        let server = self.host.processes_named(&["minio", "server"]).pop();
        let server = server.context("MinIO does not run")?;
        server.kill();
        eventually("MinIO ends", WAIT_LIMIT, || {
            ensure!(!server.is_alive(), "it runs");
            Ok(())
        })
    }

    /// Returns the beginning of every script, with the variables of the manual's commands.
    pub(super) fn variables(&self) -> String {
        format!(
            "set -euo pipefail; cd; LOCATION=s3:http://{}:{S3_PORT}/backups ACCESS_KEY_ID={ACCESS_KEY_ID}",
            self.host.address()
        )
    }

    /// Runs a script in the home directory of `host`.
    fn sh(&self, host: &Host, script: &str) -> Result<Output> {
        host.sh(&format!("{}\n{script}", self.variables()))
    }

    /// Runs the shell block of docs/backups.md that follows the comment `name`.
    pub(super) fn run_block(&self, host: &Host, name: &str) -> Result<String> {
        let page =
            fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/backups.md"))?;
        let (_, rest) = page
            .split_once(&format!("<!-- {name} -->\n```sh\n"))
            .with_context(|| format!("the manual has no block {name}"))?;
        let (script, _) = rest.split_once("```").context("the block does not end")?;
        let output = self.sh(host, script)?;
        println!("{}: {output}", now());
        output.ok()
    }

    /// Returns a command that runs restic on the repository of the volume `files`.
    fn restic(arguments: &str) -> String {
        format!(
            "AWS_ACCESS_KEY_ID=$ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY=$(cat s3.secret) \
             restic --no-cache --password-file backup.password --repo $LOCATION/volumes/files {arguments}"
        )
    }

    fn lock_count(&self) -> Result<usize> {
        let locks = self.sh(self.host, &Self::restic("list locks --no-lock --quiet"))?;
        Ok(locks.ok()?.lines().count())
    }

    /// Kills a check with plain restic on `host` while it holds its exclusive lock.
    fn leave_lock(&self, host: &Host) -> Result<()> {
        let locks = self.host.folder().join("s3/backups/volumes/files/locks");
        let script = format!(
            "{} & for _ in $(seq 2000); do compgen -G '{}/*/xl.meta' && break; sleep 0.01; done; kill -KILL $!; wait",
            Self::restic("check"),
            locks.display()
        );
        eventually("a lock is left", WAIT_LIMIT, || {
            let output = self.sh(host, &script)?;
            ensure!(self.lock_count()? == 1, "{output}");
            Ok(())
        })
    }
}

/// Gives a host the two files that a user must keep outside the cluster.
pub(super) fn write_credentials(host: &Host, secret_key: &str) -> Result<()> {
    let home = host.folder().join("home");
    fs::write(home.join("backup.password"), format!("{PASSWORD}\n"))?;
    Ok(fs::write(
        home.join("s3.secret"),
        format!("{secret_key}\n"),
    )?)
}

#[test]
fn extended_a_destroyed_cluster_is_rebuilt_as_the_manual_says() {
    let hosts = Hosts::new(&Setup::swarmr(7, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.explain(rebuild(&hosts)).unwrap();
}

fn rebuild(hosts: &Hosts) -> Result<()> {
    let old = [&hosts[0], &hosts[1], &hosts[2]];
    let new = [&hosts[3], &hosts[4], &hosts[5]];
    let storage = Storage::new(&hosts[6])?;
    // The other tests use the oldest restic that is supported.
    let restic = tool("restic")?;
    for host in hosts.iter() {
        symlink(&restic, host.folder().join("bin/restic"))?;
    }

    install(&old)?;
    init(old[0])?;
    join_as(old[0], old[1], "manager")?;
    join_as(old[0], old[2], "manager")?;
    deploy(&storage, &old)?;
    write_credentials(old[0], SECRET_KEY)?;
    storage.run_block(old[0], "create-destination")?;
    database(&old)?.query("insert into orders values ('after the first backup')")?;
    storage.run_block(old[0], "back-up-now")?;
    let root_certificate = swarmr(old[0], "route ca")?;
    old.into_iter().try_for_each(Host::power_off)?;

    install(&new)?;
    write_credentials(new[0], SECRET_KEY)?;
    storage.run_block(new[0], "restore-cluster")?;
    storage.run_block(new[0], "remove-old-nodes")?;
    let instructions = storage.run_block(new[0], "join-token")?;
    let join = instructions
        .lines()
        .find(|line| line.contains("swarmr join "));
    for host in &new[1..] {
        host.sh(join.context("no join command was printed")?)?
            .ok()?;
    }
    nodes_ready(new[0], 3)?;
    storage.run_block(new[0], "restore-volumes")?;

    let server = database(&new)?;
    let orders = server.query("select name from orders order by name")?;
    ensure!(orders == ["after the first backup", "first"], "{orders:?}");
    server.check_integrity()?;
    storage.run_block(new[0], "take-over")?;
    // The page comes from a volume, and the token from a secret.
    let certificate = new[0].folder().join("ca.pem");
    fs::write(&certificate, root_certificate)?;
    let route = format!("--cacert {} https://shop.localhost", certificate.display());
    for host in new {
        for (path, expected) in [
            ("site/index.html", "welcome"),
            ("run/secrets/token", "hunter2"),
        ] {
            let curl = format!(
                "curl -sSf --noproxy '*' --max-time 10 --connect-to ::{}: {route}/{path}",
                host.address()
            );
            let body = eventually("the route answers", WAIT_LIMIT, || {
                hosts.client().sh(&curl)?.ok()
            })?;
            ensure!(body == expected, "{path} is {body:?}");
        }
    }
    let services = "service ls --format {{.Name}}:{{.Replicas}}";
    eventually("all services run", WAIT_LIMIT, || {
        let listed = swarmr(new[0], services)?;
        ensure!(listed == "db:1/1\nshop:1/1\nweb:3/3", "{listed}");
        Ok(())
    })?;
    // The new cluster continues the backups.
    let requested_at = now();
    let backed_up_at = stated_time(&swarmr(new[0], "backup run --wait-timeout 120s pgdata")?)?;
    ensure!(
        backed_up_at >= requested_at.whole_seconds(),
        "it is of {backed_up_at}"
    );

    write_credentials(storage.host, SECRET_KEY)?;
    storage.run_block(storage.host, "plain-restic")?;
    let restored =
        "find pgdata -name pg_control | grep -q . && grep -rqF 'after the first backup' pgdata";
    storage.sh(storage.host, restored)?.ok().map(drop)
}

/// Starts the engines with all images, and the daemons.
fn install(hosts: &[&Host]) -> Result<()> {
    let images = image_archive()?;
    let install = |host: &Host| {
        host.start_engine()?;
        host.load_images(&images)?;
        host.import_postgres()?;
        host.start_daemon(&[])
    };
    thread::scope(|scope| {
        let threads: Vec<_> = hosts
            .iter()
            .map(|host| scope.spawn(|| install(host)))
            .collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap())
    })
}

/// Creates a database, a routed service with a volume and a secret, and a service without either.
fn deploy(storage: &Storage<'_>, hosts: &[&Host]) -> Result<()> {
    let create = "swarmr service create --quiet --no-resolve-image";
    let script = format!(
        "printf hunter2 | swarmr secret create token -
         swarmr network create -d overlay backend
         {create} --name db --network backend --user postgres --mount src=pgdata,dst=/data {IMAGE_POSTGRES} serve
         {create} --name shop --network backend --secret token --mount src=site,dst=/site --route shop.localhost=80 \
             {IMAGE_TOOLS} busybox httpd -f -h /
         {create} --name web --replicas 3 {IMAGE_WEB_1}
         swarmr service exec shop sh -c 'echo welcome >/site/index.html'"
    );
    storage.sh(hosts[0], &script)?.ok()?;
    let server = database(hosts)?;
    server.run_client("pgbench --initialize --quiet --scale 1")?;
    server
        .query("create table orders as select 'first'::text as name")
        .map(drop)
}

fn database<'a>(hosts: &[&'a Host]) -> Result<Postgres<'a>> {
    eventually("the database answers", WAIT_LIMIT, || {
        let server = hosts
            .iter()
            .find_map(|host| Postgres::find(host, "db").ok());
        server.context("it does on no host")
    })
}

#[test]
fn extended_backups_recover_from_wrong_credentials_an_outage_and_locks() {
    let hosts = Hosts::new(&Setup::swarmr(2, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
    hosts.explain(recover_from_errors(&hosts)).unwrap();
}

fn recover_from_errors(hosts: &Hosts) -> Result<()> {
    let node = &hosts[0];
    let storage = Storage::new(&hosts[1])?;
    node.start_engine()?;
    node.load_images(&image_archive()?)?;
    node.start_daemon(&[])?;
    init(node)?;
    let service = format!(
        "swarmr service create --quiet --no-resolve-image --name app --mount src=files,dst=/data {IMAGE_TOOLS}
         swarmr service exec app sh -c 'echo precious >/data/file'"
    );
    storage.sh(node, &service)?.ok()?;

    let succeeds = |script: &str| storage.sh(node, script)?.ok();
    let fails = |script: &str, expected: &str| -> Result<()> {
        let output = storage.sh(node, script)?;
        println!("{}: {output}", now());
        let is_explained = output.stderr.contains(expected);
        let is_failure = !matches!(output.code, Some(0 | 124));
        ensure!(
            is_failure && is_explained,
            "expected {expected:?}: {output}"
        );
        ensure!(
            !output.stderr.contains("-secret-key") && !output.stderr.contains(PASSWORD),
            "{output}"
        );
        Ok(())
    };
    let credentials = "--password-file backup.password --access-key-id $ACCESS_KEY_ID --secret-key-file s3.secret";
    let create = format!("swarmr backup destination create offsite $LOCATION {credentials}");
    let run = "swarmr backup run --wait-timeout 120s files";
    let verify = "swarmr backup run --wait-timeout 120s --verify files";

    write_credentials(node, "wrong-secret-key")?;
    fails(&create, "credentials")?;
    ensure!(
        succeeds("swarmr backup destination ls -q")?.is_empty(),
        "it was stored"
    );
    write_credentials(node, SECRET_KEY)?;
    succeeds(&create)?;
    let update = format!("swarmr backup destination update offsite {credentials}");
    fails(&update.replace("backup.password", "s3.secret"), "password")?;
    succeeds("swarmr volume update files --backup to=offsite,max-pause=20s")?;
    succeeds(run)?;

    storage.stop()?;
    fails(run, "reach")?;
    eventually("the status shows the failure", WAIT_LIMIT, || {
        let status = node.swarmr(&["status"])?.stdout;
        ensure!(
            status.contains("reach") && !status.contains("The cluster is healthy"),
            "{status}"
        );
        Ok(())
    })?;

    // The server returns with another key.
    let second_key = "second-secret-key";
    storage.start(second_key)?;
    fails(run, "credentials")?;
    write_credentials(node, second_key)?;
    write_credentials(storage.host, second_key)?;
    succeeds(&update)?;
    succeeds(run)?;

    // The lock of a process that has died on the node is removed.
    storage.leave_lock(node)?;
    succeeds(verify)?;
    ensure!(storage.lock_count()? == 0, "the stale lock remains");

    // Only another host itself knows that its lock is stale.
    storage.leave_lock(storage.host)?;
    fails(run, "locked")?;
    storage.sh(storage.host, &Storage::restic("unlock"))?.ok()?;
    succeeds(verify)?;

    let restore = "swarmr volume restore copy --from offsite --source files >&2; swarmr volume backup copy | tar -xO";
    let content = succeeds(restore)?;
    ensure!(content == "precious", "the backup holds {content:?}");
    eventually("the failure is no longer shown", WAIT_LIMIT, || {
        let listed = swarmr(node, "volume ls --filter name=files --format {{.Backup}}")?;
        ensure!(listed.ends_with("ago"), "{listed}");
        Ok(())
    })
}
