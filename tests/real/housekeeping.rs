//! Nodes look after their disks and their memory, on real engines.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, eventually, image_archive};

use super::registry::Registry;
use super::routes::swarmr;
use super::{WAIT_LIMIT, form_with_one_manager};

const CREATE: &str =
    "swarmr service create --stop-grace-period 0s --update-monitor 100ms --network host";
const RELEASE_BYTES: u64 = 30_000_000;
const DISK_BYTES: u64 = 1 << 30;

/// A cluster with a registry. Each host has one small disk for its engine and its daemon.
struct SmallCluster {
    hosts: Hosts,
    registry: Registry,
    repository: String,
    archive: PathBuf,
}

impl SmallCluster {
    fn start(count: u8, disk_bytes: u64) -> Result<Self> {
        let hosts = Hosts::new(&Setup::swarmr(count, env!("CARGO_BIN_EXE_swarmr")))?;
        let registry = Registry::start(&hosts[0], hosts[0].address())?;
        let address = format!("{}:{}", hosts[0].address(), registry.port);
        let archive = image_archive()?;
        hosts.each(|host| {
            let disk = host.folder().join("engine");
            host.sh(&format!(
                "mount -t tmpfs -o size={disk_bytes} disk {0} && mount --make-shared {0} && \
                 mkdir -p -m 700 {0}/swarmr /var/lib/swarmr && mount --bind {0}/swarmr /var/lib/swarmr",
                disk.display()
            ))?
            .ok()?;
            host.start_engine_with(&json!({"insecure-registries": [address]}))?;
            host.load_images(&archive)?;
            host.start_daemon(&[])
        })?;
        form_with_one_manager(&hosts)?;
        let login = json!({"Name": address, "Username": "ann", "Password": "correct-horse"});
        hosts[0]
            .swarmr_api()?
            .post("/swarmr/v1/registries", &login)?;
        Ok(Self {
            hosts,
            registry,
            repository: format!("{address}/private"),
            archive,
        })
    }

    fn sh(&self, script: &str) -> Result<String> {
        self.hosts[0].sh(script)?.ok()
    }

    /// Creates or updates the service `app` with a new image, and waits until it runs on every node.
    fn release(&self, version: u32, bytes: u64) -> Result<()> {
        let digest = self
            .registry
            .publish_padded(&self.archive, IMAGE_TOOLS, version, bytes)?;
        let image = format!("{}@{digest}", self.repository);
        let command = "sh -c 'echo release $RELEASE; exec sleep 9999'";
        self.sh(&match version {
            1 => format!("{CREATE} -q --name app --mode global --update-parallelism 0 -e RELEASE=1 {image} {command}"),
            _ => format!("swarmr service update -q --env-add RELEASE={version} --image {image} app"),
        })
        .map(drop)
    }

    fn inspect(&self, service: &str) -> Result<Value> {
        let host = &self.hosts[0];
        let container = host
            .service_containers(service)?
            .pop()
            .context("no container")?;
        host.engine()?.get(&format!("/containers/{container}/json"))
    }
}

#[test]
fn tasks_get_log_rotation_and_oom_scores_and_unused_images_are_pruned() -> Result<()> {
    let cluster = SmallCluster::start(1, DISK_BYTES)?;
    let host = &cluster.hosts[0];
    let steps = || {
        (1..=3).try_for_each(|version| cluster.release(version, 1000))?;
        let settings = cluster.inspect("app")?["HostConfig"].take();
        let rotation = &settings["LogConfig"]["Config"];
        ensure!(
            *rotation == json!({"max-file": "5", "max-size": "10m"}),
            "{rotation}"
        );

        swarmr(
            host,
            "update --default-log-driver local --default-log-opt max-size=1m",
        )?;
        cluster.sh(&format!(
            "{CREATE} -q --name db --reserve-memory 1G {IMAGE_TOOLS} sleep 9999"
        ))?;
        let reserved = cluster.inspect("db")?["HostConfig"].take();
        ensure!(
            reserved["LogConfig"] == json!({"Type": "local", "Config": {"max-size": "1m"}}),
            "{reserved}"
        );
        ensure!(
            reserved["OomScoreAdj"].as_i64() < settings["OomScoreAdj"].as_i64(),
            "{reserved}"
        );

        let followed = host.sh("timeout 3 swarmr logs --raw --follow --grep '[13]$' app")?;
        ensure!(
            followed.stdout.trim() == "release 1\nrelease 3",
            "{followed}"
        );

        // The service's revisions refer to its three images, and the user has loaded the others.
        ensure!(swarmr(host, "image prune")?.is_empty());
        let images = || {
            host.docker(&["image", "ls", "-aq"])?
                .ok()
                .map(|it| it.lines().count())
        };
        let before = images()?;
        swarmr(host, "service rm app")?;
        eventually("the three images are unused", WAIT_LIMIT, || {
            let listed = swarmr(host, "image prune --dry-run")?;
            ensure!(listed.lines().skip(1).count() == 3, "{listed}");
            Ok(())
        })?;
        ensure!(images()? == before);
        ensure!(swarmr(host, "image prune")?.lines().skip(1).count() == 3);
        ensure!(images()? == before - 3);

        let logs = swarmr(host, "logs --raw --since 1h app")?;
        ensure!(logs == "release 1\nrelease 2\nrelease 3", "{logs}");
        ensure!(swarmr(host, "logs --raw --revision 1 --tail 1 app")? == "release 1");
        Ok(())
    };
    cluster.hosts.explain(steps())
}

