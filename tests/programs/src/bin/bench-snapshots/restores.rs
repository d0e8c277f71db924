//! How long a snapshot delays a release, and the return of a database's data against `pg_restore`.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::{Host, IMAGE_POSTGRES, Output, Postgres};

use crate::cluster::{Cluster, MIB};
use crate::{Options, Rows, join};

/// Eight rows fill a page. Repeating a hash costs almost no CPU, and rows this short are not compressed.
const ROWS_PER_MIB: u64 = 1024;
const BODY: &str = "repeat(md5(n::text), 30)";
/// Each statement must end within the limit of a query.
const ROWS_PER_INSERT: u64 = 64 * ROWS_PER_MIB;
/// The rows that change before each release.
const CHANGED_ROWS: u64 = ROWS_PER_MIB;
const TAKES_SNAPSHOT: &str = "first takes a snapshot";
const QUERY_POLL: Duration = Duration::from_millis(100);
/// In seconds. Copying tens of GiB outlasts the limit of [`Host::run`].
const COMMAND_LIMIT: &str = "3600";

struct Shop<'a> {
    cluster: &'a Cluster<'a>,
    project: PathBuf,
    rows: u64,
}

/// All times are in seconds.
struct Round {
    without_snapshot: f64,
    /// `None` if the plan has no snapshot.
    with_snapshot: Option<f64>,
    requested_snapshot: Option<f64>,
    data_back: f64,
    command: f64,
}

pub(crate) fn measure(cluster: &Cluster<'_>, options: &Options, rows: &Rows) -> Result<()> {
    check_room(cluster.source, options)?;
    cluster.hosts.each(Host::import_postgres)?;
    let shop = Shop {
        cluster,
        project: cluster.holder.folder().join("shop"),
        rows: options.database_mib * ROWS_PER_MIB,
    };
    fs::create_dir_all(&shop.project)?;
    shop.edit("select 0")?;
    shop.deploy("")?;
    shop.fill()?;
    let rows = rows.section("restore");
    let size = shop.query("select pg_database_size('postgres')")?;
    rows.print("database", "MiB", vec![size.parse::<f64>()? / MIB]);
    let peer = shop.time_pg_restore(options.rounds)?;
    let rounds = (1..=options.rounds).map(|number| shop.round(number));
    print(&rows, &rounds.collect::<Result<Vec<_>>>()?, &peer);
    Ok(())
}

/// The loop device is sparse. Without reflinks, each round adds a snapshot and a restored copy to it.
fn check_room(source: &Host, options: &Options) -> Result<()> {
    let disk = rustix::fs::statvfs(source.folder())?;
    let free = (disk.f_bavail * disk.f_frsize) >> 20;
    let needed = (2 * options.rounds + 2) * (options.database_mib + 1024);
    ensure!(
        free >= needed,
        "the restores need {needed} MiB in {}, but {free} MiB are free; lower --mib or --rounds",
        source.folder().display()
    );
    Ok(())
}

