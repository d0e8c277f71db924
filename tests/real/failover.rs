//! Failovers of PostgreSQL under pgbench, on each file system, with a kill at each step of replication.
//!
//! The first host is the manager. The volume alternates between the two workers, so the target of each
//! failover but the first is a node that has returned with a copy of its own.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::Signal;
use swarmr_spec::Timestamp;
use testhosts::{FileSystem, Host, Hosts, IMAGE_POSTGRES, Postgres, Process, Setup, eventually};

use super::routes::swarmr;
use super::timed::losses::nodes_ready;
use super::{WAIT_LIMIT, form_with_one_manager};
use crate::cluster::replicas::{now, received_bytes, stated_time};

/// Only `volume sync` updates the replica. The pause may take long on a busy machine.
const POLICY: &str = "every=1h,copies=1,max-pause=20s";
const MAX_PAUSE: Duration = Duration::from_secs(20);
const DISK_MEBIBYTES: u64 = 2048;

macro_rules! tests_on {
    ($module:ident, $file_system:ident) => {
        mod $module {
            use testhosts::FileSystem;

            use super::{Database, Victim};

            #[test]
            fn extended_kills_during_the_pause() {
                Database::run(FileSystem::$file_system, |database| {
                    database.kill_daemon_in_pause()?;
                    Victim::ALL
                        .into_iter()
                        .try_for_each(|it| database.kill_in_pause(it))
                });
            }

            #[test]
            fn extended_a_full_target_and_kills_during_the_transfer() {
                Database::run(FileSystem::$file_system, |database| {
                    database.fill_target()?;
                    Victim::ALL
                        .into_iter()
                        .try_for_each(|it| database.kill_in_transfer(it))
                });
            }

            #[test]
            fn extended_kills_during_the_promotion() {
                Database::run(FileSystem::$file_system, |database| {
                    Victim::ALL
                        .into_iter()
                        .try_for_each(|it| database.kill_in_promotion(it))
                });
            }
        }
    };
}

tests_on!(ext4, Ext4);
tests_on!(xfs, Xfs);
tests_on!(btrfs, Btrfs);

#[derive(Debug, Clone, Copy)]
enum Victim {
    /// It loses power. Of the others, the daemon is killed and started again.
    Source,
    Target,
    Leader,
}

impl Victim {
    const ALL: [Self; 3] = [Self::Source, Self::Target, Self::Leader];
}

struct Database<'a> {
    manager: &'a Host,
    source: &'a Host,
    target: &'a Host,
    /// The rows that the server had when it last started.
    rows: BTreeSet<String>,
    failovers: u32,
    began: Instant,
}

/// One run of the server under load, from a good replica to a failover.
struct Round<'a> {
    server: Postgres<'a>,
    writer: Writer,
    synced_at: Timestamp,
}

/// A client that commits numbered rows, and records when each was acknowledged.
struct Writer {
    should_stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<Commit>>,
}

struct Commit {
    row: String,
    acknowledged_at: Timestamp,
}

