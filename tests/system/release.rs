//! Good and bad releases of a routed stack with a migration, which has default settings apart from a
//! short progress deadline.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Value, json};
use testhosts::{IMAGE_POSTGRES, Output, eventually};

use super::cluster::Cluster;
use super::engine::Engine;
use super::model::Violation;
use super::run::Run;
use super::workload::quote;
use crate::cluster::helpers::{WAIT_LIMIT, list, text};

const HOST: &str = "site.test";
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReleaseKind {
    Good,
    MissingImage,
    /// On real engines, which have no registry here, the same as a good one.
    SlowPull,
    SlowStart,
    WrongPort,
    /// It accepts connections, and exits a few seconds later.
    Crash,
    FailingMigration,
    /// It has another network and port, and a slow migration.
    Moved,
    /// A new worker keeps crashing after its monitor time, while a slow migration runs.
    CrashingWorker,
    /// The routed service has another name, keeps the old one as an alias, and starts slowly.
    Renamed,
    /// The route moves to a new service that starts slowly, and the old one is updated.
    HandedOver,
    /// It exits with 0 before it listens, and is restarted only after failures.
    CleanExit,
    /// It awaits the migration only through another one, which never changes.
    Chain,
    /// The same, and the first migration fails.
    FailingChain,
    /// A service that is never restarted, and that nothing awaits, fails long after the others have started.
    FailingOneShot,
}

impl ReleaseKind {
    const fn works(self) -> bool {
        matches!(
            self,
            Self::Good
                | Self::SlowPull
                | Self::SlowStart
                | Self::Moved
                | Self::Renamed
                | Self::HandedOver
                | Self::Chain
        )
    }

    const fn fails_to_migrate(self) -> bool {
        matches!(self, Self::FailingMigration | Self::FailingChain)
    }

    /// Returns the good release that this one replaces.
    const fn predecessor(self) -> Self {
        match self {
            Self::FailingChain => Self::Chain,
            _ => Self::Good,
        }
    }

    fn services(self, engine: Engine, number: u32) -> Value {
        let serve = |port: u16| {
            format!("mkdir -p /www; echo {number} >/www/index.html; httpd -f -p {port} -h /www")
        };
        let (image, script) = match self {
            Self::Good
            | Self::FailingMigration
            | Self::CrashingWorker
            | Self::Chain
            | Self::FailingChain
            | Self::FailingOneShot => ("site", serve(80)),
            Self::CleanExit => ("once", "true".to_owned()),
            Self::Moved => ("site", serve(81)),
            Self::MissingImage => ("missing", serve(80)),
            Self::SlowPull => ("pulls-for-2", serve(80)),
            Self::SlowStart | Self::Renamed | Self::HandedOver => {
                ("listens-after-2", format!("sleep 2; {}", serve(80)))
            }
            Self::WrongPort => ("closed", serve(81)),
            Self::Crash => ("fleeting", format!("{} & sleep 5; exit 1", serve(80))),
        };
        let (migration, migrate) = match self {
            Self::FailingMigration | Self::FailingChain => ("fleeting", "sleep 3; exit 1"),
            Self::Moved => ("completes-after-3", "sleep 3"),
            Self::CrashingWorker => ("completes-after-20", "sleep 20"),
            _ => ("once", "true"),
        };
        let service = |image: &str, script: &str, number: u32| {
            let image = match engine {
                Engine::Docker if image != "missing" => IMAGE_POSTGRES.to_owned(),
                // A closed port, so that an engine contacts no registry.
                _ => format!("127.0.0.1:1/{image}:{number}"),
            };
            json!({"image": image, "command": ["sh", "-c", script], "stop_grace_period": "0s",
                "environment": {"RELEASE": number}})
        };
        let mut web = service(image, &script, number);
        let deadline = if self == Self::WrongPort { "4s" } else { "1m" };
        let (network, port) = if self == Self::Moved {
            ("other", 81)
        } else {
            ("default", 80)
        };
        web["networks"] = json!([network]);
        if self == Self::Renamed {
            web["networks"] = json!({network: {"aliases": ["web"]}});
        }
        web["x-swarmr"] = json!({"routes": [format!("{HOST}={port},tls=off")], "update": {"progress_deadline": deadline}});
        let after = |name: &str| json!({name: {"condition": "service_completed_successfully"}});
        web["depends_on"] = after("migrate");
        if self == Self::CleanExit {
            web["restart"] = json!("on-failure");
        }
        let mut migration = service(migration, migrate, number);
        migration["deploy"] = json!({"update_config": {"monitor": "100ms"}});
        let name = match self {
            Self::Renamed | Self::HandedOver => "www",
            _ => "web",
        };
        let mut file =
            json!({"services": {name: web, "migrate": migration}, "networks": {network: {}}});
        if matches!(self, Self::Chain | Self::FailingChain) {
            let mut grants = service("once", "true", 0);
            grants["depends_on"] = after("migrate");
            file["services"]["grants"] = grants;
            file["services"][name]["depends_on"] = after("grants");
        }
        if self == Self::HandedOver {
            file["services"]["web"] = service("site", "sleep 9999", number);
        }
        if self == Self::FailingOneShot {
            let mut seed = service("fails-after-20", "sleep 20; exit 1", number);
            seed["restart"] = json!("no");
            file["services"]["seed"] = seed;
        }
        if self == Self::CrashingWorker {
            let mut worker = service("fleeting", "sleep 3; exit 1", number);
            worker["deploy"] = json!({"restart_policy": {"delay": "100ms"}, "update_config": {"monitor": "2s", "failure_action": "rollback"}});
            file["services"]["worker"] = worker;
        }
        file
    }
}