impl Shop<'_> {
    fn edit(&self, migration: &str) -> Result<()> {
        let file = json!({"name": "shop", "volumes": {"rows": {}}, "services": {
            "db": {
                "image": IMAGE_POSTGRES, "command": "serve", "user": "postgres", "stop_signal": "SIGINT",
                "volumes": ["rows:/data"],
                "healthcheck": {"test": "psql -h 127.0.0.1 -c 'select 1'", "interval": "1s", "retries": 600},
            },
            "migrate": {
                "image": IMAGE_POSTGRES, "command": ["psql", "-c", migration], "restart": "no",
                "depends_on": {"db": {"condition": "service_healthy"}},
            },
            "app": {
                "image": IMAGE_POSTGRES,
                "command": ["sh", "-c", "trap exit TERM; while :; do sleep 60 & wait; done"],
                "healthcheck": {"test": "psql -c 'select 1'", "interval": "1s", "retries": 600},
                "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
            },
        }});
        let path = self.project.join("compose.yaml");
        Ok(fs::write(path, file.to_string())?)
    }

    fn fill(&self) -> Result<()> {
        // A vacuum would rewrite the whole table during the measurements.
        self.query(
            "create table orders (n bigint primary key, note bigint, body text) with (autovacuum_enabled = off)",
        )?;
        for batch in 0..self.rows.div_ceil(ROWS_PER_INSERT) {
            let first = batch * ROWS_PER_INSERT + 1;
            let last = self.rows.min(first + ROWS_PER_INSERT - 1);
            self.query(&format!(
                "insert into orders select n, 0, {BODY} from generate_series({first}, {last}) n"
            ))?;
        }
        self.rest()
    }

    /// Replaces the table with its dump, which is not compressed and lies outside the loop device.
    fn time_pg_restore(&self, rounds: u64) -> Result<Vec<f64>> {
        let source = self.cluster.source;
        let directory = source.folder().join("dump");
        fs::create_dir(&directory)?;
        let docker = format!(
            "docker --host unix:///run/docker.sock run --rm --env PGHOST=127.0.0.1 \
             --network container:{} --volume {}:/dump {IMAGE_POSTGRES}",
            self.server()?.container(),
            directory.display()
        );
        let client = |command: &str| {
            let script = format!("{docker} sh -c 'exec /usr/lib/postgresql/*/bin/{command}'");
            shell(source, &script)
        };
        client("pg_dump --format=custom --compress=0 --file /dump/orders postgres")?;
        let mut times = Vec::new();
        for _ in 0..rounds {
            self.query("drop table orders")?;
            self.rest()?;
            let restore = "pg_restore --exit-on-error --dbname postgres /dump/orders";
            times.push(seconds(|| client(restore))?);
            self.check_rows(0)?;
        }
        fs::remove_dir_all(directory)?;
        Ok(times)
    }

    /// Releases a harmless migration without a snapshot, then one that drops a column, and undoes that.
    fn round(&self, number: u64) -> Result<Round> {
        self.edit(&format!("select {number}"))?;
        self.change_rows(0)?;
        let without_snapshot = self.time_release("--no-snapshot")?;

        self.edit(&format!("alter table orders drop note; select {number}"))?;
        let is_planned = self.deploy("--dry-run")?.contains(TAKES_SNAPSHOT);
        self.change_rows(number)?;
        let (mut with_snapshot, mut requested_snapshot) = (None, None);
        let undo = if is_planned {
            with_snapshot = Some(self.time_release("")?);
            "rollback --data --yes"
        } else {
            requested_snapshot = Some(seconds(|| self.swarmr("stack snapshot create shop"))?);
            self.time_release("--no-snapshot")?;
            "stack restore shop --yes"
        };
        ensure!(self.check_rows(number).is_err(), "the column is there");
        self.rest()?;

        let began = Instant::now();
        let (data_back, command) = thread::scope(|scope| {
            let command = scope.spawn(|| seconds(|| self.swarmr(undo)));
            while !command.is_finished() && self.check_rows(number).is_err() {
                thread::sleep(QUERY_POLL);
            }
            (began.elapsed().as_secs_f64(), join(command))
        });
        let command = command?;
        self.check_rows(number)?;
        Ok(Round {
            without_snapshot,
            with_snapshot,
            requested_snapshot,
            data_back,
            command,
        })
    }

    /// Returns the time until the release has begun, which is after its snapshot. It also waits for its end.
    fn time_release(&self, flags: &str) -> Result<f64> {
        let time = seconds(|| self.deploy(&format!("--detach {flags}")))?;
        self.deploy("")?;
        Ok(time)
    }

    /// The changes are then only in the log, so the database must replay them after a restore.
    fn change_rows(&self, note: u64) -> Result<()> {
        self.rest()?;
        let update = format!("update orders set note = {note} where n <= {CHANGED_ROWS}");
        self.query(&update).map(drop)
    }

    /// Reads few pages, because the first read of each one also writes it.
    fn check_rows(&self, note: u64) -> Result<()> {
        let found = self.query(&format!(
            "select count(*) || ' ' || (select max(n) from orders) from orders \
             where n <= {CHANGED_ROWS} and note = {note}"
        ))?;
        let expected = format!("{CHANGED_ROWS} {}", self.rows);
        ensure!(found == expected, "found {found} instead of {expected}");
        Ok(())
    }

    /// Writes out what the last step has left, and returns the loop device's free blocks.
    fn rest(&self) -> Result<()> {
        self.cluster.flush()?;
        self.query("checkpoint")?;
        let source = self.cluster.source;
        let volumes = source.volumes_directory();
        let script = format!("sync --file-system {0} && fstrim {0}", volumes.display());
        shell(source, &script).map(drop)
    }

    fn server(&self) -> Result<Postgres<'_>> {
        Postgres::find(self.cluster.source, "shop_db")
    }

    /// Returns the first value, if there is one.
    fn query(&self, sql: &str) -> Result<String> {
        let values = self.server()?.query(sql)?;
        Ok(values.into_iter().next().unwrap_or_default())
    }

    fn deploy(&self, flags: &str) -> Result<String> {
        self.swarmr(&format!("deploy --resolve-image never {flags}"))
    }

    fn swarmr(&self, words: &str) -> Result<String> {
        let script = format!("cd {} && swarmr {words} 2>&1", self.project.display());
        shell(self.cluster.holder, &script)
    }
}

fn shell(host: &Host, script: &str) -> Result<String> {
    let args = ["timeout", COMMAND_LIMIT, "bash", "-c", script];
    Output::of(host.command()?.args(args))?.ok()
}

fn seconds(work: impl FnOnce() -> Result<String>) -> Result<f64> {
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64())
}

fn print(rows: &Rows, rounds: &[Round], peer: &[f64]) {
    let print_times = |name: &str, value: fn(&Round) -> Option<f64>| {
        let samples: Vec<f64> = rounds.iter().filter_map(value).collect();
        if !samples.is_empty() {
            rows.print(name, "s", samples);
        }
    };
    print_times("release_without", |it| Some(it.without_snapshot));
    print_times("release_with", |it| it.with_snapshot);
    print_times("release_delay", |it| {
        Some(it.with_snapshot? - it.without_snapshot)
    });
    print_times("requested_snapshot", |it| it.requested_snapshot);
    let compare = |name: &str, value: fn(&Round) -> f64| {
        let own: Vec<f64> = rounds.iter().map(value).collect();
        let speedups = peer.iter().zip(&own).map(|(peer, own)| peer / own);
        let speedups = speedups.collect();
        rows.compare(name, "s", own, ("pg_restore", peer.to_vec()));
        rows.print(&format!("{name}_speedup"), "x", speedups);
    };
    compare("data_back", |it| it.data_back);
    compare("command", |it| it.command);
}