impl<'a> Database<'a> {
    fn run(file_system: FileSystem, test: impl FnOnce(&mut Database<'_>) -> Result<()>) {
        let hosts = Hosts::new(&Setup::swarmr(3, env!("CARGO_BIN_EXE_swarmr"))).unwrap();
        let result = Database::start(&hosts, file_system).and_then(|mut it| test(&mut it));
        if result.is_err() {
            let state = "swarmr volume inspect pgdata; swarmr status; swarmr service ps --no-trunc db; \
                         timeout 10 swarmr service logs --tail 15 db";
            eprintln!("{}", hosts[0].sh(state).unwrap());
        }
        hosts.explain(result).unwrap();
    }

    fn start(hosts: &'a Hosts, file_system: FileSystem) -> Result<Self> {
        let database = Self {
            manager: &hosts[0],
            source: &hosts[1],
            target: &hosts[2],
            rows: BTreeSet::new(),
            failovers: 0,
            began: Instant::now(),
        };
        hosts.each(|host| {
            if host.name() == database.manager.name() {
                return host.start_fake_daemon(&[]);
            }
            host.create_volume_disk(file_system, DISK_MEBIBYTES)?;
            host.start_engine()?;
            host.import_postgres()?;
            host.start_daemon(&[])
        })?;
        form_with_one_manager(hosts)?;
        database.swarmr(&format!("volume bind pgdata {}", database.source.name()))?;
        database.swarmr(&format!(
            "service create --quiet --name db --no-resolve-image --constraint node.role==worker --user postgres \
             --restart-delay 1s --stop-signal SIGQUIT --mount src=pgdata,dst=/data {IMAGE_POSTGRES} serve"
        ))?;
        let server = database.server()?;
        // Otherwise each recovery flushes a thousand files one by one.
        server.query("alter system set recovery_init_sync_method = syncfs")?;
        server.query("create table log (name text primary key)")?;
        server.run_client("pgbench --initialize --quiet --scale 1")?;
        database.swarmr(&format!("volume update pgdata --replicate {POLICY}"))?;
        Ok(database)
    }

    /// The containers must resume while the daemon is dead, and be kept when it is back.
    fn kill_daemon_in_pause(&self) -> Result<()> {
        let round = self.begin_round("a kill of the source's daemon during the pause")?;
        self.stop_daemon_in_pause(&round.server)?;
        self.source.kill_daemon()?;
        let killed_at = Instant::now();
        round.server.query("select 1")?;
        let waited = killed_at.elapsed();
        ensure!(
            waited < MAX_PAUSE + Duration::from_secs(5),
            "it resumed after {waited:?}"
        );

        self.source.start_daemon(&[])?;
        nodes_ready(self.manager, 3)?;
        self.sync()?;
        ensure!(
            self.server()?.container() == round.server.container(),
            "the server was restarted"
        );
        round.writer.stop();
        Ok(())
    }

    fn kill_in_pause(&mut self, victim: Victim) -> Result<()> {
        let round = self.begin_round(&format!("a kill of the {victim:?} during the pause"))?;
        let daemon = self.stop_daemon_in_pause(&round.server)?;
        self.kill(victim)?;
        daemon.signal(Signal::SIGCONT);
        self.fail_over_after_kill(victim, round)
    }

    fn kill_in_transfer(&mut self, victim: Victim) -> Result<()> {
        let round = self.begin_round(&format!("a kill of the {victim:?} during the transfer"))?;
        round
            .server
            .query("update pgbench_accounts set filler = md5(random()::text) where aid <= 10000")?;
        self.source
            .sh("tc qdisc add dev eth0 root tbf rate 8mbit burst 64kb latency 50ms")?
            .ok()?;
        let before = received_bytes(self.target)?;
        self.request_sync()?;
        watch("a part of the changes has arrived", WAIT_LIMIT, || {
            Ok(received_bytes(self.target)? > before + (512 << 10))
        })?;
        self.kill(victim)?;
        if self.source.is_on() {
            self.source.sh("tc qdisc del dev eth0 root")?.ok()?;
        }
        self.fail_over_after_kill(victim, round)
    }

    fn kill_in_promotion(&mut self, victim: Victim) -> Result<()> {
        let round = self.begin_round(&format!("a kill of the {victim:?} during the promotion"))?;
        // A source can be killed during the promotion only if the failover is forced.
        if !matches!(victim, Victim::Source) {
            self.lose_source()?;
        }
        let volume = self.target.volumes_directory().join("pgdata/_data");
        let volume = self.target.path(&volume.to_string_lossy())?;
        let inode = || fs::metadata(&volume).ok().map(|it| it.ino());
        let before = inode();
        let daemon = self.target.daemon().context("no daemon")?;
        let output = thread::scope(|scope| {
            let command =
                scope.spawn(|| self.swarmr("volume failover --yes --force --detach pgdata"));
            let has_begun = watch("the target changes its volume", WAIT_LIMIT, || {
                Ok(inode() != before)
            });
            daemon.signal(Signal::SIGSTOP);
            let output = command.join().unwrap()?;
            has_begun.map(|()| output)
        })?;
        self.kill(victim)?;
        daemon.signal(Signal::SIGCONT);
        self.restart_daemon(victim)?;
        self.finish_round(round, stated_time(&output)?)
    }

    /// A round that does not fit must fail, and leave the last good replica as it is.
    fn fill_target(&mut self) -> Result<()> {
        let round = self.begin_round("a full target")?;
        self.target.fill_volume_disk()?;
        round.server.query("create table bulk as select md5(n::text) from generate_series(1, 200000) n; checkpoint")?;
        let sync = self
            .manager
            .sh("swarmr volume sync --wait-timeout 60s pgdata")?;
        ensure!(
            sync.code == Some(1) && sync.stderr.contains("space"),
            "{sync}"
        );
        let status = self.manager.swarmr(&["status"])?.stdout;
        ensure!(!status.contains("The cluster is healthy"), "{status}");

        self.lose_source()?;
        self.target.free_volume_disk()?;
        let promoted_at = self.fail_over()?;
        ensure!(
            promoted_at == round.synced_at,
            "it promoted the snapshot of {promoted_at}"
        );
        self.finish_round(round, promoted_at)
    }

    fn begin_round(&self, name: &str) -> Result<Round<'a>> {
        println!("{:.0?}: {name}", self.began.elapsed());
        let server = self.server()?;
        server.start_client("pgbench --no-vacuum --client 2 --rate 30 --time 600")?;
        let count = "select count(*) from pgbench_history";
        let before = server.query(count)?;
        let writer = Writer::start(&server, self.began.elapsed().as_secs())?;
        eventually("pgbench commits", WAIT_LIMIT, || {
            ensure!(server.query(count)? != before, "it does not");
            Ok(())
        })?;
        let synced_at = self.sync()?;
        Ok(Round {
            server,
            writer,
            synced_at,
        })
    }

