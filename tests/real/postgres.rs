//! PostgreSQL on a named volume, under a writer, through every kind of disruption. No committed row may
//! be missing, and brief outages must not restart the server.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_POSTGRES, eventually};

use super::timed::losses::nodes_ready;
use super::{WAIT_LIMIT, cluster};

/// Appends a row's number to a file only after its commit was acknowledged.
const WRITER: &str = r#"trap exit TERM
until psql -qc "create table if not exists log (n int primary key)"; do sleep 0.5; done
n=0
while :; do
    n=$((n + 1))
    timeout 3 psql -qc "insert into log values ($n)" && echo $n >>/out/committed
    sleep 0.1
done"#;

struct Fixture<'a> {
    hosts: &'a Hosts,
    out: &'a Path,
}

#[test]
fn no_committed_row_is_ever_missing() {
    let hosts = cluster(3).unwrap();
    let out = tempfile::tempdir().unwrap();
    let fixture = Fixture {
        hosts: &hosts,
        out: out.path(),
    };
    hosts.explain(fixture.run()).unwrap();
}

impl Fixture<'_> {
    fn run(&self) -> Result<()> {
        let home = &self.hosts[1];
        let target = &self.hosts[2];
        self.deploy(home)?;
        self.check("the start", home)?;

        self.swarmr("service update --env-add X=1 db")?;
        self.check("an update", home)?;
        self.swarmr("service rollback db")?;
        let server = self.check("a rollback", home)?;

        for seconds in [2, 20] {
            home.link_down()?;
            sleep(Duration::from_secs(seconds));
            home.link_up()?;
            let after = self.check("a link loss", home)?;
            ensure!(after == server, "a link loss of {seconds} s restarted it");
        }

        home.stop_daemon()?;
        eventually("the node is unreachable", WAIT_LIMIT, || {
            let status = self.swarmr(&format!(
                "node inspect --format {{{{.Status.State}}}} {}",
                home.name()
            ))?;
            ensure!(status.trim() == "unknown", "it is {status}");
            Ok(())
        })?;
        // Gossip has given the node up by then, and its container must still get traffic.
        sleep(Duration::from_secs(10));
        self.writes_continue()?;
        home.start_daemon(&[])?;
        ensure!(
            self.check("a daemon stop", home)? == server,
            "a daemon stop restarted it"
        );

        home.stop_engine()?;
        home.start_engine()?;
        self.check("an engine restart", home)?;

        home.power_off()?;
        // Longer than a service without a binding waits for its node.
        sleep(Duration::from_secs(20));
        let tasks = self.swarmr("service ps --no-trunc db")?;
        ensure!(
            tasks.contains(&format!(
                "volume rows is on node {}, which is down",
                home.name()
            )),
            "{tasks}"
        );
        home.power_on()?;
        home.start_engine()?;
        home.start_daemon(&[])?;
        let server = self.check("a power loss", home)?;

        let drain = self.hosts[0].swarmr(&["node", "drain", "--wait", home.name()])?;
        ensure!(drain.code == Some(9), "{drain:?}");
        ensure!(
            self.check("a drain", home)? == server,
            "a drain restarted it"
        );

        self.swarmr(&format!("volume move rows {}", target.name()))?;
        self.check("a move", target)?;
        self.swarmr(&format!("node drain --wait {}", home.name()))
            .map(drop)
    }

    fn deploy(&self, home: &Host) -> Result<()> {
        self.hosts.each(Host::import_postgres)?;

        // The database has no constraint: only its volume keeps it on its first node.
        let others = format!("{} {}", self.hosts[0].name(), self.hosts[2].name());
        self.swarmr("network create -d overlay backend")?;
        self.swarmr(&format!("node pause {others}"))?;
        self.swarmr(&format!(
            "service create --name db --no-resolve-image --network backend --user postgres --restart-delay 1s \
             --stop-signal SIGINT --update-monitor 1s --rollback-monitor 1s --mount src=rows,dst=/data {IMAGE_POSTGRES} serve"
        ))?;
        self.swarmr(&format!("node activate {others}"))?;
        ensure!(
            home.service_containers("db")?.len() == 1,
            "it started on another node"
        );

        let mount = format!("type=bind,src={},dst=/out", self.out.display());
        let constraint = format!("node.hostname=={}", self.hosts[0].name());
        let mut writer = vec![
            "service",
            "create",
            "-d",
            "--name",
            "writer",
            "--no-resolve-image",
        ];
        writer.extend([
            "--network",
            "backend",
            "--mount",
            &mount,
            "--constraint",
            &constraint,
        ]);
        writer.extend([IMAGE_POSTGRES, "sh", "-c", WRITER]);
        self.hosts[0].swarmr(&writer)?.ok().map(drop)
    }

    fn swarmr(&self, words: &str) -> Result<String> {
        self.hosts[0]
            .swarmr(&words.split(' ').collect::<Vec<_>>())?
            .ok()
    }

    fn committed(&self) -> BTreeSet<u64> {
        numbers(&fs::read_to_string(self.out.join("committed")).unwrap_or_default())
    }

    fn writes_continue(&self) -> Result<()> {
        let before = self.committed().len();
        eventually("more rows are committed", WAIT_LIMIT, || {
            ensure!(self.committed().len() >= before + 5, "{before} rows so far");
            Ok(())
        })
    }

    /// Checks that the only server runs on `expected` and has every committed row. Returns its container.
    fn check(&self, after: &str, expected: &Host) -> Result<String> {
        let checked = || {
            nodes_ready(&self.hosts[0], 3)?;
            self.writes_continue()?;
            for host in self
                .hosts
                .iter()
                .filter(|host| host.name() != expected.name())
            {
                ensure!(
                    host.service_containers("db")?.is_empty(),
                    "it runs on {}",
                    host.name()
                );
            }
            let server = expected
                .service_containers("db")?
                .pop()
                .context("it does not run")?;
            let committed = self.committed();
            let query = [
                "exec",
                &server,
                "psql",
                "-h",
                "127.0.0.1",
                "-Atc",
                "select n from log",
            ];
            let stored = numbers(&expected.docker(&query)?.ok()?);
            let missing: Vec<_> = committed.difference(&stored).collect();
            ensure!(
                missing.is_empty(),
                "committed rows are missing: {missing:?}"
            );
            println!(
                "after {after}: all {} committed rows are present",
                committed.len()
            );
            Ok(server)
        };
        checked().with_context(|| format!("after {after}"))
    }
}

fn numbers(text: &str) -> BTreeSet<u64> {
    text.lines().filter_map(|line| line.parse().ok()).collect()
}
