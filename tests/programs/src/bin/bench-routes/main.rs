//! Benchmark of the route proxy beside Traefik, Caddy and nginx. All four run on one host, with the
//! same certificate and the same task behind them. Progress goes to standard error.

mod load;
mod proxies;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use testhosts::{ArgParser, Hosts, Report, Setup, bench, require_program};

use self::load::Load;
use self::proxies::Proxy;

const ROWS: [(&str, &str); 5] = [
    ("route_rps", "requests/cpu-s"),
    ("route_tls_rps", "requests/cpu-s"),
    ("route_p99", "ms"),
    ("route_tls_p99", "ms"),
    ("route_rss", "MB"),
];

struct Options {
    json: bool,
    rounds: usize,
    duration: Duration,
    swarmr: PathBuf,
    traefik: PathBuf,
}

fn main() -> ExitCode {
    bench("bench-routes", options(), |options| {
        let hosts = Hosts::with_engines(&Setup::swarmr(1, &options.swarmr))?;
        let report = hosts.explain(measure(&hosts, options))?;
        print!("{}", report.text(options.json));
        Ok(())
    })
}

fn measure(hosts: &Hosts, options: &Options) -> Result<Report> {
    let host = &hosts[0];
    proxies::start_all(host, &options.traefik)?;
    let load = Load::new(hosts, options.duration)?;
    let mut samples: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
    let mut record = |row, proxy: Proxy, value: f64| {
        eprintln!("{row} {}: {value:.2}", proxy.name());
        samples.entry((row, proxy.name())).or_default().push(value);
    };
    for proxy in Proxy::ALL {
        record("route_rss", proxy, proxy.resident_mb(host)?);
    }
    for _ in 0..options.rounds {
        for (tls, rps, p99) in [
            (false, "route_rps", "route_p99"),
            (true, "route_tls_rps", "route_tls_p99"),
        ] {
            for proxy in Proxy::ALL {
                let before = proxy.process(host)?.cpu;
                let requests = load.saturate(&proxy.url(tls))?;
                let cpu = proxy.process(host)?.cpu.saturating_sub(before);
                record(rps, proxy, requests as f64 / cpu.as_secs_f64());
                let latency = load.p99(&proxy.url(tls))?;
                record(p99, proxy, latency.as_secs_f64() * 1000.0);
            }
        }
    }
    let of = |row, proxy: Proxy| samples.get(&(row, proxy.name())).cloned();
    let mut report = Report::default();
    for (row, unit) in ROWS {
        for (suffix, peer) in [
            ("", Proxy::Traefik),
            ("_caddy", Proxy::Caddy),
            ("_nginx", Proxy::Nginx),
        ] {
            let own = of(row, Proxy::Swarmr).unwrap_or_default();
            let theirs = (peer.name(), of(row, peer).unwrap_or_default());
            report.compare_with(&format!("{row}{suffix}"), unit, own, theirs);
        }
    }
    Ok(report)
}

/// Parses the options. Returns `None` if only the usage was requested.
fn options() -> Result<Option<Options>> {
    let mut options = Options {
        json: false,
        rounds: 3,
        duration: Duration::from_secs(3),
        swarmr: PathBuf::new(),
        traefik: PathBuf::new(),
    };
    let mut args = ArgParser::from_env();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--help" => {
                println!(
                    "usage: bench-routes [--json] [--rounds N] [--seconds N] --swarmr FILE --traefik FILE"
                );
                return Ok(None);
            }
            "--json" => options.json = true,
            "--rounds" => options.rounds = args.number(&arg)?,
            "--seconds" => options.duration = args.seconds(&arg)?,
            "--swarmr" => options.swarmr = args.file(&arg)?,
            "--traefik" => options.traefik = args.file(&arg)?,
            _ => bail!("unknown option {arg}; see --help"),
        }
    }
    require_program(&options.swarmr)?;
    Ok(Some(options))
}
