//! Benchmark of failover: how soon a lost host gets no new connections, how soon its tasks run on
//! other hosts, and whether pauses and packet loss are mistaken for failures.
//!
//! The cluster has three managers and a worker with real engines. In each round one host loses
//! power: its link is cut and all its processes are killed at once. The leader goes first, then the
//! worker, then another manager. Clients continuously connect to the published port of every
//! survivor, and the last attempt that hangs marks when the lost host left load balancing.

mod connects;
mod steps;
mod testbed;

use std::path::PathBuf;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;
use testhosts::{ArgParser, Host, bench, quantile, require_program};

use connects::ConnectProbe;
use steps::Steps;
use testbed::{Testbed, Victim};

struct Options {
    json: bool,
    kills: usize,
    /// Kill only the leader.
    leaders: bool,
    /// Duration of the phase with 20% packet loss.
    loss: Duration,
    swarmr: PathBuf,
    /// The daemons' log level. If set, their logs are printed at the end.
    log_level: Option<String>,
}

fn main() -> ExitCode {
    bench("bench-failover", options(), run)
}

fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        kills: 20,
        leaders: false,
        loss: Duration::from_secs(120),
        swarmr: PathBuf::new(),
        log_level: None,
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--json" => options.json = true,
            "--kills" => options.kills = args.number(&arg)?,
            "--leaders" => options.leaders = true,
            "--loss" => options.loss = args.seconds(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            "--log-level" => options.log_level = Some(args.value(&arg)?),
            other => bail!(
                "unknown option {other}; there are --json, --kills N, --leaders, --loss SECONDS, \
                 --log-level LEVEL and --swarmr PATH"
            ),
        }
    }
    require_program(&options.swarmr)?;
    Ok(Some(options))
}

fn run(options: &Options) -> Result<()> {
    let level = options.log_level.as_deref().unwrap_or("info");
    let testbed = Testbed::new(&options.swarmr, level)?;
    let result = measure(options, &testbed);
    if options.log_level.is_some() {
        eprintln!("{}", testbed.hosts.logs());
    }
    testbed.hosts.explain(result)
}

fn measure(options: &Options, testbed: &Testbed) -> Result<()> {
    let mut times = Times::default();
    let alarms = testbed.alarms();
    pause_daemons(testbed)?;
    loss(testbed, options.loss)?;
    let false_alarms = alarms.take()?;
    eprintln!("{false_alarms} false alarms");
    for kill in 0..options.kills {
        let victim = match kill % 3 {
            _ if options.leaders => Victim::Leader,
            0 => Victim::Leader,
            1 => Victim::Worker,
            _ => Victim::Manager,
        };
        round(testbed, victim, &mut times).with_context(|| format!("kill {}", kill + 1))?;
    }
    let starts = testbed.engine_starts()?;
    print(options.json, "false_alarms", "count", false_alarms as f64);
    for (name, of) in [
        ("out_of_balancing", &times.out),
        ("placed", &times.placed),
        ("created", &times.created),
        ("started", &times.started),
        ("replaced", &times.replaced),
        ("leader_replaced", &times.leader),
        ("engine_start", &starts),
    ] {
        for (share, label) in [(0.5, "p50"), (0.99, "p99")] {
            if let Some(time) = quantile(of, share) {
                let milliseconds = time.as_secs_f64() * 1_000.0;
                print(options.json, &format!("{name}_{label}"), "ms", milliseconds);
            }
        }
    }
    Ok(())
}

#[derive(Default)]
struct Times {
    out: Vec<Duration>,
    /// See [`Steps`].
    placed: Vec<Duration>,
    created: Vec<Duration>,
    started: Vec<Duration>,
    /// Time until the new container's application accepted connections.
    replaced: Vec<Duration>,
    /// The subset of `replaced` for rounds that killed the leader.
    leader: Vec<Duration>,
}

fn round(testbed: &Testbed, victim: Victim, times: &mut Times) -> Result<()> {
    let lost = testbed.find(victim)?;
    let survivors = || {
        testbed
            .hosts
            .iter()
            .filter(|host| host.name() != lost.name())
    };
    let connects = ConnectProbe::start(testbed.hosts.client(), survivors())?;
    thread::sleep(Duration::from_millis(500));
    let mut apps = testhosts::Apps::new(survivors(), 80);
    let begin = Instant::now();
    let power_off_at = SystemTime::now();
    lost.power_off()?;
    let end = apps.wait(testbed.tasks(), testbed::WAIT_LIMIT)?;
    thread::sleep(Duration::from_millis(1_500));
    let replaced = end - begin;
    let out = connects
        .last_failure(begin)?
        .saturating_duration_since(begin);
    drop(connects);
    let steps = Steps::find(&survivors().collect::<Vec<_>>(), "web", power_off_at)?;
    let clock = power_off_at.duration_since(SystemTime::UNIX_EPOCH)?;
    eprintln!(
        "{} ({victim:?}) at {:.3}: out of balancing after {} ms; another task placed after {} ms, its container \
         created after {}, started after {}, answering after {}",
        lost.name(),
        clock.as_secs_f64() % 60.0,
        out.as_millis(),
        steps.placed.as_millis(),
        steps.created.as_millis(),
        steps.started.as_millis(),
        replaced.as_millis()
    );
    times.out.push(out);
    times.placed.push(steps.placed);
    times.created.push(steps.created);
    times.started.push(steps.started);
    times.replaced.push(replaced);
    if victim == Victim::Leader {
        times.leader.push(replaced);
    }
    testbed.restore(lost)
}

/// Pauses each daemon in turn for two seconds. Its kernel keeps responding.
fn pause_daemons(testbed: &Testbed) -> Result<()> {
    for host in testbed.hosts.iter() {
        eprintln!("{} is stopped for 2 s", host.name());
        let daemon = host.daemon().context("no daemon runs")?;
        daemon.signal(Signal::SIGSTOP);
        thread::sleep(Duration::from_secs(2));
        daemon.signal(Signal::SIGCONT);
        thread::sleep(Duration::from_secs(3));
    }
    Ok(())
}

/// Drops 20% of the incoming packets on every host.
fn loss(testbed: &Testbed, time: Duration) -> Result<()> {
    eprintln!("20 % of the packets are lost for {} s", time.as_secs());
    let lossy = "nft add table inet lossy; \
        nft add chain inet lossy input '{ type filter hook input priority -400; }'; \
        nft add rule inet lossy input iifname eth0 numgen random mod 100 '<' 20 drop";
    let each = |script: &str| {
        let run = |host: &Host| host.sh(script).and_then(testhosts::Output::ok).map(drop);
        testbed.hosts.each(run).map(drop)
    };
    each(lossy)?;
    thread::sleep(time);
    each("nft delete table inet lossy")?;
    thread::sleep(Duration::from_secs(3));
    Ok(())
}

fn print(json: bool, name: &str, unit: &str, value: f64) {
    if json {
        println!(r#"{{"name":"{name}","value":{value:.1},"unit":"{unit}"}}"#);
    } else {
        println!("{name:24} {value:>10.1} {unit}");
    }
}
