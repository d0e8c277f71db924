//! One round for one system, which measures every selected row but the idle ones.

use std::fs::File;
use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;
use testhosts::http::Api;
use testhosts::{Apps, Host, Hosts, config_body, eventually};

use crate::cluster::{Cluster, MANAGERS, System, WORKER};
use crate::nomad::Nomad;
use crate::report::Report;
use crate::rows::{Floor, Row};
use crate::swarm::Swarm;
use crate::{Options, engine};

/// Port of the web server in its container.
pub(crate) const PORT: u16 = 80;
/// Timeout for anything to converge.
pub(crate) const WAIT_LIMIT: Duration = Duration::from_secs(180);
/// Duration of a write benchmark.
const WRITE_DURATION: Duration = Duration::from_secs(5);
/// Samples of the task start time per round.
const STARTS: usize = 5;
/// Number of clients that write during a leader failover, and the timeout of each attempt.
const FAILOVER_CLIENTS: u32 = 8;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Measures the selected rows on fresh hosts.
pub(crate) fn round(system: System, options: &Options, report: &mut Report) -> Result<()> {
    let hosts = Hosts::with_engines(&system.setup(options.swarmr.as_deref())?)?;
    disk_floor(&hosts[0], report)?;
    if options.rows.contains(&Row::TaskStart) && options.systems.first() == Some(&system) {
        hosts.explain(engine::floor_of_one(&hosts, report))?;
    }
    let mut add = |row, value| report.add(row, system, value);
    hosts.explain(rows(system, &hosts, options, &mut add))
}

fn rows(
    system: System,
    hosts: &Hosts,
    options: &Options,
    add: &mut impl FnMut(Row, f64),
) -> Result<()> {
    if options.rows.contains(&Row::EngineStart) {
        for time in engine::starts(hosts)? {
            add(Row::EngineStart, ms(time));
        }
    }
    if system == System::Nomad {
        let program = options.nomad.as_deref().context("no Nomad to measure")?;
        return common_rows(&Nomad::start(hosts, program)?, options, add);
    }
    let cluster = Swarm { system, hosts };
    add(Row::Init, ms(cluster.init()?));
    for time in cluster.join()? {
        add(Row::Join, ms(time));
    }
    common_rows(&cluster, options, add)?;
    for (row, clients) in [(Row::Writes1, 1), (Row::Writes64, 64)] {
        if options.rows.contains(&row) {
            cluster.restore_managers()?;
            add(row, writes(&cluster.api(cluster.leader()?)?, clients)?);
        }
    }
    Ok(())
}

/// Measures the selected rows among those of all systems. The failovers leave their hosts powered
/// off: no later row involves the worker, and only the writes need the old leader.
fn common_rows(
    cluster: &impl Cluster,
    options: &Options,
    add: &mut impl FnMut(Row, f64),
) -> Result<()> {
    let any = |rows: &[Row]| rows.iter().any(|row| options.rows.contains(row));
    if any(&[Row::TaskStart, Row::Converge60, Row::NodeFailover]) {
        warm_up(cluster)?;
    }
    if any(&[Row::TaskStart]) {
        task_start(cluster, add)?;
    }
    if any(&[Row::Converge60]) {
        let mut apps = converge(cluster, add)?;
        // Removing the tasks takes longer than starting them.
        let later = [
            Row::NodeFailover,
            Row::LeaderFailover,
            Row::Writes1,
            Row::Writes64,
        ];
        if any(&later) {
            remove(cluster, &mut apps, "sixty")?;
        }
    }
    if any(&[Row::NodeFailover]) {
        node_failover(cluster, add)?;
    }
    if any(&[Row::LeaderFailover]) {
        leader_failover(cluster, add)?;
    }
    Ok(())
}

/// Creates the network and runs tasks on every host, because a network's first task on a host also
/// creates the network there.
fn warm_up(cluster: &impl Cluster) -> Result<()> {
    let mut apps = Apps::new(cluster.hosts().iter(), PORT);
    cluster.create_network()?;
    cluster.create_service("warm", (MANAGERS + 1) * 2)?;
    apps.wait((MANAGERS + 1) * 2, WAIT_LIMIT)?;
    remove(cluster, &mut apps, "warm")
}

fn task_start(cluster: &impl Cluster, add: &mut impl FnMut(Row, f64)) -> Result<()> {
    let mut apps = Apps::new(cluster.hosts().iter(), PORT);
    for number in 0..STARTS {
        let name = format!("one{number}");
        let begin = Instant::now();
        cluster.create_service(&name, 1)?;
        add(Row::TaskStart, ms(apps.wait(1, WAIT_LIMIT)? - begin));
        remove(cluster, &mut apps, &name)?;
    }
    Ok(())
}

fn converge<'a>(cluster: &'a impl Cluster, add: &mut impl FnMut(Row, f64)) -> Result<Apps<'a>> {
    let mut apps = Apps::new(cluster.hosts().iter(), PORT);
    let begin = Instant::now();
    cluster.create_service("sixty", 60)?;
    add(Row::Converge60, ms(apps.wait(60, WAIT_LIMIT)? - begin));
    Ok(apps)
}

