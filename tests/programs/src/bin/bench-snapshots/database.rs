//! What a replica costs a busy PostgreSQL, and the time that a failover takes.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, IMAGE_POSTGRES, Postgres, eventually, quantile};

use crate::cluster::{Cluster, REPLICATED, Round, print_rounds};
use crate::floor::{self, FLOOR};
use crate::pgbench::{self, CLIENTS, Turn};
use crate::tree::{PAGE_BYTES, pages};
use crate::{Options, Rows, join, millis};

const WAIT_LIMIT: Duration = Duration::from_secs(120);
const QUERY_POLL: Duration = Duration::from_millis(25);
/// The database that has no snapshots.
const CONTROL: &str = "control";
/// The size of pgbench's tables and indexes for each unit of its scale.
const MIB_PER_SCALE: u64 = 15;
/// The part of a turn that passes before its snapshot.
const LEAD: f64 = 1.0 / 6.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    Full,
    /// Half of the rate that the database reaches without a replica.
    Fixed,
}

struct Databases<'a> {
    cluster: &'a Cluster<'a>,
    options: &'a Options,
    replicated: Postgres<'a>,
    control: Postgres<'a>,
    floor: Option<Postgres<'a>>,
    /// The number of transactions that were committed before the last update began.
    protected: u64,
}

pub(crate) fn measure(cluster: &Cluster<'_>, options: &Options, rows: &Rows) -> Result<()> {
    cluster.hosts.each(Host::import_postgres)?;
    let mut databases = thread::scope(|scope| {
        let control = scope.spawn(|| start(cluster, CONTROL, options));
        anyhow::Ok(Databases {
            cluster,
            options,
            replicated: start(cluster, REPLICATED, options)?,
            floor: options
                .floor
                .then(|| start(cluster, FLOOR, options))
                .transpose()?,
            control: join(control)?,
            protected: 0,
        })
    })?;
    cluster.replicate(options)?;
    cluster.flush()?;

    let warm_up_seconds = options.interval.as_secs_f64() * (1.0 - LEAD);
    let args = format!("--time {warm_up_seconds:.0}");
    let mut peak = pgbench::run(cluster, &databases.control, &args)?.rate;
    if let Some(server) = &databases.floor {
        // This fragments its tables, as the warm-up does those of the replicated database.
        floor::share_tables(cluster)?;
        pgbench::run(cluster, server, &args)?;
    }
    for &(name, load) in &options.loads {
        let rows = rows.section(name);
        match load {
            Load::Full => {
                databases.warm_up(&args)?;
                peak = databases.compare("", &rows)?;
            }
            Load::Fixed => {
                let rate = peak / 2.0;
                let each = (rate * warm_up_seconds / f64::from(CLIENTS)).ceil();
                databases.warm_up(&format!("--transactions {each}"))?;
                databases.compare(&format!("--rate {rate:.1}"), &rows)?;
            }
        }
    }
    databases.fail_over(rows)
}

fn start<'a>(cluster: &Cluster<'a>, name: &str, options: &Options) -> Result<Postgres<'a>> {
    cluster.create_service(name, &["--user", "postgres", IMAGE_POSTGRES, "serve"])?;
    let server = eventually("the database answers", WAIT_LIMIT, || {
        Postgres::find(cluster.source, name)
    })?;
    let scale = options.database_mib.div_ceil(MIB_PER_SCALE);
    server.run_client(&format!("pgbench --initialize --quiet --scale {scale}"))?;
    server.query("checkpoint")?;
    Ok(server)
}