    fn fail_over_after_kill(&mut self, victim: Victim, round: Round<'a>) -> Result<()> {
        self.restart_daemon(victim)?;
        if self.source.is_on() {
            // The server must have resumed.
            round.server.query("select 1")?;
        }
        self.lose_source()?;
        let promoted_at = self.fail_over()?;
        self.finish_round(round, promoted_at)
    }

    /// Checks the promoted copy, brings the old source back, and checks that it keeps the lost writes.
    fn finish_round(&mut self, round: Round<'a>, promoted_at: Timestamp) -> Result<()> {
        std::mem::swap(&mut self.source, &mut self.target);
        self.failovers += 1;
        let server = self.server()?;
        let commits = round.writer.stop();
        ensure!(
            promoted_at >= round.synced_at,
            "the snapshot of {promoted_at} is older than the last sync"
        );
        let (promised, lost): (Vec<_>, Vec<_>) = commits
            .iter()
            .partition(|it| it.acknowledged_at < promoted_at);
        ensure!(
            !promised.is_empty(),
            "no row was written before the snapshot"
        );
        self.rows.extend(promised.iter().map(|it| it.row.clone()));
        let stored = BTreeSet::from_iter(server.query("select name from log")?);
        let missing = &self.rows - &stored;
        ensure!(
            missing.is_empty(),
            "the snapshot of {promoted_at} lacks {missing:?}"
        );
        self.rows = stored;
        server.check_integrity()?;
        println!(
            "{:.0?}: failover {} kept {} new rows, and {} came after its snapshot",
            self.began.elapsed(),
            self.failovers,
            promised.len(),
            lost.len()
        );

        let returning = self.target;
        if returning.is_on() {
            returning.link_up()?;
        } else {
            returning.power_on()?;
            returning.mount_volume_disk()?;
            returning.start_engine()?;
            returning.start_daemon(&[])?;
        }
        let list = format!(
            "volume ls --filter node={} --format {{{{.Status}}}}:{{{{.Reason}}}}",
            returning.name()
        );
        eventually("the old copy is set aside", WAIT_LIMIT, || {
            let copy = self.swarmr(&list)?;
            ensure!(copy == "outdated:released", "it is {copy:?}");
            ensure!(
                returning.service_containers("db")?.is_empty(),
                "the old server runs"
            );
            Ok(())
        })?;
        // One of the two may be split between pages of the write-ahead log.
        let last_rows = commits.iter().rev().take(2);
        let patterns: String = last_rows.map(|it| format!(" -e {}", it.row)).collect();
        let data = returning.volumes_directory().join("pgdata/_data");
        let found = returning.sh(&format!("grep -rqF{patterns} {}", data.display()))?;
        ensure!(
            found.succeeded(),
            "the old copy lacks its last rows: {found}"
        );
        ensure!(
            self.server()?.container() == server.container(),
            "the node's return restarted the server"
        );
        Ok(())
    }