#[test]
fn extended_collection_can_be_turned_off_and_spares_what_the_user_pulled() -> Result<()> {
    let cluster = SmallCluster::start(1, 400 << 20)?;
    let host = &cluster.hosts[0];
    let label = |value: &str| {
        let node = host.name();
        cluster.sh(&format!(
            "swarmr node update --label-add io.swarmr.collect-images={value} {node}"
        ))
    };
    let wait_for_unused = |count: usize| {
        eventually("the unused images are listed", WAIT_LIMIT, || {
            let listed = swarmr(host, "image prune --dry-run")?;
            ensure!(listed.lines().skip(1).count() == count, "{listed}");
            Ok(())
        })
    };
    let steps = || {
        ensure!(label("no").is_err());
        label("false")?;
        (1..=2).try_for_each(|version| cluster.release(version, 1000))?;
        let container = cluster.inspect("app")?;
        let pulled = container["Config"]["Image"].as_str().context("no image")?;
        let registry = cluster.repository.trim_end_matches("/private");
        host.docker(&["login", "-u", "ann", "-p", "correct-horse", registry])?
            .ok()?;
        host.docker(&["pull", pulled])?.ok()?;
        swarmr(host, "service rm app")?;
        wait_for_unused(1)?;

        let fill = "fallocate -l 280M /var/lib/swarmr/filler";
        // A node checks its disk every 10 s.
        cluster.sh(&format!("{fill} && sleep 15 && rm /var/lib/swarmr/filler"))?;
        wait_for_unused(1)?;
        eventually("the manager accepts writes", WAIT_LIMIT, || label("true"))?;
        cluster.sh(fill)?;
        wait_for_unused(0)?;
        host.docker(&["image", "inspect", pulled])?.ok().map(drop)
    };
    cluster.hosts.explain(steps())
}

#[test]
fn extended_a_low_disk_evicts_the_task_whose_layer_or_log_fills_it() -> Result<()> {
    let cluster = SmallCluster::start(1, 600 << 20)?;
    let create = |options: &str, script: &str| {
        let command = format!("{IMAGE_TOOLS} sh -c '{script}; exec sleep 9999'");
        cluster.sh(&format!(
            "{CREATE} --restart-condition none {options} {command}"
        ))
    };
    let steps = || {
        create(
            "-q --name modest --scratch data:/data",
            "head -c 80000000 /dev/zero >/data/file",
        )?;
        let modest = cluster.inspect("modest")?["Id"].take();
        for (name, script) in [
            ("layer", "head -c 300000000 /dev/zero >/file"),
            // The engine's log takes six bytes for each of these.
            ("log", "head -c 50000000 /dev/zero"),
        ] {
            eventually("the manager accepts writes", WAIT_LIMIT, || {
                create(&format!("-d --name {name} --log-opt max-size=1g"), script)
            })?;
            eventually("the task is evicted", WAIT_LIMIT, || {
                let tasks = cluster.sh(&format!("swarmr service ps --no-trunc {name}"))?;
                ensure!(tasks.contains("the node's disk is low"), "{tasks}");
                Ok(())
            })?;
        }
        ensure!(cluster.inspect("modest")?["Id"] == modest);
        Ok(())
    };
    cluster.hosts.explain(steps())
}

/// What a host uses.
#[derive(Debug)]
struct Usage {
    disk_bytes: u64,
    /// Without the pages of the binary, whose share depends on the machine's other processes.
    daemon_bytes: u64,
    descriptors: usize,
}