impl Databases<'_> {
    /// Writes what follows the snapshot in a turn, so that the first update carries a whole interval.
    fn warm_up(&self, args: &str) -> Result<()> {
        self.cluster.update_replica()?;
        pgbench::run(self.cluster, &self.replicated, args).map(drop)
    }

    /// Gives each database a turn in each round, and returns the rate without a replica.
    fn compare(&mut self, rate_option: &str, rows: &Rows) -> Result<f64> {
        let cluster = self.cluster;
        let seconds = self.options.interval.as_secs();
        let (mut control, mut floor, mut replicated) = (Vec::new(), Vec::new(), Vec::new());
        let mut rounds = Vec::new();
        let mut floor_pauses = Vec::new();
        let mut old_pages = pages(&cluster.replica()?)?;
        let mut order = [CONTROL, REPLICATED, FLOOR];
        for _ in 0..self.options.rounds {
            // The seed is new in each round, and gives all databases the same arrivals.
            let seed = transactions(&self.control)?;
            let args = format!("--time {seconds} --random-seed {seed} {rate_option}");
            for name in order {
                if name == CONTROL {
                    control.push(self.turn(name, &self.control, &args, || Ok(()))?.0);
                } else if name == REPLICATED {
                    let protected = transactions(&self.replicated)?;
                    let before = cluster.counters()?;
                    let (turn, update) = self.turn(name, &self.replicated, &args, || {
                        cluster.periodic_update(self.options)
                    })?;
                    ensure!(
                        !update.pause.is_zero(),
                        "the database was never seen frozen"
                    );
                    let after = cluster.counters()?;
                    let new_pages = pages(&cluster.replica()?)?;
                    let changed_bytes =
                        (new_pages.difference(&old_pages).count() * PAGE_BYTES) as u64;
                    old_pages = new_pages;
                    self.protected = protected;
                    replicated.push(turn);
                    rounds.push(Round {
                        update,
                        before,
                        after,
                        changed_bytes,
                    });
                } else if let Some(server) = &self.floor {
                    floor::share_tables(cluster)?;
                    let (turn, pause) = self.turn(name, server, &args, || floor::pause(cluster))?;
                    floor.push(turn);
                    floor_pauses.push(millis(pause));
                }
            }
            // A steady drift of the machine's speed cancels out over two rounds.
            order.reverse();
        }
        print_turns(rows, &replicated, &control);
        if !floor.is_empty() {
            print_turns(&rows.section(FLOOR), &floor, &control);
            rows.section(FLOOR).print("pause", "ms", floor_pauses);
        }
        print_rounds(rows, &rounds);
        Ok(mean_rate(&control))
    }

    fn turn<T>(
        &self,
        name: &str,
        server: &Postgres<'_>,
        args: &str,
        snapshot: impl FnOnce() -> Result<T>,
    ) -> Result<(Turn, T)> {
        let (cluster, interval) = (self.cluster, self.options.interval);
        eprintln!("{name}: pgbench {args}");
        thread::scope(|scope| {
            let began = Instant::now();
            let load = scope.spawn(|| pgbench::run(cluster, server, args));
            thread::sleep(interval.mul_f64(LEAD));
            let result = snapshot()?;
            if began.elapsed() > interval {
                eprintln!("the update outlasted pgbench, so the loss is too low: raise --seconds");
            }
            let turn = join(load)?;
            eprintln!("{name}: {:.0} per second: {:?}", turn.rate, turn.timeline);
            Ok((turn, result))
        })
    }

    /// Promotes the last replica, which was taken under load, and checks its content.
    fn fail_over(&self, rows: &Rows) -> Result<()> {
        let cluster = self.cluster;
        cluster.source.power_off()?;
        eventually("the source is down", WAIT_LIMIT, || {
            let statuses = cluster.swarmr(&["node", "ls", "--format", "{{.Status}}"])?;
            ensure!(statuses.contains("Down"), "the nodes are {statuses}");
            Ok(())
        })?;
        let began = Instant::now();
        cluster.swarmr(&["volume", "failover", REPLICATED, "--yes"])?;
        let server = loop {
            match Postgres::find(cluster.holder, REPLICATED) {
                Err(_) if began.elapsed() < WAIT_LIMIT => thread::sleep(QUERY_POLL),
                found => break found.context("the database does not answer after the failover")?,
            }
        };
        rows.print("failover", "s", vec![began.elapsed().as_secs_f64()]);
        let (found, protected) = (transactions(&server)?, self.protected);
        ensure!(
            found >= protected,
            "the replica has {found} of {protected} transactions"
        );
        server.check_integrity()
    }
}

fn transactions(server: &Postgres<'_>) -> Result<u64> {
    let count = server.query("select count(*) from pgbench_history")?;
    Ok(count.concat().parse()?)
}

fn print_turns(rows: &Rows, turns: &[Turn], control: &[Turn]) {
    let compare = |name: &str, unit: &'static str, value: fn(&[Turn]) -> f64| {
        rows.compare(
            name,
            unit,
            vec![value(turns)],
            ("no replica", vec![value(control)]),
        );
    };
    compare("throughput", "/s", mean_rate);
    let loss = 100.0 * (1.0 - mean_rate(turns) / mean_rate(control));
    rows.print("throughput_loss", "%", vec![loss]);
    compare("p50", "ms", |turns| latency(turns, 0.5));
    compare("p99", "ms", |turns| latency(turns, 0.99));
    compare("checkpoint", "s", |turns| {
        mean(turns, |turn| turn.checkpoint.as_secs_f64())
    });
}

fn mean_rate(turns: &[Turn]) -> f64 {
    mean(turns, |turn| turn.rate)
}

fn mean(turns: &[Turn], value: fn(&Turn) -> f64) -> f64 {
    turns.iter().map(value).sum::<f64>() / turns.len() as f64
}

fn latency(turns: &[Turn], share: f64) -> f64 {
    let all: Vec<Duration> = turns
        .iter()
        .flat_map(|turn| &turn.latencies)
        .copied()
        .collect();
    quantile(&all, share).map_or(f64::NAN, millis)
}