impl Run {
    /// Returns whether nothing has disturbed the cluster, and no node is drained.
    pub(super) fn is_calm(&self) -> bool {
        let is_active = |node: &Value| text(node, "/Spec/Availability") == "active";
        self.is_undisturbed
            && self
                .cluster
                .nodes()
                .is_ok_and(|it| it.iter().all(is_active))
    }

    /// Deploys the releases, and waits only for the last. In a calm cluster, checks that the route answers
    /// throughout, and that the exit code and the release that serves afterwards are right.
    pub(super) fn deploy_releases(&mut self, releases: &[ReleaseKind]) -> Result<()> {
        if !self.is_calm() {
            for release in releases {
                let script = self.deploy_script(*release, "--detach --supersede");
                self.command(&script)?;
            }
            return Ok(());
        }
        let (last, earlier) = releases.split_last().context("no release")?;
        let serving = self.last_release + 1;
        let script = self.deploy_script(last.predecessor(), "");
        self.cluster
            .run(&script, 2 * WAIT_LIMIT)?
            .ok()
            .context(Violation::Refused)?;
        self.wait_for_release(serving)?;
        let web = self.cluster.hosts[0]
            .swarmr_api()?
            .get("/services/site_web")?;

        let mut scripts: Vec<String> = earlier
            .iter()
            .map(|it| self.deploy_script(*it, "--detach") + "; sleep 2")
            .collect();
        scripts.push(self.deploy_script(*last, "--supersede"));
        let newest = self.last_release.to_string();
        let has_served = AtomicBool::new(false);
        let (output, failures) = while_probing(
            || {
                has_served.fetch_or(probe(&self.cluster)? == newest, Ordering::Relaxed);
                Ok(())
            },
            || self.cluster.run(&scripts.join("; "), 3 * WAIT_LIMIT),
        );
        let output: Output = output?;
        self.note(&format!(
            "    exit {:?}: {}",
            output.code,
            output.stderr.replace('\n', " ")
        ));
        if last.fails_to_migrate() && has_served.into_inner() {
            return Err(Violation::SkippedMigration)
                .context(format!("release {newest} has served"));
        }
        if let Some(first) = failures.first().filter(|_| *last != ReleaseKind::Crash) {
            return Err(anyhow!("{} probes failed: {first:#}", failures.len()))
                .context(Violation::Outage);
        }
        match (output.succeeded(), last.works()) {
            (true, false) => Err(Violation::FalseSuccess).context(format!("{last:?}")),
            (false, true) => Err(Violation::Refused).context(output.to_string()),
            (true, true) if *last == ReleaseKind::Renamed => {
                self.wait_for_release(self.last_release)?;
                self.check_virtual_ip(&web)
            }
            (true, true) => self.wait_for_release(self.last_release),
            (false, false) => self.wait_for_release(serving),
        }
    }

