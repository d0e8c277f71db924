//! The cost of replicating a busy PostgreSQL, and the time that a failover takes.
//! `scripts/bench snapshots` explains the rows.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use testhosts::cluster::form_with_one_manager;
use testhosts::{
    ArgParser, FileSystem, Host, Hosts, IMAGE_POSTGRES, Postgres, Report, Setup, bench, eventually,
    require_program,
};

const WAIT_LIMIT: Duration = Duration::from_secs(120);
const SERVICE: &str = "db";
const VOLUME: &str = "data";
/// The service and the volume of a second database, which is not replicated.
const CONTROL: &str = "control";
/// The size of pgbench's tables and indexes for each unit of its scale.
const MIB_PER_SCALE: u64 = 15;
const FREEZER_POLL: Duration = Duration::from_millis(2);
const QUERY_POLL: Duration = Duration::from_millis(25);
const BLOCK_BYTES: f64 = 16_384.0;
const MIB: f64 = 1_048_576.0;
/// Prints a line for each block of a tree, with its position and checksum.
const LIST_BLOCKS: &str = "import os, sys, zlib
os.chdir(sys.argv[1])
for directory, _, names in os.walk('.'):
    for name in names:
        with open(f'{directory}/{name}', 'rb') as file:
            while block := file.read(16384):
                print(file.name, file.tell(), zlib.crc32(block))";

struct Options {
    json: bool,
    file_system: FileSystem,
    mib: u64,
    interval: Duration,
    rounds: usize,
    max_pause: String,
    swarmr: PathBuf,
}

/// The database starts on `source`. `holder` is the manager, and gets the replica.
struct Cluster<'a> {
    source: &'a Host,
    holder: &'a Host,
}

/// One update of the replica.
struct Update {
    pause: Duration,
    total: Duration,
    received_bytes: u64,
    source_cpu: Duration,
    holder_cpu: Duration,
}

/// One interval of load on each database.
struct Round {
    control_rate: f64,
    rate: f64,
    update: Update,
    changed_blocks: usize,
}

fn main() -> ExitCode {
    bench("bench-snapshots", options(), run)
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        file_system: FileSystem::Xfs,
        mib: 1024,
        interval: Duration::from_secs(60),
        rounds: 3,
        max_pause: "10s".to_owned(),
        swarmr: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--json" => options.json = true,
            "--file-system" => {
                options.file_system = match args.value(&arg)?.as_str() {
                    "xfs" => FileSystem::Xfs,
                    "btrfs" => FileSystem::Btrfs,
                    "ext4" => FileSystem::Ext4,
                    other => bail!("unknown file system {other}; there are xfs, btrfs and ext4"),
                }
            }
            "--mib" => options.mib = args.number(&arg)?,
            "--seconds" => options.interval = args.seconds(&arg)?,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--max-pause" => options.max_pause = args.value(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            other => bail!(
                "unknown option {other}; there are --json, --file-system NAME, --mib N, --seconds N, \
                 --rounds N, --max-pause DURATION and --swarmr PATH"
            ),
        }
    }
    require_program(&options.swarmr)?;
    ensure!(
        options.mib > 0 && options.rounds > 0 && !options.interval.is_zero(),
        "--mib, --seconds and --rounds must be at least 1"
    );
    Ok(Some(options))
}

fn run(options: &Options) -> Result<()> {
    let hosts = Hosts::new(&Setup::swarmr(2, &options.swarmr))?;
    let report = hosts.explain(measure(options, &hosts))?;
    print!("{}", report.text(options.json));
    Ok(())
}