impl Usage {
    fn of(host: &Host) -> Result<Self> {
        let daemon = host.daemon().context("no daemon")?;
        let used = host
            .sh("df -B1 --output=used /var/lib/swarmr | tail -n 1")?
            .ok()?;
        let status = fs::read_to_string(format!("/proc/{}/status", daemon.pid))?;
        let anonymous = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"))
            .context("no RssAnon")?;
        Ok(Self {
            disk_bytes: used.trim().parse()?,
            daemon_bytes: anonymous.trim_end_matches("kB").trim().parse::<u64>()? * 1024,
            descriptors: fs::read_dir(format!("/proc/{}/fd", daemon.pid))?.count(),
        })
    }
}

/// `SWARMR_TEST_RELEASES` sets the length. The default is enough to fill the disks without collection.
#[test]
fn extended_small_disks_outlast_many_releases_a_noisy_task_and_a_crash_loop() -> Result<()> {
    let releases: u32 = std::env::var("SWARMR_TEST_RELEASES").map_or(Ok(40), |it| it.parse())?;
    let cluster = SmallCluster::start(2, DISK_BYTES)?;
    let steps = || {
        let noise = "line=$(printf %0999d 0); while :; do yes $line | head -n 1000; sleep 1; done";
        cluster.sh(&format!(
            "{CREATE} -q --name noisy --mode global {IMAGE_TOOLS} sh -c '{noise}'"
        ))?;
        let restart = "--restart-delay 1s --restart-max-delay 2s";
        cluster.sh(&format!(
            "{CREATE} -d --name crashing {restart} {IMAGE_TOOLS} sh -c 'echo no; exit 1'"
        ))?;
        cluster.release(1, RELEASE_BYTES)?;
        let start = cluster.hosts.each(Usage::of)?;
        let mut peak = 0;
        for version in 2..=releases {
            cluster
                .release(version, RELEASE_BYTES)
                .with_context(|| format!("release {version}"))?;
            let usage = cluster.hosts.each(Usage::of)?;
            peak = usage.iter().map(|it| it.disk_bytes).fold(peak, u64::max);
            if version % 20 == 0 {
                println!("release {version}: {usage:?}");
            }
            // The crash loop is all that is wrong.
            let status = cluster.hosts[0].swarmr_api()?.get("/swarmr/v1/status")?;
            let problems = status["problems"].as_array().context("no problems")?;
            let alerts = status["alerts"].as_array().context("no alerts")?;
            let mut findings = problems.iter().chain(alerts);
            ensure!(
                findings.all(|it| it["what"].to_string().contains("crashing")),
                "{status}"
            );
            let has_noticed = status["problems"] != json!([])
                || status["converging"] != json!([])
                || !alerts.is_empty();
            ensure!(has_noticed || version < 30, "{status}");
        }
        let end = cluster.hosts.each(Usage::of)?;
        println!("{releases} releases, at most {peak} bytes used\nstart: {start:?}\nend: {end:?}");
        ensure!(peak < DISK_BYTES / 10 * 9, "{peak} bytes were used");
        for (start, end) in start.iter().zip(&end) {
            ensure!(
                end.daemon_bytes < 2 * start.daemon_bytes,
                "{start:?}, then {end:?}"
            );
            ensure!(
                end.descriptors < start.descriptors + 30,
                "{start:?}, then {end:?}"
            );
        }
        let first = cluster.sh("swarmr logs --raw --grep 'release 1$' app")?;
        ensure!(first == "release 1\nrelease 1", "{first}");
        cluster.sh("swarmr service rollback -q app && swarmr service rm crashing")?;
        eventually("the cluster is healthy", WAIT_LIMIT, || {
            let status = cluster.hosts[0].swarmr(&["status"])?;
            ensure!(status.stdout.contains("The cluster is healthy"), "{status}");
            Ok(())
        })
    };
    cluster.hosts.explain(steps())
}

#[test]
fn extended_a_single_node_makes_room_for_its_builds() -> Result<()> {
    let cluster = SmallCluster::start(1, 400 << 20)?;
    let steps = || {
        cluster.sh(&format!(
            "cd; mkdir app; printf 'FROM {IMAGE_TOOLS}\\nCOPY data /\\n' >app/Dockerfile"
        ))?;
        // The images alone are larger than the disk, and each keeps its name.
        for commit in 0..45 {
            cluster.sh(&format!(
                "cd; head -c 10000000 /dev/urandom >app/data; swarmr build -t localhost/app:{commit} app"
            ))?;
        }
        Ok(())
    };
    cluster.hosts.explain(steps())
}
