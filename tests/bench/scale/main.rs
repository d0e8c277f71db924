//! Measures how a manager's CPU time and memory grow with the cluster. `scripts/bench-scale` runs it.

mod agent;

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use testhosts::http::Api;
use testhosts::{Local, LocalNode, Report, Words, bench, needs_program};
use tokio::runtime::Runtime;

const WORKERS: usize = 4;
/// Deadline for each phase.
const DEADLINE: Duration = Duration::from_secs(600);
/// The kernel reports CPU time in hundredths of a second.
const TICKS_PER_SECOND: f64 = 100.0;

struct Options {
    json: bool,
    /// The size of the smaller cluster.
    services: usize,
    tasks: usize,
    swarmr: PathBuf,
}

/// What the managers used during one phase.
struct Cost {
    phase: &'static str,
    cpu_s: f64,
    /// The highest resident memory of any one manager.
    peak_mb: f64,
}

fn main() -> ExitCode {
    bench("bench-scale", options(), |options| {
        let (small, large) = (measure(options, 1)?, measure(options, 10)?);
        let mut report = Report::default();
        for (small, large) in small.iter().zip(&large) {
            let rows = [
                ("cpu", "s", large.cpu_s, small.cpu_s),
                ("memory", "MB", large.peak_mb, small.peak_mb),
            ];
            for (name, unit, large, peer) in rows {
                let name = format!("{}_{name}", small.phase);
                report.beside(&name, unit, vec![large], ("1x", vec![peer]));
            }
        }
        print!("{}", report.text(options.json));
        Ok(())
    })
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        services: 300,
        tasks: 10_000,
        swarmr: PathBuf::new(),
    };
    let mut words = Words::given();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--help" => {
                println!("usage: bench-scale [--json] [--services N] [--tasks N] --swarmr FILE");
                return Ok(None);
            }
            "--json" => options.json = true,
            "--services" => options.services = words.number(&word)?,
            "--tasks" => options.tasks = words.number(&word)?,
            "--swarmr" => options.swarmr = words.file(&word)?,
            // Cargo passes this to every benchmark.
            "--bench" => {}
            _ => bail!("unknown option {word}; see --help"),
        }
    }
    needs_program(&options.swarmr)?;
    Ok(Some(options))
}

/// Runs all phases on a new cluster of `factor` times the configured size.
fn measure(options: &Options, factor: u32) -> Result<Vec<Cost>> {
    let (services, tasks) = (
        options.services * factor as usize,
        options.tasks * factor as usize,
    );
    // A poll costs the manager time in proportion to the cluster, so larger ones are polled less.
    let poll = Duration::from_millis(300) * factor;
    let (local, runtime) = (Local::new(&options.swarmr, 2 + WORKERS)?, Runtime::new()?);
    local.form(1)?;
    let (manager, spare) = (&local[0], &local[1]);
    let spare_id = node_id(spare)?;
    for id in [&node_id(manager)?, &spare_id] {
        manager
            .swarmr(&["node", "update", "--availability", "drain", id])?
            .ok()?;
    }
    let connect_workers = || {
        let mut workers = local.iter().skip(2);
        workers.try_for_each(|worker| agent::replace(&runtime, worker, manager))
    };
    connect_workers()?;
    let api = manager.api().within(DEADLINE);
    let ipam = json!({"Config": [{"Subnet": "10.128.0.0/14"}]});
    api.post(
        "/networks/create",
        &json!({"Name": "back", "Driver": "overlay", "IPAM": ipam}),
    )?;
    let spec = |number: usize, image: &str| {
        let replicas = (number + 1) * tasks / services - number * tasks / services;
        json!({
            "Name": format!("web{number}"),
            "TaskTemplate": {"ContainerSpec": {"Image": image}, "Networks": [{"Target": "back"}]},
            "Mode": {"Replicated": {"Replicas": replicas}},
            "UpdateConfig": {"Parallelism": 0, "Monitor": 1_000_000},
        })
    };
    let mut costs = Vec::new();
    let mut phase = |name, managers: &[&LocalNode], work: &dyn Fn() -> Result<()>| {
        let begun = Instant::now();
        let cost = local.explain(cost_of(name, managers, work))?;
        eprintln!(
            "{factor}x {name}: {:.1?}, {:.2} s of CPU",
            begun.elapsed(),
            cost.cpu_s
        );
        costs.push(cost);
        anyhow::Ok(())
    };
    phase("create", &[manager], &|| {
        for number in 0..services {
            api.post("/services/create", &spec(number, "web:1"))?;
        }
        wait_for(poll, || has_tasks(&api, "running", tasks))
    })?;
    phase("list", &[manager], &|| {
        let mut paths = ["/services?status=true", "/tasks"].repeat(5).into_iter();
        paths.try_for_each(|path| download(&api, path))
    })?;
    phase("update", &[manager], &|| {
        for number in 0..services {
            let version = api.get(&format!("/services/web{number}"))?["Version"]["Index"].take();
            let path = format!("/services/web{number}/update?version={version}");
            api.post(&path, &spec(number, "web:2"))?;
        }
        wait_for(poll, || {
            Ok(has_tasks(&api, "shutdown", tasks)? && has_tasks(&api, "running", tasks)?)
        })
    })?;
    // A backup encodes the same snapshot that compacts the log.
    phase("snapshot", &[manager], &|| {
        let key = manager.state_dir().join("backup-key").display().to_string();
        fs::write(&key, manager.swarmr(&["backup", "key"])?.ok()?)?;
        for number in 0..3 {
            let file = format!("{key}-{number}");
            manager
                .swarmr(&["backup", "create", "--key-file", &key, &file])?
                .ok()?;
        }
        Ok(())
    })?;
    manager.kill()?;
    phase("restart", &[manager], &|| {
        manager.start()?;
        wait_for(Duration::from_millis(100), || {
            Ok(api.get("/services/web0").is_ok())
        })?;
        connect_workers()?;
        wait_for(poll, || has_tasks(&api, "running", tasks))
    })?;
    phase("catch_up", &[manager, spare], &|| {
        manager.swarmr(&["node", "promote", &spare_id])?.ok()?;
        let path = format!("/nodes/{spare_id}");
        let is_voter = |node: Value| node["ManagerStatus"].is_object();
        wait_for(Duration::from_millis(100), || {
            Ok(spare.api().get(&path).is_ok_and(is_voter))
        })
    })?;
    Ok(costs)
}

