//! Settings that a Compose file for one host has no reason to contain.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::container::Healthcheck;
use swarmr_spec::{Nanos, parse};

use super::environment::routes;
use super::{Application, entries, entries_mut, is_true, items, map, set_default, set_text, text};
use crate::finding::Findings;
use crate::load::Request;
use crate::node::{Entry, Node, Value};

/// Frameworks such as Rails take longer to load than the usual monitor time.
const WORKER_MONITOR: Nanos = Nanos::from_secs(20);
/// The engine's defaults for a health check.
const CHECK_INTERVAL: Nanos = Nanos::from_secs(30);
const CHECK_RETRIES: i64 = 3;
/// The time to run the failing checks, and to stop and report their task.
const CHECK_MARGIN: Nanos = Nanos::from_secs(15);
/// A rare check must not hold up every deployment for long.
const LONGEST_MONITOR: Nanos = Nanos::from_secs(180);

/// Watches the application's workers for longer, because only an exit shows that one has failed to load.
/// A backend such as php-fpm does not even exit, so it is watched until the server in front would notice.
pub(super) fn monitor_workers(
    tree: &mut Node,
    stack: &str,
    image_checks: &BTreeMap<String, Healthcheck>,
) {
    let migrations: BTreeSet<String> = entries(tree, "services")
        .iter()
        .flat_map(|service| awaited_migrations(&service.node))
        .map(|migration| migration.key.clone())
        .collect();
    let backends = backend_monitors(tree, stack, image_checks);
    for service in entries_mut(tree, "services") {
        let node = &mut service.node;
        if migrations.contains(&service.key) || !is_unchecked_worker(node) {
            continue;
        }
        let backend = backends.get(&service.key);
        let monitor = backend.unwrap_or(&WORKER_MONITOR).to_string();
        let has_policy = nested(node, "deploy", "update_config").is_some()
            || nested(node, "x-swarmr", "update").is_some();
        if has_policy && backend.is_none() {
            continue;
        }
        let config = section(node, "deploy").and_then(|it| section(it, "update_config"));
        let Some(config) = config.filter(|it| it.get("monitor").is_none()) else {
            continue;
        };
        set_text(config, "monitor", &monitor);
        if config.get("failure_action").is_none() {
            set_text(config, "failure_action", "rollback");
        }
    }
}

/// Returns how long the servers that depend on each service take to fail their health checks.
fn backend_monitors(
    tree: &Node,
    stack: &str,
    image_checks: &BTreeMap<String, Healthcheck>,
) -> BTreeMap<String, Nanos> {
    let mut monitors = BTreeMap::new();
    for Entry {
        key, node: server, ..
    } in entries(tree, "services")
    {
        let (interval, retries) = match server.get("healthcheck") {
            _ if !is_server(server) => continue,
            Some(check) if is_true(check, "disable") => continue,
            Some(check) => (
                text(check, "interval").and_then(|it| parse::duration(it).ok()),
                text(check, "retries").and_then(|it| it.parse::<i64>().ok()),
            ),
            None => match image_checks.get(&format!("{stack}_{key}")) {
                Some(check) => (Some(check.interval), Some(check.retries)),
                None => continue,
            },
        };
        let interval = interval.filter(|it| *it > Nanos::ZERO);
        let retries = retries.filter(|it| *it > 0).unwrap_or(CHECK_RETRIES);
        let checks = interval.unwrap_or(CHECK_INTERVAL).0.saturating_mul(retries);
        let needed = Nanos(checks.saturating_add(CHECK_MARGIN.0)).min(LONGEST_MONITOR);
        for backend in entries(server, "depends_on") {
            let monitor = monitors.entry(backend.key.clone());
            let monitor = monitor.or_insert(WORKER_MONITOR);
            *monitor = needed.max(*monitor);
        }
    }
    monitors
}

fn health_check(service: &Node) -> Option<&Node> {
    let check = service.get("healthcheck");
    check.filter(|check| !is_true(check, "disable"))
}

fn is_server(service: &Node) -> bool {
    !items(service, "ports").is_empty() || routes(service).next().is_some()
}

fn awaited_migrations(service: &Node) -> impl Iterator<Item = &Entry> {
    entries(service, "depends_on").iter().filter(|dependency| {
        text(&dependency.node, "condition") == Some("service_completed_successfully")
    })
}