    /// Stops the source's daemon while it has the server paused, and returns its process.
    fn stop_daemon_in_pause(&self, server: &Postgres<'_>) -> Result<Process> {
        let daemon = self.source.daemon().context("no daemon")?;
        eventually("the daemon is caught in a pause", WAIT_LIMIT, || {
            self.request_sync()?;
            watch("the server is paused", WAIT_LIMIT / 4, || {
                server.is_frozen()
            })?;
            daemon.signal(Signal::SIGSTOP);
            if !server.is_frozen()? {
                daemon.signal(Signal::SIGCONT);
                bail!("the pause has ended");
            }
            Ok(())
        })?;
        Ok(daemon)
    }

    fn kill(&self, victim: Victim) -> Result<()> {
        match victim {
            Victim::Source => self.source.power_off(),
            Victim::Target => self.target.kill_daemon(),
            Victim::Leader => self.manager.kill_daemon(),
        }
    }

    fn restart_daemon(&self, victim: Victim) -> Result<()> {
        match victim {
            Victim::Source => Ok(()),
            Victim::Target => self.target.start_daemon(&[]),
            Victim::Leader => self.manager.start_fake_daemon(&[]),
        }
    }

    /// Cuts off the source, whose server keeps acknowledging writes.
    fn lose_source(&self) -> Result<()> {
        if self.source.is_on() {
            self.source.link_down()?;
        }
        eventually("a failover is offered", WAIT_LIMIT, || {
            let plan = self.manager.sh("swarmr volume failover pgdata")?;
            ensure!(plan.code == Some(5), "{plan}");
            Ok(())
        })
    }

    fn fail_over(&self) -> Result<Timestamp> {
        stated_time(&self.swarmr("volume failover --yes --wait-timeout 60s pgdata")?)
    }

    fn sync(&self) -> Result<Timestamp> {
        stated_time(&self.swarmr("volume sync --wait-timeout 90s pgdata")?)
    }

    /// Starts a round without waiting for it.
    fn request_sync(&self) -> Result<()> {
        let command = ["swarmr", "volume", "sync", "--wait-timeout=20s", "pgdata"];
        self.manager
            .launch("sync", &command.map(str::to_owned))
            .map(drop)
    }

    fn server(&self) -> Result<Postgres<'a>> {
        eventually("the server answers", WAIT_LIMIT, || {
            Postgres::find(self.source, "db")
        })
    }

    fn swarmr(&self, command: &str) -> Result<String> {
        swarmr(self.manager, command)
    }
}

impl Writer {
    /// Starts writing rows whose names contain `series`, until the connection is lost.
    fn start(server: &Postgres<'_>, series: u64) -> Result<Self> {
        let mut session = server.connect()?;
        let should_stop = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&should_stop);
        let thread = thread::spawn(move || {
            let mut commits = Vec::new();
            while !stop_flag.load(Ordering::Relaxed) {
                let row = format!("row-{series}-{:06}", commits.len());
                if session
                    .query(&format!("insert into log values ('{row}')"))
                    .is_err()
                {
                    break;
                }
                commits.push(Commit {
                    row,
                    acknowledged_at: now(),
                });
                thread::sleep(Duration::from_millis(10));
            }
            commits
        });
        Ok(Self {
            should_stop,
            thread,
        })
    }

    fn stop(self) -> Vec<Commit> {
        self.should_stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

/// Polls for a moment that lasts only milliseconds.
fn watch(what: &str, limit: Duration, mut has_come: impl FnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + limit;
    while !has_come()? {
        ensure!(Instant::now() < deadline, "{what}: not within {limit:?}");
        thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}