fn measure(options: &Options, hosts: &Hosts) -> Result<Report> {
    let cluster = Cluster::form(hosts, options)?;
    let server = cluster.start_database(SERVICE, VOLUME, options.mib)?;
    let control = cluster.start_database(CONTROL, CONTROL, options.mib)?;
    // The rounds request each update themselves.
    let policy = format!("every=1h,copies=1,max-pause={}", options.max_pause);
    cluster.swarmr(&["volume", "update", VOLUME, "--replicate", &policy])?;
    cluster.swarmr(&["volume", "sync", VOLUME])?;
    let mut blocks = cluster.snapshot_blocks()?;

    let mut rounds = Vec::new();
    for number in 1..=options.rounds {
        let control_rate = pgbench(&control, options.interval)?;
        let (rate, update) = thread::scope(|scope| {
            let load = scope.spawn(|| pgbench(&server, options.interval));
            thread::sleep(options.interval / 3);
            let update = cluster.update_replica(&server)?;
            if load.is_finished() {
                eprintln!("the update outlasted pgbench, so the loss is too low: raise --seconds");
            }
            anyhow::Ok((join(load)?, update))
        })?;
        eprintln!(
            "round {number}: {rate:.0} transactions per second against {control_rate:.0}, paused \
             for {:.0?}",
            update.pause
        );
        let previous = std::mem::replace(&mut blocks, cluster.snapshot_blocks()?);
        rounds.push(Round {
            control_rate,
            rate,
            update,
            changed_blocks: blocks.difference(&previous).count(),
        });
    }

    let mut report = summarize(&rounds);
    cluster.fail_over(&mut report)?;
    Ok(report)
}

fn summarize(rounds: &[Round]) -> Report {
    let samples = |value: fn(&Round) -> f64| rounds.iter().map(value).collect::<Vec<f64>>();
    let mut report = Report::default();
    let pauses = samples(|round| round.update.pause.as_secs_f64() * 1_000.0);
    report.add("pause", "ms", pauses);
    let totals = samples(|round| round.update.total.as_secs_f64());
    report.add("update", "s", totals);
    let source_cpu = samples(|round| round.update.source_cpu.as_secs_f64());
    report.add("source_cpu", "s", source_cpu);
    let holder_cpu = samples(|round| round.update.holder_cpu.as_secs_f64());
    report.add("holder_cpu", "s", holder_cpu);
    let sent = samples(|round| round.update.received_bytes as f64 / MIB);
    let changed = samples(|round| round.changed_blocks as f64 * BLOCK_BYTES / MIB);
    report.compare_with("sent", "MiB", sent, ("changed blocks", changed));
    let rates = samples(|round| round.rate);
    let control_rates = samples(|round| round.control_rate);
    report.compare_with("throughput", "/s", rates, ("no replica", control_rates));
    let losses = samples(|round| 100.0 * (1.0 - round.rate / round.control_rate));
    report.add("throughput_loss", "%", losses);
    report
}

impl<'a> Cluster<'a> {
    fn form(hosts: &'a Hosts, options: &Options) -> Result<Self> {
        hosts.each(|host| {
            // Room for four copies of a database with its write-ahead log.
            host.create_volume_disk(options.file_system, 5 * (options.mib + 2048))?;
            host.start_engine()?;
            host.import_postgres()?;
            host.start_daemon(&[])
        })?;
        form_with_one_manager(hosts)?;
        Ok(Self {
            holder: &hosts[0],
            source: &hosts[1],
        })
    }

    fn swarmr(&self, args: &[&str]) -> Result<String> {
        self.holder.swarmr(args)?.ok()
    }