fn is_unchecked_worker(service: &Node) -> bool {
    let is_own_code =
        service.get("build").is_some() || awaited_migrations(service).next().is_some();
    let is_sidecar = text(service, "network_mode").is_some_and(|mode| mode.starts_with("service:"));
    let shows_readiness = health_check(service).is_some()
        || nested(service, "x-swarmr", "startup_probe").is_some()
        || nested(service, "x-swarmr", "readiness_probe").is_some()
        || is_server(service);
    is_own_code && !is_sidecar && !shows_readiness && !mode(service).ends_with("-job")
}

impl Application {
    /// Binds each new volume that only replicas write to. Each node would otherwise get a part of the files.
    pub(super) fn pin_shared_volumes(
        &self,
        tree: &mut Node,
        request: &Request,
        findings: &Findings,
    ) {
        let shared: BTreeSet<String> = entries(tree, "volumes")
            .iter()
            .filter(|volume| is_plain(&volume.node) && would_be_split(tree, &volume.key))
            .filter(|volume| !self.is_deployed_unpinned(volume, request))
            .map(|volume| volume.key.clone())
            .collect();
        for volume in entries_mut(tree, "volumes").filter(|volume| shared.contains(&volume.key)) {
            if volume.node.value == Value::Null {
                volume.node = map(&volume.place, &[]);
            }
            if let Some(settings) = section(&mut volume.node, "x-swarmr") {
                set_text(settings, "pin", "true");
            }
            let message = "replicas share it, so they all run on one node; set x-swarmr.pin to true \
                to confirm that, or to false for separate data on each node";
            findings.warn(&volume.place, &format!("volumes.{}", volume.key), message);
        }
    }

    /// Such a volume is either bound already, or may have data on several nodes.
    fn is_deployed_unpinned(&self, volume: &Entry, request: &Request) -> bool {
        let default_name = format!("{}_{}", request.name, volume.key);
        let name = text(&volume.node, "name").unwrap_or(&default_name);
        let mut mounts = self.deployed.iter().flat_map(|spec| spec.named_volumes());
        // A namespace adds its prefix later.
        mounts.any(|mount| mount.source.ends_with(name) && mount.pin() != Some(true))
    }
}

/// Returns whether a volume is one directory on a node's disk, and has no `pin` setting.
fn is_plain(volume: &Node) -> bool {
    volume.get("external").is_none()
        && volume.get("driver_opts").is_none()
        && text(volume, "driver").is_none_or(|driver| driver == "local")
        && text(volume, "name").is_none_or(|name| !name.contains("{{"))
        && nested(volume, "x-swarmr", "pin").is_none()
        && nested(volume, "labels", "io.swarmr.pin").is_none()
}

/// Returns whether replicas write to a volume, and nothing else decides where it is.
fn would_be_split(tree: &Node, volume: &str) -> bool {
    let mut writers = Vec::new();
    for service in entries(tree, "services").iter().map(|entry| &entry.node) {
        let mounts = items(service, "volumes").iter();
        for mount in mounts.filter(|mount| text(mount, "source") == Some(volume)) {
            if nested(mount, "x-swarmr", "pin").is_some() || must_spread(service) {
                return false;
            }
            if !is_true(mount, "read_only") && mode(service) == "replicated" {
                writers.push(replicas(service));
            }
        }
    }
    !writers.contains(&1) && writers.iter().any(|count| *count > 1)
}

fn must_spread(service: &Node) -> bool {
    let placement = nested(service, "deploy", "placement");
    mode(service).starts_with("global")
        || placement.is_some_and(|placement| placement.get("max_replicas_per_node").is_some())
        || nested(service, "x-swarmr", "anti_affinities").is_some()
        || text(service, "network_mode") == Some("host")
        || items(service, "ports")
            .iter()
            .any(|port| text(port, "mode") == Some("host"))
}

fn replicas(service: &Node) -> u64 {
    nested(service, "deploy", "replicas")
        .or_else(|| service.get("scale"))
        .and_then(|count| count.as_text()?.parse().ok())
        .unwrap_or(1)
}

fn mode(service: &Node) -> &str {
    nested(service, "deploy", "mode")
        .and_then(Node::as_text)
        .unwrap_or("replicated")
}

fn nested<'a>(node: &'a Node, outer: &str, inner: &str) -> Option<&'a Node> {
    node.get(outer)?.get(inner)
}

/// Returns the map under `key`, which it adds if necessary.
fn section<'a>(node: &'a mut Node, key: &str) -> Option<&'a mut Node> {
    set_default(node, key, Value::Map(Vec::new()));
    node.get_mut(key)
}
