//! Settings that a Compose file for one host has no reason to contain.

use std::collections::{BTreeMap, BTreeSet};

use super::{Application, entries, entries_mut, is_true, items, map, set_default, set_text, text};
use crate::finding::Findings;
use crate::load::Request;
use crate::node::{Entry, Node, Value};

impl Application {
    /// Binds each new volume that only replicas write to. Each node would otherwise get a part of the files.
    pub(super) fn pin_shared_volumes(
        &self,
        tree: &mut Node,
        request: &Request,
        findings: &Findings,
    ) {
        let uses = volume_uses(tree);
        let shared: BTreeSet<String> = entries(tree, "volumes")
            .iter()
            .filter(|volume| is_plain(&volume.node))
            .filter(|volume| {
                uses.get(volume.key.as_str())
                    .is_some_and(|it| would_be_split(it))
            })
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

/// A service, and one of its mounts.
struct VolumeUse<'a> {
    service: &'a Node,
    mount: &'a Node,
}

/// Returns the mounts by their sources.
fn volume_uses(tree: &Node) -> BTreeMap<&str, Vec<VolumeUse<'_>>> {
    let mut uses: BTreeMap<&str, Vec<VolumeUse<'_>>> = BTreeMap::new();
    for service in entries(tree, "services").iter().map(|entry| &entry.node) {
        for mount in items(service, "volumes") {
            if let Some(source) = text(mount, "source") {
                uses.entry(source)
                    .or_default()
                    .push(VolumeUse { service, mount });
            }
        }
    }
    uses
}

/// Returns whether replicas write to a volume, and nothing else decides where it is.
fn would_be_split(uses: &[VolumeUse<'_>]) -> bool {
    let mut writers = Vec::new();
    for VolumeUse { service, mount } in uses {
        if nested(mount, "x-swarmr", "pin").is_some() || must_spread(service) {
            return false;
        }
        if !is_true(mount, "read_only") && mode(service) == "replicated" {
            writers.push(replicas(service));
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

pub(super) fn mode(service: &Node) -> &str {
    nested(service, "deploy", "mode")
        .and_then(Node::as_text)
        .unwrap_or("replicated")
}

pub(super) fn nested<'a>(node: &'a Node, outer: &str, inner: &str) -> Option<&'a Node> {
    node.get(outer)?.get(inner)
}

/// Returns the map under `key`, which it adds if necessary.
pub(super) fn section<'a>(node: &'a mut Node, key: &str) -> Option<&'a mut Node> {
    set_default(node, key, Value::Map(Vec::new()));
    node.get_mut(key)
}