    fn start_database(&self, service: &str, volume: &str, mib: u64) -> Result<Postgres<'a>> {
        let holder = self.holder.name();
        self.swarmr(&["node", "pause", holder])?;
        let mount = format!("type=volume,src={volume},dst=/data");
        let mut create = vec!["service", "create", "--no-resolve-image", "--name", service];
        create.extend([
            "--user",
            "postgres",
            "--mount",
            &mount,
            IMAGE_POSTGRES,
            "serve",
        ]);
        self.swarmr(&create)?;
        let server = eventually("the database answers", WAIT_LIMIT, || {
            Postgres::find(self.source, service)
        })?;
        self.swarmr(&["node", "activate", holder])?;
        let scale = mib.div_ceil(MIB_PER_SCALE);
        server.run_client(&format!("pgbench --initialize --quiet --scale {scale}"))?;
        server.query("checkpoint")?;
        self.source.run(&["sync"])?.ok()?;
        Ok(server)
    }

    fn update_replica(&self, server: &Postgres<'_>) -> Result<Update> {
        let received_before = self.received_bytes()?;
        let source_cpu_before = daemon_cpu(self.source)?;
        let holder_cpu_before = daemon_cpu(self.holder)?;
        let began = Instant::now();
        let mut pause = Duration::ZERO;
        thread::scope(|scope| {
            let sync = scope.spawn(|| self.swarmr(&["volume", "sync", VOLUME]));
            let mut frozen_at: Option<Instant> = None;
            while !sync.is_finished() {
                if server.is_frozen()? {
                    frozen_at.get_or_insert_with(Instant::now);
                } else if let Some(at) = frozen_at.take() {
                    pause += at.elapsed();
                }
                thread::sleep(FREEZER_POLL);
            }
            join(sync)
        })?;
        ensure!(!pause.is_zero(), "the database was never seen frozen");
        Ok(Update {
            pause,
            total: began.elapsed(),
            received_bytes: self.received_bytes()? - received_before,
            source_cpu: daemon_cpu(self.source)? - source_cpu_before,
            holder_cpu: daemon_cpu(self.holder)? - holder_cpu_before,
        })
    }

    /// Returns how many bytes the holder has received from other hosts.
    fn received_bytes(&self) -> Result<u64> {
        let table = self.holder.run(&["cat", "/proc/net/dev"])?.ok()?;
        let mut total = 0;
        for (name, counters) in table.lines().filter_map(|line| line.split_once(':')) {
            if name.trim() != "lo" {
                let received = counters.split_whitespace().next().context("no counter")?;
                total += received.parse::<u64>()?;
            }
        }
        Ok(total)
    }

    fn snapshot_blocks(&self) -> Result<HashSet<String>> {
        let volume = self.source.volumes_directory().join(VOLUME);
        let root = format!("{}/snapshot-replication/_data", volume.display());
        let lines = self
            .source
            .run(&["python3", "-c", LIST_BLOCKS, &root])?
            .ok()?;
        Ok(lines.lines().map(str::to_owned).collect())
    }

    fn fail_over(&self, report: &mut Report) -> Result<()> {
        self.source.power_off()?;
        eventually("the source is down", WAIT_LIMIT, || {
            let statuses = self.swarmr(&["node", "ls", "--format", "{{.Status}}"])?;
            ensure!(statuses.contains("Down"), "the nodes are {statuses}");
            Ok(())
        })?;
        let began = unix_seconds()?;
        self.swarmr(&["volume", "failover", VOLUME, "--yes"])?;
        let deadline = Instant::now() + WAIT_LIMIT;
        let server = loop {
            match Postgres::find(self.holder, SERVICE) {
                Err(_) if Instant::now() < deadline => thread::sleep(QUERY_POLL),
                found => break found.context("the database does not answer after the failover")?,
            }
        };
        let answered = unix_seconds()?;
        let history = server.query("select count(*) > 0 from pgbench_history")?;
        ensure!(history == ["t"], "the replica has no transactions");
        let inspect = [
            "inspect",
            "--format",
            "{{.State.StartedAt}}",
            server.container(),
        ];
        let started = self.holder.docker(&inspect)?.ok()?;
        let started = self.holder.run(&["date", "-d", started.trim(), "+%s.%N"])?;
        let started: f64 = started.ok()?.trim().parse()?;
        report.add("failover", "s", vec![answered - began]);
        report.add("recovery", "s", vec![answered - started]);
        Ok(())
    }
}

fn daemon_cpu(host: &Host) -> Result<Duration> {
    Ok(host.daemon().context("the daemon has stopped")?.cpu)
}

/// Runs the load, and returns its transactions per second.
fn pgbench(server: &Postgres<'_>, duration: Duration) -> Result<f64> {
    let seconds = duration.as_secs();
    let output = server.run_client(&format!("pgbench --no-vacuum --client 4 --time {seconds}"))?;
    // Otherwise this database would write its pages while the other one is measured.
    server.query("checkpoint")?;
    let line = output.lines().find_map(|line| line.strip_prefix("tps = "));
    let rate = line.and_then(|line| line.split(' ').next()?.parse().ok());
    rate.with_context(|| format!("pgbench reported no rate: {output}"))
}

fn join<T>(thread: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    thread.join().map_err(|_| anyhow!("a thread panicked"))?
}

fn unix_seconds() -> Result<f64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64())
}