fn node_failover(cluster: &impl Cluster, add: &mut impl FnMut(Row, f64)) -> Result<()> {
    let replicas = 6;
    cluster.create_service("web", replicas)?;
    Apps::new(cluster.hosts().iter(), PORT).wait(replicas, WAIT_LIMIT)?;
    let worker = &cluster.hosts()[WORKER];
    ensure!(
        Apps::new([worker], PORT).accepting() > 0,
        "the worker has no task to lose"
    );
    let mut survivors = Apps::new(cluster.hosts().iter().take(WORKER), PORT);
    let begin = Instant::now();
    worker.power_off()?;
    add(
        Row::NodeFailover,
        ms(survivors.wait(replicas, WAIT_LIMIT)? - begin),
    );
    remove(cluster, &mut survivors, "web")
}

fn leader_failover(cluster: &impl Cluster, add: &mut impl FnMut(Row, f64)) -> Result<()> {
    let number = cluster.leader()?;
    let leader = &cluster.hosts()[number];
    let survivors = (0..MANAGERS).filter(|other| *other != number);
    let stop = &AtomicBool::new(false);
    let accepted = thread::scope(|scope| {
        let begin = Instant::now();
        // With its link cut the old leader accepts nothing more.
        leader.link_down()?;
        let off = scope.spawn(|| leader.power_off());
        let (sender, receiver) = channel();
        for (client, manager) in (1..=FAILOVER_CLIENTS).zip(survivors.cycle()) {
            let sender = sender.clone();
            scope.spawn(move || {
                // A write that was forwarded to the dead leader may hang until its timeout. If all
                // clients retried at once, the result would be rounded up to a multiple of it.
                let mut timeout = ATTEMPT_TIMEOUT * client / FAILOVER_CLIENTS;
                for attempt in 0_usize.. {
                    let name = format!("failover-{client}-{attempt}");
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    if cluster.write(manager, &name, timeout).is_ok() {
                        let _ = sender.send(begin.elapsed());
                        return;
                    }
                    timeout = ATTEMPT_TIMEOUT;
                    thread::sleep(Duration::from_millis(5));
                }
            });
        }
        let first = receiver.recv_timeout(WAIT_LIMIT);
        stop.store(true, Ordering::Relaxed);
        join_thread(off)?;
        first.context("no write was accepted after the leader was killed")
    })?;
    add(Row::LeaderFailover, ms(accepted));
    Ok(())
}

/// Returns the accepted writes per second of `clients` clients.
fn writes(api: &Api, clients: usize) -> Result<f64> {
    let accepted = AtomicUsize::new(0);
    let begin = Instant::now();
    thread::scope(|scope| {
        let running: Vec<_> = (0..clients)
            .map(|client| {
                let accepted = &accepted;
                scope.spawn(move || -> Result<()> {
                    let mut connection = api.connect()?;
                    for number in 0_usize.. {
                        if begin.elapsed() >= WRITE_DURATION {
                            break;
                        }
                        let name = format!("write-{clients}-{client}-{number}");
                        let path = Api::path("/configs/create");
                        let body = config_body(&name);
                        let reply = connection.send("POST", &path, "application/json", &body)?;
                        ensure!(
                            reply.status == 201,
                            "status {}: {}",
                            reply.status,
                            reply.text()
                        );
                        accepted.fetch_add(1, Ordering::Relaxed);
                    }
                    Ok(())
                })
            })
            .collect();
        for client in running {
            client
                .join()
                .unwrap_or_else(|_| Err(anyhow!("a client panicked")))?;
        }
        Ok::<_, anyhow::Error>(())
    })?;
    let seconds = begin.elapsed().as_secs_f64();
    Ok(accepted.into_inner() as f64 / seconds)
}

/// Measures a synced disk write, the lower bound of any durable write on this machine.
fn disk_floor(host: &Host, report: &mut Report) -> Result<()> {
    let mut file = File::create(host.folder().join("floor"))?;
    for _ in 0..20 {
        let begin = Instant::now();
        file.write_all(&[0; 1024])?;
        file.sync_data()?;
        report.add_floor(Floor::DiskWrite, ms(begin.elapsed()));
    }
    Ok(())
}

/// Removes a service, and waits until the engines have deleted its containers. An engine cleans up
/// for some time after an application has exited, which would delay the start of the next sample.
fn remove(cluster: &impl Cluster, apps: &mut Apps<'_>, service: &str) -> Result<()> {
    cluster.remove_service(service)?;
    apps.wait(0, WAIT_LIMIT)
        .with_context(|| format!("removal of {service}"))?;
    for host in cluster.hosts().iter().filter(|host| host.is_on()) {
        let what = format!("{} has deleted the containers of {service}", host.name());
        eventually(&what, WAIT_LIMIT, || {
            let left = host.engine()?.get("/containers/json?all=1")?;
            ensure!(left == json!([]), "it still has {left}");
            Ok(())
        })?;
    }
    Ok(())
}

pub(crate) fn join_thread<T>(thread: ScopedJoinHandle<'_, Result<T>>) -> Result<T> {
    thread
        .join()
        .unwrap_or_else(|_| Err(anyhow!("a thread panicked")))
}

pub(crate) fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}
