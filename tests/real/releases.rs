//! A web application with PostgreSQL and a migration goes through good and bad releases, under requests.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Output, Probe, Setup, eventually, image_archive};

use super::registry::{LOGIN, Registry};
use super::routes::swarmr;
use super::{WAIT_LIMIT, cluster, init};

const IMAGE: &str = "postgres-test";
const PSQL: &str = "psql -h db -U postgres -qAt -v ON_ERROR_STOP=1";
const SLOW: Duration = Duration::from_secs(12);
/// How long the results of a deployment that does not wait are observed.
const OBSERVED_FOR: Duration = Duration::from_secs(45);
/// Each request starts a shell, a database client and a database process. Without a limit, a busy
/// machine falls behind, and requests time out whether or not there is a release.
const MAX_IN_FLIGHT: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Release {
    Good,
    MissingImage,
    SlowPull,
    SlowStart,
    WrongPort,
    CrashAfterFiveSeconds,
    FailingMigration,
}

struct Shop {
    hosts: Hosts,
    registry: Registry,
    repository: String,
    /// Whether Docker Swarm runs the stack, for comparison.
    is_swarm: bool,
    number: u32,
}

impl Shop {
    fn start(is_swarm: bool) -> Result<Self> {
        let hosts = Hosts::new(&Setup {
            live_restore: !is_swarm,
            ..Setup::swarmr(1, env!("CARGO_BIN_EXE_swarmr"))
        })?;
        let host = &hosts[0];
        let registry = Registry::start(host, host.address())?;
        let address = format!("{}:{}", host.address(), registry.port);
        host.start_engine_with(&json!({"insecure-registries": [address]}))?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/build-postgres-image");
        let archive = Output::of(&mut Command::new(script))?.ok()?;
        host.docker(&["import", "-c", "ENV PATH=/bin", &archive, IMAGE])?
            .ok()?;
        let logins = json!({"auths": {&address: {"auth": LOGIN}}});
        fs::write(host.folder().join("config.json"), logins.to_string())?;
        if is_swarm {
            host.docker(&[
                "swarm",
                "init",
                "--advertise-addr",
                &host.address().to_string(),
            ])?
            .ok()?;
        } else {
            host.start_daemon(&[])?;
            init(host)?;
        }
        Ok(Self {
            hosts,
            registry,
            repository: format!("{address}/private"),
            is_swarm,
            number: 0,
        })
    }

    /// Each release reads a table that only its own migration creates.
    fn services(&self, release: Release) -> Result<Value> {
        let number = self.number;
        let page = format!(
            "mkdir -p /www/cgi-bin; cd /www; \
             echo '#!/bin/sh' >cgi-bin/index.cgi; chmod +x cgi-bin/index.cgi; \
             echo '{PSQL} -c \"select from t{number}\" >/dev/null || exec printf \"Status: 500 Error\\r\\n\\r\\n\"' >>cgi-bin/index.cgi; \
             echo 'printf \"Content-Length: 12\\r\\n\\r\\nversion={number:03}\\n\"' >>cgi-bin/index.cgi"
        );
        let mut image = IMAGE.to_owned();
        let script = match release {
            Release::Good | Release::FailingMigration => format!("{page}; httpd -f"),
            Release::MissingImage => {
                image = format!("{}:typo", self.repository);
                String::new()
            }
            // This image has no database client.
            Release::SlowPull => {
                let digest =
                    self.registry
                        .publish_padded(&image_archive()?, IMAGE_TOOLS, number, 1000)?;
                self.registry.delay_blobs(SLOW);
                image = format!("{}@{digest}", self.repository);
                format!(
                    "busybox mkdir -p /www; cd /www; echo version={number} >index.html; busybox httpd -f"
                )
            }
            Release::SlowStart => format!("{page}; sleep {}; httpd -f", SLOW.as_secs()),
            Release::WrongPort => format!("{page}; httpd -f -p 81"),
            Release::CrashAfterFiveSeconds => format!("{page}; httpd -f & sleep 5; exit 1"),
        };
        let statement = match release {
            Release::FailingMigration => "alter table nowhere add x int".to_owned(),
            _ => format!("create table t{number} ()"),
        };
        let migrate =
            format!("until {PSQL} -c ''; do sleep 1; done; sleep 3; {PSQL} -c '{statement}'");
        let mut web =
            json!({"image": image, "command": ["sh", "-c", script], "stop_grace_period": "1s"});
        if self.is_swarm {
            // A host port and round-robin DNS also work on a kernel without IPVS.
            web["ports"] = json!([{"target": 80, "published": 80, "mode": "host"}]);
        } else {
            web["depends_on"] = json!({"migrate": {"condition": "service_completed_successfully"}});
            web["x-swarmr"] = json!({"routes": ["*=80,tls=off"]});
            if release == Release::WrongPort {
                web["x-swarmr"]["update"] = json!({"progress_deadline": "15s"});
            }
        }
        let mut services = json!({
            "db": {"image": IMAGE, "user": "999", "command": ["serve"]},
            "migrate": {"image": IMAGE, "command": ["sh", "-c", migrate], "deploy": {"restart_policy": {"condition": "none"}}},
            "web": web,
        });
        if self.is_swarm {
            for name in ["db", "migrate", "web"] {
                services[name]["deploy"]["endpoint_mode"] = json!("dnsrr");
            }
        }
        Ok(services)
    }