fn cost_of(
    phase: &'static str,
    managers: &[&LocalNode],
    work: &dyn Fn() -> Result<()>,
) -> Result<Cost> {
    let mut cpu_s = 0.0;
    for pid in managers.iter().filter_map(|it| it.pid()) {
        cpu_s -= cpu_seconds(pid)?;
        // Resets the process's peak memory to its current one.
        fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
    }
    work().with_context(|| format!("phase {phase}"))?;
    let mut peak_mb: f64 = 0.0;
    for manager in managers {
        let pid = manager.pid().context("a manager has stopped")?;
        cpu_s += cpu_seconds(pid)?;
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib: f64 = peak
            .context("no VmHWM")?
            .trim_end_matches("kB")
            .trim()
            .parse()?;
        peak_mb = peak_mb.max(kib * 1024.0 / 1e6);
    }
    Ok(Cost {
        phase,
        cpu_s,
        peak_mb,
    })
}

fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("no process name")?;
    // The fields `utime` and `stime`.
    let ticks = fields
        .split_whitespace()
        .skip(11)
        .take(2)
        .map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? / TICKS_PER_SECOND)
}

fn node_id(node: &LocalNode) -> Result<String> {
    let info = node.api().get("/info")?;
    Ok(info["Swarm"]["NodeID"]
        .as_str()
        .context("no node ID")?
        .to_owned())
}

fn fetch(api: &Api, path: &str) -> Result<String> {
    let reply = api.send("GET", path, "application/json", b"")?;
    ensure!(reply.status == 200, "{path}: {}", reply.text());
    Ok(reply.text())
}

/// Reads a response without keeping it, because the list of all tasks exceeds `Api`'s size limit.
fn download(api: &Api, path: &str) -> Result<()> {
    let mut stream = UnixStream::connect(api.socket())?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: swarmr\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut status = *b"HTTP/1.1 000";
    stream.read_exact(&mut status)?;
    ensure!(
        status.ends_with(b"200"),
        "{path}: {}",
        status.escape_ascii()
    );
    io::copy(&mut stream, &mut io::sink())?;
    Ok(())
}

fn has_tasks(api: &Api, state: &str, count: usize) -> Result<bool> {
    let expected = format!("swarmr_tasks{{state=\"{state}\"}} {count}");
    Ok(fetch(api, "/metrics")?.lines().any(|line| line == expected))
}

fn wait_for(interval: Duration, is_done: impl Fn() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    while !is_done()? {
        ensure!(begun.elapsed() < DEADLINE, "timed out");
        std::thread::sleep(interval);
    }
    Ok(())
}