    /// Checks that a client which still has the address of a replaced service reaches the newest release.
    fn check_virtual_ip(&self, replaced: &Value) -> Result<()> {
        if self.cluster.engine != Engine::Docker {
            return Ok(());
        }
        let cidr = text(replaced, "/Endpoint/VirtualIPs/0/Addr");
        let (address, _) = cidr.split_once('/').context("no virtual IP")?;
        let request = format!("curl -fsS --noproxy '*' -m 2 http://{address}/");
        eventually("the previous virtual IP serves", WAIT_LIMIT, || {
            let seen = self.cluster.run(&request, WAIT_LIMIT)?.ok()?;
            ensure!(seen == self.last_release.to_string(), "release {seen} does");
            Ok(())
        })
        .context(Violation::Outage)
    }

    fn deploy_script(&mut self, release: ReleaseKind, options: &str) -> String {
        self.last_release += 1;
        let file = release
            .services(self.cluster.engine, self.last_release)
            .to_string();
        format!(
            "echo {} | swarmr stack deploy -q --prune {options} --resolve-image never -c - site",
            quote(&file)
        )
    }

    fn wait_for_release(&self, number: u32) -> Result<()> {
        let serves = eventually(&format!("release {number} serves"), WAIT_LIMIT, || {
            let seen = probe(&self.cluster)?;
            ensure!(seen == number.to_string(), "release {seen} does");
            Ok(())
        });
        serves.context(Violation::NotConverged)
    }
}

/// Runs `work`, and returns its result and the probes that have failed meanwhile.
pub(super) fn while_probing<T>(
    probe: impl Fn() -> Result<()> + Sync,
    work: impl FnOnce() -> T,
) -> (T, Vec<anyhow::Error>) {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let prober = scope.spawn(|| {
            let mut failures = Vec::new();
            while !is_done.load(Ordering::Relaxed) {
                failures.extend(probe().err());
                thread::sleep(PROBE_INTERVAL);
            }
            failures
        });
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        (result, prober.join().unwrap())
    })
}

/// Returns the number of a release that serves. The fake engine runs no proxy, so there a route answers
/// if it has backends, and all of them listen.
fn probe(cluster: &Cluster) -> Result<String> {
    if cluster.engine == Engine::Docker {
        return request_page(cluster, HOST);
    }
    let mut release = None;
    for image in backend_images(cluster, HOST)? {
        ensure!(!image.contains("closed"), "a backend has {image}");
        release = image.rsplit(':').next().map(str::to_owned);
    }
    release.context("no release")
}

pub(super) fn request_page(cluster: &Cluster, host: &str) -> Result<String> {
    let request = format!("curl -fsS --noproxy '*' -m 10 -H 'Host: {host}' http://127.0.0.1/");
    cluster.run(&request, WAIT_LIMIT)?.ok()
}

/// Returns the image of each backend of a route. Fails if it has none.
pub(super) fn backend_images(cluster: &Cluster, host: &str) -> Result<Vec<String>> {
    let api = cluster.hosts[0].swarmr_api()?;
    let routes = list(&api, "/swarmr/v1/routes")?;
    let route = routes.iter().find(|it| text(it, "/Host") == host);
    let backends = route.and_then(|it| it["Targets"][0]["Backends"].as_array());
    let mut images = Vec::new();
    for backend in backends.context("no route")? {
        let task = api.get(&format!("/tasks/{}", text(backend, "/TaskID")))?;
        images.push(text(&task, "/Spec/ContainerSpec/Image"));
    }
    ensure!(!images.is_empty(), "the route has no backend");
    Ok(images)
}