    fn deploy(&mut self, release: Release, options: &str) -> Result<Output> {
        self.number += 1;
        let host = &self.hosts[0];
        let file = json!({"version": "3.8", "services": self.services(release)?});
        let folder = host.folder().display();
        fs::write(host.folder().join("stack.yml"), file.to_string())?;
        let client = if self.is_swarm {
            "docker -H unix:///run/docker.sock"
        } else {
            "swarmr"
        };
        let options = if self.is_swarm { "" } else { options };
        host.sh(&format!(
            "DOCKER_CONFIG={folder} {client} stack deploy {options} --with-registry-auth --resolve-image never \
             -c {folder}/stack.yml shop"
        ))
    }

    fn target(&self) -> SocketAddr {
        (self.hosts[0].address(), 80).into()
    }

    fn served(&self) -> Option<u32> {
        let reply = self
            .hosts
            .client()
            .get(self.target(), "/", Duration::from_secs(5));
        reply.ok()?.word("version")?.parse().ok()
    }

    fn wait_for(&self, number: u32) -> Result<()> {
        eventually(&format!("release {number} serves"), WAIT_LIMIT, || {
            ensure!(self.served() == Some(number), "{:?} does", self.served());
            Ok(())
        })
    }
}

/// With `SWARMR_TEST_PEER=swarm`, prints the same table for Docker Swarm and checks nothing.
#[test]
fn extended_bad_releases_fail_and_lose_no_requests() -> Result<()> {
    use Release::*;
    let mut shop = Shop::start(std::env::var("SWARMR_TEST_PEER").is_ok_and(|it| it == "swarm"))?;
    let scenarios: [&[Release]; 8] = [
        &[Good],
        &[MissingImage],
        &[SlowPull],
        &[SlowStart],
        &[WrongPort],
        &[CrashAfterFiveSeconds],
        &[FailingMigration],
        &[WrongPort, MissingImage],
    ];
    let mut serving = 0;
    for releases in scenarios {
        if serving == 0 || shop.served() != Some(serving) {
            shop.deploy(Good, "")?.ok()?;
            serving = shop.number;
            shop.wait_for(serving)?;
        }
        let probe = Probe::start_within(
            shop.hosts.client(),
            vec![shop.target()],
            10,
            Duration::from_secs(10),
        )?
        .with_max_in_flight(MAX_IN_FLIGHT);
        let [earlier @ .., last] = releases else {
            continue;
        };
        for release in earlier {
            shop.deploy(*release, "--detach")?.ok()?;
            sleep(SLOW);
        }
        let output = shop.deploy(*last, "")?;
        sleep(if shop.is_swarm {
            OBSERVED_FOR
        } else {
            Duration::from_secs(2)
        });
        let window = probe.take()?;
        println!(
            "{releases:?}: lost {} of {}, exit code {:?}",
            window.failed, window.sent, output.code
        );
        let works = matches!(last, Good | SlowPull | SlowStart);
        if works {
            serving = shop.number;
        }
        if shop.is_swarm {
            continue;
        }
        ensure!(output.succeeded() == works, "{output}");
        ensure!(
            window.failed == 0 || *last == CrashAfterFiveSeconds,
            "{:?}",
            window.errors
        );
        let explanation = match last {
            WrongPort => "port 80",
            FailingMigration => "\"nowhere\" does not exist",
            _ => "",
        };
        ensure!(output.stderr.contains(explanation), "{output}");
        shop.wait_for(serving)?;
    }
    Ok(())
}

fn slow_request(host: &Host, seconds: u32) -> Result<Output> {
    host.sh(&format!("curl -fsS --noproxy '*' -m 60 -d x -H 'Host: web.test' 'http://127.0.0.1/cgi-bin/wait?{seconds}'"))
}

#[test]
fn a_request_in_flight_gets_the_drain_timeout() -> Result<()> {
    let hosts = cluster(1)?;
    let host = &hosts[0];
    let script = "busybox mkdir -p /www/cgi-bin; cd /www; printf '#!/bin/sh\\nsleep $QUERY_STRING; echo; echo done' >cgi-bin/wait; \
                  busybox chmod +x cgi-bin/wait; busybox httpd -f";
    let create = "service create -q --name web --route web.test=80,tls=off --update-order start-first --update-monitor 100ms \
                  --stop-grace-period 0s";
    let words: Vec<&str> = create
        .split_whitespace()
        .chain([IMAGE_TOOLS, "sh", "-c", script])
        .collect();
    host.swarmr(&words)?.ok()?;
    let during_update = |seconds: u32, options: &str| -> Result<Output> {
        eventually("the route answers", WAIT_LIMIT, || {
            slow_request(host, 0)?.ok()
        })?;
        std::thread::scope(|scope| {
            let request = scope.spawn(|| slow_request(host, seconds));
            eventually("the request has arrived", WAIT_LIMIT, || {
                ensure!(
                    host.processes()
                        .iter()
                        .any(|it| it.command() == ["sleep", &seconds.to_string()])
                );
                Ok(())
            })?;
            swarmr(host, &format!("service update -q --force {options} web"))?;
            request.join().unwrap()
        })
    };
    let steps = || {
        // That is longer than the wait for the nodes' confirmations.
        let finished = during_update(14, "")?;
        ensure!(finished.stdout.contains("done"), "{finished}");
        let cut = during_update(25, "--drain-timeout 1s")?;
        ensure!(!cut.succeeded(), "{cut}");
        Ok(())
    };
    hosts.explain(steps())
}
